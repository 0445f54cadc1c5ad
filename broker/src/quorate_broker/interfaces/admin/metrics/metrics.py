"""GET /public_metrics: metrics in Prometheus format, with Redpanda's names where they exist.

`gather` takes a consistent snapshot on the event loop; `render` encodes it and may run in a thread.
This module does not use prometheus-client's global registry. Every metric is listed in
docs/reference/metrics.md, and every label has a limited set of values (existing topics, node ids).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.core.quotas import quotas
from quorate_broker.core.quotas.quota_manager import QuotaReport
from quorate_broker.interfaces.admin import shapes
from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.admin.metrics import client_metrics, event_loop
from quorate_broker.interfaces.admin.view import (
    CONTROLLER_GROUP_ID,
    Counters,
    DataPathReport,
    MemoryReport,
    Overview,
    PartitionState,
    TlsPort,
    TransactionReport,
)

QUOTA_NAMES = {
    quotas.PRODUCER_BYTE_RATE: ("kafka_server_produce", "byte_rate", "Bytes per second produced"),
    quotas.CONSUMER_BYTE_RATE: ("kafka_server_fetch", "byte_rate", "Bytes per second fetched"),
    quotas.REQUEST_PERCENTAGE: (
        "kafka_server_request",
        "request_time",
        "Percentage of the event loop's time used",
    ),
}
"""The metric prefix, rate name and description of each quota. The names are those that the JMX
exporter uses for Kafka."""

CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"
PARTITION_LABELS = ("redpanda_namespace", "redpanda_topic", "redpanda_partition")


@dataclass(frozen=True, slots=True)
class Snapshot:
    """The data of one scrape."""

    node_id: int
    version: str
    ready: bool
    overview: Overview
    partitions: Sequence[PartitionState]
    counters: Counters
    tls: Sequence[TlsPort] = ()
    watchers: int = 0
    """The number of pending requests to /v1/watch."""
    unwatched_s: float | None = None
    """The seconds since the last watch ended, or None if no watch has ended since the broker
    started."""
    features: Sequence[Iterable[Metric]] = ()


def gather(
    view: AdminView,
    watchers: int = 0,
    unwatched_s: float | None = None,
    partitions: Sequence[PartitionState] | None = None,
) -> Snapshot:
    """Take a snapshot of the node; runs on the event loop. The caller may have listed the
    `partitions` in short steps."""
    return Snapshot(
        view.settings.node_id,
        view.version,
        view.ready,
        view.overview(),
        tuple(view.partitions() if partitions is None else partitions),
        view.counters(),
        view.security().ports,
        watchers,
        unwatched_s,
        view.feature_metrics(),
    )


def render(snapshot: Snapshot) -> str:
    """Encode the metrics; may run in any thread."""
    return text_of(_SnapshotCollector(snapshot))


class _SnapshotCollector:
    def __init__(self, snapshot: Snapshot) -> None:
        self._picture = snapshot

    def collect(self) -> Iterable[Metric]:
        snapshot = self._picture
        yield from _node(snapshot)
        yield from _cluster(snapshot)
        yield from _topics(snapshot.partitions)
        yield from _partitions(snapshot)
        yield from _storage(snapshot.counters)
        yield from _traffic(snapshot.counters)
        doc = "Factor by which Raft's timeouts are extended because a broker is overloaded"
        yield gauge("quorate_raft_timeout_factor", doc, snapshot.counters.timeout_factor)
        if snapshot.counters.passes is not None:
            yield from event_loop.passes(snapshot.counters.passes)
        if snapshot.counters.load is not None:
            yield from event_loop.load(snapshot.counters.load)
        if snapshot.counters.memory is not None:
            yield from _memory(snapshot.counters.memory)
        if snapshot.counters.data_path is not None:
            yield from _data_path(snapshot.counters.data_path)
        for several in snapshot.features:
            yield from several
        yield from _certificates(snapshot.tls)
        if snapshot.counters.quotas is not None:
            yield from _quotas(snapshot.counters.quotas)
        if snapshot.counters.transactions is not None:
            yield from _transactions(snapshot.counters.transactions)
        yield from _dead_letters(snapshot.counters)
        yield from client_metrics.families(snapshot.counters.clients)


def text_of(collector: object) -> str:
    """Encode the metrics of a custom collector of prometheus-client."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(collector)  # type: ignore[arg-type]
    return generate_latest(registry).decode("utf-8")


