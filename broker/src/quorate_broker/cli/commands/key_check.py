"""`quorate erase --check` says where keys still exist, and --wait first waits for the compaction.

A cluster records the Quorate clusters that mirror it, but cannot reach them, and other tools read
like any consumer. So the user names these clusters, or says that there are none. A check succeeds
only if every place is clean. What the user has stated was not read, and is not called clean.
"""

from __future__ import annotations

import contextlib
import functools
import time
from argparse import Namespace
from collections.abc import Collection, Sequence
from typing import NamedTuple

import msgspec

from quorate_broker.cli import output
from quorate_broker.cli.connection import jobs, profile
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.core.log import retired
from quorate_broker.features.erasure.rules.matching import make_place, make_unknown
from quorate_broker.features.erasure.shapes import (
    EARLIER_COPIES,
    MAX_TOPICS,
    OTHER_TABLES,
    UNLISTED_VERSIONS,
    KeySearchRequest,
)
from quorate_broker.interfaces.client import erasure_calls
from quorate_broker.shared.clock import SystemClock
from quorate_broker.shared.text import counted

FIRST_PAUSE_S = 2.0
"""The compaction of a small topic takes only seconds."""
LONGEST_PAUSE_S = 120.0
"""Each search reads the topics on all brokers, so the pauses of --wait double."""
_OF_CHECKS = (
    "mirror",
    "no_mirrors",
    "skip_cluster",
    "no_old_versions",
    "no_earlier_copies",
    "no_other_tables",
)
_UNNAMED = (
    "A cluster cannot know all that mirror it. Name each such cluster with --mirror PROFILE, or "
    "add --no-mirrors if there is none."
)


class _Report(NamedTuple):
    topics: list[str]
    places: list[Json]
    statements: list[str]
    """These lines name what was not searched, because the user has ruled it out."""


def check_options(chosen: Namespace) -> None:
    if chosen.check and chosen.wait:
        raise CommandError("use either --check or --wait, which erases the key and then checks")
    if chosen.mirror and chosen.no_mirrors:
        raise CommandError("use either --mirror or --no-mirrors, not both")
    if chosen.deleted and not chosen.check:
        raise CommandError("--deleted requires --check")
    for option in _OF_CHECKS:
        if getattr(chosen, option) and not (chosen.check or chosen.wait):
            raise CommandError(f"--{option.replace('_', '-')} requires --check or --wait")


def run(session: Session, chosen: Namespace, asked: Sequence[KeySearchRequest]) -> None:
    report = _check_all(session, chosen, asked)
    if not (chosen.mirror or chosen.no_mirrors):
        report.places.append(_unknown("other clusters", _UNNAMED))
    is_erased = all(place["state"] == "clean" for place in report.places)
    verdict = ["The key is in none of these places."] if is_erased else []
    _show(chosen, {"topic": asked[0].topics[0], "is_erased": is_erased}, report, verdict)
    if not is_erased:
        raise CommandError(_summarize(report.places))


def wait(
    session: Session,
    chosen: Namespace,
    asked: Sequence[KeySearchRequest],
    topics: set[str],
    erased: Json,
) -> None:
    """Wait until the compacted `topics` have lost the values, or their deadline has passed. Then
    check all places. Tombstones may remain. `erased` is the result of the erasure."""
    clock = SystemClock()
    end_ms = clock.monotonic_ms() + max(erased["deadline_ms"] or 0, 1000 * LONGEST_PAUSE_S)
    on_disks = [msgspec.structs.replace(one, skips_store=True) for one in asked]
    pause_s = FIRST_PAUSE_S
    with output.progress() as progress:
        while clock.monotonic_ms() < end_ms:
            places = _check_all(session, chosen, on_disks).places
            if not (waiting := [place for place in places if _is_compacted(place, topics)]):
                break
            _compact_latecomers(session, waiting)
            progress(f"Waiting for the compaction in {counted(len(waiting), 'place')}")
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)
    report = _check_all(session, chosen, asked)
    left = [place for place in report.places if place["values"] or place["state"] == "unknown"]
    verdict = [] if left else ["No value with the key is left in these places."]
    _show(chosen, erased | {"has_values": bool(left)}, report, verdict)
    if left:
        raise CommandError(_summarize(left))


