"""AlterConfigs (33) and IncrementalAlterConfigs (44). Source: KIP-133, KIP-339.

These requests change the settings of topics, groups and brokers, as well as log levels and client
metrics subscriptions. A BROKER resource without a name stands for all brokers. This module
validates the values for topics and subscriptions; the cluster leader (Kafka's controller) makes
the checks that depend on the state of the cluster. Next: `core.metadata.settings.topic_configs`,
`core.metadata.settings.group_configs` and `core.metadata.settings.cluster_settings`.
"""

from __future__ import annotations

import dataclasses
import enum
import functools
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.commands import ConfigChange
from quorate_broker.core.metadata.settings import cluster_settings, list_configs, topic_configs
from quorate_broker.core.security import audit
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.messages import alter_configs, incremental_alter_configs
from quorate_broker.interfaces.kafka import metadata_commands
from quorate_broker.interfaces.kafka.audited import Audited, describe_edit
from quorate_broker.interfaces.kafka.client_metrics import settings as client_metrics
from quorate_broker.interfaces.kafka.configs import broker_loggers, config_entries
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.security.permissions import require_on_cluster
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.shared import pacing
from quorate_broker.shared.config import SETTINGS, Scope, topic_settings
from quorate_broker.shared.config.loading.load import OTHER_NAMES
from quorate_broker.shared.errors import ErrorCode, KafkaError

_TIMEOUT_MS = 10_000
_NODE_ID = re.compile(r"[1-9][0-9]{0,8}")


IsList = Callable[[str], bool]
"""A function that returns whether a setting is a list. Only lists allow APPEND and SUBTRACT."""


@dataclass(frozen=True, slots=True)
class Edit:
    """The requested changes to one resource. `put` sets values, and `drop` restores defaults."""

    put: Mapping[str, str]
    drop: tuple[str, ...] = ()
    replace: bool = False
    """Whether all settings that are not in `put` are reset to their default."""
    append: Mapping[str, str] = dataclasses.field(default_factory=dict)
    subtract: Mapping[str, str] = dataclasses.field(default_factory=dict)


class _Operation(enum.IntEnum):
    """Kafka's codes for the operations of IncrementalAlterConfigs."""

    SET = 0
    DELETE = 1
    APPEND = 2
    SUBTRACT = 3


class Alter:
    """The handler of AlterConfigs (33), which replaces all settings of a resource."""

    @staticmethod
    async def handle(
        context: Context, call: Call, request: alter_configs.AlterConfigsRequest
    ) -> alter_configs.AlterConfigsResponse:
        answers = await _alter(
            context, call, request, lambda pairs, is_list: Edit(_values(pairs), replace=True)
        )
        response = alter_configs.AlterConfigsResourceResponse
        return alter_configs.AlterConfigsResponse(
            responses=[response(**answer) for answer in answers]
        )

    @staticmethod
    def failed(
        call: Call, request: alter_configs.AlterConfigsRequest, code: ErrorCode
    ) -> alter_configs.AlterConfigsResponse:
        response = alter_configs.AlterConfigsResourceResponse
        return alter_configs.AlterConfigsResponse(
            responses=[response(**_result(one, KafkaError(code))) for one in request.resources]
        )


class Incremental:
    """The handler of IncrementalAlterConfigs (44), which changes individual settings."""

    @staticmethod
    async def handle(
        context: Context,
        call: Call,
        request: incremental_alter_configs.IncrementalAlterConfigsRequest,
    ) -> incremental_alter_configs.IncrementalAlterConfigsResponse:
        answers = await _alter(context, call, request, _incremental_edit)
        response = incremental_alter_configs.IncrementalAlterConfigsResourceResponse
        return incremental_alter_configs.IncrementalAlterConfigsResponse(
            responses=[response(**answer) for answer in answers]
        )

    @staticmethod
    def failed(
        call: Call,
        request: incremental_alter_configs.IncrementalAlterConfigsRequest,
        code: ErrorCode,
    ) -> incremental_alter_configs.IncrementalAlterConfigsResponse:
        response = incremental_alter_configs.IncrementalAlterConfigsResourceResponse
        return incremental_alter_configs.IncrementalAlterConfigsResponse(
            responses=[response(**_result(one, KafkaError(code))) for one in request.resources]
        )