def gauge(name: str, doc: str, value: float) -> Metric:
    return GaugeMetricFamily(name, doc, value=value)


def counter(name: str, doc: str, value: float) -> Metric:
    return CounterMetricFamily(name, doc, value=value)


def build_info(version: str) -> Metric:
    family = GaugeMetricFamily(
        "redpanda_application_build",
        "Always 1. The labels contain the version",
        labels=("redpanda_version", "redpanda_revision"),
    )
    family.add_metric((version, ""), 1)
    return family


def process(version: str, uptime_seconds: float, cpu_seconds: float) -> Iterator[Metric]:
    """Yield the version, uptime and CPU time of this process."""
    yield build_info(version)
    yield gauge(
        "redpanda_application_uptime_seconds_total",
        "Seconds since this process started",
        uptime_seconds,
    )
    yield counter(
        "redpanda_cpu_busy_seconds", "CPU time that this process has used, in seconds", cpu_seconds
    )


def _node(snapshot: Snapshot) -> Iterator[Metric]:
    counters = snapshot.counters
    yield from process(snapshot.version, counters.uptime_seconds, counters.cpu_seconds)
    yield gauge(
        "quorate_resident_memory_bytes",
        "Resident memory of this process, in bytes",
        counters.resident_bytes,
    )
    yield gauge("quorate_ready", "1 if this node is ready", int(snapshot.ready))
    yield gauge(
        "quorate_admin_watchers",
        "Number of pending requests to /v1/watch. The operator always has one pending",
        snapshot.watchers,
    )
    yield gauge(
        "quorate_admin_unwatched_seconds",
        "Seconds since a request to /v1/watch was last pending, or 0 while one is pending",
        counters.uptime_seconds if snapshot.unwatched_s is None else snapshot.unwatched_s,
    )


def _cluster(snapshot: Snapshot) -> Iterator[Metric]:
    overview = snapshot.overview
    topics = [state for state in snapshot.partitions if state.group_id != CONTROLLER_GROUP_ID]
    named = {(state.namespace, state.topic) for state in topics}
    healthy = not shapes.unhealthy_reasons(overview)
    leads = overview.controller_id == snapshot.node_id
    yield gauge(
        "redpanda_cluster_brokers", "Number of brokers in the cluster", len(overview.members)
    )
    yield gauge("redpanda_cluster_topics", "Number of topics in the cluster", len(named))
    yield gauge("redpanda_cluster_partitions", "Number of partitions in the cluster", len(topics))
    yield gauge(
        "redpanda_cluster_unavailable_partitions",
        "Number of partitions without a leader",
        len(overview.unavailable_partitions),
    )
    yield gauge(
        "quorate_cluster_healthy", "1 if this node considers the cluster healthy", int(healthy)
    )
    yield gauge(
        "quorate_cluster_brokers_down",
        "Number of brokers that are down",
        len(shapes.nodes_down(overview)),
    )
    yield gauge(
        "quorate_cluster_flanking_nodes",
        "Number of flanking nodes that have registered in the last 10 s",
        len(overview.flanking),
    )
    yield gauge("quorate_cluster_leader", "1 if this broker is the cluster leader", int(leads))
    yield gauge(
        "quorate_cluster_term",
        "Raft term of the cluster leader, or -1 if there is no leader",
        overview.term,
    )
    yield counter(
        "quorate_cluster_leader_transitions",
        "Number of times that a cluster leader has been elected",
        overview.transitions,
    )


