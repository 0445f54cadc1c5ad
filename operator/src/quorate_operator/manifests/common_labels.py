"""Adds the labels of `spec.template.metadata` to the objects that `render.py` does not build.

The operator writes the certificates' Secrets and the record of users only when they are outdated.
An annotation lists the labels that such an object got, so that the operator notices a change of the
spec, and can tell its own former labels from those of other tools.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from quorate_operator.names import COMMON_LABELS_ANNOTATION


def add(manifest: dict[str, Any], labels: Mapping[str, str]) -> None:
    """Adds the labels and the annotation to the manifest, in place."""
    if labels:
        metadata = manifest["metadata"]
        metadata["labels"] = {**labels, **metadata["labels"]}
        listed = ",".join(f"{key}={value}" for key, value in sorted(labels.items()))
        metadata.setdefault("annotations", {})[COMMON_LABELS_ANNOTATION] = listed


def read(annotations: Mapping[str, str]) -> dict[str, str]:
    """Returns the labels that `add` gave to the object with these annotations."""
    pairs = (one.partition("=") for one in annotations.get(COMMON_LABELS_ANNOTATION, "").split(","))
    return {key: value for key, _, value in pairs if key}
