"""`quorate topics`. These commands use the Kafka API, so ACLs on single topics suffice.

Only a change of the replication factor needs permissions on the cluster.
"""

from __future__ import annotations

import datetime
import json
import time
from argparse import Namespace
from collections.abc import Sequence

from quorate_broker.cli import output, planned, selection
from quorate_broker.cli.connection import offsets
from quorate_broker.cli.connection.kafka import Kafka
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError, Json
from quorate_broker.core.metadata.topics.topic_names import Collisions
from quorate_broker.core.wire.messages import describe_configs
from quorate_broker.core.wire.messages.metadata import MetadataResponsePartition
from quorate_broker.interfaces.client import topic_plans
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.text import counted

POLL_S = 0.5
_MIRRORED = (
    "The topic is read-only, because it belongs to a mirror of cluster {source_cluster_id}. "
    "Its state is {state}; see `quorate mirror status`."
)


def _choose(kafka: Kafka, chosen: Namespace) -> selection.Selection:
    """A pattern never matches an internal topic."""

    def list_names() -> list[str]:
        return [one.name for one in kafka.metadata().topics if one.name and not one.is_internal]

    return selection.choose("topic", chosen.topics, chosen.match, list_names)


def describe(session: Session, chosen: Namespace) -> None:
    selected = _choose(session.kafka, chosen)
    results = []
    lines: list[str] = []
    for name in selected.names:
        result, own = _describe(session.kafka, name, chosen.all_settings)
        results.append(result)
        lines += own if selected.is_single else [f"Topic {name}", *own, ""]
    rows = [{"topic": one["name"]} | row for one in results for row in one["partitions"]]
    output.show(chosen, selected.shape(results), lines, rows)


def _describe(kafka: Kafka, name: str, all_settings: bool) -> tuple[Json, list[str]]:
    partitions = kafka.topic(name)
    led = [one.partition_index for one in partitions if one.leader_id >= 0]
    starts = offsets.look_up(kafka, name, led, offsets.EARLIEST)
    ends = offsets.look_up(kafka, name, led, offsets.LATEST)
    rows: list[Json] = [
        {
            "partition": partition.partition_index,
            "leader": partition.leader_id if partition.leader_id >= 0 else None,
            "epoch": partition.leader_epoch,
            "replicas": list(partition.replica_nodes),
            "in_sync": list(partition.isr_nodes),
            "start_offset": starts.get(partition.partition_index),
            "end_offset": ends.get(partition.partition_index),
        }
        for partition in partitions
    ]
    every = read_settings(kafka, name, everything=True)
    settings = every and [one for one in every if all_settings or one["source"] == "topic"]
    shown = rows
    if any(one["setting"] == "cleanup.policy" and "compact" in one["value"] for one in every or ()):
        times = list(zip(rows, _read_compacted_ms(kafka, name, partitions), strict=True))
        shown = [row | {"compacted_until": _format_time(at)} for row, at in times]
        rows = [row | {"compacted_until_ms": at} for row, at in times]
    below = ["Reading the settings requires the permission describe-configs on the topic."]
    if settings is not None:
        below = output.table(settings, "The topic overrides no settings (see --all-settings).")
    mirror = None if settings is None else _read_mirror(kafka, name)
    above = [_MIRRORED.format(**mirror), ""] if mirror else []
    result = {"name": name, "partitions": rows, "settings": settings, "mirror": mirror}
    return result, [*above, *output.table(shown), "", *below]


def _read_compacted_ms(
    kafka: Kafka, name: str, partitions: Sequence[MetadataResponsePartition]
) -> list[int | None]:
    """Return the time up to which all replicas of each partition are compacted, or None if a
    replica does not report its time."""
    key = describe_configs.COMPACTED_KEY
    request = describe_configs.ask_for(describe_configs.TOPIC, name, keys=[key])
    brokers = {node_id for one in partitions for node_id in one.replica_nodes}
    known = {
        node_id: json.loads("".join(one.value for one in result.configs if one.name == key) or "{}")
        for node_id, response in kafka.ask_each([(one, request) for one in brokers], 4)
        for result in response.results
    }
    times_ms = (
        [
            known.get(node_id, {}).get(str(partition.partition_index))
            for node_id in partition.replica_nodes
        ]
        for partition in partitions
    )
    return [None if None in some else min(some, default=None) for some in times_ms]


def _format_time(wall_ms: int | None) -> str:
    if wall_ms is None:
        return "unknown"
    return f"{datetime.datetime.fromtimestamp(wall_ms // 1000, datetime.UTC):%Y-%m-%dT%H:%M:%SZ}"


def _read_mirror(kafka: Kafka, name: str) -> Json | None:
    gateway = kafka.gateway
    what = f"read the mirror of topic {name!r}"
    return kafka.run(what, lambda: gateway.retry(lambda: topic_plans.read_mirror(gateway, name)))


def read_settings(kafka: Kafka, name: str, everything: bool) -> list[Json] | None:
    """Return the settings (overrides first), or None if the user may not read them."""
    denied = ErrorCode.TOPIC_AUTHORIZATION_FAILED
    (found,) = kafka.call(
        f"read the settings of topic {name!r}",
        describe_configs.ask_for(describe_configs.TOPIC, name),
        4,
        lambda response: [one for one in response.results if one.error_code != denied],
    ).results
    if found.error_code:
        return None
    rows = [
        {
            "setting": entry.name,
            "value": entry.value,
            "source": describe_configs.SOURCE_NAMES.get(entry.config_source, "default"),
        }
        for entry in sorted(found.configs, key=lambda entry: (entry.config_source, entry.name))
    ]
    return [one for one in rows if everything or one["source"] == "topic"]


