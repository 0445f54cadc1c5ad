"""Validates changes to the settings of groups and of client metrics subscriptions.

Unlike a topic, such a resource need not exist before it is configured. For example, a group may
have settings before its first member joins. Read next: `group_configs` and `client_metrics`, which
define the valid settings.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.commands import ConfigChange, TopicResult
from quorate_broker.core.metadata.topics.topics import Decision
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_NAME = 0x7FFF
Settings = Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Rules:
    """The rules for one kind of named configuration."""

    noun: str
    limit: int
    """The maximum number of resources of this kind that may have settings."""
    resolve: Callable[[Settings], dict[str, str]]
    """Returns a resource's settings in their stored form. Raises KafkaError if they are invalid."""
    record: Callable[[str, dict[str, str]], records.MetadataRecord]


def configure(
    rules: Rules,
    stored: Mapping[str, Settings],
    changes: Sequence[ConfigChange],
    validate_only: bool,
) -> Decision:
    """Validates and applies each change independently, as Kafka does."""
    written: list[records.MetadataRecord] = []
    results = []
    count = len(stored)
    for change in changes:
        before = stored.get(change.name, {})
        try:
            own = _resolve(rules, before, change)
            if own and not before:
                count += 1
            elif before and not own:
                count -= 1
            if count > rules.limit and not before:
                raise KafkaError(
                    ErrorCode.POLICY_VIOLATION,
                    f"{rules.limit} {rules.noun}s have settings, which is the limit: reset some.",
                )
        except KafkaError as error:
            results.append(TopicResult(change.name, error.code, error.message))
            continue
        if own != before:
            written.append(rules.record(change.name, own))
        results.append(TopicResult(change.name))
    return ([] if validate_only else written), commands.TopicResults(tuple(results))


def _resolve(rules: Rules, before: Settings, change: ConfigChange) -> dict[str, str]:
    if not change.name or len(change.name.encode()) > MAX_NAME:
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"{rules.noun.capitalize()} name must not be empty or longer than {MAX_NAME} bytes.",
        )
    own = {} if change.replace else dict(before)
    for name in change.drop:
        own.pop(name, None)
    return rules.resolve(own | change.put)
