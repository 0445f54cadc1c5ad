"""Validates changes to cluster-wide and per-broker settings. `config.dynamic_config` applies them.

Settings are stored as the strings that users wrote. The cluster leader (Kafka's controller)
validates all settings of a command together before it writes any of them. If one setting is
invalid, nothing changes. Read next: `image`.
"""

from __future__ import annotations

from quorate_broker.core.metadata import commands, records
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.settings import list_configs
from quorate_broker.core.metadata.topics.topics import Decision
from quorate_broker.shared.config import SETTINGS, dynamic_config
from quorate_broker.shared.errors import ErrorCode, KafkaError

MAX_SETTINGS = 512
MAX_TEXT = 4096


def change(image: Image, command: commands.ChangeSettings) -> Decision:
    """Set and reset settings. Writes nothing if nothing changes."""
    version = image.settings_version
    if command.seed and version:
        return [], commands.SettingsResult(version)
    if command.node_id and image.member(command.node_id) is None:
        raise KafkaError(ErrorCode.RESOURCE_NOT_FOUND, f"there is no broker {command.node_id}")
    before = dict(image.settings.get(command.node_id, {}))
    wanted = {} if command.replace else dict(before)
    for name in command.drop:
        wanted.pop(name, None)
    wanted |= command.put
    present = {
        name: present_list(image, command.node_id, name)
        for name in list_configs.edited_names(command)
        # Skip settings that this version does not know. The newer broker that sent the command has
        # also put the complete edited list in `command.put`.
        if name in SETTINGS
    }
    wanted |= list_configs.apply_edits(command, present)
    problems = dynamic_config.problems(wanted, before, one_broker=command.node_id != 0)
    for name, text in command.put.items():
        if len(name) > MAX_TEXT or len(text) > MAX_TEXT:
            problems[name] = f"is longer than {MAX_TEXT} characters"
    if len(wanted) > MAX_SETTINGS:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"more than {MAX_SETTINGS} settings")
    if command.seed:  # initial settings from a file: skip invalid ones instead of failing
        wanted = {name: text for name, text in wanted.items() if name not in problems}
        problems = {}
    if problems or command.validate_only or (wanted == before and not command.seed):
        return [], commands.SettingsResult(version, problems)
    changed = records.SettingsChanged(command.node_id, wanted)
    return [changed], commands.SettingsResult(version + 1)


def present_list(image: Image, node_id: int, name: str) -> str:
    """The current value of a list setting for a broker, or for the cluster if `node_id` is 0."""
    for owner in (node_id, 0):
        if name in image.settings.get(owner, {}):
            return image.settings[owner][name]
    return dynamic_config.text_of(SETTINGS[name].default)
