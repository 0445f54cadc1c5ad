"""Validates ACL changes, and applies them to the cluster metadata.

An ACL has no id. Creating an existing ACL or deleting a missing ACL writes no record, so a command
may be retried after its reply was lost. Read next: `security.acls`.
"""

from __future__ import annotations

from quorate_broker.core.metadata import commands, records, snapshot
from quorate_broker.core.security.acl_index import AclIndex
from quorate_broker.core.security.acls import MAX_ACLS, Acl, problem_of
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

Decision = tuple[list[records.MetadataRecord], commands.Reply]

MAX_FILTERS = 1_000
"""The maximum number of filters in one request."""


def create(known: AclIndex, command: commands.CreateAcls) -> Decision:
    """Creates all requested ACLs, or raises KafkaError and creates none."""
    for acl in command.acls:
        if (problem := problem_of(acl)) is not None:
            raise KafkaError(ErrorCode.INVALID_REQUEST, problem)
    new = tuple(acl for acl in dict.fromkeys(command.acls) if acl not in known)
    check_count(len(known), len(new))
    new += tuple(sorted(known.inactive.intersection(command.acls)))
    return ([records.AclsCreated(new)] if new else []), commands.Done()


def check_count(known: int, more: int) -> None:
    """Raises KafkaError if adding `more` ACLs would exceed the cluster's limit."""
    if more and known + more > MAX_ACLS:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"A cluster may have {MAX_ACLS} ACLs; it has {known}, and the request adds {more}. "
            "Use prefixed patterns to reduce the number of ACLs.",
        )


def delete(known: AclIndex, command: commands.DeleteAcls) -> Decision:
    """Deletes the ACLs that the filters match. As in Kafka, an ACL that matches two filters is
    reported for both."""
    deleted = select(known, command)
    gone = tuple(dict.fromkeys(acl for each in deleted for acl in each))
    return ([records.AclsDeleted(gone)] if gone else []), commands.AclsResult(deleted)


def check_filters(count: int) -> None:
    """Raises KafkaError if a request has too many filters."""
    if count > MAX_FILTERS:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"One request may have at most {MAX_FILTERS} filters, not {count}.",
        )


def select(known: AclIndex, command: commands.DeleteAcls) -> tuple[tuple[Acl, ...], ...]:
    """Return the ACLs that currently match each filter of the command."""
    check_filters(len(command.filters))
    found = {wanted: tuple(known.select(wanted)) for wanted in dict.fromkeys(command.filters)}
    return tuple(found[wanted] for wanted in command.filters)


def add_earlier(
    result: commands.AclsResult, earlier: tuple[tuple[Acl, ...], ...]
) -> commands.AclsResult:
    """Add the ACLs in `earlier` to the reply of a deletion that was retried.

    `earlier` has the ACLs that the filters matched before the first attempt. That attempt may have
    deleted these ACLs, so that the retry no longer finds them.
    """
    merged = zip(result.deleted, earlier, strict=True)
    return commands.AclsResult(tuple(tuple(sorted({*now, *before})) for now, before in merged))


def apply(
    known: AclIndex,
    record: records.AclsCreated | records.AclsDeleted | records.UserGroupsSet,
    feature_level: int,
) -> None:
    """Apply a metadata record to the ACL index."""
    if isinstance(record, records.UserGroupsSet):
        known.set_groups(record.user, record.groups)
        return
    for acl in record.acls:
        if isinstance(record, records.AclsCreated):
            known.add(acl, is_range_active=feature_level >= records.KAFKA_4_4)
        else:
            known.remove(acl)


def restore(state: snapshot.State) -> pacing.Steps[AclIndex]:
    """Build the index from a snapshot."""
    known = AclIndex(state.active_ranges or ())
    for user, groups in (state.user_groups or {}).items():
        known.set_groups(user, groups)
        yield
    for acl in state.acls:
        known.add(acl, is_range_active=False)
        yield
    return known
