"""The node settings: those that a broker reads from its file at startup.

A change of such a setting in `spec.config` restarts the brokers. All other settings are stored in
the cluster's metadata (`plan/rollout/config.py`). `make generate` writes `node_settings.json` from
the broker's definitions. `released_settings.json` has the settings of the releases that this
operator manages.
"""

from __future__ import annotations

import contextlib
import importlib.resources
import json
from typing import Final, NamedTuple


class Row(NamedTuple):
    kind: str
    minimum: int | None
    maximum: int | None
    choices: list[str]
    is_list: bool
    """Whether spaces and duplicates in the comma-separated string are ignored."""


class Release(NamedTuple):
    version: str
    level: int
    """The highest feature level that the release supports."""
    settings: frozenset[str]
    """The names of all settings that the release accepts in its file."""


_FOLDER: Final = importlib.resources.files("quorate_operator.model")
RELEASES: Final = tuple(
    Release(version, row["level"], frozenset(row["settings"]))
    for version, row in json.loads((_FOLDER / "released_settings.json").read_bytes()).items()
)
OLDEST_RELEASE: Final = RELEASES[0]
"""The release with which the upgrade window begins (`plan/upgrade_window.py`)."""
_TABLE: Final = _FOLDER / "node_settings.json"
ROWS: Final = {name: Row(*row) for name, row in json.loads(_TABLE.read_bytes()).items()}
_MAX_INT64: Final = 2**63 - 1


def is_node_setting(name: str) -> bool:
    """Whether a change of this setting in `spec.config` restarts the brokers. Kafka's other OAuth
    settings count too: brokers ignore them, but they are in the digests of existing pods."""
    return (name in ROWS and not find_field(name)) or name.startswith("sasl.oauthbearer.")


def is_checked(name: str) -> bool:
    """Whether `parse` knows the setting."""
    return name in ROWS and is_node_setting(name)


def find_field(name: str) -> str:
    """Returns the field that replaces a setting for the location of data, or "". Only changes of
    the field are checked for a loss of records (`plan/object_store/changes.py`)."""
    if name not in ROWS or name == "object.store.timeout.ms":
        return ""
    if name.startswith("object.store."):
        return "spec.objectStore"
    return "spec.bootstrap" if name.startswith("restore.") else ""


def parse(name: str, text: str) -> str | int | bool | list[str]:
    """Returns the value for the brokers' file. Raises ValueError if no broker starts with it."""
    row = ROWS[name]
    if row.kind == "boolean":
        if (word := text.strip().lower()) not in ("true", "false"):
            raise ValueError(f"{name} must be true or false, not {text!r}")
        return word == "true"
    if row.kind == "integer":
        low = -_MAX_INT64 if row.minimum is None else row.minimum
        high = _MAX_INT64 if row.maximum is None else row.maximum
        with contextlib.suppress(ValueError):
            if low <= int(text) <= high:
                return int(text)
        raise ValueError(f"{name} must be an integer from {low} to {high}, not {text!r}")
    items = [one.strip() for one in text.split(",")]
    if row.kind == "list of strings":
        return [one for one in items if one]
    if not row.choices:
        return text
    if (",".join(dict.fromkeys(items)) if row.is_list else text.strip()) not in row.choices:
        raise ValueError(f"{name} must be one of {row.choices}, not {text!r}")
    return text.strip()
