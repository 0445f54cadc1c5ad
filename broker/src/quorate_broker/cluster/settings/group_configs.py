"""The settings of individual groups (ConfigResource GROUP).

Read next: `config.group_configs`.
"""

from __future__ import annotations

from quorate_broker.cluster import commands, records
from quorate_broker.cluster.image import Image
from quorate_broker.cluster.settings import named_configs
from quorate_broker.cluster.topics.topics import Decision
from quorate_broker.config import group_configs
from quorate_broker.errors import ErrorCode, KafkaError

MAX_GROUPS = 10_000
"""The maximum number of groups that have their own settings."""


def configure(image: Image, command: commands.ChangeGroupConfigs) -> Decision:
    """Validates and changes each group independently."""

    def resolve(own: named_configs.Settings) -> dict[str, str]:
        problem = group_configs.find_problem(own, image.settings.get(0, {}))
        if problem:
            raise KafkaError(ErrorCode.INVALID_CONFIG, problem)
        return {name: group_configs.normalize(name, text) for name, text in sorted(own.items())}

    rules = named_configs.Rules("group", MAX_GROUPS, resolve, records.GroupConfigChanged)
    return named_configs.configure(
        rules, image.group_configs, command.changes, command.validate_only
    )
