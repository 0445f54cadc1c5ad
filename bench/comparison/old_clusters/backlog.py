"""What it costs to copy, read and search a topic of one-record batches."""

from __future__ import annotations

import asyncio
import contextlib
import random
import time

import confluent_kafka

from comparison import disk_probe, load_programs, systems
from comparison.cases import JAVA
from comparison.costs.case import CostCase, Rows, Run
from comparison.everyday import loads
from comparison.load_programs import LoadProgram
from comparison.old_clusters import clusters, planting
from comparison.old_clusters.clusters import PARTITIONS, PATIENCE_S, TOPIC, Backlog, Cluster
from comparison.restarts import harness
from comparison.topics import Topics
from quorate_broker.core.wire.messages import alter_partition_reassignments as moves
from quorate_broker.core.wire.messages import list_offsets, metadata
from quorate_testkit.broker.clients import kafka_client
from quorate_testkit.waiting import eventually

MEGABYTES = 2_000
WARM_UP_S, KAFKA_WARM_UP_S = 15, 60
SEARCHES = 50
QUOTA_BYTES_PER_S = 1e9
"""More than the consumer reads, so that the figures show a quota's cost and not its delay."""


def measure_new_replica(run: Run) -> Rows:
    megabytes = run.megabytes(MEGABYTES)
    for cluster in clusters.each_system(run, 3):
        cluster.start()
        backlog = planting.plant_and_recover(cluster, megabytes)
        with load_programs.started([JAVA], cluster.folder, is_brief=True) as programs:
            topics = [TOPIC, *_start_services(run, cluster, programs[JAVA])]
            for number in range(run.rounds):
                if number:
                    _move(cluster, [1])
                clusters.evict(cluster.folder)
                epochs = _sum_epochs(cluster, topics)
                programs[JAVA].run("progress")
                with cluster.measured() as figures:
                    _move(cluster, [1, 2])
                figures["MB/s"] = backlog.size_bytes / 1e6 / figures["s"]
                figures["elections"] = _sum_epochs(cluster, topics) - epochs
                figures["longest delay of the load, s"] = programs[JAVA].run("progress")["delay_s"]
                yield cluster.name, figures
    for _ in range(run.rounds):
        rate = disk_probe.synced_rate(4 << 20, min(megabytes, 500) * 1_000_000)
        yield "the disk, with a sync every 4 MiB", {"MB/s": rate}


def _start_services(run: Run, cluster: Cluster, program: LoadProgram) -> list[str]:
    """Starts the load `services`, and returns its topics."""
    load = loads.tiny(loads.SERVICES) if run.is_quick else loads.SERVICES
    names = [f"services-{number}" for number in range(load.topics)]
    Topics(cluster.system.bootstrap, 3).create_all(names, load.partitions)
    settings = cluster.folder / "client.properties"
    settings.write_text(f"bootstrap.servers={cluster.system.bootstrap}\n")
    harness.start_load(program, load, str(settings), names)
    is_kafka = isinstance(cluster.system, systems.Kafka)
    time.sleep(run.size(KAFKA_WARM_UP_S if is_kafka else WARM_UP_S))
    return names


def _list_partitions(
    cluster: Cluster, topics: list[str]
) -> list[metadata.MetadataResponsePartition]:
    request = metadata.MetadataRequest(
        topics=[metadata.MetadataRequestTopic(name=name) for name in topics]
    )
    found = clusters.ask(cluster.port, request, 9).topics
    return [partition for topic in found for partition in topic.partitions]


def _sum_epochs(cluster: Cluster, topics: list[str]) -> int:
    return sum(partition.leader_epoch for partition in _list_partitions(cluster, topics))


