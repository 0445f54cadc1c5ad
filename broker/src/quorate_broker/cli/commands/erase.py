"""`quorate erase`: erases keys from topics and from their copies, or says why it cannot.

    follow the links -> read each topic -> confirm -> write tombstones -> start the compaction

These steps need only the Kafka API. The rows that only an archive has need the Admin API and a
writer of tables. Read next: `key_finder`, and `key_check` for --check and --wait.
"""

from __future__ import annotations

import contextlib
from argparse import Namespace
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec.structs import replace

from quorate_broker.cli import key_requests, output
from quorate_broker.cli.commands import key_check, topics
from quorate_broker.cli.connection import offsets
from quorate_broker.cli.connection.kafka import Kafka
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.key_finder import Finds, KeyFinder
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.cli.schema_decoding import SchemaDecoding
from quorate_broker.core.metadata import erasures
from quorate_broker.core.metadata.erasures import LinkKind
from quorate_broker.core.wire.records import Record
from quorate_broker.features.erasure.rules import advice, scope, wanted_keys
from quorate_broker.features.erasure.rules.wanted_keys import WantedKeys
from quorate_broker.features.erasure.shapes import KeySearchRequest, PlaceKind
from quorate_broker.features.tables.rules import policy
from quorate_broker.interfaces.admin.shapes import format_time
from quorate_broker.interfaces.client import erasure_calls
from quorate_broker.interfaces.client.gateway import Partition
from quorate_broker.interfaces.client.producer import Producer
from quorate_broker.interfaces.client.tracker import find_topic
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.config.definitions.topic_config import TABLE_ENABLE, TABLE_RETENTION
from quorate_broker.shared.text import counted

_NO_DEADLINE_MS = 2**63 - 1
"""This is the default of max.compaction.lag.ms."""
_UPGRADING = "The cluster does not record the copies of topics until its upgrade has finished."
_UNSEARCHED = (
    "Backups, deleted topics, disabled tables and brokers that are down keep their values, and "
    "were not searched. To see where the key still exists, run this command with --check."
)
_HIDDEN_COPIES = (
    "The topics have copies that you may not see, or more than the cluster records: ask for the "
    "permission to describe all topics, and run the command with --check."
)


@dataclass(slots=True)
class _Target:
    """A target holds what the command does in a topic that is compacted or trimmed."""

    topic: str
    finds: Finds
    trimmed: list[int]
    """The files of these partitions may have the keys in records that no client can read."""
    min_lag_ms: int
    max_lag_ms: int
    deadline_ms: int | None = None
    """The brokers may take this long, once the command has made its changes."""

    @property
    def partitions(self) -> list[int]:
        """The brokers must compact these partitions."""
        return sorted({*self.finds.ends, *self.trimmed})

    def describe(self) -> str:
        indexes = sorted(self.finds.values)
        listed = ", ".join(map(str, indexes))
        return f"{counted(len(indexes), 'partition')} of topic {self.topic} ({listed})"

    def describe_keys(self) -> str:
        return f"{', '.join(sorted(self.finds.names))} from {self.describe()}"


class _Archive(NamedTuple):
    """The table of `topic` has rows with the keys `names`, whose records the topic has lost."""

    topic: str
    asked: KeySearchRequest
    names: set[str]

    def describe_keys(self) -> str:
        return f"{', '.join(sorted(self.names))} from the table of topic {self.topic}"


@dataclass(slots=True)
class _Erasure:
    targets: list[_Target] = field(default_factory=list)
    archives: list[_Archive] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    """Each problem says where values stay or may stay, and what to do about that."""
    is_upgrading: bool = False

    def list_found(self) -> list[_Target | _Archive]:
        return [*(target for target in self.targets if target.finds.values), *self.archives]


def run(session: Session, chosen: Namespace) -> None:
    asked = key_requests.parse(chosen.topic, chosen.key, chosen.key_format)
    key_check.check_options(chosen)
    if chosen.check:
        key_check.run(session, chosen, asked)
        return
    erasure = _plan(session, asked)
    if found := [one.describe_keys() for one in erasure.list_found()]:
        output.confirm(chosen, f"Erase {' and '.join(found)}?", erasure.problems)
    for archive in erasure.archives:  # first, because the deadline counts from the next step
        _erase_rows(session, archive, erasure)
    for target in erasure.targets:
        try:
            _carry_out(session.kafka, target, erasure)
        except CommandError as error:
            erasure.problems.append(f"The values in topic {target.topic} may stay: {error}.")
    result = _describe(asked[0], erasure)
    lines = [*erasure.notes, *_explain_deadline(result), *erasure.problems]
    if chosen.wait:
        output.note(*lines)
        compacted = {one.topic for one in erasure.targets if one.deadline_ms is not None}
        key_check.wait(session, chosen, asked, compacted, result)
        return
    lines.append(_UNSEARCHED)
    output.show(chosen, result, lines)
    if erasure.problems:
        raise CommandError(f"values stay or may stay in {counted(len(erasure.problems), 'place')}")


