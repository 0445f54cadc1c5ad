"""Checks which users and permissions the resources of a namespace may declare.

The cluster's `spec.declarations` limits what a `BrokerUser` in each namespace can request. The user
name, and the topics and groups in its ACLs, must begin with the namespace's prefixes. Only a
`BrokerUser` in the cluster's own namespace can be granted permissions on the cluster resource. If
`spec.declarations` restricts that namespace too, no `BrokerUser` can get those permissions. A
`BrokerUser` cannot have the name of a super user, because the resource's author would get that
user's password.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from quorate_operator.facts import Acl
from quorate_operator.model.cluster import BrokerClusterSpec
from quorate_operator.model.user import AclResource, BrokerUserSpec
from quorate_operator.plan.access.changes import SUBJECT_PREFIX
from quorate_operator.plan.declared.declarations import AllowedPrefixes

SUPER_USERS: Final = "super.users"
RESERVED: Final = frozenset({"ANONYMOUS", "*", "quorate-operator", "quorate-flanking"})
"""The user names that Quorate uses internally."""


def find_reserved(spec: BrokerClusterSpec) -> frozenset[str]:
    """Names that no resource may declare."""
    named = spec.authorization.super_users if spec.authorization else ()
    return RESERVED | {*named} | _super_users(spec.config.get(SUPER_USERS, ""))


def _super_users(setting: str) -> frozenset[str]:
    """The names in `super.users`, which is `User:NAME;User:NAME`."""
    principals = (one.strip() for one in setting.split(";"))
    return frozenset(one.removeprefix("User:") for one in principals if one.startswith("User:"))


def find_problems(
    spec: BrokerUserSpec, user: str, allowed: AllowedPrefixes, reserved: frozenset[str]
) -> Iterator[str]:
    """Yields an error message for each part of the `BrokerUser` that is not allowed."""
    if user in reserved:
        yield (
            f"User {user} is reserved: a BrokerUser cannot manage super users or internal users."
        )
    if refused := sorted(one for one in spec.groups if not one.startswith(allowed.user_groups)):
        yield (
            f"The namespace may not add users to the group {refused[0]}: see userGroupPrefixes in "
            "spec.declarations of the BrokerCluster."
        )
    for rule in spec.acls:
        if rule.type == "allow" and not _covers(allowed, rule.resource):
            name = f" {rule.resource.name}" if rule.resource.name else ""
            yield (
                f"The namespace may not grant permissions on {rule.resource.type}{name}: see "
                "spec.declarations of the BrokerCluster."
            )


def find_permitted(acls: frozenset[Acl], allowed: AllowedPrefixes) -> frozenset[Acl]:
    """Returns the user's current ACLs that its namespace may still declare."""
    return frozenset(one for one in acls if one.permission == "DENY" or _permits(allowed, one))


def _permits(allowed: AllowedPrefixes, acl: Acl) -> bool:
    kinds = {"TOPIC": "topic", "GROUP": "group", "TRANSACTIONAL_ID": "transactionalId"}
    resource = {
        "type": kinds.get(acl.resource, "cluster"),
        "name": acl.name.removeprefix(SUBJECT_PREFIX) if acl.resource == "TOPIC" else acl.name,
        "pattern_type": "literal" if acl.pattern == "LITERAL" else "prefix",
    }
    return _covers(allowed, AclResource.model_construct(None, **resource))


def _covers(allowed: AllowedPrefixes, resource: AclResource) -> bool:
    """Whether every name that the ACL's pattern matches begins with an allowed prefix."""
    match resource.type:
        case "cluster":
            return allowed.cluster
        case "topic" | "subject":
            prefixes = allowed.topics
        case "group" | "transactionalId":
            prefixes = allowed.groups
    if resource.name == "*" and resource.pattern_type == "literal":
        return "" in prefixes
    return (resource.name or "").startswith(prefixes)
