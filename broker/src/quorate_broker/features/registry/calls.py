"""A request to the registry and its reply, independent of HTTP connections."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Protocol

import msgspec

from quorate_broker.core.security.principal import UNKNOWN, Client
from quorate_broker.features.registry.errors import RegistryError

MEDIA_TYPE = "application/vnd.schemaregistry.v1+json"


@dataclass(frozen=True, slots=True)
class Caller:
    """A user. A broker checks the ACLs of `client`, and a flanking node forwards the header."""

    client: Client = UNKNOWN
    authorization: str = field(default="", repr=False)
    is_broker: bool = False
    """Whether the broker acts by itself, so that no ACL applies."""


@dataclass(frozen=True, slots=True)
class Call:
    """A request. The segments of the path and the parameters are already percent-decoded."""

    method: str
    path: tuple[str, ...]
    query: tuple[tuple[str, str], ...] = ()
    body: bytes = b""


@dataclass(frozen=True, slots=True)
class Reply:
    status: int
    body: bytes
    headers: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def refusing(cls, error: RegistryError, headers: Mapping[str, str] | None = None) -> Reply:
        body = msgspec.json.encode({"error_code": error.code, "message": error.message})
        return cls(error.status, body, headers or {})


class Backend(Protocol):
    """Answers calls: `service` on a broker, and `remote` elsewhere."""

    async def answer(self, caller: Caller, call: Call) -> Reply: ...

    async def close(self) -> None: ...
