"""Decides whether a cluster can run processors at all.

If it cannot, the operator adds no processor containers to the pods.

This module does no I/O.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from quorate_operator.manifests import processors
from quorate_operator.model.processors import ProcessorStatus
from quorate_operator.plan.context import ReconcileContext


class Problem(NamedTuple):
    reason: str
    message: str


NO_LISTENER: Final = Problem(
    "NoListener",
    "No listener is suitable for processors: add an internal listener whose authentication.type is"
    " scram or tls.",
)


def list_previous(context: ReconcileContext) -> list[ProcessorStatus]:
    """Returns the processors in the previous status."""
    flanking = context.previous.flanking
    return (flanking.processors if flanking else None) or []


def find_problem(context: ReconcileContext) -> Problem | None:
    """Returns the reason why no processor can run, or None."""
    return NO_LISTENER if processors.find_listener(context.spec) is None else None
