"""One of three brokers has a disk whose syncs do not end.

`test_data_path` and `test_shared_heartbeats` freeze a disk below the native data path.
"""

import confluent_kafka
import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from quorate_testkit.broker import sabotage
from quorate_testkit.waiting import eventually

pytestmark = pytest.mark.process
SLOW, OTHER = 1, 2
PATIENCE_S = 60


def write(producer, partition):
    """Returns whether a record was acknowledged."""
    errors = []
    producer.produce("t", b"v", None, partition, lambda error, _: errors.append(error))
    producer.flush(PATIENCE_S)
    return errors == [None]


def test_writes_commit_without_one_slow_disk(tmp_path, make_cluster):
    cluster = make_cluster(settings=["raft.election.timeout.ms=5000", "native.enable=false"])
    trouble = tmp_path / "trouble"
    cluster.switches = {SLOW: {sabotage.TROUBLE: str(trouble)}}
    try:
        cluster.start()
        cluster.wait_ready()
        settings = {"bootstrap.servers": cluster.bootstrap, "log_level": 0}
        admin = AdminClient(settings)
        topic = NewTopic("t", 2, replica_assignment=[[SLOW, OTHER, 3], [OTHER, SLOW, 3]])
        admin.create_topics([topic])["t"].result(PATIENCE_S)
        eventually(
            lambda: [cluster.partition_leader("t", at) for at in (0, 1)] == [SLOW, OTHER],
            "the preferred leaders",
        )
        producer = confluent_kafka.Producer(settings | {"acks": "all"})
        assert all(write(producer, at) for at in (0, 1))

        sabotage.Trouble(sync_s=600).write(trouble)
        assert write(producer, 0), "a slow leader commits with its followers"
        assert cluster.partition_leader("t", 0) == SLOW, "the write needed no other leader"
        assert write(producer, 1), "a leader commits without its slow follower"
        eventually(lambda: "Disk is slow" in cluster.log(SLOW), "the disk is slow")
    finally:
        for node_id in cluster.running:
            cluster.kill(node_id)
