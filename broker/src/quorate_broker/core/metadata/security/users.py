"""Changes a user's credentials, ACLs, quotas and groups atomically.

    credentials   the SCRAM credentials that are stored under the user's name
    ACLs          the ACLs of the principal User:NAME
    quotas        the quotas of the entity with this user and no client id
    groups        the groups whose ACLs also apply to the user

A change may include any of these parts. Included parts are replaced; the others are kept.
If any part is invalid, the result for that user is an error, and nothing changes for that user.
Unchanged values write no records, so a command may be retried.

A user is deleted if the first three parts are set to empty, and the change names no groups. The
user then leaves all groups, its connections are closed, and its sessions in the dashboard end. The
deletion record is written even if nothing is stored for the user, because a user who authenticates
with a certificate or token may still have open connections. Read next: `credentials`,
`client_quotas` and `acls`, which validate these parts.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.commands import UserChange, UserResult
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.security import acls, client_quotas, credentials, sessions
from quorate_broker.core.quotas.quotas import Entity
from quorate_broker.core.security import user_groups
from quorate_broker.core.security.acls import MAX_TEXT, WILDCARD, Acl, problem_of
from quorate_broker.core.security.verifiers import ScramMechanism
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_USERS = 1_000
"""The maximum number of users in one command."""
MAX_MANAGED_USERS = 100_000
MAX_MANAGER_LENGTH = 1_024
MAX_MEMBERSHIPS = 20_000
"""The maximum number of stored groups of all users together."""

Decision = tuple[list[records.MetadataRecord], commands.Reply]


def principal_of(name: str) -> str:
    """The principal of a user in ACLs."""
    return f"User:{name}"


def alter(image: Image, command: commands.AlterUsers) -> Decision:
    """Changes users, and returns one result per user in the order of the command."""
    _check_names(command)
    batch = _Batch(image)
    batch.change_credentials(command)
    batch.change_quotas(command.users)
    batch.change_managers(command.users)
    batch.change_groups(command.users)
    batch.change_acls(command.users)
    batch.delete_users(command.users)
    results = [batch.result(change.name) for change in command.users]
    written = [
        record
        for change in command.users
        if change.name not in batch.errors
        for record in batch.written[change.name]
    ]
    return written, commands.UserResults(tuple(results))


def _check_names(command: commands.AlterUsers) -> None:
    """Raises KafkaError if the command has too many users, or names a user twice."""
    if len(command.users) > MAX_USERS:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"more than {MAX_USERS} users in one request")
    for name, times in Counter(change.name for change in command.users).items():
        if times > 1:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"user {name!r} is named {times} times")


class _Batch:
    """Collects the records and errors of each user while one command is processed."""

    def __init__(self, image: Image) -> None:
        self._image = image
        self.errors: dict[str, KafkaError] = {}
        self.written: dict[str, list[records.MetadataRecord]] = defaultdict(list)

    def result(self, name: str) -> UserResult:
        if (error := self.errors.get(name)) is not None:
            return UserResult(error.code, error.message)
        return UserResult(changes=tuple(_describe(self.written[name])))

    def change_credentials(self, command: commands.AlterUsers) -> None:
        changes = [one for change in command.users for one in self._credential_changes(change)]
        asked = commands.AlterCredentials(tuple(changes), command.decoy_key)
        written, reply = credentials.alter(self._image.credentials, asked)
        accepted = iter(written)
        for record, result in zip(changes, reply.results, strict=True):
            if result.code:
                self.errors[record.user] = KafkaError(ErrorCode(result.code), result.message)
            else:
                self.written[record.user].append(next(accepted))

    def _credential_changes(self, change: UserChange) -> Iterator[records.CredentialRecord]:
        if change.credentials is None:
            return
        present = self._image.credentials.of(change.name)
        wanted = {one.mechanism: one for one in change.credentials}
        for mechanism in present:
            if mechanism not in wanted:
                yield records.CredentialDeleted(change.name, int(mechanism))
        stored = {int(each): credentials.to_record(change.name, present[each]) for each in present}
        yield from (one for one in wanted.values() if one != stored.get(one.mechanism))

    def change_quotas(self, users: tuple[UserChange, ...]) -> None:
        changes = []
        for change in users:
            if change.name in ("", WILDCARD):  # these names would match all users
                message = f"a user cannot have the name {change.name!r}"
                self.errors[change.name] = KafkaError(ErrorCode.INVALID_REQUEST, message)
            elif change.quotas is not None:
                before = self._image.client_quotas.get(Entity(user=change.name), {})
                drop = tuple(key for key in before if key not in change.quotas)
                changes.append(commands.QuotaChange(user=change.name, put=change.quotas, drop=drop))
        written, reply = client_quotas.alter(
            self._image, commands.AlterClientQuotas(tuple(changes))
        )
        assert isinstance(reply, commands.TopicResults)
        for applied, result in zip(changes, reply.results, strict=True):
            if result.code:
                assert applied.user is not None
                self.errors[applied.user] = KafkaError(ErrorCode(result.code), result.message)
        for record in written:
            assert isinstance(record, records.ClientQuotasChanged)
            assert record.user is not None
            self.written[record.user].append(record)

    def change_managers(self, users: tuple[UserChange, ...]) -> None:
        """Notes who manages each user. Brokers only store the note, so that backups contain it."""
        present = self._image.user_managers
        count = len(present)
        for change in users:
            manager = "" if _is_deletion(change) else change.managed_by
            if manager is None or manager == present.get(change.name, ""):
                continue
            if change.name not in present:
                count += 1
            if len(change.name + manager) > MAX_MANAGER_LENGTH or count > MAX_MANAGED_USERS:
                message = (
                    f"name and managed_by can have {MAX_MANAGER_LENGTH} characters together, and"
                    f" {MAX_MANAGED_USERS} users can have managed_by"
                )
                self.errors[change.name] = KafkaError(ErrorCode.INVALID_REQUEST, message)
            else:
                self.written[change.name].append(records.UserManaged(change.name, manager))

    def change_groups(self, users: tuple[UserChange, ...]) -> None:
        present = self._image.acls.groups_by_user
        count = sum(map(len, present.values()))
        for change in users:
            if change.groups is None and not _is_deletion(change):
                continue
            before = present.get(change.name, ())
            after = tuple(sorted({*(change.groups or ())}))
            more = max(0, len(after) - len(before))  # a later step may still refuse a removal
            try:
                _check_groups(change, count + more if more else 0)
            except KafkaError as error:
                self.errors[change.name] = error
                continue
            count += more
            if after != before:
                self.written[change.name].append(records.UserGroupsSet(change.name, after))

    def change_acls(self, users: tuple[UserChange, ...]) -> None:
        """Changes the ACLs.

        This step must follow all other steps that can fail. If a user's change has failed, the user
        keeps the current ACLs, and these ACLs still count towards the cluster's limit.
        """
        asked = [one for one in users if one.acls is not None and one.name not in self.errors]
        present: dict[str, set[Acl]] = {principal_of(one.name): set() for one in asked}
        for acl in self._image.acls:
            if acl.principal in present:
                present[acl.principal].add(acl)
        count = len(self._image.acls)
        for change in asked:
            before = present[principal_of(change.name)]
            after = set(change.acls or ())
            new = tuple(sorted(after - before))
            gone = tuple(sorted(before - after))
            try:
                _check_acls(change.name, new)
                acls.check_count(count - len(gone), len(new))
            except KafkaError as error:
                self.errors[change.name] = error
                continue
            count += len(new) - len(gone)
            if gone:
                self.written[change.name].append(records.AclsDeleted(gone))
            if new:
                self.written[change.name].append(records.AclsCreated(new))

    def delete_users(self, users: tuple[UserChange, ...]) -> None:
        for change in users:
            if _is_deletion(change):
                deleted = records.CredentialDeleted(
                    change.name, int(ScramMechanism.SHA_256), user_deleted=True
                )
                self.written[change.name].append(deleted)
                self.written[change.name] += sessions.end_all(self._image.sessions, change.name)


def _is_deletion(change: UserChange) -> bool:
    return (change.credentials, change.acls, change.quotas) == ((), (), {}) and not change.groups


def _check_groups(change: UserChange, memberships: int) -> None:
    """Raises KafkaError if the user's new groups cannot be stored."""
    if not change.groups:
        return
    problem = user_groups.find_problem(change.groups)
    if len(change.name) > MAX_TEXT:
        problem = f"a user with groups can have a name of at most {MAX_TEXT} characters"
    elif memberships > MAX_MEMBERSHIPS:
        problem = f"a cluster stores at most {MAX_MEMBERSHIPS} memberships in groups: remove some"
    if problem:
        raise KafkaError(ErrorCode.INVALID_REQUEST, problem)


