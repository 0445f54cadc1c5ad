"""Decides which ACLs belong to a mirror. This module performs no I/O.

- An ACL takes effect only on what the mirror copies. A prefix or a wildcard that reaches further is
  *narrowed*: it becomes one literal ACL for each copied topic or group that it covers.
- An application that has moved here keeps its permissions, whatever happens at the source.
- Only changes at the source are applied. Two clusters that mirror each other would otherwise bring
  back each other's deleted ACLs.

Read next: `core.metadata.topics.mirrored_topics`, which applies the result.
"""

from __future__ import annotations

import bisect
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from msgspec.structs import replace

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import Mirror, MirrorSpec
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC, TABLES_TOPIC
from quorate_broker.core.security import user_groups
from quorate_broker.core.security.acls import (
    MAX_ACLS,
    SUBJECT_PREFIX,
    WILDCARD,
    WILDCARD_PRINCIPAL,
    Acl,
    PatternType,
    Permission,
    problem_of,
)
from quorate_broker.core.security.principal import ResourceType
from quorate_broker.features.mirroring.rules import selection
from quorate_broker.shared.errors import ErrorCode, KafkaError


class Names:
    """A set of resource names, in which an ACL finds those that it covers without a full scan."""

    def __init__(self, names: Iterable[str] = ()) -> None:
        self._sorted = sorted(set(names))

    def _range(self, acl: Acl) -> range:
        prefix = _prefix_of(acl)
        first = bisect.bisect_left(self._sorted, acl.name if prefix is None else prefix)
        last = acl.name if prefix is None else prefix + "\U0010ffff"
        return range(first, bisect.bisect_right(self._sorted, last))

    def under(self, acl: Acl) -> Sequence[str]:
        found = self._range(acl)
        return self._sorted[found.start : found.stop]

    def meet(self, acl: Acl) -> bool:
        return bool(self._range(acl))


@dataclass(frozen=True, slots=True)
class Scope:
    """This cluster's topics as one mirror sees them, and the selected groups of the source."""

    spec: MirrorSpec
    copying: Names
    stopped: Names
    """The mirror's topics that are not being copied, for example because they were promoted."""
    moved: Names
    """Those of the stopped topics that applications have used here."""
    foreign: Names
    """The topics that do not belong to the mirror."""
    unselected: Names
    """Those of the foreign topics that the mirror's patterns do not select either."""
    groups: Names


def find_scope(mirror: Mirror, topics: Collection[Topic], groups: Iterable[str]) -> Scope:
    """Build the scope from all topics of this cluster, and all groups of the source."""
    own = {t.name: t.mirror for t in topics if t.mirror and t.mirror.name == mirror.name}
    return make_scope(
        mirror.spec,
        copying=[name for name, state in own.items() if state.is_copying],
        foreign=[one.name for one in topics if one.name not in own and not one.internal],
        groups=groups,
        stopped={name: not state.is_copy for name, state in own.items() if not state.is_copying},
    )


def make_scope(
    spec: MirrorSpec,
    copying: Iterable[str],
    foreign: Iterable[str],
    groups: Iterable[str],
    stopped: dict[str, bool] | None = None,
) -> Scope:
    """Build the scope from names. `stopped` says for each stopped topic whether it has moved."""
    # The registry creates its topic at the first read, so that topic proves no use of its own.
    others = [one for one in foreign if one != SCHEMAS_TOPIC or not spec.schemas]
    named = [*groups, *filter(selection.is_literal, spec.groups)]
    return Scope(
        spec,
        Names(copying),
        Names(stopped or ()),
        Names(name for name, has_moved in (stopped or {}).items() if has_moved),
        Names(others),
        Names(one for one in others if not selection.selects_topic(spec, one)),
        Names(one for one in named if selection.selects_group(spec, one)),
    )


class Plan(NamedTuple):
    """The ACLs that a mirror should have now."""

    wanted: set[Acl]
    narrowed: list[Acl]
    """The source's ACLs that were replaced by literal ones."""
    kept: list[Acl]
    """The ACLs that the source has revoked, and that stay for an application that has moved."""
    denials: list[Acl]
    """The source's denials with a prefix or a wildcard that cannot be copied whole."""


def plan(scope: Scope, source: Iterable[Acl], known: set[Acl], local: Collection[Acl]) -> Plan:
    """Decide which ACLs the mirror needs. `known` has the result of the previous plan.

    Raises KafkaError if there would be too many.
    """
    valid = {one for one in source if is_eligible(scope.spec, one)}
    on_topics = {one for one in valid if one.resource is ResourceType.TOPIC}
    found = Plan(set(), [], [], [])
    for acl in sorted(on_topics):
        is_whole = _fits_topics(scope, acl, acl in known, acl in local)
        _add(found, acl, None if is_whole else scope.copying.under(acl))
    moved = list_users(one for one in known if scope.moved.meet(one))
    users = list_users(found.wanted) | moved
    selects_all = selection.selects_topics_from(scope.spec, "")
    for acl in sorted(valid - on_topics):
        is_lock = acl.permission is Permission.DENY and acl not in known and is_among(acl, moved)
        if (selects_all or _may_concern(acl, users)) and not is_lock:
            is_whole = (acl in local and acl not in known) or _fits_groups(scope.spec, acl)
            _add(found, acl, None if is_whole else scope.groups.under(acl))
    for acl in _keep_denials(scope, found, known, local):
        _add(found, acl, None)
    for acl in sorted(known - found.wanted):
        is_on_topic = acl.resource is ResourceType.TOPIC
        is_revoked = acl not in valid and acl.permission is Permission.ALLOW
        if is_on_topic and scope.copying.meet(acl):
            found.wanted.update(_narrow(acl, scope.stopped.under(acl)))
        elif is_on_topic and scope.stopped.meet(acl):
            found.wanted.add(acl)
        elif is_revoked and is_among(acl, moved):
            found.wanted.add(acl)
            found.kept.append(acl)
    return found


