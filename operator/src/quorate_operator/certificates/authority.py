"""A cluster's certificate authority (CA) as its Secret stores it, including during a rotation.

    ca.crt, ca.key       the CA that signs certificates
    next.crt, next.key   the new CA; it starts signing once all brokers report that they trust it
    previous.crt         the old CA; it is trusted until all certificates have been replaced

If the key of the signing CA was lost, `ca.key` is absent until that CA has been replaced. The
certificate of an intermediate CA is followed by its chain.

Read next: `issuing.py`.
"""

from __future__ import annotations

import contextlib
import dataclasses
from collections.abc import Mapping

from quorate_operator.certificates import chains, own
from quorate_operator.certificates.issuing import KeyPair


@dataclasses.dataclass(frozen=True, slots=True)
class Authority:
    """The signing CA, and the other CAs that are trusted during a rotation."""

    current: KeyPair
    """The signing CA. Its key is empty if the key was lost."""
    next: KeyPair | None = None
    previous: str = ""
    """The certificates of the previous CA, as PEM."""

    @property
    def trusted(self) -> str:
        """Certificates of all CAs that have to be trusted, as PEM."""
        return "".join(self._parts)

    @property
    def signers(self) -> str:
        """The CA certificates for verifying clients.

        If the cluster's CA is an intermediate CA, its issuers are omitted. Otherwise, a client
        could authenticate with any certificate that the company's root CA has issued.
        """
        return chains.write(one for part in self._parts for one in chains.without_issuers(part))

    @property
    def _parts(self) -> tuple[str, str, str]:
        return self.current.certificate, self.next.certificate if self.next else "", self.previous


def read(data: Mapping[str, str]) -> Authority | None:
    """Reads the CA from the contents of its Secret; returns None if there is no usable CA."""
    with contextlib.suppress(own.UnusableError):
        return read_checked(data)
    return None


def read_checked(data: Mapping[str, str]) -> Authority:
    """Reads the CA from the contents of its Secret. Raises UnusableError."""
    current = KeyPair(_read_certificates(data, "ca.crt"), data.get("ca.key", ""))
    following = None
    if data.get("next.key"):
        following = KeyPair(_read_certificates(data, "next.crt"), data["next.key"])
        own.check_stored_authority(following, "next")
    if current.key or following is None:
        own.check_stored_authority(current, "ca")
    previous = _read_certificates(data, "previous.crt") if data.get("previous.crt") else ""
    return Authority(current, following, previous)


def read_trusted(data: Mapping[str, str], trusted: str) -> Authority | None:
    """Returns the CA that the cluster trusts.

    `trusted` has the CA certificates that are in use, or is empty if they are unknown. Normally the
    result is the CA in the Secret's `data`. If that CA is missing or is not among these
    certificates, the result is built from `trusted` and has no private key.
    """
    found = read(data)
    is_other = found is None or found.current.certificate not in trusted
    return Authority(KeyPair(trusted, "")) if trusted and is_other else found


def _read_certificates(data: Mapping[str, str], file: str) -> str:
    found = chains.write(chains.read(data.get(file, "")))
    if not found:
        raise own.UnusableError(f"{file} has no valid PEM certificate")
    return found


def contents(authority: Authority) -> dict[str, str]:
    """Returns the files to store in the CA's Secret."""
    found = {"ca.crt": authority.current.certificate}
    if authority.current.key:
        found["ca.key"] = authority.current.key
    if authority.next:
        found |= {"next.crt": authority.next.certificate, "next.key": authority.next.key}
    if authority.previous:
        found["previous.crt"] = authority.previous
    return found
