"""All clients read the same old log, and continue from each other's commits, as they do on Kafka.

Both clusters get the same history: compaction, aborted transactions and a trim. Quorate's log also
has elections, and may begin as a mirror's copy of Kafka's log, with its gaps.
"""

import asyncio
import contextlib
import itertools
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import IsolationLevel, Producer, TopicPartition, admin

from quorate_broker.core.wire import batch, compacted
from quorate_broker.interfaces.kafka.fetch import empty_batches
from quorate_testkit.broker import processes
from quorate_testkit.broker.clients import kafka_client, libraries
from quorate_testkit.broker.clients.scenario_clients import TEXT
from quorate_testkit.broker.harnesses import real_node
from quorate_testkit.broker.kafka.migration import PATIENCE_S, Mirror, read_all
from quorate_testkit.waiting import eventually

pytestmark = [
    pytest.mark.process,
    pytest.mark.timeout(1800),
    pytest.mark.filterwarnings("ignore:unclosed <socket.socket:ResourceWarning"),
]

COMPACTED = {
    "cleanup.policy": "compact,delete",
    "retention.ms": "-1",
    "segment.ms": "1",
    "min.cleanable.dirty.ratio": "0",
}
BACKOFF = "log.cleaner.backoff.ms"
SMALL = (
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
)


def done(futures):
    return [one.result(PATIENCE_S) for one in futures.values()]


def configure(client, resource, name, value):
    operation = admin.AlterConfigOpType.DELETE if value is None else admin.AlterConfigOpType.SET
    entries = [admin.ConfigEntry(name, value, incremental_operation=operation)]
    change = admin.ConfigResource(*resource, incremental_configs=entries)
    done(client.incremental_alter_configs([change]))


class History:
    """Writes the history of one topic. Each value is a number, and each era has a thousand."""

    def __init__(self, bootstrap, topic, elect=lambda: None):
        self.bootstrap, self.topic, self._elect = bootstrap, topic, elect
        self._settings = {"bootstrap.servers": bootstrap, "log_level": 0}
        self.admin = admin.AdminClient(self._settings)
        self._newest_ms = 0

    def write_first_era(self):
        done(self.admin.create_topics([admin.NewTopic(self.topic, 1, 1, config=COMPACTED)]))
        self.write(range(1000, 1004))
        done(self.admin.delete_records([TopicPartition(self.topic, 0, 2)]))
        self._write_compacted_era(1000)

    def write_later_eras(self):
        """The second era begins with a gap, where the groups have committed. In the third, the
        records of an aborted transaction remain."""
        self._write_compacted_era(2000)
        resource = "topic", self.topic
        configure(self.admin, resource, "cleanup.policy", "delete")

        def is_applied():
            (found,) = done(self.admin.describe_configs([admin.ConfigResource(*resource)]))
            return found["cleanup.policy"].value == "delete"

        eventually(is_applied, "the end of compaction", PATIENCE_S)
        self._transact(range(3500, 3503), commits=False)
        self._transact(range(3600, 3603), commits=True)
        self.write([3999])

    def _write_compacted_era(self, era):
        replaced, aborted = range(era + 100, era + 106), range(era + 500, era + 503)
        self.write(replaced[:2], key=b"replaced")
        self.write([era + 200])
        self.write(replaced[2:4], key=b"replaced")
        self._elect()
        self.admin = admin.AdminClient(self._settings)  # the old one would keep its leader epoch
        self.write(replaced[4:], key=b"replaced")
        self._transact(aborted, commits=False)
        self._transact(range(era + 600, era + 603), commits=True)
        self.write([era + 700], key=b"replaced")
        self.write(range(era + 996, era + 1000))
        gone = {*replaced, *aborted, era - 300}

        def is_compacted():
            found = read_all(self.bootstrap, self.topic, "read_uncommitted")
            return gone.isdisjoint(int(one[2]) for one in found)

        eventually(is_compacted, f"compaction at {self.bootstrap}", PATIENCE_S, every_s=0.3)

    def write(self, numbers, key=None, producer=None):
        """Writes one batch for each number, with a timestamp that rolls the segment."""
        producer, errors = producer or Producer(self._settings), []
        for number in numbers:
            self._newest_ms = max(self._newest_ms, int(time.time() * 1000)) + 5
            options = {"timestamp": self._newest_ms, "on_delivery": lambda it, _: errors.append(it)}
            producer.produce(self.topic, TEXT % number, key or b"%d" % number, **options)
            producer.flush(PATIENCE_S)
        assert errors == [None] * len(numbers)

    def _transact(self, numbers, commits):
        producer = Producer({**self._settings, "transactional.id": self.topic})
        producer.init_transactions(PATIENCE_S)
        producer.begin_transaction()
        self.write(numbers, producer=producer)
        last = read_all(self.bootstrap, self.topic, "read_uncommitted")[-1][1]
        (producer.commit_transaction if commits else producer.abort_transaction)(PATIENCE_S)

        def has_marker():  # the coordinator writes it after its response
            latest = {TopicPartition(self.topic, 0): admin.OffsetSpec.latest()}
            stable = IsolationLevel.READ_COMMITTED
            (end,) = done(self.admin.list_offsets(latest, isolation_level=stable))
            return end.offset > last

        eventually(has_marker, "the transaction's marker", PATIENCE_S)

    async def count_empty_batches(self):
        client = await kafka_client.KafkaClient.connect(int(self.bootstrap.rpartition(":")[2]))
        offset, end, counts = 2, 3, []
        try:
            while offset < end:
                answer = await client.ask(kafka_client.fetch_request(self.topic, offset), 10)
                (one,) = answer.responses[0].partitions
                assert one.error_code == 0
                for _, header in batch.headers(one.records, partial_ok=True):
                    offset, end = header.next_offset, one.high_watermark
                    counts.append(header.count)
        finally:
            await client.close()
        return counts.count(0)