def _plan(session: Session, searches: list[KeySearchRequest]) -> _Erasure:
    erasure = _Erasure()
    for name in (name for asked in searches for name in asked.topics):
        if not _exists(session.kafka, name):
            raise CommandError(
                f"there is no topic {name!r}: correct the name, or search what is left of a "
                "deleted topic with --check --deleted"
            )
    schemas = SchemaDecoding(session, is_required=False, with_values=True)
    with contextlib.closing(schemas):
        for asked in searches:
            _read_topics(session, asked, schemas, erasure)
    if not erasure.list_found():
        erasure.notes.append(
            "No compacted topic has a value with this key, so nothing was written."
        )
    return erasure


def _read_topics(
    session: Session, asked: KeySearchRequest, schemas: SchemaDecoding, erasure: _Erasure
) -> None:
    """An error in a named topic ends the command, but one in a copy does not."""
    kafka = session.kafka
    kinds = _follow_links(kafka, asked, erasure)
    finder = KeyFinder(kafka, WantedKeys(asked.keys, asked.typed_keys), schemas)
    for name, kind in kinds.items():
        origins = kinds.keys() if kind == "dead_letters" else None
        try:
            if name in asked.topics or _exists(kafka, name):
                _add_topic(session, asked, name, finder.find(name, origins), erasure)
        except CommandError as error:
            if name in asked.topics:
                raise
            erasure.problems.append(f"The copies in topic {name} were not searched: {error}.")
    if copies := [name for name in kinds if name not in asked.topics]:
        erasure.notes.append(f"These topics get copies of the records: {', '.join(copies)}.")


def _refuse_mixed_keys(asked: KeySearchRequest, name: str, found: Collection[str]) -> None:
    """The number of a person's order may also be the number of another customer."""
    is_shared = len(asked.topics) > 1 and name in asked.topics and name not in asked.own_key_topics
    if is_shared and len(found) > 1:
        raise CommandError(
            f"topic {name} has the keys {' and '.join(sorted(found))}, and one of them may "
            f"be somebody else's: write the person's keys there as {name}=KEY. Nothing was changed"
        )


def _exists(kafka: Kafka, name: str) -> bool:
    return bool(kafka.run(f"describe topic {name!r}", lambda: find_topic(kafka.gateway, name)))


def _follow_links(kafka: Kafka, asked: KeySearchRequest, erasure: _Erasure) -> dict[str, PlaceKind]:
    """Return the topics to read."""
    names = asked.topics
    reply = kafka.run("list the copies", lambda: erasure_calls.follow_links(kafka.gateway, names))
    if reply is None:
        erasure.is_upgrading = True
        erasure.notes.append(_UPGRADING)
        return scope.classify(names, ())
    if not reply.is_complete:
        erasure.problems.append(_HIDDEN_COPIES)
    known: erasures.Links = {}
    for link in reply.links:
        erasures.store(known, link)
    reach = scope.follow_keys(known, names, asked.own_key_topics)
    changing = {link.target: link for link in reach.links if link.kind == LinkKind.OTHER_KEYS}
    erasure.problems += (
        advice.explain_other_keys(one.source, name) for name, one in changing.items()
    )
    if clusters := sorted({link.target for link in reach.links if link.leaves_cluster}):
        erasure.notes.append(
            f"These clusters have mirrored the topics: {', '.join(clusters)}. A mirror erases the "
            "key in its copy too, but only while it runs."
        )
    return reach.kinds


def _add_topic(
    session: Session, asked: KeySearchRequest, name: str, finds: Finds, erasure: _Erasure
) -> None:
    kafka = session.kafka
    if finds.undecodable:
        reason = f"no readable schema fits {finds.undecodable}"
        erasure.problems.append(wanted_keys.explain_undecodable(name, reason))
    if finds.partial:
        erasure.problems.append(wanted_keys.explain_partial(name, *finds.partial))
    settings = _read_settings(kafka, name)
    starts = offsets.look_up(kafka, name, kafka.partitions(name), offsets.EARLIEST)
    trimmed = [index for index, start in starts.items() if start > 0]
    in_archive = replace(asked, archives=(name,))
    archived: set[str] = set()
    if trimmed and _has_archive(settings):
        places = _search_archive(session, in_archive, erasure)
        archived = {key for place in places for key in place["key_names"]}
    _refuse_mixed_keys(asked, name, finds.names | archived)
    if archived:
        erasure.archives.append(_Archive(name, in_archive, archived))
    if finds.values:
        _advise_on_table(name, settings, erasure)
    if "compact" in settings["cleanup.policy"]:
        lags_ms = int(settings["min.compaction.lag.ms"]), int(settings["max.compaction.lag.ms"])
        erasure.targets.append(_Target(name, finds, trimmed, *lags_ms))
    elif finds.values:
        remains = advice.Remains(name, finds.ends, finds.newest_ms)
        times_ms = int(settings["retention.ms"]), int(settings["segment.ms"])
        erasure.problems.append(advice.advise_on_retention(remains, *times_ms).note)
    elif trimmed and not erasure.is_upgrading:
        erasure.targets.append(_Target(name, Finds(), trimmed, 0, _NO_DEADLINE_MS))


