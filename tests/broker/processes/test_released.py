"""Released versions beside this one. What any of them stored opens whole. Brokers of the previous
release are upgraded one by one under load, and taken back.

They are the real ones: their source, taken from the repository's history.
"""

from __future__ import annotations

import pathlib
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

import httpx
import pytest
from confluent_kafka import (
    Consumer,
    ConsumerGroupTopicPartitions,
    KafkaError,
    KafkaException,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

from quorate_broker.core.log.append_journal import blocks
from quorate_broker.core.metadata.records import FEATURE_LEVEL
from quorate_broker.shared.clock import SystemClock
from quorate_testkit.broker import repository, usage
from quorate_testkit.broker.processes import Cluster, eventually, feature_of
from quorate_testkit.broker.repository import PREVIOUS_RELEASE, RELEASES, Release

pytestmark = [pytest.mark.process, pytest.mark.timeout(900)]

FIRST = RELEASES["0.1.0"]
BEFORE_NATIVE = (FIRST, RELEASES["0.3.0-dev.4"])
"""The releases without the native extension."""
WITH_NATIVE = [release for release in RELEASES.values() if release not in BEFORE_NATIVE]
TIMEOUT_S = 60
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
COMPACTED = {"cleanup.policy": "compact", "segment.bytes": "20000", "retention.ms": "-1"}
GROUP = "readers"
YESTERDAY_MS = SystemClock().wall_ms() - 86_400_000
"""Retention would delete much older records, once a broker has run for half a minute."""


def case(release: Release, *others: str, is_long: bool = False) -> Any:
    """Marks every release as a long test, except the first and the previous one. Most releases
    need a build of their own native extension."""
    marks = []
    if is_long or release not in (FIRST, PREVIOUS_RELEASE):
        marks.append(pytest.mark.full)
    return pytest.param(release, *others, marks=marks, id="-".join([release.version, *others]))


ENDS = (
    *(case(release, "stopped") for release in RELEASES.values()),
    *(case(release, "killed") for release in WITH_NATIVE),
)
"""Each release, with the way in which its brokers end."""
AT_LOWER_LEVELS = [
    case(release, is_long=True)
    for release in (FIRST, *WITH_NATIVE)
    if release.feature_level < FEATURE_LEVEL
]
"""The releases that cannot read the metadata of this version."""


def settle(cluster: Cluster) -> None:
    """Until every partition has a leader and every replica is in sync."""

    def is_whole() -> bool:
        for node_id in cluster.running:
            health = cluster.get(node_id, "/v1/cluster/health_overview")
            if not health or health["leaderless_count"] or health["under_replicated_count"]:
                return False
        return True

    eventually(is_whole, "every partition led, every replica in sync", TIMEOUT_S)


def restart(cluster: Cluster, node_id: int, source: pathlib.Path | None) -> None:
    """Stop a broker with SIGTERM and start it as another version; None is this one."""
    cluster.signal(node_id, signal.SIGTERM)
    assert cluster.wait_ended(node_id) == 0
    cluster.sources.pop(node_id, None)
    if source is not None:
        cluster.sources[node_id] = source
    cluster.start(node_id)
    cluster.wait_ready(node_id)
    settle(cluster)


def activate(cluster: Cluster, feature: str) -> None:
    """Raises the feature level, which is possible once all brokers have registered."""

    def is_accepted() -> bool:
        url = f"{cluster.url(1)}/v1/features/{feature}"
        body = {"state": "active"}
        return httpx.put(url, json=body, timeout=TIMEOUT_S, trust_env=False).is_success

    eventually(is_accepted, f"the feature {feature}", TIMEOUT_S)


def list_levels(cluster: Cluster) -> list[int]:
    return [cluster.get(one, "/v1/features")["cluster_version"] for one in cluster.running]


def kill_all(cluster: Cluster) -> None:
    for node_id in cluster.running:
        cluster.kill(node_id)


def wait_for_native_writes(cluster: Cluster) -> None:
    def count_bytes() -> int:
        urls = (cluster.url(node_id) for node_id in cluster.running)
        return sum(usage.native_bytes(url)[0] for url in urls)

    before = count_bytes()
    eventually(lambda: count_bytes() > before, "records on the native data path", TIMEOUT_S)


def list_journals(cluster: Cluster) -> list[pathlib.Path]:
    """The folders of the brokers' append journals."""
    folders = (node.directory / "data" / blocks.FOLDER for node in cluster.nodes.values())
    return [folder for folder in folders if folder.exists()]


def write(bootstrap: str, topic: str, values: list[bytes], **config: Any) -> None:
    """With acks=all, one after the other; every one is acknowledged."""
    errors: list[Any] = []
    producer = Producer({"bootstrap.servers": bootstrap, "acks": "all", "linger.ms": 1, **config})
    for number, value in enumerate(values):
        producer.produce(
            topic,
            value,
            key=b"k%d" % (number % 7),
            partition=0,
            headers=[("n", b"%d" % number)],
            timestamp=YESTERDAY_MS + number,
            on_delivery=lambda error, _: errors.append(error),
        )
        if number % 20 == 19:
            producer.flush(TIMEOUT_S)
    assert producer.flush(TIMEOUT_S) == 0
    assert errors == [None] * len(values)


def watermarks(consumer: Consumer, place: TopicPartition) -> tuple[int, int]:
    """A single request, which this client does not repeat when the leader has just changed. During
    a long election it reports the partition as unknown, until its metadata is refreshed."""
    leader_changes = (KafkaError.NOT_LEADER_FOR_PARTITION, KafkaError._UNKNOWN_PARTITION)
    found: list[tuple[int, int]] = []

    def is_answered() -> bool:
        try:
            found.append(consumer.get_watermark_offsets(place, TIMEOUT_S))
        except KafkaException as error:
            if error.args[0].code() not in leader_changes:
                raise
            consumer.list_topics(place.topic, TIMEOUT_S)
        return bool(found)

    eventually(is_answered, f"the offsets of {place.topic}", TIMEOUT_S)
    return found[0]


def read(bootstrap: str, topic: str) -> list[tuple[Any, ...]]:
    """(offset, key, value, timestamp, headers) of all that is in partition 0."""
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "look"})
    place = TopicPartition(topic, 0, 0)
    found = []
    try:
        start, end = watermarks(consumer, place)
        consumer.assign([TopicPartition(topic, 0, start)])
        while not found or found[-1][0] < end - 1:
            one = consumer.poll(TIMEOUT_S)
            assert one is not None, f"{topic}: nothing after {found[-1:]}, the end is {end}"
            assert one.error() is None
            found.append((one.offset(), one.key(), one.value(), one.timestamp(), one.headers()))
    finally:
        consumer.close()
    return found


