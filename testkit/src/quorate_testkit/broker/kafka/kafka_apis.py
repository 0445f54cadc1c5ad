"""The APIs that brokers of Apache Kafka 4.4 serve, with remarks on Quorate's support for them.

`docs/reference/kafka.md` compares them with `wire.apis`; a conformance test compares this table
with the definitions in Kafka's own jar.
"""

from __future__ import annotations

from typing import NamedTuple


class KafkaApi(NamedTuple):
    """An API's name and the range of its released versions."""

    name: str
    first: int
    last: int


KAFKA_4_4 = {
    0: KafkaApi("Produce", 3, 13),
    1: KafkaApi("Fetch", 4, 18),
    2: KafkaApi("ListOffsets", 1, 11),
    3: KafkaApi("Metadata", 0, 13),
    8: KafkaApi("OffsetCommit", 2, 10),
    9: KafkaApi("OffsetFetch", 1, 10),
    10: KafkaApi("FindCoordinator", 0, 6),
    11: KafkaApi("JoinGroup", 0, 9),
    12: KafkaApi("Heartbeat", 0, 4),
    13: KafkaApi("LeaveGroup", 0, 5),
    14: KafkaApi("SyncGroup", 0, 5),
    15: KafkaApi("DescribeGroups", 0, 6),
    16: KafkaApi("ListGroups", 0, 5),
    17: KafkaApi("SaslHandshake", 0, 1),
    18: KafkaApi("ApiVersions", 0, 5),
    19: KafkaApi("CreateTopics", 2, 7),
    20: KafkaApi("DeleteTopics", 1, 6),
    21: KafkaApi("DeleteRecords", 0, 2),
    22: KafkaApi("InitProducerId", 0, 5),
    23: KafkaApi("OffsetForLeaderEpoch", 2, 4),
    24: KafkaApi("AddPartitionsToTxn", 0, 5),
    25: KafkaApi("AddOffsetsToTxn", 0, 4),
    26: KafkaApi("EndTxn", 0, 5),
    27: KafkaApi("WriteTxnMarkers", 1, 2),
    28: KafkaApi("TxnOffsetCommit", 0, 6),
    29: KafkaApi("DescribeAcls", 1, 3),
    30: KafkaApi("CreateAcls", 1, 3),
    31: KafkaApi("DeleteAcls", 1, 3),
    32: KafkaApi("DescribeConfigs", 1, 4),
    33: KafkaApi("AlterConfigs", 0, 2),
    34: KafkaApi("AlterReplicaLogDirs", 1, 2),
    35: KafkaApi("DescribeLogDirs", 1, 5),
    36: KafkaApi("SaslAuthenticate", 0, 2),
    37: KafkaApi("CreatePartitions", 0, 3),
    38: KafkaApi("CreateDelegationToken", 1, 3),
    39: KafkaApi("RenewDelegationToken", 1, 2),
    40: KafkaApi("ExpireDelegationToken", 1, 2),
    41: KafkaApi("DescribeDelegationToken", 1, 3),
    42: KafkaApi("DeleteGroups", 0, 3),
    43: KafkaApi("ElectLeaders", 0, 2),
    44: KafkaApi("IncrementalAlterConfigs", 0, 1),
    45: KafkaApi("AlterPartitionReassignments", 0, 1),
    46: KafkaApi("ListPartitionReassignments", 0, 0),
    47: KafkaApi("OffsetDelete", 0, 0),
    48: KafkaApi("DescribeClientQuotas", 0, 1),
    49: KafkaApi("AlterClientQuotas", 0, 1),
    50: KafkaApi("DescribeUserScramCredentials", 0, 0),
    51: KafkaApi("AlterUserScramCredentials", 0, 0),
    55: KafkaApi("DescribeQuorum", 0, 2),
    57: KafkaApi("UpdateFeatures", 0, 2),
    60: KafkaApi("DescribeCluster", 0, 2),
    61: KafkaApi("DescribeProducers", 0, 0),
    64: KafkaApi("UnregisterBroker", 0, 0),
    65: KafkaApi("DescribeTransactions", 0, 0),
    66: KafkaApi("ListTransactions", 0, 2),
    68: KafkaApi("ConsumerGroupHeartbeat", 0, 1),
    69: KafkaApi("ConsumerGroupDescribe", 0, 1),
    71: KafkaApi("GetTelemetrySubscriptions", 0, 0),
    72: KafkaApi("PushTelemetry", 0, 0),
    74: KafkaApi("ListConfigResources", 0, 1),
    75: KafkaApi("DescribeTopicPartitions", 0, 0),
    76: KafkaApi("ShareGroupHeartbeat", 1, 1),
    77: KafkaApi("ShareGroupDescribe", 1, 1),
    78: KafkaApi("ShareFetch", 1, 2),
    79: KafkaApi("ShareAcknowledge", 1, 2),
    80: KafkaApi("AddRaftVoter", 0, 1),
    81: KafkaApi("RemoveRaftVoter", 0, 0),
    83: KafkaApi("InitializeShareGroupState", 0, 0),
    84: KafkaApi("ReadShareGroupState", 0, 0),
    85: KafkaApi("WriteShareGroupState", 0, 1),
    86: KafkaApi("DeleteShareGroupState", 0, 0),
    87: KafkaApi("ReadShareGroupStateSummary", 0, 1),
    88: KafkaApi("StreamsGroupHeartbeat", 0, 1),
    89: KafkaApi("StreamsGroupDescribe", 0, 1),
    90: KafkaApi("DescribeShareGroupOffsets", 0, 1),
    91: KafkaApi("AlterShareGroupOffsets", 0, 0),
    92: KafkaApi("DeleteShareGroupOffsets", 0, 0),
    93: KafkaApi("StreamsGroupTopologyDescriptionUpdate", 0, 0),
    94: KafkaApi("UnregisterController", 0, 0),
}

_SHARE_STATE = "Clients do not use this API. Kafka uses it only between brokers."
_STREAMS_GROUPS = "Streams groups are not supported, so Kafka Streams uses the classic protocol."
_TOKENS = "Delegation tokens are not supported."
_TELEMETRY = "Requires a [metrics subscription](../guides/monitor.md#collect-client-metrics)."

REMARKS = {
    18: "A client that expects another broker or cluster is told to bootstrap again (KIP-1242).",
    34: "Replicas cannot be moved, because a broker has only one data directory.",
    38: _TOKENS,
    39: _TOKENS,
    40: _TOKENS,
    41: _TOKENS,
    64: "Remove brokers with the [Admin API](admin-api.md) instead.",
    71: _TELEMETRY,
    72: _TELEMETRY,
    80: "The cluster manages its metadata quorum automatically.",
    81: "The cluster manages its metadata quorum automatically.",
    **dict.fromkeys(range(83, 88), _SHARE_STATE),
    88: _STREAMS_GROUPS,
    89: _STREAMS_GROUPS,
    93: _STREAMS_GROUPS,
    94: "A cluster has no separate controllers.",
}
"""For each API key, how Quorate differs, or what a missing API is for."""