def _has_table(settings: dict[str, str]) -> bool:
    return settings.get(TABLE_ENABLE, "").lower() == "true"


def _has_archive(settings: dict[str, str]) -> bool:
    return _has_table(settings) and policy.is_archive(int(settings.get(TABLE_RETENTION, 0)))


def _advise_on_table(name: str, settings: dict[str, str], erasure: _Erasure) -> None:
    """Say how the values that the topic still has will leave its table."""
    if _has_archive(settings) and "compact" not in settings["cleanup.policy"]:
        erasure.problems.append(policy.explain_archive(name))
    elif _has_table(settings):
        erasure.notes.append(
            f"The table of topic {name} loses the values with its topic, while a writer runs."
        )


def _search_archive(session: Session, asked: KeySearchRequest, erasure: _Erasure) -> list[Json]:
    """Return the places of the rows that only the table has. Any doubt becomes a problem."""
    [name] = asked.archives
    try:
        places = key_check.search(session, asked)["places"]
        doubts = [place["note"] for place in places if place["state"] == "unknown"]
    except CommandError as error:
        places = []
        doubts = [f"Its search has failed: {error}."]
    for doubt in doubts:
        problem = f"The table of topic {name} is an archive, and may keep the key. {doubt}"
        if problem not in erasure.problems:
            erasure.problems.append(problem)
    return [place for place in places if place["state"] == "found"]


def _erase_rows(session: Session, archive: _Archive, erasure: _Erasure) -> None:
    places = _search_archive(session, replace(archive.asked, erases=True), erasure)
    if rows := sum(place["values"] + place["tombstones"] for place in places):
        erasure.notes.append(
            f"Removed {counted(rows, 'row')} from the table of topic {archive.topic}. A running "
            "writer deletes their files within an hour. If another cluster mirrors the topic, run "
            "this command there too, because it has its own table."
        )


def _read_settings(kafka: Kafka, topic: str) -> dict[str, str]:
    rows = topics.read_settings(kafka, topic, everything=True)
    if rows is None:
        raise CommandError(
            f"cannot read whether topic {topic!r} is compacted: that requires the permission "
            "describe-configs on the topic"
        )
    return {row["setting"]: row["value"] for row in rows}


def _carry_out(kafka: Kafka, target: _Target, erasure: _Erasure) -> None:
    name = target.topic
    if not target.partitions:
        target.deadline_ms = 0
        return
    if target.finds.values:
        kafka.run(f"write to topic {name!r}", lambda: _write(kafka, target))
        erasure.notes.append(f"Wrote a tombstone to {target.describe()}.")
    if target.trimmed:
        erasure.notes.append(
            f"The brokers also remove the trimmed records of topic {name} from their files, "
            "because nobody can read whether those have the key."
        )
    is_started = kafka.run(
        f"start the compaction of topic {name!r}",
        lambda: erasure_calls.clean_files(kafka.gateway, name, target.partitions),
    )
    started_ms = target.min_lag_ms + erasures.DEADLINE_MS if is_started else _NO_DEADLINE_MS
    if (deadline_ms := min(started_ms, target.max_lag_ms)) >= _NO_DEADLINE_MS:
        raise CommandError(
            "the topic has no deadline, and the cluster starts no compaction on request until its "
            f"upgrade has finished. Set max.compaction.lag.ms with `quorate topics alter {name}`"
        )
    target.deadline_ms = deadline_ms


async def _write(kafka: Kafka, target: _Target) -> None:
    """Compaction compares the stored bytes, so each stored form of a key gets a tombstone."""
    producer = await Producer.start(kafka.gateway)
    producer.awaits_promotion = False
    now_ms = SystemClock().wall_ms()
    await producer.write(
        {
            Partition(target.topic, index): [
                Record(key, None, headers, now_ms) for key, headers in stored.items()
            ]
            for index, stored in target.finds.values.items()
        }
    )


def _describe(asked: KeySearchRequest, erasure: _Erasure) -> Json:
    """`topic` and `partitions` are those of the first topic."""
    rows: list[Json] = [
        {"topic": one.topic, "partitions": sorted(one.finds.values), "deadline_ms": one.deadline_ms}
        for one in erasure.targets
    ]
    first = asked.topics[0]
    deadline_ms = max((one.deadline_ms or 0 for one in erasure.targets), default=0) or None
    return {
        "topic": first,
        "partitions": next((row["partitions"] for row in rows if row["topic"] == first), []),
        "topics": rows,
        "deadline_ms": deadline_ms,
        "gone_by": deadline_ms and format_time(SystemClock().wall_ms() + deadline_ms),
        "problems": erasure.problems,
    }


def _explain_deadline(result: Json) -> list[str]:
    if not result["gone_by"]:
        return []
    names = ", ".join(row["topic"] for row in result["topics"] if row["deadline_ms"])
    within = output.duration(result["deadline_ms"] / 1000)
    return [
        f"The brokers remove the values from the files of {names} by {result['gone_by']}, which is "
        f"within {within}."
    ]
