"""The balancer's part of the spec and the status, and the single points of failure.

The brokers report these statuses under the same names, so the models also parse their responses.
"""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import BeforeValidator, Field

from quorate_operator.model.base import Model

MAX_FAILURE_POINTS: Final = 32
MAX_LISTED: Final = 10
"""The limit for the lists of topics, moves and problems."""
_FIRST: Final = BeforeValidator(lambda items: items[:MAX_LISTED])
_Name = Annotated[str, Field(max_length=253), BeforeValidator(lambda text: text[:253])]
_Message = Annotated[str, Field(max_length=1024), BeforeValidator(lambda text: text[:1024])]


class FailurePoint(Model):
    """A broker or rack that the cluster cannot lose now."""

    brokers: list[int] = Field(
        max_length=99, description="ID of the broker, or IDs of the rack's running brokers."
    )
    rack: _Name | None = Field(default=None, description="Name of the rack. Unset for a broker.")
    topics: Annotated[list[_Name], Field(max_length=MAX_LISTED), _FIRST] = Field(
        description="First ten of the topics that would stop accepting writes with acks=all."
    )
    topic_count: int = Field(description="Number of topics that would stop.")
    stops_metadata: bool = Field(
        description="Whether the remaining brokers could not elect a cluster leader."
    )
    message: _Message = Field(description="Human-readable explanation.")
