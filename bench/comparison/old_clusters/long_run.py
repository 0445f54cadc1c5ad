"""Whether a broker's memory and open files level off under a load that never repeats a name."""

from __future__ import annotations

import collections
import contextlib
import itertools
import os
import time

import confluent_kafka

from comparison import systems
from comparison.costs.case import CostCase, Rows, Run
from comparison.old_clusters import clusters
from comparison.topics import PATIENCE_S, Topics
from quorate_testkit.waiting import NotYet

SECONDS = 3_600
PARTS = 6
CYCLE_S = 4
PARTITIONS, RECORDS = 12, 240
PRODUCERS = 4
"""The producers of a cycle. A partition keeps its last 1,000, so the run needs several thousand."""
STEADY = "steady"
KEPT_SHARE = 12
"""The brokers forget what has been unused for this part of the run."""


def measure(run: Run) -> Rows:
    seconds = run.seconds or run.size(SECONDS)
    kept_s = max(60, seconds // KEPT_SHARE)
    with clusters.created(run, False, 3, *_list_settings(kept_s)) as cluster:
        cluster.start()
        bootstrap = cluster.system.bootstrap
        retention = dict.fromkeys(("retention.ms", "segment.ms"), str(1000 * kept_s))
        Topics(bootstrap, 3).create_all([STEADY], PARTITIONS, retention)
        names = (f"cycle-{number}" for number in itertools.count())
        counts = collections.Counter({"cycles so far": 0, "interrupted cycles": 0})
        began_s = time.perf_counter()
        for part in range(1, PARTS + 1):
            cluster.passes.take()
            while (now_s := time.perf_counter()) < began_s + part * seconds / PARTS:
                is_complete = _run_cycle(bootstrap, next(names))
                counts["cycles so far" if is_complete else "interrupted cycles"] += 1
                time.sleep(max(0, now_s + CYCLE_S - time.perf_counter()))
            files = sum(len(os.listdir(f"/proc/{pid}/fd")) for pid in cluster.system.pids())
            held = {"memory, MB": systems.resident_mb(cluster.system), "open files": files}
            label = f"after {part * seconds / PARTS / 60:.3g} minutes"
            yield label, {**counts, **held, **cluster.passes.take()}


def _list_settings(kept_s: int) -> list[str]:
    return [
        f"transactional.id.expiration.ms={1000 * kept_s}",
        f"producer.id.expiration.ms={1000 * kept_s}",
        f"topic.delete.retention.ms={1000 * kept_s}",
        f"offsets.retention.minutes={kept_s // 60}",
        "transaction.remove.expired.transaction.cleanup.interval.ms=30000",
        f"log.cache.bytes={1 << 20}",
        "offsets.retention.check.interval.ms=30000",
        "log.retention.check.interval.ms=30000",
    ]


def _run_cycle(bootstrap: str, name: str) -> bool:
    """Returns false if a client has given up, as it may on an overloaded machine."""
    servers: dict[str, str | int] = {"bootstrap.servers": bootstrap, "log_level": 0}
    topics = Topics(bootstrap, 3)
    try:
        try:
            topics.create(name, PARTITIONS)
            _produce(servers, name)
            _consume(servers, name)
        finally:
            topics.delete(name)
    except (confluent_kafka.KafkaException, TimeoutError, NotYet) as error:
        print(f"{name} was interrupted: {error!r}", flush=True)
        return False
    return True


def _produce(servers: dict[str, str | int], name: str) -> None:
    """Runs one transaction for each of `PRODUCERS`. Every second one is committed."""
    producers = [
        confluent_kafka.Producer({**servers, "transactional.id": f"{name}-{number}"})
        for number in range(PRODUCERS)
    ]
    for producer, commits in zip(producers, itertools.cycle((False, True))):
        producer.init_transactions(PATIENCE_S)
        producer.list_topics(timeout=PATIENCE_S)
        producer.begin_transaction()
        for number, topic in itertools.product(range(2 * RECORDS // PRODUCERS), (name, STEADY)):
            producer.produce(topic, clusters.RECORD.value, partition=number % PARTITIONS)
        producer.flush(PATIENCE_S)
        (producer.commit_transaction if commits else producer.abort_transaction)(PATIENCE_S)


def _consume(servers: dict[str, str | int], name: str) -> None:
    """Reads the committed records. The groups alternate between the two protocols."""
    protocol = ("classic", "consumer")[int(name[-1]) % 2]
    own = {"group.id": name, "group.protocol": protocol, "auto.offset.reset": "earliest"}
    with contextlib.closing(confluent_kafka.Consumer({**servers, **own})) as consumer:
        consumer.subscribe([name])
        found = [one for one in consumer.consume(RECORDS, PATIENCE_S) if not one.error()]
        if len(found) != RECORDS:
            raise TimeoutError(f"the consumer has got {len(found)} of {RECORDS} records")
        position = confluent_kafka.TopicPartition(STEADY, 0, 0)
        consumer.commit(offsets=[position], asynchronous=False)  # the group outlives its topic


CASE = CostCase(
    "A long run",
    f"""Every {CYCLE_S} s, new clients create a topic of {PARTITIONS} partitions on three brokers of
    Quorate. Each of {PRODUCERS} new transactional producers aborts or commits a transaction,
    which also writes to a permanent topic. A new group then reads the new topic, which is deleted.
    Unused producers, transactional ids, groups, records and deleted topics expire after five
    minutes instead of days. The cache of the logs has 1 MiB, because this load would need hours to
    fill the default 32 MiB. The figures are the sum of all brokers.""",
    measure,
)