def _topics(states: Sequence[PartitionState]) -> Iterator[Metric]:
    labels = ("redpanda_namespace", "redpanda_topic")
    partitions = GaugeMetricFamily(
        "redpanda_kafka_partitions", "Number of partitions of a topic", labels=labels
    )
    replicas = GaugeMetricFamily(
        "redpanda_kafka_replicas", "Replication factor of a topic", labels=labels
    )
    counts: dict[tuple[str, str], int] = {}
    factors: dict[tuple[str, str], int] = {}
    for state in states:
        if state.group_id != CONTROLLER_GROUP_ID:
            key = (state.namespace, state.topic)
            counts[key] = counts.get(key, 0) + 1
            factors[key] = max(factors.get(key, 0), len(state.replicas))
    for key, count in counts.items():
        partitions.add_metric(key, count)
        replicas.add_metric(key, factors[key])
    yield partitions
    yield replicas


def _partitions(snapshot: Snapshot) -> Iterator[Metric]:
    """Yield the metrics of local partitions. Every replica reports them, as in Redpanda."""
    max_offset = GaugeMetricFamily(
        "redpanda_kafka_max_offset",
        "High watermark of a partition on this replica",
        labels=PARTITION_LABELS,
    )
    under_replicated = GaugeMetricFamily(
        "redpanda_kafka_under_replicated_replicas",
        "Number of out-of-sync replicas of a partition. Only the leader reports it",
        labels=PARTITION_LABELS,
    )
    dropped = CounterMetricFamily(
        "quorate_storage_dropped_records",
        "Records that storage.full.policy has deleted to free disk space. The leader that"
        " deleted them reports the metric, and omits it while it is 0",
        labels=PARTITION_LABELS,
    )
    for state in snapshot.partitions:
        if snapshot.node_id not in state.replicas:
            continue
        labels = (state.namespace, state.topic, str(state.partition))
        if state.dropped_records:
            dropped.add_metric(labels, state.dropped_records)
        if state.high_watermark >= 0:
            max_offset.add_metric(labels, state.high_watermark)
        if state.leader_id == snapshot.node_id and state.leader_id != NO_LEADER:
            under_replicated.add_metric(labels, state.lacking)
    yield max_offset
    yield under_replicated
    yield dropped


def _storage(counters: Counters) -> Iterator[Metric]:
    yield gauge(
        "redpanda_storage_disk_total_bytes",
        "Size of the data disk, in bytes",
        counters.disk_total_bytes,
    )
    yield gauge(
        "redpanda_storage_disk_free_bytes",
        "Free space on the data disk, in bytes",
        counters.disk_free_bytes,
    )
    yield gauge(
        "quorate_storage_drops_oldest",
        "1 if storage.full.policy deletes old records when disk space runs low",
        int(counters.drops_oldest),
    )
    yield gauge(
        "quorate_local_replicas", "Number of replicas on this broker", counters.local_partitions
    )
    yield gauge(
        "quorate_local_leaders", "Number of partitions that this broker leads", counters.leaders
    )


def _traffic(counters: Counters) -> Iterator[Metric]:
    """Yield the counters of the Kafka API, except counters whose value is None."""
    volumes = CounterMetricFamily(
        "redpanda_kafka_request_bytes",
        "Bytes of records received from producers and sent to consumers",
        labels=("redpanda_request",),
    )
    for request, volume in (
        ("produce", counters.produced_bytes),
        ("consume", counters.fetched_bytes),
    ):
        if volume is not None:
            volumes.add_metric((request,), volume)
    if volumes.samples:
        yield volumes
    if counters.produced_records is not None:
        doc = "Records received from producers"
        yield counter("redpanda_kafka_records_produced", doc, counters.produced_records)
    if counters.requests is not None:
        yield counter(
            "quorate_kafka_requests", "Requests that the Kafka API has received", counters.requests
        )
    if counters.connections is not None:
        connections = GaugeMetricFamily(
            "redpanda_rpc_active_connections",
            "Number of open connections",
            labels=("redpanda_server",),
        )
        connections.add_metric(("kafka",), counters.connections)
        yield connections


def _memory(report: MemoryReport) -> Iterator[Metric]:
    kinds = GaugeMetricFamily("quorate_memory_used_bytes", "Memory by kind", labels=("kind",))
    for kind, size in report.bytes_by_kind.items():
        kinds.add_metric((kind,), size)
    yield kinds
    doc = "The limit to which the broker fits its memory, or 0 if there is none"
    yield gauge("quorate_memory_limit_bytes", doc, report.limit_bytes)
    doc = "1 while the broker reports that it is short of memory"
    yield gauge("quorate_memory_short", doc, report.is_short)