def _check_acls(name: str, new: tuple[Acl, ...]) -> None:
    """Raises KafkaError if one of the new ACLs is invalid."""
    for acl in new:
        assert acl.principal == principal_of(name)
        if (problem := problem_of(acl)) is not None:
            raise KafkaError(ErrorCode.INVALID_REQUEST, problem)


def _describe(written: list[records.MetadataRecord]) -> Iterator[str]:
    """Describes the records for the audit log."""
    for record in written:
        match record:
            case records.AclsCreated():
                yield from (f"created an ACL: {acl}" for acl in record.acls)
            case records.AclsDeleted():
                yield from (f"deleted an ACL: {acl}" for acl in record.acls)
            case records.CredentialDeleted(user_deleted=True):
                yield f"deleted user {record.user!r}"
            case records.CredentialSet() | records.CredentialDeleted():
                verb = "set" if isinstance(record, records.CredentialSet) else "deleted"
                mechanism = ScramMechanism(record.mechanism).sasl_name
                yield f"{verb} the {mechanism} credential of {record.user!r}"
            case records.UserGroupsSet():
                names = ", ".join(map(repr, record.groups))
                yield f"groups of user {record.user!r}: {names or 'none'}"
            case records.ClientQuotasChanged():
                limits = [f"{key}={limit:.15g}" for key, limit in record.limits.items()]
                yield f"quotas of user {record.user!r}: {', '.join(limits) or 'none'}"
