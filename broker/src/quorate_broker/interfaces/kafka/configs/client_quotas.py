"""DescribeClientQuotas (48) and AlterClientQuotas (49). Source: KIP-546, KIP-612.

In the protocol, a quota entity is a list of (type, name) pairs, such as ("user", "alice"). A null
name means the default entity. In the cluster metadata, an entity is a `quotas.quotas.Entity`.
Next: `core.metadata.security.client_quotas`, which validates changes.
"""

from __future__ import annotations

import enum
import functools
from collections.abc import Callable, Iterator, Sequence
from typing import Any

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.commands import QuotaChange
from quorate_broker.core.quotas import quotas
from quorate_broker.core.quotas.quotas import Entity
from quorate_broker.core.security import audit
from quorate_broker.core.security.principal import Operation
from quorate_broker.core.wire.messages import alter_client_quotas, describe_client_quotas
from quorate_broker.interfaces.kafka import metadata_commands
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.security.permissions import require_on_cluster
from quorate_broker.shared import pacing
from quorate_broker.shared.errors import ErrorCode, KafkaError

_TIMEOUT_MS = 10_000
_FIELDS = {"user": "user", "client-id": "client_id", "ip": "ip"}
"""Maps Kafka's entity type names to the fields of `Entity`."""


class _Match(enum.IntEnum):
    """Kafka's codes for the match types of a filter."""

    EXACT = 0
    DEFAULT = 1
    SPECIFIED = 2
    """Matches any name, and also the default entity."""


class Describe:
    """The handler of DescribeClientQuotas (48)."""

    @staticmethod
    async def handle(
        context: Context,
        call: Call,
        request: describe_client_quotas.DescribeClientQuotasRequest,
    ) -> describe_client_quotas.DescribeClientQuotasResponse:
        try:
            require_on_cluster(context, call, Operation.DESCRIBE_CONFIGS)
            matches = _compile_filter(request)
        except KafkaError as error:
            return describe_client_quotas.DescribeClientQuotasResponse(
                error_code=error.code, error_message=error.message, entries=None
            )
        return describe_client_quotas.DescribeClientQuotasResponse(
            entries=[
                describe_client_quotas.EntryData(
                    entity=[
                        describe_client_quotas.EntityData(entity_type=kind, entity_name=name)
                        for kind, name in _parts(entity)
                    ],
                    values=[
                        describe_client_quotas.ValueData(key=key, value=limit)
                        for key, limit in limits.items()
                    ],
                )
                async for entity, limits in pacing.paced(context.image.client_quotas.items())
                if matches(entity)
            ]
        )

    @staticmethod
    def failed(
        call: Call,
        request: describe_client_quotas.DescribeClientQuotasRequest,
        code: ErrorCode,
    ) -> describe_client_quotas.DescribeClientQuotasResponse:
        return describe_client_quotas.DescribeClientQuotasResponse(error_code=code, entries=None)


class Alter:
    """The handler of AlterClientQuotas (49)."""

    @staticmethod
    async def handle(
        context: Context,
        call: Call,
        request: alter_client_quotas.AlterClientQuotasRequest,
    ) -> alter_client_quotas.AlterClientQuotasResponse:
        errors: dict[int, KafkaError] = {}
        changes: dict[int, QuotaChange] = {}
        first: dict[object, int] = {}
        async for at, entry in pacing.paced(enumerate(request.entries)):
            try:
                require_on_cluster(context, call, Operation.ALTER_CONFIGS)
                change = _parse_change(entry)
                if first.setdefault((change.user, change.client_id, change.ip), at) != at:
                    raise KafkaError(ErrorCode.INVALID_REQUEST, "The entity is named twice.")
                changes[at] = change
            except KafkaError as error:
                errors[at] = error.detach()
        if changes:
            make = functools.partial(
                commands.AlterClientQuotas, validate_only=request.validate_only
            )
            results = await metadata_commands.results_in_parts(
                context, make, [*changes.values()], _TIMEOUT_MS
            )
            async for at, result in pacing.paced(zip(changes, results, strict=True)):
                if result.code:
                    errors[at] = KafkaError(ErrorCode(result.code), result.message)
                elif not request.validate_only:
                    audit.log_change(call.client, _describe_change(changes[at]))
        return alter_client_quotas.AlterClientQuotasResponse(
            entries=[
                _make_result(entry, errors.get(at)) for at, entry in enumerate(request.entries)
            ]
        )

    @staticmethod
    def failed(
        call: Call, request: alter_client_quotas.AlterClientQuotasRequest, code: ErrorCode
    ) -> alter_client_quotas.AlterClientQuotasResponse:
        return alter_client_quotas.AlterClientQuotasResponse(
            entries=[_make_result(entry, KafkaError(code)) for entry in request.entries]
        )


