"""Connects to the source cluster of a mirror. Read next: `client.network`."""

from __future__ import annotations

import random
import ssl

from quorate_broker.core.metadata.mirrors import Source
from quorate_broker.core.security.sasl import CheckPassword
from quorate_broker.interfaces.client import address, connection
from quorate_broker.interfaces.client.gateway import Transport
from quorate_broker.interfaces.client.network import Dialer, NetworkTransport
from quorate_broker.shared.config.tls_files import TlsFiles
from quorate_broker.shared.tcp import certificates

CLIENT_ID = "quorate-mirror"


def open_source(
    source: Source, cluster_id: str, nonces: random.Random, *, checks_host: bool = True
) -> Transport:
    """Return a transport that connects at its first request. Raises ValueError.

    Unless `cluster_id` is empty, requests to a broker of another cluster fail with KafkaError
    INCONSISTENT_CLUSTER_ID.
    """
    context = _make_tls_context(source) if source.tls else None
    if context is not None:
        context.check_hostname = checks_host
    password = CheckPassword(source.username, source.password.encode()) if source.username else None
    dialer = Dialer(
        bootstrap=address.parse_list(source.bootstrap_servers),
        connect=lambda broker: connection.connect(broker, context, CLIENT_ID),
        source=nonces,
        credential=lambda: password,
        mechanism=source.sasl_mechanism,
        cluster_id=cluster_id,
    )
    return NetworkTransport(dialer)


def _make_tls_context(source: Source) -> ssl.SSLContext:
    """The names of the fields take the place of file names, also in error messages."""
    files = TlsFiles(
        keystore="certificate_pem" if source.certificate_pem or source.key_pem else "",
        key="key_pem" if source.key_pem else "",
        truststore="ca_pem" if source.ca_pem else "",
    )
    try:
        return certificates.client_context(files, lambda name: getattr(source, name).encode())
    except OSError as error:
        raise ValueError(str(error)) from None
