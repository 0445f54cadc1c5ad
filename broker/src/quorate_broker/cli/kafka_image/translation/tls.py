"""Translates the `ssl.*` properties of one listener, and converts its key stores to PEM."""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.cli.kafka_image.translation.listeners import Listener
from quorate_broker.cli.kafka_image.translation.properties import Container, Properties, split
from quorate_broker.shared.config.tls_files import TLS_VERSIONS
from quorate_broker.shared.tcp import certificates, x509

SECRETS = "/etc/kafka/secrets"
"""The folder of the files that the variables `…_FILENAME` and `…_CREDENTIALS` name."""
_INLINE = {"keystore": ("key", "certificate.chain"), "truststore": ("certificates",)}


@dataclass(frozen=True, slots=True)
class Tls:
    """The methods raise ConfigError."""

    given: Properties
    container: Container
    listener: Listener

    def for_clients(self) -> dict[str, str]:
        """Return the fields of the listener."""
        # Kafka applies only a listener's own ssl.client.auth to SASL_SSL (KIP-684).
        client_auth = self.given.take(f"{self.listener.prefix}ssl.client.auth")
        if self.listener.protocol == "SSL":
            client_auth = self._take("client.auth")
        versions = self._take("enabled.protocols")
        trusted = self._load("truststore")
        supported = ",".join(one for one in split(versions) if one in TLS_VERSIONS)
        fields = {
            "ssl.keystore.location": self.container.keep(self._require("keystore")),
            "ssl.truststore.location": trusted and self.container.keep(trusted),
            "ssl.client.auth": client_auth.lower(),
            "ssl.enabled.protocols": supported or versions,
            "ssl.principal.mapping.rules": self._take("principal.mapping.rules"),
        }
        return {name: value for name, value in fields.items() if value}

    def between_brokers(self) -> dict[str, str]:
        """Return settings that admit only certificates with the subject of this broker's own."""
        self._take("client.auth")  # brokers always require a certificate
        own = self._require("keystore")
        try:
            subject = x509.parse(certificates.read_own("its file", lambda _: own.encode())).subject
        except OSError as error:
            raise self.given.refuse("ssl.keystore.location", str(error)) from None
        return {
            "rpc.ssl.mode": "require",
            "rpc.ssl.keystore.location": self.container.keep(own),
            "rpc.ssl.truststore.location": self.container.keep(self._require("truststore")),
            "rpc.ssl.broker.subjects": subject,
        }

    def _take(self, name: str) -> str:
        return self.given.take(f"{self.listener.prefix}ssl.{name}", f"ssl.{name}")

    def _require(self, store: str) -> str:
        if not (pem := self._load(store)):
            problem = f"the listener {self.listener.name} uses TLS, and needs a {store}"
            raise self.given.refuse(f"ssl.{store}.location", problem)
        return pem

    def _load(self, store: str) -> str:
        from quorate_broker.features.mirroring.migration.client_config import (
            key_stores,  # slow to import
        )

        self._take(f"{store}.type")  # the content determines the format
        file_name = self._take(f"{store}.filename")
        path = self._take(f"{store}.location") or (file_name and f"{SECRETS}/{file_name}")
        inline = "".join(self._take(f"{store}.{part}") for part in _INLINE[store])
        try:
            password = self._read_password(store)
            key_password = (self._read_password("key") or password) if store == "keystore" else None
            data = self.container.read(path) if path else inline.replace("\\n", "\n").encode()
            return "".join(key_stores.load(data, password, key_password)) if data else ""
        except (OSError, ValueError) as error:
            name = f"ssl.{store}.{'filename' if file_name else 'location'}"
            problem = f"the listener {self.listener.name} cannot use its {store}: {error}"
            raise self.given.refuse(name, problem) from None

    def _read_password(self, what: str) -> str:
        password = self._take(f"{what}.password")
        file_name = self._take(f"{what}.credentials")
        if password or not file_name:
            return password
        return self.container.read(f"{SECRETS}/{file_name}").decode(errors="replace").strip()