def _make_result(
    entry: alter_client_quotas.EntryData, error: KafkaError | None
) -> alter_client_quotas.AlteredEntry:
    return alter_client_quotas.AlteredEntry(
        error_code=0 if error is None else error.code,
        error_message=None if error is None else error.message,
        entity=entry.entity,
    )


def _describe_change(change: QuotaChange) -> str:
    """Describe a quota change for the audit log."""
    entity = Entity(change.user, change.client_id, change.ip)
    who = ", ".join(f"{kind} {'(default)' if n is None else repr(n)}" for kind, n in _parts(entity))
    limits = [f"{key}={limit:.15g}" for key, limit in change.put.items()]
    known = (*quotas.CLIENT_QUOTA_KEYS, *quotas.IP_QUOTA_KEYS)
    limits += [f"no {key}" for key in change.drop if key in known]
    return f"quotas of {who}: {', '.join(limits)}"


def _parts(entity: Entity) -> Iterator[tuple[str, str | None]]:
    """Yield the entity's types and names in their wire format."""
    for kind, field in _FIELDS.items():
        name = getattr(entity, field)
        if name is not None:
            yield kind, name or None


def _parse_change(entry: alter_client_quotas.EntryData) -> QuotaChange:
    """Convert an entry of the request to a quota change. Raises KafkaError."""
    keys = {op.key for op in entry.ops}
    if len(keys) < len(entry.ops):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "A quota key is named twice.")
    return QuotaChange(
        **_parse_entity(entry.entity),
        put={op.key: op.value for op in entry.ops if not op.remove},
        drop=tuple(op.key for op in entry.ops if op.remove),
    )


def _parse_entity(parts: Sequence[alter_client_quotas.EntityData]) -> dict[str, str]:
    """Convert an entity from its wire format to the fields of `Entity`. Raises KafkaError."""
    found: dict[str, str] = {}
    for part in parts:
        if part.entity_type not in _FIELDS:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, f"Unhandled client quota entity type: {part.entity_type}"
            )
        if part.entity_name == "":
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"Empty {part.entity_type} not supported")
        field = _FIELDS[part.entity_type]
        if field in found:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"{part.entity_type} is named twice.")
        found[field] = quotas.DEFAULT if part.entity_name is None else part.entity_name
    return found


def _compile_filter(
    request: describe_client_quotas.DescribeClientQuotasRequest,
) -> Callable[[Entity], bool]:
    """Build a function that tests an entity against the request's filter. Raises KafkaError.

    The entity must match every component of the filter (user, client id or IP address). If the
    request is `strict`, the entity must have no other components.
    """
    wanted: dict[str, str | None] = {}
    for component in request.components:
        if component.entity_type not in _FIELDS:
            raise KafkaError(
                ErrorCode.UNSUPPORTED_VERSION, f"Unsupported entity type {component.entity_type}"
            )
        field = _FIELDS[component.entity_type]
        if field in wanted:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"{component.entity_type} is named twice.")
        wanted[field] = _wanted_name(component)
    if "ip" in wanted and len(wanted) > 1:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "Invalid entity filter component combination: ip cannot be used with user or client-id",
        )

    def matches(entity: Entity) -> bool:
        parts: dict[str, Any] = {k: v for k, v in entity._asdict().items() if v is not None}
        if request.strict and parts.keys() != wanted.keys():
            return False
        return all(
            field in parts and name in (None, parts[field]) for field, name in wanted.items()
        )

    return matches


def _wanted_name(component: describe_client_quotas.ComponentData) -> str | None:
    """Return the name that a filter component matches, or None for any name. Raises KafkaError."""
    if component.match_type not in tuple(_Match):
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"Unknown match type {component.match_type}")
    if (component.match is None) == (component.match_type == _Match.EXACT):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            (
                "A name is required with match type 0 (exact), and not allowed with other match "
                "types."
            ),
        )
    return quotas.DEFAULT if component.match_type == _Match.DEFAULT else component.match
