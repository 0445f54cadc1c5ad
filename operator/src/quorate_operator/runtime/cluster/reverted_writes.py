"""Detects writes that succeed but have no effect, because an admission webhook or policy reverts
them every time.

The operator accepts most changes by webhooks and policies (`plan/objects/admission_changes.py`).
However, some of these changes would make the operator repeat a write in every reconcile pass. The
operator treats a write of this kind as rejected: it reports the write, and retries with exponential
backoff.

Read next: `executor.py`, which makes the writes.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from quorate_operator.clients.kube import KubeError
from quorate_operator.facts import Json
from quorate_operator.plan.objects import children

_PRECONDITIONS: Final = ("uid", "resourceVersion")


class RevertedWriteError(KubeError):
    """An admission webhook or policy reverted a write. The error is permanent, like a rejection."""

    def __init__(self, path: str) -> None:
        super().__init__(422, f"an admission webhook or policy keeps reverting {path}")


def check(manifest: Json, answer: Json) -> None:
    """Raises RevertedWriteError if the next pass would apply the manifest again."""
    metadata = {k: v for k, v in manifest["metadata"].items() if k not in _PRECONDITIONS}
    kind = {name: manifest[name] for name in ("apiVersion", "kind")}
    found = children.explain_difference({**manifest, "metadata": metadata}, {**answer, **kind})
    if found:
        raise RevertedWriteError(_path(found))


def check_merge(body: Json, answer: Json) -> None:
    """Raises RevertedWriteError if a field of the merge patch did not take effect."""
    for path, wanted, found in _leaves(body, answer, ""):
        if wanted != found:
            raise RevertedWriteError(path)


def _path(reason: str) -> str:
    return ".metadata.annotations" if reason == "changed" else reason.rpartition(" ")[2]


def _leaves(wanted: Json, found: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    there = found if isinstance(found, dict) else {}
    for name, value in wanted.items():
        if isinstance(value, dict):
            yield from _leaves(value, there.get(name), f"{path}.{name}")
        elif not (path == ".metadata" and name in _PRECONDITIONS):
            yield f"{path}.{name}", value, there.get(name)
