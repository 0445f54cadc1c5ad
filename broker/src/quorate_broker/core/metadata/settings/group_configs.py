"""The settings of individual groups (ConfigResource GROUP).

Read next: `config.group_configs`.
"""

from __future__ import annotations

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.settings import features, named_configs
from quorate_broker.core.metadata.topics.topics import Decision
from quorate_broker.shared.config import group_configs
from quorate_broker.shared.config.settings import SETTINGS
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_GROUPS = 10_000
"""The maximum number of groups that have their own settings."""


def configure(image: Image, command: commands.ChangeGroupConfigs) -> Decision:
    """Validates and changes each group independently."""
    stored = (image.group_configs.get(one.name, {}) for one in command.changes)
    unchanged = {"", *(one.get(group_configs.DEAD_LETTER_TOPIC, "") for one in stored)}

    def resolve(own: named_configs.Settings) -> dict[str, str]:
        problem = group_configs.find_problem(own, image.settings.get(0, {}))
        if problem:
            raise KafkaError(ErrorCode.INVALID_CONFIG, problem)
        _check_dead_letters(image, own)
        if (topic := own.get(group_configs.DEAD_LETTER_TOPIC, "").strip()) not in unchanged:
            _check_prefix(image, topic)
        return {name: group_configs.normalize(name, text) for name, text in sorted(own.items())}

    rules = named_configs.Rules("group", MAX_GROUPS, resolve, records.GroupConfigChanged)
    return named_configs.configure(
        rules, image.group_configs, command.changes, command.validate_only
    )


def _check_dead_letters(image: Image, own: named_configs.Settings) -> None:
    """Refuse settings that would promise dead letters while brokers do not write them."""
    names = sorted(own.keys() & {group_configs.DEAD_LETTER_TOPIC, group_configs.DEAD_LETTER_COPY})
    if names and not features.has_dead_letters(image):
        raise KafkaError(
            ErrorCode.INVALID_CONFIG,
            f"{names[0]} requires share.version=2. Raise that level, or remove the setting.",
        )


def _check_prefix(image: Image, topic: str) -> None:
    """Refuse a dead-letter topic that would stop the group at its first failed record."""
    row = SETTINGS[group_configs.DEAD_LETTER_PREFIX]
    prefix = image.settings.get(0, {}).get(row.name, str(row.default))
    if problem := group_configs.find_wrong_prefix(topic, prefix):
        raise KafkaError(ErrorCode.INVALID_CONFIG, problem)
