"""Finds the users whose access the operator must revoke.

Normally, the finalizer of a `BrokerUser` ensures that the user is deleted with the resource. This
module handles the other cases.

A user that the operator manages is deleted from the brokers in these cases:

- The user's `BrokerUser` is gone. For example, it was deleted together with the cluster, or its
  finalizer was removed.
- The namespace may no longer declare the user, because the cluster's `spec.declarations` changed.
- Another `BrokerUser` now owns the user but cannot be reconciled. Without the deletion, the
  previous owner's password would keep working.

The operator keeps a record of the users that it manages. Users that are not in the record are never
deleted. A `BrokerUser` counts as gone only if the operator could list the resources in its
namespace.

The record can be lost in a disaster, so the operator copies it to the brokers, as a *mark* on each
user. Backups contain the marks. A mark with another cluster's id has come from a backup, and counts
like an entry of the record.

This module does no I/O. Read next: `manifests/managed_users.py`, for the record.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate_operator.facts import DeclaredUser, UserChange
from quorate_operator.names import USER_FINALIZER
from quorate_operator.plan.access import permissions
from quorate_operator.plan.access.assessment import assess
from quorate_operator.plan.access.context import UsersContext
from quorate_operator.plan.declared.owners import find_owners, find_unlisted_namespaces


def find_holders(context: UsersContext) -> dict[str, str]:
    """Returns the new contents of the record: the managing `BrokerUser` of each user.

    Users named in the status of a `BrokerUser` are included, because the record may have been
    deleted.
    """
    reported = {one.status.user_name: str(one) for one in context.declared if one.status.user_name}
    managing = {name: str(one) for name, one in find_owners(context).items() if one.is_managed}
    restored = _find_restored_holders(context)
    found = {**restored, **reported, **context.record.holders, **managing, **context.granted}
    return {name: holder for name, holder in found.items() if name not in context.revoked}


def _find_restored_holders(context: UsersContext) -> dict[str, str]:
    return {
        name: holder
        for name, (cluster_id, holder) in _read_marks(context).items()
        if cluster_id != context.marking_id
    }


def _read_marks(context: UsersContext) -> dict[str, tuple[str, str]]:
    users = context.users if context.users and context.marking_id else {}
    words = {name: one.managed_by.split() for name, one in users.items()}
    return {
        name: (one[0], one[1]) for name, one in words.items() if len(one) == 2 and "/" in one[1]
    }


def find_mark_changes(context: UsersContext) -> list[UserChange]:
    """Returns the changes that make the brokers' marks match the record."""
    if context.users is None or not context.marking_id:
        return []
    present = {name: " ".join(mark) for name, mark in _read_marks(context).items()}
    wanted = {name: f"{context.marking_id} {by}" for name, by in context.record.holders.items()}
    return [
        UserChange(name, managed_by=wanted.get(name, ""))
        for name in sorted({*present, *wanted})
        if present.get(name) != wanted.get(name)
    ]


def find_users_to_revoke(context: UsersContext) -> list[str]:
    """The names of the users that have to be deleted now."""
    if context.spec is None or context.users is None or context.is_paused:
        return []
    owners = find_owners(context)
    unreadable = {str(one) for one in context.declared if one.spec is None and not one.deleted}
    return [
        name
        for name, holder in sorted(find_holders(context).items())
        if name not in permissions.RESERVED
        and _has_no_resource(context, owners, name, holder)
        and _is_certain(context, name, holder, is_unreadable=holder in unreadable)
    ]


def _has_no_resource(
    context: UsersContext, owners: Mapping[str, DeclaredUser], name: str, holder: str
) -> bool:
    owner = owners.get(name)
    if owner is None:
        return True
    if owner.deleted:
        return USER_FINALIZER not in owner.finalizers
    if str(owner) == holder:
        return False
    successor = assess(context, owners, owner)
    is_held_up = successor.problem is not None and not successor.problem.is_awaited
    return is_held_up and not successor.grants


def _is_certain(context: UsersContext, name: str, holder: str, *, is_unreadable: bool) -> bool:
    """Whether deleting the user is safe. It is not safe if the user might belong to a `BrokerUser`
    that the operator cannot list or parse."""
    namespace = holder.partition("/")[0]
    is_watched = not context.watched or namespace in context.watched
    if context.is_allowed(namespace, name) and (is_unreadable or not is_watched):
        return False
    return not find_unlisted_namespaces(context, name)