def committed(admin: AdminClient) -> dict[tuple[str, int], int]:
    wanted = [ConsumerGroupTopicPartitions(GROUP)]
    found = admin.list_consumer_group_offsets(wanted)[GROUP].result(TIMEOUT_S)
    return {(one.topic, one.partition): one.offset for one in found.topic_partitions}


def settings(admin: AdminClient, kind: Any, name: str) -> dict[str, str]:
    """The settings that were set explicitly."""
    resource = ConfigResource(kind, name)
    found = admin.describe_configs([resource])[resource].result(TIMEOUT_S)
    return {one.name: one.value for one in found.values() if not one.is_default}


def seen(cluster: Cluster) -> dict[str, Any]:
    """All that a client can see of what the cluster has stored. Of the compacted topic the newest
    record of each key: compaction may run between two calls."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    topics = admin.list_topics(timeout=TIMEOUT_S).topics
    mine = sorted(name for name in topics if not name.startswith("__"))
    return {
        "partitions": {name: len(topics[name].partitions) for name in mine},
        "replicas": {
            name: {i: sorted(one.replicas) for i, one in topics[name].partitions.items()}
            for name in mine
        },
        "records": {name: read(cluster.bootstrap, name) for name in mine if name != "compacted"},
        "newest": {one[1]: one for one in read(cluster.bootstrap, "compacted")},
        "settings": {name: settings(admin, ConfigResource.Type.TOPIC, name) for name in mine},
        "num.partitions": cluster.get(1, "/v1/cluster_config?key=num.partitions"),
        "committed": committed(admin),
    }


def fill(cluster: Cluster) -> None:
    """An example of everything that the released version stores."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    topics = [NewTopic(f"codec-{codec}", 1, 3) for codec in CODECS]
    topics += [NewTopic("compacted", 1, 3, config=COMPACTED), NewTopic("cut", 3, 3)]
    for created in admin.create_topics(topics).values():
        created.result(TIMEOUT_S)
    for codec in CODECS:
        values = [b"%s-%d" % (codec.encode(), number) * 9 for number in range(100)]
        write(
            cluster.bootstrap,
            f"codec-{codec}",
            values,
            **{"compression.type": codec, "enable.idempotence": codec != "none"},
        )
    write(cluster.bootstrap, "compacted", [b"%d" % number * 200 for number in range(300)])
    write(cluster.bootstrap, "cut", [b"%d" % number for number in range(60)])
    admin.delete_records([TopicPartition("cut", 0, 25)])
    write(cluster.bootstrap, "made-by-its-first-record", [b"first"])
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap, "group.id": GROUP})
    consumer.commit(
        offsets=[TopicPartition("codec-none", 0, 42), TopicPartition("cut", 2, 0)],
        asynchronous=False,
    )
    consumer.close()