async def _alter(
    context: Context, call: Call, request: Any, edit: Callable[[Any, IsList], Edit]
) -> list[dict[str, Any]]:
    """Apply the changes, and return the response fields of each resource in request order."""
    times = Counter((one.resource_type, one.resource_name) for one in request.resources)
    refused: dict[int, KafkaError] = {}
    changes: dict[int, ConfigChange] = {}
    of_groups: dict[int, ConfigChange] = {}
    subscriptions: dict[int, ConfigChange] = {}
    of_brokers: dict[int, commands.ChangeSettings] = {}
    async for at, asked in pacing.paced(enumerate(request.resources)):
        try:
            if times[asked.resource_type, asked.resource_name] > 1:
                raise KafkaError(ErrorCode.INVALID_REQUEST, "A resource is named twice.")
            if asked.resource_type == config_entries.Resource.BROKER:
                number = _check_broker(context, call, asked)
                wanted = edit(asked.configs, _is_brokers_list)
                of_brokers[at] = _broker_change(context, number, wanted, request.validate_only)
            elif asked.resource_type == config_entries.Resource.GROUP:
                _check_group(context, call, asked.resource_name)
                wanted = edit(asked.configs, lambda name: False)
                of_groups[at] = ConfigChange(
                    asked.resource_name, dict(wanted.put), wanted.drop, wanted.replace
                )
            elif asked.resource_type == config_entries.Resource.CLIENT_METRICS:
                require_on_cluster(context, call, Operation.ALTER_CONFIGS)
                wanted = edit(asked.configs, client_metrics.is_list)
                subscriptions[at] = _subscription_change(context, asked.resource_name, wanted)
            elif asked.resource_type == config_entries.Resource.BROKER_LOGGER:
                number = _check_broker(context, call, asked)
                wanted = edit(asked.configs, lambda name: True)  # `_change_loggers` refuses lists
                _change_loggers(context, call, number, wanted, request.validate_only)
            else:
                _check_topic(context, call, asked)
                wanted = edit(asked.configs, topic_settings.is_list)
                changes[at] = _topic_change(context, asked.resource_name, wanted)
        except KafkaError as error:
            refused[at] = error.detach()
    audited = Audited(context, call.client)
    for make, of_resources in (
        (commands.ChangeTopicConfigs, changes),
        (commands.ChangeGroupConfigs, of_groups),
        (commands.ChangeClientMetrics, subscriptions),
    ):
        if of_resources:
            command = functools.partial(make, validate_only=request.validate_only)
            refused |= await _submit(audited, command, of_resources)
    refused |= await _change_broker_settings(audited, of_brokers)
    return [_result(asked, refused.get(at)) for at, asked in enumerate(request.resources)]


async def _submit(
    audited: Audited,
    make: Callable[[tuple[ConfigChange, ...]], commands.Command[commands.TopicResults]],
    changes: Mapping[int, ConfigChange],
) -> dict[int, KafkaError]:
    """Submit one command for several resources; return the errors by position in the request."""
    results = await metadata_commands.results_in_parts(
        audited, make, [*changes.values()], _TIMEOUT_MS
    )
    return {
        at: KafkaError(ErrorCode(result.code), result.message)
        for at, result in zip(changes, results, strict=True)
        if result.code
    }


async def _change_broker_settings(
    audited: Audited, changes: dict[int, commands.ChangeSettings]
) -> dict[int, KafkaError]:
    """Change broker settings one resource at a time; return the errors by request position."""
    refused: dict[int, KafkaError] = {}
    for at, wanted in changes.items():
        try:
            found = await metadata_commands.submit(audited, wanted, _TIMEOUT_MS)
        except KafkaError as error:
            # Kafka reports an unknown broker as INVALID_REQUEST instead of RESOURCE_NOT_FOUND.
            gone = error.code is ErrorCode.RESOURCE_NOT_FOUND
            refused[at] = KafkaError(ErrorCode.INVALID_REQUEST, error.message) if gone else error
            continue
        if found.problems:
            words = "; ".join(f"{name}: {why}" for name, why in found.problems.items())
            is_read_only = any(map(_is_read_only, found.problems))
            code = ErrorCode.INVALID_REQUEST if is_read_only else ErrorCode.INVALID_CONFIG
            refused[at] = KafkaError(code, words)
    return refused


def _result(asked: Any, error: KafkaError | None) -> dict[str, Any]:
    return {
        "error_code": 0 if error is None else error.code,
        "error_message": None if error is None else error.message,
        "resource_type": asked.resource_type,
        "resource_name": asked.resource_name,
    }


def _check_group(context: Context, call: Call, group_id: str) -> None:
    if not context.authorizer.allows(
        call.client, Operation.ALTER_CONFIGS, ResourceType.GROUP, group_id
    ):
        raise KafkaError(ErrorCode.GROUP_AUTHORIZATION_FAILED)