class Readers:
    """One client of each library, connected to one cluster."""

    def __init__(self, clients, topic):
        self._clients, self._topic = clients, topic

    def read(self, groups, last):
        """Each client reads in its groups up to the number `last`, and commits. `groups` has pairs
        of a client and a group. Returns the numbers for each pair."""

        def read_own(name):
            return {one: self._read(*one, last) for one in groups if one[0] == name}

        with ThreadPoolExecutor(len(self._clients)) as threads:
            found = threads.map(read_own, self._clients)
            return {pair: numbers for own in found for pair, numbers in own.items()}

    def _read(self, name, group, last):
        member, numbers = self._clients[name].join(f"{self._topic}-{group}", self._topic), []

        def has_last():
            numbers.extend(map(int, member.poll()))
            return last in numbers

        eventually(has_last, f"{name} reads {last} in the group {group}", PATIENCE_S)
        member.commit()
        member.close()
        return numbers


def choose_pairs(names, is_complete):
    """Returns pairs of a client that commits, and a client that continues from there."""
    if is_complete:
        return list(itertools.permutations(names, 2))
    return sorted({*itertools.pairwise([*names, names[0]]), ("kafka-go", "java")})


@pytest.fixture
def eager_kafka(apache_kafka):
    client = admin.AdminClient({"bootstrap.servers": apache_kafka.bootstrap})
    configure(client, ("broker", "1"), BACKOFF, "200")
    yield apache_kafka
    configure(client, ("broker", "1"), BACKOFF, None)


@pytest.mark.parametrize(
    ("origin", "path", "is_complete"),
    [
        ("mirrored", "native", False),
        pytest.param("written", "native", True, marks=pytest.mark.full),
        pytest.param("mirrored", "python", True, marks=pytest.mark.full),
    ],
)
def test_clients_read_an_old_log_and_continue_from_each_others_commits(
    eager_kafka, jars, tmp_path, origin, path, is_complete
):
    topic = f"old-{origin}-{path}"
    settings = [f"{BACKOFF}=200", f"native.enable={str(path == 'native').lower()}"]
    settings += SMALL
    with contextlib.ExitStack() as stack:
        quorate = stack.enter_context(processes.cluster(tmp_path, 1, settings=settings))

        def elect():
            quorate.kill(1)
            quorate.start(1)
            quorate.wait_ready(1)

        sides = History(eager_kafka.bootstrap, topic), History(quorate.bootstrap, topic, elect)
        sides[0].write_first_era()
        if origin == "written":
            sides[1].write_first_era()
        else:
            mirror = Mirror(quorate, eager_kafka.bootstrap).create(topics=[topic], groups=[])
            mirror.reach("mirroring", topic)
            mirror.act("promote")
            mirror.reach("promoted", topic)
        for side in sides:
            side.write([2000])  # the commits then lie beyond a mirror's copy
        clients = [
            stack.enter_context(libraries.running(libraries.READERS, jars, side.bootstrap))
            for side in sides
        ]
        pairs = choose_pairs(list(clients[0]), is_complete)
        theirs, ours = (Readers(one, topic) for one in clients)

        first = [(one, f"{one}-{other}") for one, other in pairs]
        expected = theirs.read(first, 2000)
        assert ours.read(first, 2000) == expected
        assert {numbers[0] for numbers in expected.values()} == {1002}

        for side in sides:
            side.write_later_eras()
        later = [(other, f"{one}-{other}") for one, other in pairs]
        expected = theirs.read(later, 3999)
        assert ours.read(later, 3999) == expected
        assert {numbers[0] for numbers in expected.values()} == {2200}

        whole = [(name, f"{name}-whole") for name in clients[0]]
        assert ours.read(whole, 3999) == theirs.read(whole, 3999)
        assert asyncio.run(sides[1].count_empty_batches()) == 0


def test_kafka_go_stays_in_place_at_the_end_of_a_log_whose_last_records_are_gone(
    jars, tmp_path, monkeypatch
):
    """The broker sends an empty batch there, at which kafka-go can go back to offset 1."""
    find_last, ends = empty_batches.find_last, []
    monkeypatch.setattr(empty_batches, "find_last", lambda it: ends.append(1) or find_last(it))

    async def main():
        async with real_node.running(tmp_path, *SMALL) as broker:
            partition = broker.partition(await broker.create_topic("t"))

            async def append(data):
                await partition.append(memoryview(data), batch.parse_header(data), -1, 60_000)

            async def read_until(is_done):
                while not is_done():
                    numbers.extend(map(int, await asyncio.to_thread(member.poll)))

            for number in range(3):
                await append(kafka_client.some_batch(TEXT % number))
            for _ in range(2):
                await append(compacted.gap(0, 4, -1))
            client = libraries.READERS["kafka-go"](jars, f"127.0.0.1:{broker.port}")
            try:
                member, numbers = client.join("group", "t"), []
                await read_until(lambda: len(ends) > 3)
                await append(kafka_client.some_batch(TEXT % 3))
                await read_until(lambda: 3 in numbers)
                assert numbers == [0, 1, 2, 3]
            finally:
                client.close()

    asyncio.run(main())
