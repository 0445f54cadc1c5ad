"""Removes the fields of a status that the installed CRD does not declare yet.

GitOps tools may upgrade the operator before its CRDs. Server-side apply does not prune unknown
fields as other writes do. It rejects the whole status, and names the fields in its message.
"""

from __future__ import annotations

import re
from typing import Any, Final

_UNDECLARED: Final = re.compile(r"\.(status\.\S+): field not declared in schema")
_ITEM: Final = re.compile(r"\[[^\]]*\]")


def remove(manifest: dict[str, Any], message: str) -> dict[str, Any]:
    """Returns a manifest without the fields that the API server's message names."""
    for path in _UNDECLARED.findall(_ITEM.sub("", message)):
        manifest = _without(manifest, *path.split("."))
    return manifest


def _without(value: Any, name: str, *rest: str) -> Any:
    if isinstance(value, list):
        return [_without(one, name, *rest) for one in value]
    if not isinstance(value, dict) or name not in value:
        return value
    if rest:
        return value | {name: _without(value[name], *rest)}
    return {key: one for key, one in value.items() if key != name}
