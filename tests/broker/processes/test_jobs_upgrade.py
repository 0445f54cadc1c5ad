"""`quorate jobs` on real brokers, during an upgrade and when a partition's leader is killed."""

import contextlib
import json

import pytest
from confluent_kafka import AcknowledgeType, Producer, ShareConsumer

from quorate_broker.cli import main
from quorate_testkit.broker import repository
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(900)]

OLD, NEW = 1, 2
GROUP_SETTINGS = (
    "share.auto.offset.reset=earliest",
    "share.retry.backoff.ms=1h",
    "share.record.lock.duration.ms=10m",
    "errors.deadletterqueue.topic.name=dlq.jobs",
)


class Queue:
    """The broker `OLD` runs the release, and the two others run this version."""

    def __init__(self, cluster, captured):
        self.cluster, self._captured = cluster, captured

    def run(self, line, code=0):
        actual = main.run([*line.split(), "--brokers", self.cluster.bootstrap, "--timeout", "120"])
        printed = self._captured.readouterr()
        assert actual == code, printed.err
        return printed.err if code else printed.out

    def list_jobs(self, options=""):
        return [one["offset"] for one in json.loads(self.run(f"jobs list g -o json {options}"))]

    def lead_on(self, node_id):
        def has_moved():
            self.cluster.post(
                node_id, f"/v1/partitions/kafka/jobs/0/transfer_leadership?target={node_id}"
            )
            return self.cluster.partition_leader("jobs") == node_id

        eventually(has_moved, "the new leader", 120, every_s=0.5)

    def write(self, count):
        producer = Producer({"bootstrap.servers": self.cluster.bootstrap})
        for _ in range(count):
            producer.produce("jobs", b"job")
        assert producer.flush(120) == 0

    def work(self, answers):
        """Fails if the worker gets any other job."""
        settings = {"bootstrap.servers": self.cluster.bootstrap, "group.id": "g"}
        left = dict(answers)
        with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit"}) as worker:
            worker.subscribe(["jobs"])
            while left:
                for job in eventually(lambda: worker.poll(0.2) or None, f"the jobs {left}", 120):
                    worker.acknowledge(job, left.pop(job.offset()))
                assert not any(worker.commit_sync(60.0).values())


@pytest.fixture
def queue(tmp_path, capsys):
    settings = "native.enable=false", "offsets.topic.num.partitions=1", "balancer.mode=off"
    cluster = Cluster(tmp_path / "cluster", 3, settings=settings)
    cluster.sources[OLD] = repository.source_of(
        repository.PREVIOUS_RELEASE.commit, tmp_path / "source"
    )
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.stop)
        cluster.start()
        cluster.wait_ready()
        made = Queue(cluster, capsys)
        made.run("topics create jobs --partitions 1")
        made.run("topics create dlq.jobs --set errors.deadletterqueue.group.enable=true")
        made.run("groups alter g --set " + " --set ".join(GROUP_SETTINGS))
        yield made


def test_a_leader_of_the_previous_release_keeps_the_changes_of_a_killed_one(queue):
    accept, release = AcknowledgeType.ACCEPT, AcknowledgeType.RELEASE
    queue.lead_on(OLD)
    queue.write(6)
    queue.work(dict.fromkeys(range(4), release) | dict.fromkeys((4, 5), AcknowledgeType.REJECT))
    eventually(lambda: len(queue.list_jobs("--dead")) == 2, "the letters", every_s=0.5)
    assert queue.list_jobs() == [0, 1, 2, 3]

    queue.lead_on(NEW)
    assert queue.list_jobs() == [0, 1, 2, 3]
    queue.run("jobs discard g jobs/0/0 --yes")
    queue.run("jobs discard g --dead jobs/0/4 --yes")
    queue.run("jobs run g jobs/0/1 jobs/0/2")
    queue.cluster.kill(NEW)
    assert queue.list_jobs("--dead") == [5]
    queue.lead_on(OLD)
    queue.work({1: accept, 2: release})

    queue.lead_on(3)
    assert queue.list_jobs() == [2, 3]
    queue.write(2)
    assert queue.run("jobs purge g --yes") == "Discarded 4 jobs.\n"
    queue.cluster.start(NEW)
    queue.cluster.wait_ready(NEW)
    queue.cluster.kill(3)
    queue.lead_on(OLD)
    queue.write(1)
    queue.work({8: accept})
    queue.lead_on(NEW)
    assert queue.list_jobs() == []