def _is_compacted(place: Json, topics: Collection[str]) -> bool:
    """Return whether the place has values that a compaction of these topics removes."""
    if place["kind"] == "tables" and "gone_by" not in place:  # such as an archive
        return False
    is_set_aside = place["kind"] == "deleted_topics" or f"{retired.FOLDER}/" in place["where"]
    return bool(place["values"]) and place["topic"] in topics and not is_set_aside


def _compact_latecomers(session: Session, waiting: list[Json]) -> None:
    """A processor that was behind has written the value and its tombstone after the erasure."""
    late: dict[str, set[int]] = {}
    for place in waiting:
        if place["kind"] != "mirrors" and "gone_by" not in place:
            late.setdefault(place["topic"], set()).update(place["partitions"])
    kafka = session.kafka
    for topic, partitions in late.items():
        start = functools.partial(erasure_calls.clean_files, kafka.gateway, topic, partitions)
        kafka.run(f"start the compaction of topic {topic!r}", start)


def _show(chosen: Namespace, result: Json, report: _Report, verdict: list[str]) -> None:
    notes = dict.fromkeys(place["note"] for place in report.places if place["note"])
    table = output.table([_to_row(place) for place in report.places])
    searched = f"The search covers these topics: {', '.join(report.topics)}."
    more = {"searched_topics": report.topics, "places": report.places, "stated": report.statements}
    output.show(chosen, result | more, [*table, "", searched, *notes, *report.statements, *verdict])


def _check_all(session: Session, chosen: Namespace, asked: Sequence[KeySearchRequest]) -> _Report:
    """A place is clean only if no search says otherwise."""
    reports = [_check(session, chosen, one) for one in asked]
    found = [place for report in reports for place in report.places]
    doubted = {place["kind"] for place in found if place["state"] != "clean"}
    places: list[Json] = []
    for place in found:
        is_in_all = all(place in report.places for report in reports)
        is_refuted = place["state"] == "clean" and place["kind"] in doubted and not is_in_all
        if place["state"] == "found" or not (is_refuted or place in places):
            places.append(place)
    topics = dict.fromkeys(name for report in reports for name in report.topics)
    statements = dict.fromkeys(line for report in reports for line in report.statements)
    return _Report([*topics], places, [*statements])


def _check(session: Session, chosen: Namespace, asked: KeySearchRequest) -> _Report:
    own = search(session, asked)
    report = _Report(own["topics"], [], [])
    report.places.extend(_drop_stated(chosen, own["places"], report))
    if not chosen.deleted:
        report.places.extend(map(_describe_missing, own["missing_topics"]))
    # A standby may not know the newest links, so it gets the names of the copies too.
    names = tuple(dict.fromkeys([*asked.topics, *own["topics"]]))
    if chosen.mirror and len(names) > MAX_TOPICS:
        raise CommandError(f"the topics have more than {MAX_TOPICS} copies: name fewer topics")
    _check_mirrors(chosen, msgspec.structs.replace(asked, topics=names), own, report)
    return report


def _drop_stated(chosen: Namespace, places: list[Json], report: _Report) -> list[Json]:
    """A store that lists old versions is believed, whatever the user has stated."""
    stated = {}
    if chosen.no_old_versions:
        stated[UNLISTED_VERSIONS] = "the object store keeps no old versions"
    if chosen.no_earlier_copies:
        stated[EARLIER_COPIES] = "no further topic got copies before the cluster recorded them"
    if chosen.no_other_tables:
        stated[OTHER_TABLES] = "only the tables that the cluster lists have files"
    for place in places:
        if place["where"] in stated:
            report.statements.append(f"You have stated that {stated[place['where']]}.")
    return [place for place in places if place["where"] not in stated]


def _describe_missing(topic: str) -> Json:
    """Return a place with the state `unknown`, for a topic that the cluster does not have.

    Without it, a search in a mistyped topic would find nothing, and report the key as erased.
    """
    note = f"The cluster has no topic {topic}. Correct the name, or add --deleted if it is right."
    return dict(make_unknown("brokers", f"topic {topic}", note))


