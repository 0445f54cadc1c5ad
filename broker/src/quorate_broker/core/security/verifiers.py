"""SCRAM verifiers: the form in which passwords are stored (RFC 5802, section 3).

A verifier is sufficient to check a login, but cannot be used to log in.

    salted password = PBKDF2(password, salt, iterations)
    stored key      = H(HMAC(salted password, "Client Key"))     checks the client's proof
    server key      = HMAC(salted password, "Server Key")        proves the broker to the client

An unknown user name gets a `decoy`, which is a verifier that no password matches. The exchange then
takes as long, and looks the same, as an exchange with a wrong password. The same name always gets
the same decoy salt, in the format that `kafka-configs` uses. Next: `scram`, `passwords`.
"""

from __future__ import annotations

import dataclasses
import enum
import hashlib
import hmac
from collections.abc import Callable
from dataclasses import dataclass

MIN_ITERATIONS = 4096
MAX_ITERATIONS = 16384
"""The minimum and maximum are the same as in Kafka."""
MAX_NAME = 256
"""The maximum number of characters in a user name."""
MAX_PASSWORD = 1024
"""The maximum number of bytes in a password."""
MAX_SALT = 256
_SALT_BITS = 130
_BASE_36 = "0123456789abcdefghijklmnopqrstuvwxyz"


class ScramMechanism(enum.IntEnum):
    """The mechanisms with their codes on the wire (KIP-554)."""

    SHA_256 = 1
    SHA_512 = 2

    @property
    def sasl_name(self) -> str:
        return f"SCRAM-{self.name.replace('_', '-')}"

    @property
    def other(self) -> ScramMechanism:
        """The other SCRAM mechanism."""
        return next(one for one in ScramMechanism if one is not self)

    @property
    def hash_name(self) -> str:
        return self.name.replace("_", "").lower()

    @property
    def key_bytes(self) -> int:
        """The length of the mechanism's keys and salted passwords."""
        return hashlib.new(self.hash_name).digest_size


BY_SASL_NAME = {mechanism.sasl_name: mechanism for mechanism in ScramMechanism}


@dataclass(frozen=True, slots=True)
class Verifier:
    """The credential of one user for one mechanism."""

    mechanism: ScramMechanism
    salt: bytes = dataclasses.field(repr=False)
    iterations: int
    stored_key: bytes = dataclasses.field(repr=False)
    server_key: bytes = dataclasses.field(repr=False)
    is_paired: bool = dataclasses.field(default=False, compare=False)
    """Whether a broker derived this credential and the other mechanism's credential from the same
    password."""

    def matches(self, password: bytes) -> bool:
        """Whether `password` is correct. The check takes some milliseconds, so call it in a
        thread."""
        found = derive(self.mechanism, password, self.salt, self.iterations)
        return hmac.compare_digest(found.stored_key, self.stored_key)


FindVerifier = Callable[[ScramMechanism, str], Verifier | None]
"""A function that looks up a credential by mechanism and SASLprep-normalized user name."""


def derive(mechanism: ScramMechanism, password: bytes, salt: bytes, iterations: int) -> Verifier:
    """Derive the verifier of a password. This takes a few milliseconds."""
    salted = hashlib.pbkdf2_hmac(mechanism.hash_name, password, salt, iterations)
    return from_salted_password(mechanism, salted, salt, iterations)


def from_salted_password(
    mechanism: ScramMechanism, salted_password: bytes, salt: bytes, iterations: int
) -> Verifier:
    """The verifier of a password that the client has salted itself (`kafka-configs`)."""
    client_key = hmac.digest(salted_password, b"Client Key", mechanism.hash_name)
    stored_key = hashlib.new(mechanism.hash_name, client_key).digest()
    server_key = hmac.digest(salted_password, b"Server Key", mechanism.hash_name)
    return Verifier(mechanism, salt, iterations, stored_key, server_key)


def make_salt(random: bytes) -> bytes:
    """A salt in the format of Kafka's tools: 130 random bits as text. `random` needs 17 bytes."""
    assert len(random) * 8 >= _SALT_BITS
    number = int.from_bytes(random, "big") % (1 << _SALT_BITS)
    digits = []
    while number:
        number, digit = divmod(number, 36)
        digits.append(_BASE_36[digit])
    return "".join(reversed(digits)).encode()


def decoy(mechanism: ScramMechanism, name: str, key: bytes) -> Verifier:
    """Return a fake verifier for an unknown user. The secret `key` is the same on all brokers."""

    def digest(purpose: str) -> bytes:
        return hmac.digest(key, f"{purpose} {mechanism} {name}".encode(), mechanism.hash_name)

    return Verifier(
        mechanism, make_salt(digest("salt")), MIN_ITERATIONS, digest("stored"), digest("server")
    )