def _check_topic(context: Context, call: Call, asked: Any) -> None:
    if asked.resource_type != config_entries.Resource.TOPIC:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            "Only topics, groups, brokers and client metrics can be configured.",
        )
    if not lookup.allowed(context, call, Operation.ALTER_CONFIGS, asked.resource_name):
        raise KafkaError(ErrorCode.TOPIC_AUTHORIZATION_FAILED)


def _topic_change(context: Context, name: str, edit: Edit) -> ConfigChange:
    image = context.image
    topic = image.topics.get(name)
    present = {
        name: topic_configs.present_list(image, topic, name)
        for name in list_configs.edited_names(edit)
    }
    try:
        put = topic_settings.check(
            (*edit.put.items(), *list_configs.apply_edits(edit, present).items())
        )
    except topic_settings.BadTopicSetting as error:
        raise KafkaError(ErrorCode.INVALID_CONFIG, str(error)) from error
    return ConfigChange(name, put, edit.drop, edit.replace, dict(edit.append), dict(edit.subtract))


def _subscription_change(context: Context, name: str, edit: Edit) -> ConfigChange:
    own = context.image.client_metrics.get(name, {})
    present = {one: own.get(one, "") for one in list_configs.edited_names(edit)}
    put = {**edit.put, **list_configs.apply_edits(edit, present)}
    client_metrics.check(put)
    return ConfigChange(name, put, edit.drop, edit.replace)


def _check_broker(context: Context, call: Call, asked: Any) -> int:
    """Check authorization and return the broker id, or 0 for all brokers. Raises KafkaError."""
    require_on_cluster(context, call, Operation.ALTER_CONFIGS)
    name = asked.resource_name
    if not name:
        return 0
    if _NODE_ID.fullmatch(name) is None:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, f"Node id must be a positive integer, but it is: {name}"
        )
    return int(name)


def _broker_change(
    context: Context, number: int, edit: Edit, validate_only: bool
) -> commands.ChangeSettings:
    image = context.image
    present = {
        name: cluster_settings.present_list(image, number, name)
        for name in list_configs.edited_names(edit)
    }
    return commands.ChangeSettings(
        number,
        {**edit.put, **list_configs.apply_edits(edit, present)},
        edit.drop,
        edit.replace,
        validate_only,
        append=dict(edit.append),
        subtract=dict(edit.subtract),
    )


def _change_loggers(
    context: Context, call: Call, number: int, edit: Edit, validate_only: bool
) -> None:
    """Change the levels of this broker's loggers. Raises KafkaError."""
    if number != context.me:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"Unexpected broker id, expected {context.me}, but received {number}",
        )
    if edit.replace:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST, "Log levels are changed by IncrementalAlterConfigs only."
        )
    if edit.append or edit.subtract:
        raise KafkaError(ErrorCode.INVALID_REQUEST, "A log level can only be set or deleted.")
    broker_loggers.check(edit.put, edit.drop)
    if not validate_only:
        broker_loggers.change(edit.put, edit.drop)
        change = ConfigChange("", dict(edit.put), edit.drop)
        audit.log_change(call.client, describe_edit(f"the loggers of broker {number}", change))


def _is_read_only(name: str) -> bool:
    row = SETTINGS.get(OTHER_NAMES.get(name, name))
    return row is not None and row.scope is Scope.NODE


def _is_brokers_list(name: str) -> bool:
    return name in SETTINGS and SETTINGS[name].is_list


def _values(pairs: Iterable[Any]) -> dict[str, str]:
    """Return the values by setting name. Raises KafkaError for a null value."""
    found: dict[str, str] = {}
    for entry in pairs:
        if entry.value is None:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, f"Null value not supported for : {entry.name}"
            )
        found[entry.name] = entry.value
    return found


def _incremental_edit(ops: Sequence[Any], is_list: IsList) -> Edit:
    if len({one.name for one in ops}) < len(ops):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "Error due to duplicate config keys")
    by_kind: dict[_Operation, list[Any]] = {kind: [] for kind in _Operation}
    for operation in ops:
        if operation.config_operation not in by_kind:
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, f"Unknown config operation {operation.config_operation}."
            )
        by_kind[operation.config_operation].append(operation)
    for kind in (_Operation.APPEND, _Operation.SUBTRACT):
        for operation in by_kind[kind]:
            if not is_list(operation.name):
                raise KafkaError(
                    ErrorCode.INVALID_CONFIG,
                    f"Can't {kind.name} to key {operation.name} because its type is not LIST.",
                )
    return Edit(
        _values(by_kind[_Operation.SET]),
        tuple(one.name for one in by_kind[_Operation.DELETE]),
        append=_values(by_kind[_Operation.APPEND]),
        subtract=_values(by_kind[_Operation.SUBTRACT]),
    )
