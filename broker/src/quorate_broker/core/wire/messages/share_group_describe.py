"""ShareGroupDescribe (key 77) returns the members of share groups and their partitions."""

from __future__ import annotations

from collections.abc import Sequence

from quorate_broker.core.wire.messages.consumer_group_describe import Assignment
from quorate_broker.core.wire.schema import array, field, message, struct


@message(versions=(1, 1), flexible=0)
class ShareGroupDescribeRequest:
    group_ids: Sequence[str] = array("string")
    include_authorized_operations: bool = field("bool")


@struct
class Member:
    member_id: str = field("string")
    rack_id: str | None = field("string", nullable="0+", default=None)
    member_epoch: int = field("int32")
    client_id: str = field("string")
    client_host: str = field("string")
    subscribed_topic_names: Sequence[str] = array("string")
    assignment: Assignment = field(Assignment)


@struct
class DescribedGroup:
    error_code: int = field("int16")
    error_message: str | None = field("string", nullable="0+", default=None)
    group_id: str = field("string")
    group_state: str = field("string")
    group_epoch: int = field("int32")
    assignment_epoch: int = field("int32")
    assignor_name: str = field("string")
    members: Sequence[Member] = array(Member)
    authorized_operations: int = field("int32", default=-2147483648)


@message(versions=(1, 1), flexible=0)
class ShareGroupDescribeResponse:
    throttle_time_ms: int = field("int32")
    groups: Sequence[DescribedGroup] = array(DescribedGroup)
