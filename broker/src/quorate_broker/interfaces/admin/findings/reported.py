"""Turns the conditions that brokers report about themselves into findings.

`MEANINGS` has one row for each kind of condition. Read next: `core.metadata.conditions`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from quorate_broker.core.metadata.conditions import Condition, Trouble
from quorate_broker.core.metadata.next_steps import Finding, Remedy, Severity, Step
from quorate_broker.interfaces.admin.findings import steps
from quorate_broker.interfaces.admin.view import Overview
from quorate_broker.shared.config import Settings

NAMED_PARTITIONS: Final = 3


class Meaning(NamedTuple):
    severity: Severity
    message: str
    """May contain `{broker}`, which is the reporter's ID, `{others}` and `{reason}`."""
    remedies: tuple[Remedy, ...]
    """The steps for the broker that reports the condition."""
    remedies_for_others: tuple[Remedy, ...] = ()
    """The steps for the brokers that the condition names. They come first."""
    is_cause: bool = False
    """Whether the condition keeps replicas from working. The findings about partitions then begin
    with its steps."""
    explains_absence: bool = False
    """Whether the named brokers only seem to be down, so that starting them would not help."""


MEANINGS: Final[dict[str, Meaning]] = {
    Trouble.REPLICA_OFFLINE: Meaning(
        Severity.PROBLEM,
        "Broker {broker} has taken replicas offline, and keeps their files: {reason}.",
        (Remedy.REPAIR_DISK, Remedy.RESTART_BROKER),
        is_cause=True,
    ),
}
_OF_LATER_VERSION: Final = Meaning(
    Severity.PROBLEM, "Broker {broker} reports: {reason}.", (Remedy.READ_LOG,)
)


def explain(overview: Overview, settings: Settings) -> Iterator[Finding]:
    for node_id, condition, meaning in _list(overview):
        others, reason = steps.name_brokers(condition.brokers), condition.reason.rstrip(".")
        message = meaning.message.format(broker=node_id, others=others, reason=reason)
        ways = _list_steps(node_id, condition, meaning, settings)
        count, named = condition.partition_count, condition.partitions[:NAMED_PARTITIONS]
        yield Finding(str(condition.kind), meaning.severity, message, ways, count, named)


def list_causes(overview: Overview, settings: Settings) -> list[Step]:
    """The steps of all conditions that keep replicas from working."""
    causes = (one for one in _list(overview) if one[2].is_cause)
    return list(dict.fromkeys(step for one in causes for step in _list_steps(*one, settings)))


def find_explained(overview: Overview) -> set[int]:
    """The brokers whose absence a condition explains."""
    explaining = (one for _, one, meaning in _list(overview) if meaning.explains_absence)
    return {node_id for one in explaining for node_id in one.brokers}


def _list(overview: Overview) -> Iterator[tuple[int, Condition, Meaning]]:
    for node_id, conditions in overview.conditions.items():
        for one in conditions:
            yield node_id, one, MEANINGS.get(one.kind, _OF_LATER_VERSION)


def _list_steps(
    node_id: int, condition: Condition, meaning: Meaning, settings: Settings
) -> tuple[Step, ...]:
    topics = tuple(dict.fromkeys(one.rpartition("/")[0] for one in condition.partitions))
    subjects = (meaning.remedies_for_others, condition.brokers), (meaning.remedies, (node_id,))
    return tuple(
        steps.make(settings, action, brokers, topics)
        for actions, brokers in subjects
        for action in actions
    )
