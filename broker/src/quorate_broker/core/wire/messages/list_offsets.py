"""ListOffsets (key 2) looks up offsets by timestamp.

A negative timestamp requests a special offset:
- `-1`: the high watermark, or the last stable offset with `read_committed`
- `-2`: the log start offset
- `-3`: the offset of the record with the greatest timestamp (from version 7)
- `-4`: the start offset of the local log (from version 8)
- `-5`: the last offset in tiered storage (from version 9)
- `-6`: the first offset that is not in tiered storage yet (from version 11)
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate_broker.core.wire.schema import array, field, message, struct

LAST_RECORD = -100
"""Quorate's own timestamp, which requests the offset after the last record. With `read_committed`,
only committed records count. The answer repeats the timestamp, because older versions of Kafka
take it for a time."""
LAST_RESET = -101
"""Quorate's own timestamp, which requests the offset before which a partition has forgotten its
producers' sequence numbers, or 0. Only mirrors ask for it, and only a source that is Quorate."""


@struct
class ListOffsetsPartition:
    partition_index: int = field("int32")
    current_leader_epoch: int = field("int32", "4+", default=-1)
    timestamp: int = field("int64")


@struct
class ListOffsetsTopic:
    name: str = field("string")
    partitions: Sequence[ListOffsetsPartition] = array(ListOffsetsPartition)


@message(versions=(1, 11), flexible=6)
class ListOffsetsRequest:
    replica_id: int = field("int32")
    isolation_level: int = field("int8", "2+")
    topics: Sequence[ListOffsetsTopic] = array(ListOffsetsTopic)
    timeout_ms: int = field("int32", "10+")


@struct
class ListOffsetsPartitionResponse:
    partition_index: int = field("int32")
    error_code: int = field("int16")
    timestamp: int = field("int64", "1+", default=-1)
    offset: int = field("int64", "1+", default=-1)
    leader_epoch: int = field("int32", "4+", default=-1)


@struct
class ListOffsetsTopicResponse:
    name: str = field("string")
    partitions: Sequence[ListOffsetsPartitionResponse] = array(ListOffsetsPartitionResponse)


@message(versions=(1, 11), flexible=6)
class ListOffsetsResponse:
    throttle_time_ms: int = field("int32", "2+")
    topics: Sequence[ListOffsetsTopicResponse] = array(ListOffsetsTopicResponse)