@pytest.mark.parametrize("release", RELEASES.values(), ids=RELEASES)
def test_a_listed_commit_has_its_version_and_its_feature_level(release: Release) -> None:
    level = repository.find_line(release.commit, "^FEATURE_LEVEL = ", repository.SOURCE)
    assert level == f"FEATURE_LEVEL = {release.feature_level}"
    if "-dev." not in release.version:
        version = repository.find_line(release.commit, "^version = ", "broker/pyproject.toml")
        assert version == f'version = "{release.version}"'


@pytest.mark.parametrize(("release", "end"), ENDS)
def test_what_a_released_version_stored_opens_whole(
    make_cluster: Callable[..., Cluster],
    source_of: Callable[[Release], pathlib.Path],
    release: Release,
    end: str,
) -> None:
    cluster = make_cluster()
    cluster.sources = dict.fromkeys(cluster.brokers, source_of(release))
    try:
        cluster.start()
        cluster.wait_ready()
        fill(cluster)
        settle(cluster)
        before = seen(cluster)
        if end == "killed":
            kill_all(cluster)
        cluster.stop()
        cluster.sources = {}
        cluster.start()
        cluster.wait_ready()
        assert list_levels(cluster) == [FEATURE_LEVEL] * 3
        settle(cluster)
        assert seen(cluster) == before
        assert before["partitions"]["made-by-its-first-record"] == (4 if release == FIRST else 1)
        for topic in before["partitions"]:
            write(cluster.bootstrap, topic, [b"and on"], **{"enable.idempotence": True})
            assert read(cluster.bootstrap, topic)[-1][2] == b"and on"
    finally:
        cluster.stop()


@pytest.fixture
def mixed(
    make_cluster: Callable[..., Cluster],
    source_of: Callable[[Release], pathlib.Path],
) -> Iterator[tuple[Cluster, pathlib.Path]]:
    """Three brokers of the previous release, at its highest level. The level is pinned, so they
    can go back."""
    released = source_of(PREVIOUS_RELEASE)
    cluster = make_cluster(settings=["feature.level.raise=asked"])
    cluster.sources = dict.fromkeys(cluster.brokers, released)
    try:
        cluster.start()
        cluster.wait_ready()
        activate(cluster, feature_of(PREVIOUS_RELEASE.feature_level))
        yield cluster, released
    finally:
        cluster.stop()


