"""Stores the users' SCRAM credentials, and validates changes to them (KIP-554).

Only verifiers are stored, which are the keys needed to check a password. Salted passwords do not
leave the broker that received them. Some clients normalize user names with SASLprep and others do
not, so a name is rejected if SASLprep would change it.

There are two mechanisms, SCRAM-SHA-256 and SCRAM-SHA-512. A broker that receives a cleartext
password derives a credential for each, and marks the two credentials as paired. Kafka's API,
however, changes only one mechanism at a time. Setting a new password for one mechanism deletes the
paired credential, so that the old password stops working. Read next: `image`, `security.verifiers`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

import msgspec

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.security import saslprep, verifiers
from quorate_broker.core.security.verifiers import ScramMechanism, Verifier
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_CREDENTIALS = 100_000
"""The maximum number of credentials of all users together."""
MAX_CHANGES = 10_000
"""The maximum number of changes in one command."""
MAX_DELETED = 10_000
"""The number of deleted users that are remembered. A broker needs an entry only for the short time
until it has closed the user's connections."""


class Credentials:
    """The SCRAM credentials of all users, as part of the cluster metadata."""

    def __init__(
        self,
        stored: Iterable[records.CredentialSet] = (),
        decoy_key: bytes = b"",
        deleted: Mapping[str, int] | None = None,
    ) -> None:
        self._by_user: dict[str, dict[ScramMechanism, Verifier]] = {}
        self._count = 0
        self.version = 0
        """A counter that increases with every change."""
        self.decoy_key = decoy_key
        """The key from which `verifiers.decoy` derives fake credentials for unknown users. The key
        is empty until the cluster gets its first user."""
        self.deleted = BoundedMap(MAX_DELETED, (deleted or {}).items())
        """The deleted users, oldest first, each with the sequence number of its deletion."""
        for record in stored:
            self.apply(record)

    def __len__(self) -> int:
        return self._count

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Credentials):
            return NotImplemented
        return (self.decoy_key, self._by_user, self.deleted) == (
            other.decoy_key,
            other._by_user,
            other.deleted,
        )

    __hash__ = None  # type: ignore[assignment]  # instances are mutable

    @property
    def users(self) -> list[str]:
        """All user names, sorted."""
        return sorted(self._by_user)

    def of(self, user: str) -> Mapping[ScramMechanism, Verifier]:
        """The credentials of a user; empty if there is none."""
        return self._by_user.get(user, {})

    def find(self, mechanism: ScramMechanism, user: str) -> Verifier | None:
        """The user's credential for one mechanism, if any."""
        return self.of(user).get(mechanism)

    def last_deletion(self, user: str) -> int:
        """The sequence number of the user's last deletion; 0 if none is remembered."""
        return self.deleted.get(user, 0)

    def apply(self, record: records.CredentialRecord) -> None:
        """Apply one record."""
        self.version += 1
        if isinstance(record, records.CredentialDeleted) and record.user_deleted:
            self._remember_deletion(record.user)
        mechanism = ScramMechanism(record.mechanism)
        before = self.of(record.user)
        own = {one: verifier for one, verifier in before.items() if one != mechanism}
        if isinstance(record, records.CredentialSet):
            self.decoy_key = self.decoy_key or record.decoy_key
            own[mechanism] = Verifier(
                mechanism,
                record.salt,
                record.iterations,
                record.stored_key,
                record.server_key,
                record.is_paired,
            )
        self._count += len(own) - len(before)
        if own:
            self._by_user[record.user] = own
        else:
            self._by_user.pop(record.user, None)

    def _remember_deletion(self, user: str) -> None:
        number = next(reversed(self.deleted.values()), 0) + 1
        self.deleted.put_last(user, number)

    def to_records(self) -> Iterator[records.CredentialSet]:
        """The records for a snapshot, in a deterministic order. Later changes do not affect it."""
        by_user = dict(self._by_user)
        return (
            to_record(user, by_user[user][mechanism])
            for user in self.users
            for mechanism in sorted(by_user[user])
        )


def to_record(user: str, verifier: Verifier) -> records.CredentialSet:
    """The record that sets a credential."""
    return records.CredentialSet(
        user,
        int(verifier.mechanism),
        verifier.salt,
        verifier.iterations,
        verifier.stored_key,
        verifier.server_key,
        is_paired=verifier.is_paired,
    )


