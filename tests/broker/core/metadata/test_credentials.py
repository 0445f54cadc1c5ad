"""Credentials in the metadata: what the leader accepts, and what images and snapshots hold."""

from __future__ import annotations

import dataclasses

import msgspec
import pytest

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.security import credentials
from quorate_broker.core.metadata.security.credentials import Credentials, to_record
from quorate_broker.core.security.verifiers import ScramMechanism, derive
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.fakes.stub_node import StubNode

SHA_256, SHA_512 = ScramMechanism.SHA_256, ScramMechanism.SHA_512
VERIFIER = derive(SHA_256, b"secret", b"salt", 4096)
ANN = to_record("ann", VERIFIER)
OTHER = to_record("ann", derive(SHA_512, b"secret", b"salt", 4096))


def alter(present: Credentials, *changes: records.CredentialRecord) -> list[int]:
    """The code of each change; what is written is applied."""
    written, reply = credentials.alter(present, commands.AlterCredentials(changes, b"key"))
    for record in written:
        assert isinstance(record, records.CredentialSet | records.CredentialDeleted)
        present.apply(record)
    return [result.code for result in reply.results]


def test_credentials_are_set_found_and_deleted() -> None:
    present = Credentials()
    assert alter(present, ANN, OTHER) == [0, 0]
    assert present.find(SHA_256, "ann") == VERIFIER
    assert (present.users, len(present)) == (["ann"], 2)
    assert alter(present, records.CredentialDeleted("ann", SHA_256)) == [0]
    assert present.find(SHA_256, "ann") is None
    assert alter(present, records.CredentialDeleted("ann", SHA_512)) == [0]
    assert (present.users, len(present)) == ([], 0)
    assert alter(present, records.CredentialDeleted("ann", SHA_512)) == [91]


def test_the_first_user_brings_the_key_of_decoys_and_it_stays() -> None:
    present = Credentials()
    alter(present, ANN, OTHER)
    assert present.decoy_key == b"key"
    written, _ = credentials.alter(present, commands.AlterCredentials((ANN,), b"other"))
    assert written == [ANN]
    alter(present, *(records.CredentialDeleted("ann", mechanism) for mechanism in ScramMechanism))
    assert present.decoy_key == b"key"


def test_first_users_are_only_made_in_a_cluster_that_never_had_one() -> None:
    present = Credentials()
    first = commands.AlterCredentials((ANN,), b"key", first_only=True)
    assert credentials.alter(present, first)[0] != []
    alter(present, ANN)
    alter(present, records.CredentialDeleted("ann", SHA_256))
    assert credentials.alter(present, first)[0] == []


@pytest.mark.parametrize(
    ("user", "fields", "code"),
    [
        ("", {}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("a" * 257, {}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("e\u0301", {}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("a\nb", {}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("ann", {"iterations": 4095}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("ann", {"iterations": 16385}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("ann", {"salt": b""}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("ann", {"salt": b"x" * 257}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("ann", {"stored_key": b"short"}, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("ann", {"iterations": 16384}, ErrorCode.NONE),
        ("CN=ann,O=x", {}, ErrorCode.NONE),
    ],
)
def test_a_credential_is_checked(user: str, fields: dict[str, object], code: ErrorCode) -> None:
    verifier = dataclasses.replace(VERIFIER, **fields)  # type: ignore[arg-type]
    assert alter(Credentials(), to_record(user, verifier)) == [code]


def test_an_unknown_mechanism_and_too_many_credentials_are_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    assert alter(Credentials(), msgspec.structs.replace(ANN, mechanism=3)) == [33]
    monkeypatch.setattr(credentials, "MAX_CREDENTIALS", 1)
    assert alter(Credentials(), ANN, OTHER) == [0, ErrorCode.POLICY_VIOLATION]


def test_a_snapshot_keeps_them() -> None:
    node = StubNode()
    node.decide(commands.AlterCredentials((ANN, OTHER), b"key"))
    restored = Image.decode(node.image.encode())
    assert restored.credentials.of("ann") == node.image.credentials.of("ann")
    assert restored.credentials.decoy_key == b"key"
    assert restored.encode() == node.image.encode()


def test_nothing_that_is_printed_has_a_key() -> None:
    command = commands.AlterCredentials((ANN,), b"the decoy key")
    shown = repr(command) + repr(ANN) + repr(VERIFIER) + repr(Credentials([ANN], b"decoy"))
    for secret in (VERIFIER.salt, VERIFIER.stored_key, VERIFIER.server_key, b"decoy"):
        assert repr(secret)[2:-1] not in shown
