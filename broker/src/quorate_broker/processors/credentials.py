"""Reads the brokers' address and a processor's credentials from files.

The files have the layout of a BrokerUser's Secret.

Read next: `clients`.
"""

from __future__ import annotations

import pathlib
import ssl

from quorate_broker.processors.options import Options
from quorate_broker.processors.results import ProcessorError
from quorate_broker.processors.status import Reason

FILES = (
    "bootstrap.servers",
    "security.protocol",
    "sasl.mechanism",
    "username",
    "password",
    "ca.crt",
    "user.crt",
    "user.key",
)
PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")
MECHANISMS = ("SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN")


def load(options: Options) -> dict[str, object]:
    """Return the connection arguments of aiokafka's clients. Raises ProcessorError."""
    try:
        if options.credentials_dir is not None:
            return _load_directory(options, options.credentials_dir)
        found: dict[str, object] = {"bootstrap_servers": options.bootstrap_servers}
        if options.ca_file is not None:
            found |= {"security_protocol": "SSL", "ssl_context": _trusting(options.ca_file)}
        return found
    except (OSError, ValueError) as error:
        message = f"cannot use {options.credentials_dir or options.ca_file}: {error}"
        raise ProcessorError(Reason.CREDENTIALS_INVALID, message) from error


def _load_directory(options: Options, directory: pathlib.Path) -> dict[str, object]:
    def read(name: str, choices: tuple[str, ...] = ()) -> str:
        if not (directory / name).exists():
            raise ValueError(f"the file {name} is missing")
        text = (directory / name).read_text(encoding="utf-8").removesuffix("\n")
        if choices and text not in choices:
            raise ValueError(f"{name} is {text!r}: use one of {', '.join(choices)}")
        return text

    protocol = read("security.protocol", PROTOCOLS)
    found: dict[str, object] = {
        "bootstrap_servers": options.bootstrap_servers or read("bootstrap.servers"),
        "security_protocol": protocol,
    }
    if protocol.startswith("SASL"):
        found["sasl_mechanism"] = read("sasl.mechanism", MECHANISMS)
        found["sasl_plain_username"] = read("username")
        found["sasl_plain_password"] = read("password")
    if protocol.endswith("SSL"):
        authority = directory / "ca.crt"
        context = _trusting(options.ca_file or (authority if authority.exists() else None))
        if (directory / "user.crt").exists():
            context.load_cert_chain(directory / "user.crt", directory / "user.key", password="")
        found["ssl_context"] = context
    elif options.ca_file is not None:
        raise ValueError(f"--ca-file asks for TLS, but security.protocol is {protocol}")
    return found


def _trusting(authority: pathlib.Path | None) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if authority is None:
        context.load_default_certs()
    else:
        context.load_verify_locations(authority)
    return context
