"""Every disk full, every write refused: the status says so, and a larger volume mends it, or the
deletion of old records. What the plugin `kubectl quorate` does for topics and groups is tried on
the same broker."""

from collections.abc import Iterator

import pytest

from quorate_testbed import cluster as clusters
from quorate_testbed import kube, product
from quorate_testbed.polling import eventually
from quorate_testbed.product import BrokerCluster, Json, plugin

WRITE = """
import json, sys
from confluent_kafka import Producer

undelivered = []
settings = {"bootstrap.servers": sys.argv[1], "message.timeout.ms": 8000, "linger.ms": 0}
producer = Producer(settings | {"message.max.bytes": 1000000, "compression.type": "none"})
for _ in range(int(sys.argv[2])):
    producer.produce("fills", bytes(900000), on_delivery=lambda error, _: error and
                     undelivered.append(str(error)))
    producer.flush(10)
    if undelivered:
        break
print(json.dumps(undelivered))
"""


ORDERS = """
import json, sys
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

servers, what = {"bootstrap.servers": sys.argv[1]}, sys.argv[2]
place = TopicPartition("orders", 0, 1)
consumer = Consumer(servers | {"group.id": "billing"})
if what == "write":
    producer = Producer(servers)
    for value in ("first", "second", "third"):
        producer.produce("orders", value)
    assert producer.flush(30) == 0
    del producer  # it would create the topic again
    consumer.commit(offsets=[place], asynchronous=False)
    admin = AdminClient(servers)
    admin.delete_topics(["orders"], operation_timeout=30)["orders"].result(30)
    print(json.dumps(True))
else:
    (committed,) = consumer.committed([TopicPartition("orders", 0)], 30)
    consumer.assign([committed])
    print(json.dumps([consumer.poll(30).value().decode() for _ in range(2)]))
consumer.close()
"""


@pytest.fixture(scope="module")
def small(cluster: clusters.Cluster, api: product.Api) -> Iterator[BrokerCluster]:
    """One broker on a volume of 96 MiB, with a client pod."""
    with kube.namespace(cluster, "full-disk") as name:
        made = BrokerCluster(kube.Kubectl(cluster, name), api, "small", brokers=1)
        made.apply(storage={"size": "96Mi"})
        made.client.start()
        made.settle()
        eventually(made.reached, what="its Service leads to it")
        yield made


def test_a_full_disk_is_reported_with_advice_that_fixes_it(small: BrokerCluster) -> None:
    assert small.client.python(WRITE, small.bootstrap, "200"), "the disk took everything"

    def full() -> Json:
        found = small.condition("Ready")
        assert (found["status"], found["reason"]) == ("False", "DiskFull"), found
        return found

    message = eventually(full, what="the condition")["message"]
    assert "small-broker-0" in message
    assert "Increase storage.size" in message
    row = small.kubectl("get", "brokerclusters", "--no-headers").split()
    assert row[1:4] == ["False", "DiskFull", "down"]

    small.kubectl.patch("bc", small.name, {"spec": {"storage": {"size": "256Mi"}}})
    small.settle()
    assert small.client.python(WRITE, small.bootstrap, "3") == []


def test_the_oldest_records_go_where_that_is_asked_for(small: BrokerCluster) -> None:
    storage = {"size": "256Mi", "fullPolicy": "DropOldest"}
    small.kubectl.patch("bc", small.name, {"spec": {"storage": storage}})
    small.settle()
    assert small.client.python(WRITE, small.bootstrap, "400", timeout_s=300) == []

    def dropping() -> Json:
        found = small.condition("DroppingRecords")
        assert (found["status"], found["reason"]) == ("True", "RecordsDropped"), found
        return found

    message = eventually(dropping, what="the condition")["message"]
    assert "fills-0" in message
    assert [one for one in small.events() if one["reason"] == "RecordsDropped"]


def test_a_deleted_topic_comes_back_with_the_position_of_its_group(small: BrokerCluster) -> None:
    assert small.client.python(ORDERS, small.bootstrap, "write")
    assert "orders" in plugin(small.kubectl, "topics", small.name, "--deleted")
    restored = plugin(small.kubectl, "topics", "undelete", "orders")
    assert "topic orders is restored" in " ".join(restored.split())
    said = " ".join(plugin(small.kubectl, "explain", "group", "billing").split())
    assert "2 records are unread" in said, said
    assert small.client.python(ORDERS, small.bootstrap, "read") == ["second", "third"]
