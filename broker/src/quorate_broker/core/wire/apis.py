"""The APIs that the broker serves, and the versions that it advertises. Next: `frames`.

Produce is advertised from v0, although v3 is the oldest version that the broker accepts. If the
minimum version is above 2, librdkafka assumes that the broker does not support gzip, snappy and
lz4, and sends uncompressed batches. Kafka uses the same workaround (KAFKA-18659).
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Any

from quorate_broker.core.wire import schema
from quorate_broker.core.wire.messages import (
    acls,
    add_offsets_to_txn,
    add_partitions_to_txn,
    alter_client_quotas,
    alter_configs,
    alter_partition_reassignments,
    alter_replica_log_dirs,
    api_versions,
    consumer_group_describe,
    consumer_group_heartbeat,
    create_partitions,
    create_topics,
    delete_groups,
    delete_records,
    delete_topics,
    describe_client_quotas,
    describe_cluster,
    describe_configs,
    describe_groups,
    describe_log_dirs,
    describe_producers,
    describe_quorum,
    describe_topic_partitions,
    describe_transactions,
    elect_leaders,
    end_txn,
    fetch,
    find_coordinator,
    heartbeat,
    incremental_alter_configs,
    init_producer_id,
    join_group,
    leave_group,
    list_config_resources,
    list_groups,
    list_offsets,
    list_partition_reassignments,
    list_transactions,
    metadata,
    offset_commit,
    offset_delete,
    offset_fetch,
    offset_for_leader_epoch,
    produce,
    sasl,
    scram_credentials,
    share_fetch,
    share_group_describe,
    share_group_heartbeat,
    share_group_offsets,
    sync_group,
    telemetry,
    txn_offset_commit,
    update_features,
    write_txn_markers,
)


class ApiKey(IntEnum):
    """Kafka's API keys."""

    PRODUCE = 0
    FETCH = 1
    LIST_OFFSETS = 2
    METADATA = 3
    OFFSET_COMMIT = 8
    OFFSET_FETCH = 9
    FIND_COORDINATOR = 10
    JOIN_GROUP = 11
    HEARTBEAT = 12
    LEAVE_GROUP = 13
    SYNC_GROUP = 14
    DESCRIBE_GROUPS = 15
    LIST_GROUPS = 16
    SASL_HANDSHAKE = 17
    API_VERSIONS = 18
    CREATE_TOPICS = 19
    DELETE_TOPICS = 20
    DELETE_RECORDS = 21
    INIT_PRODUCER_ID = 22
    OFFSET_FOR_LEADER_EPOCH = 23
    ADD_PARTITIONS_TO_TXN = 24
    ADD_OFFSETS_TO_TXN = 25
    END_TXN = 26
    WRITE_TXN_MARKERS = 27
    TXN_OFFSET_COMMIT = 28
    DESCRIBE_ACLS = 29
    CREATE_ACLS = 30
    DELETE_ACLS = 31
    DESCRIBE_CONFIGS = 32
    ALTER_CONFIGS = 33
    ALTER_REPLICA_LOG_DIRS = 34
    DESCRIBE_LOG_DIRS = 35
    SASL_AUTHENTICATE = 36
    CREATE_PARTITIONS = 37
    DELETE_GROUPS = 42
    ELECT_LEADERS = 43
    INCREMENTAL_ALTER_CONFIGS = 44
    ALTER_PARTITION_REASSIGNMENTS = 45
    LIST_PARTITION_REASSIGNMENTS = 46
    OFFSET_DELETE = 47
    DESCRIBE_CLIENT_QUOTAS = 48
    ALTER_CLIENT_QUOTAS = 49
    DESCRIBE_USER_SCRAM_CREDENTIALS = 50
    ALTER_USER_SCRAM_CREDENTIALS = 51
    DESCRIBE_QUORUM = 55
    UPDATE_FEATURES = 57
    DESCRIBE_CLUSTER = 60
    DESCRIBE_PRODUCERS = 61
    DESCRIBE_TRANSACTIONS = 65
    LIST_TRANSACTIONS = 66
    CONSUMER_GROUP_HEARTBEAT = 68
    CONSUMER_GROUP_DESCRIBE = 69
    GET_TELEMETRY_SUBSCRIPTIONS = 71
    PUSH_TELEMETRY = 72
    LIST_CONFIG_RESOURCES = 74
    DESCRIBE_TOPIC_PARTITIONS = 75
    SHARE_GROUP_HEARTBEAT = 76
    SHARE_GROUP_DESCRIBE = 77
    SHARE_FETCH = 78
    SHARE_ACKNOWLEDGE = 79
    DESCRIBE_SHARE_GROUP_OFFSETS = 90
    ALTER_SHARE_GROUP_OFFSETS = 91
    DELETE_SHARE_GROUP_OFFSETS = 92


