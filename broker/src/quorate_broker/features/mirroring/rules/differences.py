"""Names the state that a switch between two clusters leaves behind. This module performs no I/O.

`core.inventory` says which kinds those may be. A kind that both clusters can describe is compared,
and is named only if it differs or could not be read. Read next: `source.holdings`.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from quorate_broker.core import inventory
from quorate_broker.core.inventory import Fate, Kind, Way
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.features.mirroring.rules.shapes import Level, PlanFinding, Subject, shorten

Named = dict[str, dict[str, str]]
"""The settings of each resource of one kind, by the resource's name."""
DEFAULTS = "(default)"
"""The name under which a cluster's defaults for groups are listed."""

COMPARED: Mapping[str, tuple[Subject, str]] = {
    inventory.TOPICS.key: ("topics", "topic"),
    inventory.TOPIC_SETTINGS.key: ("topics", "topic"),
    inventory.GROUP_SETTINGS.key: ("groups", "group"),
    inventory.QUOTAS.key: ("users", "quota"),
    inventory.CLIENT_METRICS.key: ("losses", "subscription"),
    inventory.CLUSTER_SETTINGS.key: ("losses", "setting"),
}
"""The subject of each compared kind's findings, and what they call a resource."""
_OF_OWN_FINDINGS = (inventory.SHARE_PROGRESS, inventory.TRANSACTIONS)


@dataclass(slots=True)
class Holdings:
    """What one cluster has of the compared kinds, by their keys."""

    named: dict[str, Named] = field(default_factory=dict)
    unread: dict[str, str] = field(default_factory=dict)
    """Why each of the other kinds could not be read."""
    denied_groups: list[str] = field(default_factory=list)
    """The groups whose settings the cluster refuses to describe."""
    lists_groups: bool = True
    """Whether the cluster also names the groups that have nothing but settings."""


def note(
    kind: Kind, way: Way, subject: Subject, noun: str, *names: str, level: Level = "warning"
) -> PlanFinding:
    """Return the inventory's statement on a kind, as it applies to these names."""
    return PlanFinding(level, subject, kind.explain(way), noun, names, state=kind.key)


def compare(way: Way, left: Holdings, reached: Holdings) -> Iterator[PlanFinding]:
    """Compare the cluster that applications leave with the one that they reach."""
    unread: dict[str, list[str]] = {}
    for kind in inventory.KINDS:
        key = kind.key
        if why := left.unread.get(key) or reached.unread.get(key):
            unread.setdefault(why, []).append(key)
        elif key in left.named and key in reached.named:
            yield from compare_kind(kind, way, left.named[key], reached.named[key])
    for why, keys in unread.items():
        yield PlanFinding("warning", "losses", f"not compared, because {why}", "state", tuple(keys))
    yield from _name_hidden_groups(left, reached)


def _name_hidden_groups(left: Holdings, reached: Holdings) -> Iterator[PlanFinding]:
    key = inventory.GROUP_SETTINGS.key
    if denied := tuple(sorted({*left.denied_groups, *reached.denied_groups})):
        message = "its settings are neither copied nor compared: allow DescribeConfigs on it"
        yield PlanFinding("warning", "groups", message, "group", denied, state=key)
    if not left.lists_groups:
        message = (
            "the settings of groups that have never run are not copied: listing them needs Kafka "
            "4.1 or Quorate, and DescribeConfigs on the cluster"
        )
        yield PlanFinding("warning", "groups", message, state=key)


def compare_kind(kind: Kind, way: Way, left: Named, reached: Named) -> Iterator[PlanFinding]:
    subject, noun = COMPARED[kind.key]
    if kind is inventory.TOPICS:
        if missing := sorted(left.keys() - reached.keys() - {SCHEMAS_TOPIC}):
            yield note(kind, way, subject, noun, *missing)
        return
    found: dict[str, list[str]] = {}
    for name in sorted({*left, *reached}):
        if settings := list_differences(name, left.get(name, {}), reached.get(name, {})):
            what = "" if settings == [name] else f"{shorten(settings)} will differ: "
            why = "each cluster has its own defaults" if name == DEFAULTS else kind.explain(way)
            found.setdefault(what + why, []).append(name)
    for message, names in found.items():
        yield PlanFinding("warning", subject, message, noun, tuple(names), state=kind.key)


def list_differences(name: str, own: Mapping[str, str], other: Mapping[str, str]) -> list[str]:
    """A default counts only if both clusters know its setting."""
    names = own.keys() & other.keys() if name == DEFAULTS else own.keys() | other.keys()
    return sorted(one for one in names if own.get(one) != other.get(one))


def name_the_rest(way: Way) -> Iterator[PlanFinding]:
    """Name the kinds that always stay behind, and that nothing compares."""
    yield note(inventory.TRANSACTIONS, way, "writers", "topic", level="note")
    kinds = inventory.list_kinds(way, Fate.NAMED)
    keys = tuple(k.key for k in kinds if k.key not in COMPARED and k not in _OF_OWN_FINDINGS)
    yield PlanFinding(
        "note", "losses", "each cluster has its own, and nothing is copied", "state", keys
    )


def name_quota(parts: Mapping[str, str | None]) -> str:
    """`parts` has the name for each type of entity, where the default has none."""
    return " ".join(f"{kind}={name or DEFAULTS}" for kind, name in sorted(parts.items()))