def _move(cluster: Cluster, replicas: list[int]) -> None:
    """Reassigns all partitions, and waits until exactly these replicas are in sync."""
    partitions = [
        moves.ReassignablePartition(partition_index=index, replicas=replicas)
        for index in range(PARTITIONS)
    ]
    topic = moves.ReassignableTopic(name=TOPIC, partitions=partitions)
    response = clusters.ask(
        cluster.port, moves.AlterPartitionReassignmentsRequest(topics=[topic]), 0
    )
    if response.error_code or any(one.error_code for one in response.responses[0].partitions):
        raise OSError(f"{cluster.name} has refused the reassignment: {response}")

    def is_done() -> bool:
        found = _list_partitions(cluster, [TOPIC])
        return all(sorted(one.isr_nodes) == sorted(one.replica_nodes) == replicas for one in found)

    eventually(is_done, f"the replicas {replicas} in sync", PATIENCE_S, every_s=0.1)


def measure_reads(run: Run) -> Rows:
    for cluster in clusters.each_system(run, 1):
        backlog = _start_with_backlog(run, cluster)
        asyncio.run(_set_quota(cluster.port))
        _consume(cluster, backlog.records // 10, "plain")  # warms the JVM
        for client_id, label in (("plain", "no quota"), ("limited", "a quota")) * run.rounds:
            clusters.evict(cluster.folder)
            with cluster.measured() as figures:
                _consume(cluster, backlog.records, client_id)
            yield f"{cluster.name}, {label}", figures


def _start_with_backlog(run: Run, cluster: Cluster) -> Backlog:
    cluster.start()
    return planting.plant_and_recover(cluster, run.megabytes(MEGABYTES))


async def _set_quota(port: int) -> None:
    client = await kafka_client.KafkaClient.connect(port)
    await kafka_client.set_client_quota(client, "limited", "consumer_byte_rate", QUOTA_BYTES_PER_S)
    await client.close()


def _consume(cluster: Cluster, records: int, client_id: str) -> None:
    own = {"client.id": client_id, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    servers = {"bootstrap.servers": cluster.system.bootstrap, "group.id": "unused"}
    with contextlib.closing(confluent_kafka.Consumer({**servers, **own})) as consumer:
        consumer.assign([confluent_kafka.TopicPartition(TOPIC, at, 0) for at in range(PARTITIONS)])
        while records > 0:
            found = consumer.consume(min(records, 10_000), PATIENCE_S)
            if not found or any(one.error() for one in found):
                raise OSError(f"{cluster.name} has not delivered the last {records} records")
            records -= len(found)


def measure_search(run: Run) -> Rows:
    for cluster in clusters.each_system(run, 1):
        times_ms, source = _start_with_backlog(run, cluster).times_ms, random.Random(1)
        for number in range(-1, run.rounds):  # the first round warms the JVM
            with cluster.measured() as figures:
                for time_ms in source.choices(times_ms, k=SEARCHES):
                    _search(cluster, time_ms)
            each = {
                "ms": 1000 * figures.pop("s") / SEARCHES,
                "CPU ms": 1000 * figures.pop("CPU s") / SEARCHES,
            }
            if number >= 0:
                yield cluster.name, each | figures


def _search(cluster: Cluster, time_ms: int) -> None:
    partitions = [
        list_offsets.ListOffsetsPartition(partition_index=index, timestamp=time_ms)
        for index in range(PARTITIONS)
    ]
    topic = list_offsets.ListOffsetsTopic(name=TOPIC, partitions=partitions)
    request = list_offsets.ListOffsetsRequest(replica_id=-1, topics=[topic])
    found = clusters.ask(cluster.port, request, 5).topics[0].partitions
    if {one.timestamp for one in found} != {time_ms}:
        raise OSError(f"{cluster.name} has not found the timestamp {time_ms}: {found}")


NEW_REPLICA = CostCase(
    "A new replica",
    """Three brokers serve the load `services`, while a reassignment copies the old topic from one
    broker to a second one. The topic is not in the page cache. The CPU time includes that of the
    load.""",
    measure_new_replica,
)
READS = CostCase(
    "Reading a backlog",
    """A librdkafka consumer reads the old topic from the disk of one broker. The quota is 1 GB/s,
    so it does not delay the consumer.""",
    measure_reads,
)
SEARCH = CostCase(
    "A search by timestamp",
    "One ListOffsets request searches all partitions of the old topic for a random timestamp.",
    measure_search,
)