def test_released_brokers_are_upgraded_one_by_one_and_back_under_load(
    mixed: tuple[Cluster, pathlib.Path],
) -> None:
    cluster, released = mixed
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic("load", 1, 3)])["load"].result(TIMEOUT_S)
    versions = (None, None, None, released, released, released, None, None, None)
    with Load(cluster.bootstrap) as load:
        for step, source in enumerate(versions):
            restart(cluster, step % 3 + 1, source)
            made = f"made-at-step-{step}"  # by whichever version leads the cluster now
            admin.create_topics([NewTopic(made, 2, 3, config=COMPACTED)])[made].result(TIMEOUT_S)
            write(cluster.bootstrap, made, [b"value"])
            load.wait_for_more()
    for step in range(len(versions)):
        assert [one[2] for one in read(cluster.bootstrap, f"made-at-step-{step}")] == [b"value"]
    assert load.errors == []
    values = [int(one[2]) for one in read(cluster.bootstrap, "load")]
    assert values == list(range(load.sent)), "every record once, and in order"


@pytest.mark.parametrize("release", AT_LOWER_LEVELS)
def test_a_refused_rollback_leaves_every_disk_trusted(
    make_cluster: Callable[..., Cluster], tmp_path: pathlib.Path, release: Release
) -> None:
    """Some releases rewrite node.json before they see the feature level."""
    released = repository.source_of(release.commit, tmp_path / "released")
    cluster = make_cluster()
    try:
        cluster.start()
        cluster.wait_ready()
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        admin.create_topics([NewTopic("solo", 1, replica_assignment=[[3]])])["solo"].result()
        write(cluster.bootstrap, "solo", [b"kept"])
        cluster.stop()
        cluster.sources = dict.fromkeys(cluster.brokers, released)
        cluster.start()
        assert [cluster.wait_ended(one) for one in cluster.brokers] == [1, 1, 1]
        cluster.sources = {}
        cluster.start()
        cluster.wait_ready()
        settle(cluster)
        assert [one[2] for one in read(cluster.bootstrap, "solo")] == [b"kept"]
        assert not any("may lack" in node.log_file.read_text() for node in cluster.nodes.values())
    finally:
        cluster.stop()


def test_killed_brokers_change_their_version_with_records_in_the_append_journal(
    mixed: tuple[Cluster, pathlib.Path],
) -> None:
    cluster, released = mixed
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
    admin.create_topics([NewTopic("load", 1, 3)])["load"].result(TIMEOUT_S)
    with Load(cluster.bootstrap) as load:
        for sources in ({}, dict.fromkeys(cluster.brokers, released), {}):
            wait_for_native_writes(cluster)
            eventually(lambda: len(list_journals(cluster)) == 3, "three journals", TIMEOUT_S)
            kill_all(cluster)
            cluster.sources = sources
            cluster.start()
            cluster.wait_ready()
        load.wait_for_more()
    assert load.errors == []
    assert [int(one[2]) for one in read(cluster.bootstrap, "load")] == list(range(load.sent))


class Load:
    """An idempotent producer that counts up for as long as the block lasts."""

    def __init__(self, bootstrap: str) -> None:
        self.errors: list[Any] = []
        self.sent = self.acknowledged = 0
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run, args=(bootstrap,))

    def __enter__(self) -> Load:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._thread.join()

    def wait_for_more(self) -> None:
        before = self.acknowledged
        eventually(lambda: self.acknowledged > before + 10, "the load goes on", TIMEOUT_S)

    def _run(self, bootstrap: str) -> None:
        producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})

        def note(error: Any, _: Any) -> None:
            if error is None:
                self.acknowledged += 1
            else:
                self.errors.append(str(error))

        while not self._stop.wait(0.01):
            producer.produce("load", b"%d" % self.sent, partition=0, on_delivery=note)
            self.sent += 1
            producer.poll(0)
        producer.flush(TIMEOUT_S)
