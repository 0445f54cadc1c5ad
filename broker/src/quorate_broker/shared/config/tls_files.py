"""The TLS files and options of one port or one client. `tcp.certificates` reads the files."""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.shared.config.compatibility import mapping_rules

CLIENT_AUTH = ("none", "requested", "required")
TLS_VERSIONS = ("TLSv1.2", "TLSv1.3")
DEFAULT_VERSIONS = ",".join(TLS_VERSIONS)


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """The paths of the PEM files, and the requirements that the peer must meet. The options take
    the same values as in Kafka."""

    keystore: str = ""
    """The certificate and its chain."""
    key: str = ""
    """The private key, or "" if the key is in `keystore`."""
    truststore: str = ""
    """The CAs against which the peer's certificate is verified."""
    client_auth: str = "none"
    """Whether a server asks for a client certificate: none, requested or required."""
    versions: str = DEFAULT_VERSIONS
    mapping_rules: str = mapping_rules.DEFAULT
    """The rules by which a server derives a user name from a certificate's subject DN."""
    is_optional: bool = False
    """Whether a server also accepts connections without TLS on the same port."""
    peer_subjects: tuple[str, ...] = ()
    """Between brokers: the subjects that identify brokers in place of URIs."""

    @property
    def paths(self) -> tuple[str, ...]:
        return tuple(filter(None, (self.keystore, self.key, self.truststore)))


def is_version_list(value: object) -> bool:
    """Whether `value` is a comma-separated list of TLS versions, in Kafka's notation."""
    return isinstance(value, str) and {part.strip() for part in value.split(",")} <= {*TLS_VERSIONS}


def find_missing(files: TlsFiles) -> str:
    """Return an error message if a TLS server lacks a required setting, and "" otherwise."""
    if not files.keystore:
        return "ssl.keystore.location is missing: TLS needs a certificate"
    if files.client_auth != "none" and not files.truststore:
        return f"ssl.truststore.location is missing: ssl.client.auth={files.client_auth} needs CAs"
    return ""