def create(session: Session, chosen: Namespace) -> None:
    kafka = session.kafka
    selected = selection.of_names(chosen.topics)
    _refuse_collisions(selected.names)
    wanted = chosen.partitions, chosen.replicas, chosen.set, chosen.if_not_exists
    creators = {
        name: topic_plans.Creator(kafka.gateway, topic_plans.Creation(name, *wanted))
        for name in selected.names
    }

    def to_step(name: str) -> planned.Step:
        runner = kafka.runner_for(f"create topic {name!r}")
        return planned.Step(name, lambda _: creators[name].plan(), runner)

    outcomes = planned.run_all(chosen, [*map(to_step, selected.names)])
    results = [
        {"name": name, "created": creators[name].has_created} | done.fields
        for name, done in zip(selected.names, outcomes, strict=True)
    ]
    output.show(chosen, selected.shape(results), [line for one in outcomes for line in one.lines])


def _refuse_collisions(names: Sequence[str]) -> None:
    """The brokers check each name only against the topics that exist already."""
    collisions = Collisions(names)
    for name in names:
        try:
            collisions.check(name)
        except KafkaError:
            raise CommandError(
                f"{name!r} differs from another of these names only in '.' and '_', which "
                "brokers refuse: rename one of them"
            ) from None


def alter(session: Session, chosen: Namespace) -> None:
    settings: dict[str, str | None] = dict(chosen.set) | dict.fromkeys(chosen.unset)
    if not settings and not chosen.partitions and not chosen.replicas:
        raise CommandError(
            "there is nothing to change: add --set, --unset, --partitions or --replicas"
        )
    if len(settings) < len(chosen.set) + len(chosen.unset):
        raise CommandError("a setting is named twice: give each one once, with --set or --unset")
    if chosen.replicas and chosen.dry_run:
        raise CommandError("--dry-run cannot check --replicas: omit one of them")
    kafka = session.kafka
    selected = selection.of_names(chosen.topics)
    changes = {"set": dict(chosen.set), "unset": chosen.unset}
    results = [
        {"name": name, "partitions": chosen.partitions or len(kafka.topic(name))} | changes
        for name in selected.names
    ]
    lines = [f"Changed topic {name}." for name in selected.names]

    def to_step(name: str) -> planned.Step:
        asked = topic_plans.Alteration(name, settings, chosen.partitions)
        runner = kafka.runner_for(f"change topic {name!r}")
        return planned.Step(
            name, lambda _: topic_plans.plan_alteration(kafka.gateway, asked), runner
        )

    has_plan = bool(settings or chosen.partitions)
    if has_plan:
        outcomes = planned.run_all(chosen, [*map(to_step, selected.names)])
        results = [one | done.fields for one, done in zip(results, outcomes, strict=True)]
        lines = [line for one in outcomes for line in one.lines]
    if chosen.replicas:
        _set_replicas(session, selected.names, chosen.replicas, has_other_changes=has_plan)
        if not chosen.no_wait:
            _wait_for_replicas(session, selected.names, chosen.replicas)
        resized = {"replicas": chosen.replicas, "finished": not chosen.no_wait}
        results = [one | resized for one in results]
        verb = "will have" if chosen.no_wait else "has"
        lines.append(f"Each partition {verb} {counted(chosen.replicas, 'replica')}.")
    output.show(chosen, selected.shape(results), lines)


def _set_replicas(
    session: Session, names: Sequence[str], replicas: int, has_other_changes: bool
) -> None:
    changes = [{"name": name, "replication_factor": replicas} for name in names]
    answer = session.admin.call("POST", "/v1/topics", {"set_replication_factor": changes})
    if errors := answer["errors"]:
        message = " ".join(dict.fromkeys(one["message"] for one in errors))
        if len(names) > 1:
            message += f" This concerns {', '.join(one['name'] for one in errors)}."
        if has_other_changes or len(errors) < len(names):
            message += " The other changes were made."
        raise CommandError(message)


def _wait_for_replicas(session: Session, names: Sequence[str], replicas: int) -> None:
    with output.progress() as report:
        while True:
            time.sleep(POLL_S)
            listed = {one["name"]: one for one in session.admin.call("GET", "/v1/topics")}
            for name in names:
                if name not in listed or listed[name]["replication_factor"] != replicas:
                    raise CommandError(
                        f"the change of topic {name} was cancelled. If a disk has filled up, "
                        "`quorate balancer` says so. If another client has changed the topic and "
                        "it has a BrokerTopic, change spec.replicas instead"
                    )
            if not (left := sum(listed[name]["resizing_partitions"] for name in names)):
                return
            report(f"{counted(left, 'partition')} left to change")


def delete(session: Session, chosen: Namespace) -> None:
    kafka = session.kafka
    selected = _choose(kafka, chosen)

    def to_step(name: str) -> planned.Step:
        return planned.Step(
            name,
            lambda pinned: topic_plans.plan_deletion(
                kafka.gateway, topic_plans.Deletion(name, **pinned)
            ),
            kafka.runner_for(f"delete topic {name!r}"),
        )

    question = f"Delete {selected.describe('topic')}?"
    outcomes = planned.run_all(chosen, [*map(to_step, selected.names)], question)
    lines = [line for one in outcomes for line in one.lines]
    if not chosen.dry_run:
        lines.append("`quorate topics deleted` lists the topics that can be restored.")
    results = [
        {"name": name, "deleted": done.is_applied} | done.fields
        for name, done in zip(selected.names, outcomes, strict=True)
    ]
    output.show(chosen, selected.shape(results), lines)
