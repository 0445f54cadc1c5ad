"""A change that has been checked and described, but not made yet."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from quorate_broker.features.dashboard.views.listing import Json


@dataclass(frozen=True, slots=True)
class Plan:
    """The page shows `effects` and `rows`, and asks the user to confirm."""

    effects: Sequence[str]
    carry_out: Callable[[], Awaitable[str]]
    """Makes the change, and returns a sentence about the result."""
    rows: Sequence[Json] = ()
    pinned: Json = field(default_factory=dict)
    """Fields that the page adds to its confirmation, so that exactly the previewed change is made
    even if the cluster has changed since."""