def alter(
    present: Credentials, command: commands.AlterCredentials
) -> tuple[list[records.MetadataRecord], commands.CredentialResults]:
    """Set and delete credentials. The reply has one result per change, in order."""
    if len(command.changes) > MAX_CHANGES:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, f"the request has more than {MAX_CHANGES} changes"
        )
    written: list[records.MetadataRecord] = [] if present.decoy_key else [*command.first_groups]
    results = []
    for change in command.changes:
        paired = None
        try:
            if not (command.first_only and present.decoy_key):
                _check(present, change, len(written))
                if isinstance(change, records.CredentialSet):
                    key = b"" if present.decoy_key else command.decoy_key
                    change = msgspec.structs.replace(change, decoy_key=key)
                written.append(change)
                if command.deletes_paired and (paired := _find_paired(present, change)):
                    written.append(records.CredentialDeleted(change.user, int(paired)))
            results.append(commands.CredentialResult(deleted_paired=paired is not None))
        except KafkaError as error:
            results.append(commands.CredentialResult(error.code, error.message))
    return written, commands.CredentialResults(tuple(results))


def _find_paired(present: Credentials, change: records.CredentialRecord) -> ScramMechanism | None:
    """Return the mechanism whose paired credential this change must also delete, or None.

    Deleting the SCRAM-SHA-256 credential only disables the weaker mechanism, so the SCRAM-SHA-512
    credential stays.
    """
    mechanism = ScramMechanism(change.mechanism)
    if isinstance(change, records.CredentialDeleted) and mechanism is ScramMechanism.SHA_256:
        return None
    paired = {one for one, verifier in present.of(change.user).items() if verifier.is_paired}
    return mechanism.other if paired == {mechanism, mechanism.other} else None


_EMPTY_NAME = "Username must not be empty"


def _check_deletion(present: Credentials, mechanism: ScramMechanism, user: str) -> None:
    if not user:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, _EMPTY_NAME)
    if present.find(mechanism, user) is None:
        raise KafkaError(
            ErrorCode.RESOURCE_NOT_FOUND, "Attempt to delete a user credential that does not exist"
        )


def _check(present: Credentials, change: records.CredentialRecord, more: int) -> None:
    """Raises KafkaError for an invalid change, with Kafka's own message if there is one."""
    if change.mechanism not in [*ScramMechanism]:
        raise KafkaError(ErrorCode.UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism")
    mechanism = ScramMechanism(change.mechanism)
    if isinstance(change, records.CredentialDeleted):
        _check_deletion(present, mechanism, change.user)
        return
    problem = find_problem(change.user)
    if change.iterations < verifiers.MIN_ITERATIONS:
        problem = f"Too few iterations: the minimum is {verifiers.MIN_ITERATIONS}"
    elif change.iterations > verifiers.MAX_ITERATIONS:
        problem = f"Too many iterations: the maximum is {verifiers.MAX_ITERATIONS}"
    elif not 1 <= len(change.salt) <= verifiers.MAX_SALT:
        problem = f"The salt must have 1 to {verifiers.MAX_SALT} bytes"
    elif {len(change.stored_key), len(change.server_key)} != {mechanism.key_bytes}:
        problem = f"The keys of {mechanism.sasl_name} must have {mechanism.key_bytes} bytes"
    if problem:
        raise KafkaError(ErrorCode.UNACCEPTABLE_CREDENTIAL, problem)
    if len(present) + more >= MAX_CREDENTIALS:
        message = f"The cluster has the maximum of {MAX_CREDENTIALS} credentials"
        raise KafkaError(ErrorCode.POLICY_VIOLATION, message)


def find_problem(user: str) -> str:
    """Why a user name is invalid; empty if it is valid."""
    if not user:
        return _EMPTY_NAME
    if len(user) > verifiers.MAX_NAME:
        return f"Username must have at most {verifiers.MAX_NAME} characters"
    try:
        prepared = saslprep.prepare(user)
    except ValueError as error:
        return f"Username has an invalid character: {error}"
    if prepared != user:
        return f"Username must be {prepared!r}, because some clients normalize names with SASLprep"
    return ""
