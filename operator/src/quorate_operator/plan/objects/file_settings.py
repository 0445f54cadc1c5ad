"""Chooses which values of `spec.config` go into the nodes' files.

No node starts with an invalid file. The operator checks node settings itself, but only the brokers
can check the others, so these reach the files after the brokers have accepted them. A new cluster
has no brokers to ask, and starts with the values in the spec.

This module does no I/O. Read next: `plan/rollout/config.py`, which sends settings to the brokers.
"""

from __future__ import annotations

import contextlib
import json
import tomllib
from typing import Final

import pydantic

from quorate_operator.facts import Json
from quorate_operator.manifests.render import PLAIN_FILE, TLS_FILE
from quorate_operator.model.config import Config
from quorate_operator.model.node_settings import find_field, is_node_setting
from quorate_operator.names import ACCEPTED_SETTINGS_ANNOTATION
from quorate_operator.plan import cluster_state
from quorate_operator.plan.context import ReconcileContext, memoize

_CONFIG: Final = pydantic.TypeAdapter[dict[str, str]](Config)


def choose(context: ReconcileContext) -> dict[str, str]:
    """Returns the settings for the files. A refused setting keeps its previous value, if any."""
    accepted = _find_accepted(context)
    found: dict[str, str] = {}
    for name, text in context.spec.config.items():
        if find_field(name):
            found |= _read_from_file(context, name)
        elif accepted is None or is_node_setting(name):
            found[name] = text
        elif name in accepted:
            found[name] = accepted[name]
    return found


def record_accepted(context: ReconcileContext) -> str:
    """Returns the annotation that stands in for the brokers' report while they have no leader."""
    accepted = _find_accepted(context)
    return "" if accepted is None else json.dumps(accepted, sort_keys=True, ensure_ascii=False)


@memoize
def _find_accepted(context: ReconcileContext) -> dict[str, str] | None:
    """Returns the brokers' values, or None if the brokers have never reported any."""
    view = cluster_state.derive(context).view
    if view is not None and view.config_version:
        return {name: text for name, text in view.config.items() if name in context.spec.config}
    annotations = _find_config_map(context).get("metadata", {}).get("annotations") or {}
    with contextlib.suppress(KeyError, ValueError):
        return _CONFIG.validate_json(annotations[ACCEPTED_SETTINGS_ANNOTATION])
    return None


def _read_from_file(context: ReconcileContext, name: str) -> dict[str, str]:
    """Returns a location of data that the file already has, since records may be there."""
    files = _find_config_map(context).get("data") or {}
    with contextlib.suppress(KeyError, ValueError):
        written = tomllib.loads(files.get(TLS_FILE) or files[PLAIN_FILE])
        return _CONFIG.validate_python({name: written[name]})
    return {}


def _find_config_map(context: ReconcileContext) -> Json:
    return context.observed.children.get(("ConfigMap", context.names.config), {})