@dataclass(frozen=True, slots=True)
class Api:
    """A Kafka API: its messages, and its entry in ApiVersions."""

    key: ApiKey
    request: type[Any]
    response: type[Any]
    min_version: int
    """The lowest version that is advertised."""
    max_version: int
    """The highest version that is advertised and accepted."""
    first_read: int
    """The lowest version that is accepted."""
    first_flexible: int

    def reads(self, version: int) -> bool:
        """Whether the broker accepts requests of `version`."""
        return self.first_read <= version <= self.max_version


def _api(key: ApiKey, request: type, response: type, advertised_from: int | None = None) -> Api:
    spec = schema.message_of(request)
    assert spec == schema.message_of(response), "request and response must have the same versions"
    first = spec.versions.first
    last = spec.versions.last
    flexible = [version for version in range(first, last + 1) if version in spec.flexible]
    return Api(
        key=key,
        request=request,
        response=response,
        min_version=first if advertised_from is None else advertised_from,
        max_version=last,
        first_read=first,
        first_flexible=min(flexible, default=last + 1),
    )


_LIST = (
    _api(ApiKey.PRODUCE, produce.ProduceRequest, produce.ProduceResponse, advertised_from=0),
    _api(ApiKey.FETCH, fetch.FetchRequest, fetch.FetchResponse),
    _api(ApiKey.LIST_OFFSETS, list_offsets.ListOffsetsRequest, list_offsets.ListOffsetsResponse),
    _api(ApiKey.METADATA, metadata.MetadataRequest, metadata.MetadataResponse),
    _api(
        ApiKey.OFFSET_COMMIT, offset_commit.OffsetCommitRequest, offset_commit.OffsetCommitResponse
    ),
    _api(ApiKey.OFFSET_FETCH, offset_fetch.OffsetFetchRequest, offset_fetch.OffsetFetchResponse),
    _api(
        ApiKey.FIND_COORDINATOR,
        find_coordinator.FindCoordinatorRequest,
        find_coordinator.FindCoordinatorResponse,
    ),
    _api(ApiKey.JOIN_GROUP, join_group.JoinGroupRequest, join_group.JoinGroupResponse),
    _api(ApiKey.HEARTBEAT, heartbeat.HeartbeatRequest, heartbeat.HeartbeatResponse),
    _api(ApiKey.LEAVE_GROUP, leave_group.LeaveGroupRequest, leave_group.LeaveGroupResponse),
    _api(ApiKey.SYNC_GROUP, sync_group.SyncGroupRequest, sync_group.SyncGroupResponse),
    _api(
        ApiKey.DESCRIBE_GROUPS,
        describe_groups.DescribeGroupsRequest,
        describe_groups.DescribeGroupsResponse,
    ),
    _api(ApiKey.LIST_GROUPS, list_groups.ListGroupsRequest, list_groups.ListGroupsResponse),
    _api(ApiKey.API_VERSIONS, api_versions.ApiVersionsRequest, api_versions.ApiVersionsResponse),
    _api(
        ApiKey.CREATE_TOPICS, create_topics.CreateTopicsRequest, create_topics.CreateTopicsResponse
    ),
    _api(
        ApiKey.DELETE_TOPICS, delete_topics.DeleteTopicsRequest, delete_topics.DeleteTopicsResponse
    ),
    _api(
        ApiKey.INIT_PRODUCER_ID,
        init_producer_id.InitProducerIdRequest,
        init_producer_id.InitProducerIdResponse,
    ),
    _api(
        ApiKey.OFFSET_FOR_LEADER_EPOCH,
        offset_for_leader_epoch.OffsetForLeaderEpochRequest,
        offset_for_leader_epoch.OffsetForLeaderEpochResponse,
    ),
    _api(ApiKey.DESCRIBE_ACLS, acls.DescribeAclsRequest, acls.DescribeAclsResponse),
    _api(ApiKey.CREATE_ACLS, acls.CreateAclsRequest, acls.CreateAclsResponse),
    _api(ApiKey.DELETE_ACLS, acls.DeleteAclsRequest, acls.DeleteAclsResponse),
    _api(
        ApiKey.DESCRIBE_CONFIGS,
        describe_configs.DescribeConfigsRequest,
        describe_configs.DescribeConfigsResponse,
    ),
    _api(
        ApiKey.CREATE_PARTITIONS,
        create_partitions.CreatePartitionsRequest,
        create_partitions.CreatePartitionsResponse,
    ),
    _api(
        ApiKey.DELETE_GROUPS, delete_groups.DeleteGroupsRequest, delete_groups.DeleteGroupsResponse
    ),
    _api(
        ApiKey.OFFSET_DELETE, offset_delete.OffsetDeleteRequest, offset_delete.OffsetDeleteResponse
    ),
    _api(
        ApiKey.DESCRIBE_CLUSTER,
        describe_cluster.DescribeClusterRequest,
        describe_cluster.DescribeClusterResponse,
    ),
    _api(
        ApiKey.ALTER_CONFIGS,
        alter_configs.AlterConfigsRequest,
        alter_configs.AlterConfigsResponse,
    ),
    _api(
        ApiKey.ALTER_PARTITION_REASSIGNMENTS,
        alter_partition_reassignments.AlterPartitionReassignmentsRequest,
        alter_partition_reassignments.AlterPartitionReassignmentsResponse,
    ),
    _api(
        ApiKey.DELETE_RECORDS,
        delete_records.DeleteRecordsRequest,
        delete_records.DeleteRecordsResponse,
    ),
    _api(
        ApiKey.DESCRIBE_LOG_DIRS,
        describe_log_dirs.DescribeLogDirsRequest,
        describe_log_dirs.DescribeLogDirsResponse,
    ),
    _api(
        ApiKey.ELECT_LEADERS,
        elect_leaders.ElectLeadersRequest,
        elect_leaders.ElectLeadersResponse,
    ),
    _api(
        ApiKey.INCREMENTAL_ALTER_CONFIGS,
        incremental_alter_configs.IncrementalAlterConfigsRequest,
        incremental_alter_configs.IncrementalAlterConfigsResponse,
    ),
    _api(
        ApiKey.LIST_PARTITION_REASSIGNMENTS,
        list_partition_reassignments.ListPartitionReassignmentsRequest,
        list_partition_reassignments.ListPartitionReassignmentsResponse,
    ),
    _api(
        ApiKey.DESCRIBE_CLIENT_QUOTAS,
        describe_client_quotas.DescribeClientQuotasRequest,
        describe_client_quotas.DescribeClientQuotasResponse,
    ),
    _api(
        ApiKey.ALTER_CLIENT_QUOTAS,
        alter_client_quotas.AlterClientQuotasRequest,
        alter_client_quotas.AlterClientQuotasResponse,
    ),
    _api(
        ApiKey.ALTER_REPLICA_LOG_DIRS,
        alter_replica_log_dirs.AlterReplicaLogDirsRequest,
        alter_replica_log_dirs.AlterReplicaLogDirsResponse,
    ),
    _api(
        ApiKey.LIST_CONFIG_RESOURCES,
        list_config_resources.ListConfigResourcesRequest,
        list_config_resources.ListConfigResourcesResponse,
    ),
    _api(
        ApiKey.DESCRIBE_TOPIC_PARTITIONS,
        describe_topic_partitions.DescribeTopicPartitionsRequest,
        describe_topic_partitions.DescribeTopicPartitionsResponse,
    ),
    _api(
        ApiKey.DESCRIBE_QUORUM,
        describe_quorum.DescribeQuorumRequest,
        describe_quorum.DescribeQuorumResponse,
    ),
    _api(
        ApiKey.UPDATE_FEATURES,
        update_features.UpdateFeaturesRequest,
        update_features.UpdateFeaturesResponse,
    ),
    _api(
        ApiKey.WRITE_TXN_MARKERS,
        write_txn_markers.WriteTxnMarkersRequest,
        write_txn_markers.WriteTxnMarkersResponse,
    ),
    _api(
        ApiKey.DESCRIBE_PRODUCERS,
        describe_producers.DescribeProducersRequest,
        describe_producers.DescribeProducersResponse,
    ),
    _api(ApiKey.SASL_HANDSHAKE, sasl.SaslHandshakeRequest, sasl.SaslHandshakeResponse),
    _api(ApiKey.SASL_AUTHENTICATE, sasl.SaslAuthenticateRequest, sasl.SaslAuthenticateResponse),
    _api(
        ApiKey.DESCRIBE_USER_SCRAM_CREDENTIALS,
        scram_credentials.DescribeUserScramCredentialsRequest,
        scram_credentials.DescribeUserScramCredentialsResponse,
    ),
    _api(
        ApiKey.ALTER_USER_SCRAM_CREDENTIALS,
        scram_credentials.AlterUserScramCredentialsRequest,
        scram_credentials.AlterUserScramCredentialsResponse,
    ),
    _api(
        ApiKey.CONSUMER_GROUP_HEARTBEAT,
        consumer_group_heartbeat.ConsumerGroupHeartbeatRequest,
        consumer_group_heartbeat.ConsumerGroupHeartbeatResponse,
    ),
    _api(
        ApiKey.CONSUMER_GROUP_DESCRIBE,
        consumer_group_describe.ConsumerGroupDescribeRequest,
        consumer_group_describe.ConsumerGroupDescribeResponse,
    ),
    _api(
        ApiKey.GET_TELEMETRY_SUBSCRIPTIONS,
        telemetry.GetTelemetrySubscriptionsRequest,
        telemetry.GetTelemetrySubscriptionsResponse,
    ),
    _api(
        ApiKey.SHARE_GROUP_HEARTBEAT,
        share_group_heartbeat.ShareGroupHeartbeatRequest,
        share_group_heartbeat.ShareGroupHeartbeatResponse,
    ),
    _api(
        ApiKey.SHARE_GROUP_DESCRIBE,
        share_group_describe.ShareGroupDescribeRequest,
        share_group_describe.ShareGroupDescribeResponse,
    ),
    _api(
        ApiKey.SHARE_FETCH,
        share_fetch.ShareFetchRequest,
        share_fetch.ShareFetchResponse,
    ),
    _api(
        ApiKey.SHARE_ACKNOWLEDGE,
        share_fetch.ShareAcknowledgeRequest,
        share_fetch.ShareAcknowledgeResponse,
    ),
    _api(
        ApiKey.DESCRIBE_SHARE_GROUP_OFFSETS,
        share_group_offsets.DescribeShareGroupOffsetsRequest,
        share_group_offsets.DescribeShareGroupOffsetsResponse,
    ),
    _api(
        ApiKey.ALTER_SHARE_GROUP_OFFSETS,
        share_group_offsets.AlterShareGroupOffsetsRequest,
        share_group_offsets.AlterShareGroupOffsetsResponse,
    ),
    _api(
        ApiKey.DELETE_SHARE_GROUP_OFFSETS,
        share_group_offsets.DeleteShareGroupOffsetsRequest,
        share_group_offsets.DeleteShareGroupOffsetsResponse,
    ),
    _api(ApiKey.PUSH_TELEMETRY, telemetry.PushTelemetryRequest, telemetry.PushTelemetryResponse),
    _api(
        ApiKey.ADD_PARTITIONS_TO_TXN,
        add_partitions_to_txn.AddPartitionsToTxnRequest,
        add_partitions_to_txn.AddPartitionsToTxnResponse,
    ),
    _api(
        ApiKey.ADD_OFFSETS_TO_TXN,
        add_offsets_to_txn.AddOffsetsToTxnRequest,
        add_offsets_to_txn.AddOffsetsToTxnResponse,
    ),
    _api(ApiKey.END_TXN, end_txn.EndTxnRequest, end_txn.EndTxnResponse),
    _api(
        ApiKey.TXN_OFFSET_COMMIT,
        txn_offset_commit.TxnOffsetCommitRequest,
        txn_offset_commit.TxnOffsetCommitResponse,
    ),
    _api(
        ApiKey.DESCRIBE_TRANSACTIONS,
        describe_transactions.DescribeTransactionsRequest,
        describe_transactions.DescribeTransactionsResponse,
    ),
    _api(
        ApiKey.LIST_TRANSACTIONS,
        list_transactions.ListTransactionsRequest,
        list_transactions.ListTransactionsResponse,
    ),
)

APIS: dict[int, Api] = {api.key: api for api in _LIST}
BY_REQUEST: dict[type, Api] = {api.request: api for api in _LIST}
