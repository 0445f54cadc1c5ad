"""CAs and certificates for tests, made by the `openssl` program."""

from __future__ import annotations

import dataclasses
import os
import pathlib
import subprocess
from collections.abc import Iterable

LOCAL = ("DNS:localhost", "IP:127.0.0.1", "IP:::1")


@dataclasses.dataclass(frozen=True, slots=True)
class Identity:
    """The PEM files of a certificate and of its key."""

    certificate: pathlib.Path
    key: pathlib.Path


CA_EXTENSIONS = (
    "basicConstraints=critical,CA:true",
    "keyUsage=critical,keyCertSign,cRLSign",
    "subjectKeyIdentifier=hash",
)
"""The extensions that Python's default context requires of a CA since 3.13."""
PLAIN_EXTENSIONS = CA_EXTENSIONS[::2]
"""The extensions without a key usage, as many company CAs have them."""


class Authority:
    """A root CA, or an intermediate CA if `parent` is given."""

    def __init__(
        self,
        folder: pathlib.Path,
        name: str = "ca",
        parent: Authority | None = None,
        extensions: tuple[str, ...] = CA_EXTENSIONS,
    ) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        self.folder = folder
        made = _request(folder, name, f"/CN={name}")
        self.identity: Identity = _sign(made, extensions, parent.identity if parent else None)

    @property
    def certificate(self) -> pathlib.Path:
        return self.identity.certificate

    def issue(
        self,
        name: str,
        subject: str = "",
        hosts: tuple[str, ...] = LOCAL,
        days: int = 10,
    ) -> Identity:
        """Issues a certificate, for `CN=name` by default. Negative `days` make it expired."""
        extensions = ["basicConstraints=critical,CA:false", "authorityKeyIdentifier=keyid"]
        if hosts:
            extensions.append(f"subjectAltName={','.join(hosts)}")
        made = _request(self.folder, name, subject or f"/CN={name}")
        return _sign(made, extensions, self.identity, days)


def _request(folder: pathlib.Path, name: str, subject: str) -> Identity:
    """Creates a key, and a certificate signing request at the path of the certificate."""
    made = Identity(folder / f"{name}.crt", folder / f"{name}.key")
    _openssl("req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
             "-utf8", "-subj", subject, "-keyout", made.key, "-out", made.certificate)  # fmt: skip
    return made


def _sign(
    made: Identity, extensions: Iterable[str], issuer: Identity | None, days: int = 30
) -> Identity:
    """Signs the request. Without an issuer, the certificate is self-signed."""
    config = made.key.with_suffix(".cnf")
    config.write_text("\n".join(extensions) + "\n", encoding="utf-8")
    signer: tuple[str | pathlib.Path, ...] = ("-signkey", made.key)
    if issuer is not None:
        signer = ("-CA", issuer.certificate, "-CAkey", issuer.key)
    _openssl("x509", "-req", "-in", made.certificate, *signer, "-days", str(days),
             "-extfile", config, "-out", made.certificate)  # fmt: skip
    return made


def _openssl(*arguments: str | pathlib.Path) -> None:
    command = ["openssl", *map(str, arguments)]
    # `openssl x509` would spend most of its time on parsing the public CAs.
    variables = os.environ | {"SSL_CERT_FILE": os.devnull}
    done = subprocess.run(command, env=variables, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"{' '.join(command)}: {done.stderr}")
