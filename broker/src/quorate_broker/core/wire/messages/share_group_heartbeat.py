"""ShareGroupHeartbeat (key 76) lets a member join, stay in or leave a share group (KIP-932)."""

from __future__ import annotations

from collections.abc import Sequence

from quorate_broker.core.wire.messages.consumer_group_heartbeat import Assignment
from quorate_broker.core.wire.schema import array, field, message


@message(versions=(1, 1), flexible=0)
class ShareGroupHeartbeatRequest:
    group_id: str = field("string")
    member_id: str = field("string")
    member_epoch: int = field("int32")
    rack_id: str | None = field("string", nullable="0+", default=None)
    subscribed_topic_names: Sequence[str] | None = array("string", nullable="0+", default=None)


@message(versions=(1, 1), flexible=0)
class ShareGroupHeartbeatResponse:
    throttle_time_ms: int = field("int32")
    error_code: int = field("int16")
    error_message: str | None = field("string", nullable="0+", default=None)
    member_id: str | None = field("string", nullable="0+", default=None)
    member_epoch: int = field("int32")
    heartbeat_interval_ms: int = field("int32")
    assignment: Assignment | None = field(Assignment, nullable="0+")