def search(session: Session, asked: KeySearchRequest) -> Json:
    """Run one search on the cluster, and return its result. Raises CommandError."""
    body = msgspec.to_builtins(asked)
    try:
        return jobs.run(session.admin, "/v1/key_searches", body, "Searching for the key")
    except CommandError as error:
        if "unknown field" not in str(error):
            raise
        raise CommandError(
            "the broker is older than this command, and its search misses copies and keys with a "
            "schema: upgrade the cluster, and then check again"
        ) from None


def _check_mirrors(chosen: Namespace, asked: KeySearchRequest, own: Json, report: _Report) -> None:
    searched = {own["cluster_id"]}
    related = _list_related(own, "")
    for name in dict.fromkeys(chosen.mirror):
        try:
            found = _search_profile(chosen, name, asked)
        except CommandError as error:
            report.places.append(_unknown(name, f"Profile {name} was not searched: {error}."))
            continue
        if found["cluster_id"] == own["cluster_id"]:
            raise CommandError(f"the profile {name} leads to this cluster: correct --mirror")
        searched.add(found["cluster_id"])
        related |= _list_related(found, f" of {name}")
        report.places.extend(_as_mirror(name, _drop_stated(chosen, found["places"], report)))
    for cluster_id, relation in related.items():
        if cluster_id in searched:
            continue
        if cluster_id in chosen.skip_cluster:
            report.statements.append(f"You have excluded cluster {cluster_id}, which {relation}.")
            continue
        advice = (
            f"Cluster {cluster_id} {relation}: add it with --mirror PROFILE. If it is gone, or if "
            f"you erase the key there in another way, add --skip-cluster={cluster_id}."
        )
        report.places.append(_unknown(f"cluster {cluster_id}", advice))
    if chosen.no_mirrors:
        report.statements.append("You have stated that no further cluster mirrors this one.")


def _list_related(found: Json, whose: str) -> dict[str, str]:
    """Return how each other cluster may have got the records, by its ID."""
    related = dict.fromkeys(found["mirroring_clusters"], f"has mirrored the topics{whose}")
    for mirror, cluster_id in found["related_clusters"].items():
        related[cluster_id] = f"is the source of the mirror {mirror}{whose}"
    return related


def _search_profile(chosen: Namespace, name: str, asked: KeySearchRequest) -> Json:
    """The connection options of the command line are meant only for the first cluster."""
    options = vars(chosen) | dict.fromkeys(profile.Profile._fields) | {"profile": name}
    with contextlib.closing(Session(Namespace(**options))) as session:
        return search(session, asked)


def _as_mirror(name: str, places: list[Json]) -> list[Json]:
    left = [
        place | {"kind": "mirrors", "where": f"{name}: {place['where']}"}
        for place in places
        if place["state"] != "clean"
    ]
    return left or [dict(make_place("mirrors", name))]


def _unknown(where: str, why: str) -> Json:
    return dict(make_unknown("mirrors", where, why))


def _to_row(place: Json) -> Json:
    is_found = place["state"] == "found"
    return {
        "place": place["kind"].replace("_", " "),
        "where": place["where"],
        "state": place["state"],
        "topic": place["topic"] or ("(not known)" if is_found else None),
        "partitions": place["partitions"],
        "values": place["values"] if is_found else None,
        "tombstones": place["tombstones"] if is_found else None,
    }


def _summarize(places: list[Json]) -> str:
    with_values = sum(1 for place in places if place["values"])
    with_key = sum(1 for place in places if place["state"] == "found" and not place["values"])
    unknown = sum(1 for place in places if place["state"] == "unknown")
    findings = {
        f"the key has values in {counted(with_values, 'place')}": with_values,
        f"the key has only tombstones in {counted(with_key, 'place')}": with_key,
        f"{counted(unknown, 'place')} could not be checked": unknown,
    }
    return "; ".join(text for text, count in findings.items() if count)
