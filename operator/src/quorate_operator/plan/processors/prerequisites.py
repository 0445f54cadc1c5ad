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


TOO_OLD: Final = Problem(
    "VersionTooOld", "The brokers' version does not support processors: upgrade spec.version."
)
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
    """Returns the reason why no processor can run, or None.

    While the brokers do not respond, their last known version is used. Otherwise, a leader election
    could change the pod template.
    """
    if processors.find_listener(context.spec) is None:
        return NO_LISTENER
    is_supported = context.observed.processors.is_supported
    if is_supported is None:
        is_supported = all(one.reason != TOO_OLD.reason for one in list_previous(context))
    return None if is_supported else TOO_OLD