def _data_path(report: DataPathReport) -> Iterator[Metric]:
    doc = "Number of replicas that the native data path serves, without internal topics"
    yield gauge("quorate_native_lent_logs", doc, report.lent_logs)
    doc = "Number of natively served replicas that use shared heartbeats instead of their own"
    yield gauge("quorate_native_shared_heartbeat_logs", doc, report.shared_heartbeat_logs)
    doc = "Number of client connections that the native data path serves"
    yield gauge("quorate_native_lent_connections", doc, report.lent_connections)
    doc = "Bytes of records that the native data path has received from producers"
    yield counter("quorate_native_produced_bytes", doc, report.produced_bytes)
    doc = "Bytes of records that the native data path has sent to consumers"
    yield counter("quorate_native_fetched_bytes", doc, report.fetched_bytes)
    doc = "Kafka requests that Python has served instead of the native data path"
    requests = CounterMetricFamily("quorate_python_requests", doc, labels=("api", "reason"))
    for labels, count in sorted(report.python_requests.items()):
        requests.add_metric(labels, count)
    yield requests


def _dead_letters(counters: Counters) -> Iterator[Metric]:
    doc = "Dead letters that this broker has written for share groups"
    yield counter("quorate_share_dead_letters", doc, counters.dead_letters)
    doc = "Failed attempts to write dead letters. Their records stay in flight, and are tried again"
    yield counter("quorate_share_dead_letter_failures", doc, counters.dead_letter_failures)


def _transactions(report: TransactionReport) -> Iterator[Metric]:
    yield gauge(
        "quorate_transactions_open",
        "Number of open transactions that this broker coordinates",
        report.open,
    )
    yield gauge(
        "quorate_transactions_oldest_open_seconds",
        "Age of the oldest open transaction in seconds, or 0 if there is none",
        report.oldest_seconds,
    )
    yield counter(
        "quorate_transactions_timed_out",
        "Transactions aborted because they were open for longer than transaction.timeout.ms",
        report.timed_out,
    )


def _certificates(ports: Sequence[TlsPort]) -> Iterator[Metric]:
    """Yield the expiry of loaded certificates. The files on disk may hold newer certificates that
    could not be loaded."""
    labels = ("area", "detail")
    own = GaugeMetricFamily(
        "redpanda_tls_certificate_expires_at_timestamp_seconds",
        "Expiry time of the certificate that a port uses, as a Unix timestamp",
        labels=labels,
    )
    authorities = GaugeMetricFamily(
        "redpanda_tls_truststore_expires_at_timestamp_seconds",
        "Earliest expiry time of the CAs that a port trusts, as a Unix timestamp",
        labels=labels,
    )
    for port in ports:
        for file in port.files:
            family = authorities if file.is_truststore else own
            family.add_metric((port.area, port.detail), file.not_after.timestamp())
    yield own
    yield authorities


def _quotas(report: QuotaReport) -> Iterator[Metric]:
    """Yield the usage and throttling of clients with a quota. Other clients are not measured."""
    throttled = CounterMetricFamily(
        "quorate_quota_throttle_seconds",
        "Total time for which clients were throttled, by type of quota",
        labels=("quota",),
    )
    for key, seconds in report.throttled_seconds.items():
        throttled.add_metric((key,), seconds)
    yield throttled
    labels = ("user", "client_id")
    for key, (prefix, rate_name, what) in QUOTA_NAMES.items():
        rates = GaugeMetricFamily(f"{prefix}_{rate_name}", f"{what} by clients", labels=labels)
        waits = GaugeMetricFamily(
            f"{prefix}_throttle_time",
            f"Average milliseconds for which clients are throttled for their {key}",
            labels=labels,
        )
        for usage in report.usages:
            if usage.key == key:
                rates.add_metric((usage.user, usage.client_id), usage.rate)
                waits.add_metric((usage.user, usage.client_id), usage.throttle_ms)
        yield rates
        yield waits