def _keep_denials(scope: Scope, found: Plan, known: set[Acl], local: Collection[Acl]) -> list[Acl]:
    """Restrict each wide denial to the patterns of the copied grants that it overrides.

    Such a grant also covers future names, which literal denials would leave open.
    """
    grants: dict[tuple[ResourceType, str], list[Acl]] = {}
    for acl in found.wanted:
        if acl.permission is Permission.ALLOW:
            grants.setdefault((acl.resource, acl.name), []).append(acl)
    names = Names(name for _, name in grants)
    kept = []
    for denial in found.denials:
        for name in names.under(denial):
            for grant in grants.get((denial.resource, name), ()):
                part = replace(denial, pattern=grant.pattern, name=name)
                fits = (
                    _fits_topics(scope, part, part in known or denial in known, part in local)
                    if part.resource is ResourceType.TOPIC
                    else _fits_groups(scope.spec, part)
                )
                if fits and _may_concern(denial, [grant.principal]):
                    kept.append(part)
    return kept


def is_eligible(spec: MirrorSpec, acl: Acl) -> bool:
    """ACLs on the cluster are left out, so the source cannot appoint administrators here."""
    is_excluded = acl.resource is ResourceType.CLUSTER or acl.principal in spec.exclude_principals
    return not is_excluded and not problem_of(acl)


def _prefix_of(acl: Acl) -> str | None:
    """Return the prefix that an ACL covers, or None if it covers only one name."""
    if acl.pattern is PatternType.PREFIXED:
        return acl.name
    return "" if acl.name == WILDCARD else None


def _fits_topics(scope: Scope, acl: Acl, is_known: bool, is_here: bool) -> bool:
    """Whether the ACL can be copied as it is.

    A copied ACL survives the creation of a selected topic here, because an application that has
    moved may create its own topics.
    """
    spec = scope.spec
    prefix = _prefix_of(acl)
    if acl.name.startswith(SUBJECT_PREFIX[0]):
        return spec.schemas
    if not is_known and not is_here and (scope.foreign.meet(acl) or scope.stopped.meet(acl)):
        return False
    if prefix is None and acl.name == TABLES_TOPIC:
        return scope.copying.meet(acl)  # otherwise, it would appoint a writer of tables here
    if prefix is None:
        return selection.selects_topic(spec, acl.name) or scope.copying.meet(acl)
    is_selected = selection.selects_topics_from(spec, prefix) and (spec.schemas or bool(prefix))
    return is_selected and not scope.unselected.meet(acl)


def _fits_groups(spec: MirrorSpec, acl: Acl) -> bool:
    if acl.resource is not ResourceType.GROUP:
        return True
    if (prefix := _prefix_of(acl)) is None:
        return selection.selects_group(spec, acl.name)
    return selection.selects_groups_from(spec, prefix)


def _add(found: Plan, acl: Acl, names: Sequence[str] | None) -> None:
    """Add the ACL itself, or else a literal ACL for each of the `names`."""
    found.wanted.update([acl] if names is None else _narrow(acl, names))
    if names:
        found.narrowed.append(acl)
    if names is not None and acl.permission is Permission.DENY and _prefix_of(acl) is not None:
        found.denials.append(acl)
    if len(found.wanted) > MAX_ACLS:
        raise KafkaError(
            ErrorCode.POLICY_VIOLATION,
            f"the copy needs more than {MAX_ACLS} ACLs, because a pattern that reaches beyond the "
            "selection becomes one ACL for each name",
        )


def _narrow(acl: Acl, names: Iterable[str]) -> list[Acl]:
    """Return a literal ACL for each name, except for a group `*`, whose ACL would cover all."""
    return [replace(acl, pattern=PatternType.LITERAL, name=one) for one in names if one != WILDCARD]


def list_users(acls: Iterable[Acl]) -> set[str]:
    """Return the principals that these ACLs allow to use a topic."""
    allowing = (one for one in acls if one.permission is Permission.ALLOW)
    return {one.principal for one in allowing if one.resource is ResourceType.TOPIC}


def is_among(acl: Acl, users: Collection[str]) -> bool:
    if acl.principal == WILDCARD_PRINCIPAL:
        return bool(users)
    return acl.principal in users or WILDCARD_PRINCIPAL in users


def _may_concern(acl: Acl, users: Collection[str]) -> bool:
    """Like `is_among`. The members of groups are unknown, so a denial counts in case of doubt."""
    if is_among(acl, users):
        return True
    return acl.permission is Permission.DENY and any(
        acl.names_group or one.startswith(user_groups.PREFIX) for one in users
    )


def adopt(mirror: Mirror, wanted: set[Acl], local: Collection[Acl], was_primary: bool) -> Mirror:
    """Return the mirror with the `wanted` ACLs. It owns those that this cluster did not have."""
    shared = set(mirror.shared_acls)
    shared |= {one for one in wanted - set(mirror.copied_acls) if one in local}
    if was_primary:  # after a swap, the new primary decides on the ACLs that both clusters have
        shared = {one for one in shared if one not in local}
    return replace(
        mirror,
        copied_acls=tuple(sorted(wanted - shared)),
        shared_acls=tuple(sorted(wanted & shared)),
    )
