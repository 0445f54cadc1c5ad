"""Fetch follows the same rules on the native data path as in Python."""

import asyncio
import os
import random

import pytest

from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import delete_records, fetch, metadata, produce
from quorate_broker.interfaces.kafka.fetch import empty_batches, fetch_wait
from quorate_broker.interfaces.net.clients.connection_loan import PARTITION_BYTES
from quorate_broker.interfaces.net.clients.server import PLAIN_BYTES
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.clients.busy_clients import VERSION, BusyConsumer, BusyProducer
from quorate_testkit.broker.clients.kafka_client import (
    fetch_request,
    produce_request,
    some_batch,
    until,
)
from quorate_testkit.broker.harnesses import real_node

PARTITIONS = 3
plain_and_tls = pytest.mark.parametrize("has_tls", [False, True], ids=["plain", "tls"])


def run(folder, test, *settings, has_tls=False, segment_bytes=1 << 20, **own):
    async def main():
        async with real_node.running(folder, *settings, has_tls=has_tls) as broker:
            config = {"segment_bytes": str(segment_bytes)}
            topic = await broker.create_topic("t", PARTITIONS, **config, **own)
            producer = BusyProducer(broker, await broker.connect(), topic)
            await test(broker, producer, BusyConsumer(broker, await broker.connect(), topic))

    asyncio.run(main())


class Model:
    """What was written, and a consumer that checks each response against it."""

    def __init__(self, dice, topic, version, has_session):
        self.dice, self.topic, self.version = dice, topic, version
        self.batches = [{} for _ in range(PARTITIONS)]
        self.ends, self.offsets = [0] * PARTITIONS, [0] * PARTITIONS
        self.session = (0, 0 if has_session else -1)
        self.in_session = {}
        """By partition: what the broker was asked, and the high watermark that it has named."""

    async def produce(self, client, times=1):
        await client.ask_all([self._make_produce_request() for _ in range(times)], VERSION)

    def _make_produce_request(self):
        request = produce_request("t")
        partitions = request.topic_data[0].partition_data
        indexes = self.dice.sample(range(PARTITIONS), self.dice.randint(1, PARTITIONS))
        for index in indexes:
            values = [self.dice.randbytes(self.dice.choice((5, 3_000)))] * self.dice.randint(1, 3)
            made = some_batch(*values)
            partitions.append(produce.PartitionProduceData(index=index, records=made))
            self.batches[index][self.ends[index]] = bytes(made[16:])
            self.ends[index] += len(values)
        return request

    async def fetch(self, client):
        dice, (session_id, epoch) = self.dice, self.session
        indexes = dice.sample(range(PARTITIONS), dice.choice((1, 2, 3, 3)))
        wanted = {
            index: (self.offsets[index], dice.choice((1, 9_000, 1 << 20))) for index in indexes
        }
        known = self.in_session if epoch > 0 else {}
        listed = [i for i in indexes if i not in known or known[i][0] != wanted[i]]
        request = self._make_request({i: wanted[i] for i in listed}, known.keys() - wanted.keys())
        response = await client.ask(request, self.version)
        assert response.error_code == 0
        answers = {one.partition_index: one for it in response.responses for one in it.partitions}
        for index in wanted.keys() - answers.keys():
            assert known[index][1] == self.ends[index], "only a session leaves out, and no news"
        self._check(request, wanted, answers)
        if epoch >= 0:
            assert response.session_id == (session_id or response.session_id) != 0
            self.session = response.session_id, epoch + 1
            self.in_session = {index: (wanted[index], self.ends[index]) for index in wanted}

    def _make_request(self, wanted, forgotten):
        name = {"topic": self.topic.name, "topic_id": self.topic.id}
        partitions = [
            fetch.FetchPartition(partition=index, fetch_offset=offset, partition_max_bytes=most)
            for index, (offset, most) in wanted.items()
        ]
        return fetch.FetchRequest(
            max_bytes=self.dice.choice((1, 12_000, 1 << 24)),
            isolation_level=self.dice.randint(0, 1),
            session_id=self.session[0],
            session_epoch=self.session[1],
            topics=[fetch.FetchTopic(partitions=partitions, **name)] * bool(partitions),
            forgotten_topics_data=[fetch.ForgottenTopic(partitions=[*forgotten], **name)]
            * bool(forgotten),
        )

    def _check(self, request, wanted, answers):
        has_more = any(self.offsets[index] < self.ends[index] for index in wanted)
        sizes = []
        for index, answer in answers.items():
            ends = (answer.error_code, answer.high_watermark, answer.last_stable_offset)
            assert ends == (0, self.ends[index], self.ends[index])
            found = list(batch.headers(answer.records))
            for at, header in found:
                assert header.base_offset == self.offsets[index]
                data = bytes(answer.records[at + 16 : at + header.size])
                assert data == self.batches[index][header.base_offset]
                self.offsets[index] = header.next_offset
            assert len(answer.records) <= wanted[index][1] or len(found) == 1
            sizes += [header.size for _, header in found]
        assert bool(sizes) == has_more
        assert sum(sizes) <= request.max_bytes or len(sizes) == 1


@pytest.mark.parametrize("path", ["native", "native with TLS", "python"])
@pytest.mark.parametrize(
    ("version", "has_session"), [(4, False), (7, True), (11, False), (12, True), (18, True)]
)
def test_every_response_has_the_next_batches_within_its_limits(
    tmp_path, path, version, has_session
):
    async def test(broker, producer, consumer):
        model = Model(random.Random(version), producer.topic, version, has_session)
        await model.produce(producer.client, 300)  # the consumer is behind at first
        for _ in range(250):
            await model.produce(producer.client)
            for _ in range(2):
                await model.fetch(consumer.client)
        traffic = broker.traffic
        assert (traffic.native_fetched_bytes > 0) == natively
        read = zip(model.batches, model.offsets, strict=True)
        sizes = [16 + len(one) for held, end in read for at, one in held.items() if at < end]
        assert traffic.fetched_bytes == sum(sizes)

    natively = path != "python"
    caches = str(version in (7, 11)).lower()
    run(tmp_path, test, f"native.enable={natively}", has_tls="TLS" in path, write_caching=caches)


async def reach_the_end(producer, consumer):
    """Both are lent, and the consumer has read all."""
    await consumer.become_lent(producer)
    end = await producer.become_lent()
    while consumer.offset < end:
        await consumer.fetch()


@plain_and_tls
def test_a_fetch_at_the_end_waits_for_the_next_record(tmp_path, has_tls):
    async def test(broker, producer, consumer):
        answered_natively = False
        while not answered_natively:
            await reach_the_end(producer, consumer)
            before = broker.traffic.native_fetched_bytes
            waiting = asyncio.create_task(consumer.fetch(max_wait_ms=5_000))
            assert not (await asyncio.wait([waiting], timeout=0.05))[0]
            offset = (await producer.produce()).base_offset
            assert batch.parse_header((await waiting).records).base_offset == offset
            answered_natively = broker.traffic.native_fetched_bytes > before

    run(tmp_path, test, has_tls=has_tls)


@plain_and_tls
def test_a_fetch_without_a_record_is_answered_after_its_wait(tmp_path, has_tls):
    async def test(broker, producer, consumer):
        await reach_the_end(producer, consumer)
        began = asyncio.get_running_loop().time()
        answer = await consumer.fetch(max_wait_ms=100)
        assert asyncio.get_running_loop().time() - began >= 0.099
        assert (answer.error_code, answer.high_watermark) == (0, consumer.offset)
        assert not answer.records

    run(tmp_path, test, has_tls=has_tls)


async def fill(broker, producer, count=100):
    """A log that is not lent any more."""
    await producer.fill(count)
    await broker.end_idle_loans()


def test_a_consumer_of_a_log_that_is_not_lent_sees_the_next_record_at_once(tmp_path):
    async def test(broker, producer, consumer):
        await fill(broker, producer)
        await consumer.become_lent()
        end = (await producer.produce()).base_offset + 1
        assert (await consumer.fetch()).high_watermark == end

    run(tmp_path, test)


def test_the_partitions_of_a_consumer_count_as_memory_of_its_connection(tmp_path):
    async def test(broker, producer, consumer):
        connections = broker.node.context.memory_uses.clients.connections
        await fill(broker, producer)
        await consumer.become_lent()
        assert connections.used_bytes == len(connections) * PLAIN_BYTES + PARTITION_BYTES
        await consumer.client.close()
        await until(lambda: connections.used_bytes == PLAIN_BYTES)

    run(tmp_path, test)


@pytest.mark.parametrize("is_lent", [True, False], ids=["lent", "idle"])
def test_deleted_records_are_not_served_any_more(tmp_path, is_lent):
    async def test(broker, producer, consumer):
        await fill(broker, producer)
        if is_lent:
            await producer.become_lent()
        await consumer.become_lent()
        partitions = [delete_records.DeleteRecordsPartition(partition_index=0, offset=99)]
        topics = [delete_records.DeleteRecordsTopic(name="t", partitions=partitions)]
        request = delete_records.DeleteRecordsRequest(topics=topics, timeout_ms=10_000)
        await (await broker.connect()).ask(request, 1)
        assert (await consumer.fetch()).error_code == ErrorCode.OFFSET_OUT_OF_RANGE

    run(tmp_path, test)


@pytest.mark.parametrize("at", [7, 15, 30, 100], ids=["offset", "epoch", "header", "record"])
def test_a_rotten_batch_is_never_served(tmp_path, at):
    async def test(broker, producer, consumer):
        await fill(broker, producer, 400)
        log = broker.partition(producer.topic).log
        await consumer.become_lent()
        log.drop_cached(log.last_index)
        cursor = log.find_cursor(0)
        position = next(
            position
            for position, header in batch.headers(os.pread(cursor.handle, log.size_bytes, 0))
            if header.base_offset == consumer.offset + 3
        )
        flipped = os.pread(cursor.handle, 1, position + at)[0] ^ 1
        os.pwrite(cursor.handle, bytes([flipped]), position + at)
        codes = [(await consumer.fetch()).error_code for _ in range(4)]
        assert codes == [0, 0, 0, ErrorCode.KAFKA_STORAGE_ERROR]

    run(tmp_path, test)


@plain_and_tls
def test_bytes_that_are_not_in_memory_are_served_all_the_same(tmp_path, has_tls):
    async def test(broker, producer, consumer):
        await fill(broker, producer)
        await consumer.become_lent()
        log = broker.partition(producer.topic).log
        log.disk.drop_pages(log.active_handle)
        before, offset = broker.traffic.native_fetched_bytes, consumer.offset
        answer = await consumer.fetch()
        assert batch.parse_header(answer.records).base_offset == offset
        assert broker.traffic.native_fetched_bytes == before + len(answer.records)

    run(tmp_path, test, has_tls=has_tls)


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"fetch_offset": 1_000_000}, ErrorCode.OFFSET_OUT_OF_RANGE),
        ({"fetch_offset": -1}, ErrorCode.OFFSET_OUT_OF_RANGE),
        ({"fetch_offset": 0}, ErrorCode.NONE),
        ({"current_leader_epoch": 0}, ErrorCode.FENCED_LEADER_EPOCH),
        ({"current_leader_epoch": 9}, ErrorCode.UNKNOWN_LEADER_EPOCH),
        ({"partition": 9}, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION),
    ],
    ids=str,
)
def test_python_answers_what_does_not_continue_a_subscription(tmp_path, change, code):
    async def test(broker, producer, consumer):
        await consumer.become_lent(producer)
        request = fetch_request("t", consumer.offset)
        for name, value in change.items():
            setattr(request.topics[0].partitions[0], name, value)
        response = await consumer.client.ask(request, VERSION)
        assert response.responses[0].partitions[0].error_code == code

    run(tmp_path, test)


@plain_and_tls
def test_a_request_behind_a_fetch_that_waits_gives_its_connection_back(tmp_path, has_tls):
    async def test(broker, producer, consumer):
        await fill(broker, producer)
        await consumer.become_lent()
        consumer.client.send(fetch_request("t", 100, max_wait_ms=600_000), VERSION)
        waiting = asyncio.create_task(consumer.client.receive())
        await asyncio.wait([waiting], timeout=0.05)
        consumer.client.send(fetch_request("t", 0), VERSION)
        await until(lambda: not broker.lent_connections)
        assert not waiting.done()
        await producer.produce()
        for response in (await waiting, await consumer.client.receive()):
            assert response.responses[0].partitions[0].records

    run(tmp_path, test, has_tls=has_tls)


@plain_and_tls
def test_a_consumer_that_asks_on_without_reading_goes_back_to_python(tmp_path, has_tls):
    async def test(broker, producer, consumer):
        await producer.fill(120, bytes(300_000))
        await broker.end_idle_loans()
        await consumer.become_lent()
        consumer.client.writer.transport.pause_reading()
        sent = 0
        while broker.lent_connections and sent < 100:
            before, sent = broker.traffic.fetched_bytes, sent + 1
            consumer.client.send(
                fetch_request("t", consumer.offset + sent - 1, max_bytes=1), VERSION
            )
            await until(
                lambda b=before: broker.traffic.fetched_bytes > b or not broker.lent_connections
            )
        assert sent < 100
        consumer.client.writer.transport.resume_reading()
        for _ in range(sent):
            assert (await consumer.client.receive()).responses[0].partitions[0].error_code == 0

    run(tmp_path, test, has_tls=has_tls, segment_bytes=1 << 30)


def test_compacted_batches_are_served_as_by_python(tmp_path):
    async def test(broker, producer, consumer):
        for number in range(30):
            kept = [batch.Record(b"%d" % number, None if number % 2 else b"kept")]
            records = kept * (number % 3 == 2) + [batch.Record(b"replaced", b"value")]
            await producer.produce(batch.build(records, timestamp_ms=1_000))
        partition = broker.partition(producer.topic)
        end = partition.state.high_watermark
        partition.roll()
        await producer.produce(batch.build([batch.Record(b"last", b"")], timestamp_ms=1_000))
        await until(lambda: partition.log.clean_to == end)
        await broker.end_idle_loans()
        assert batch.is_empty(partition.scan(0, 1, end)[0])
        for offset in range(0, end, 3):
            expected = b"".join(empty_batches.drop(partition.read(offset, 1 << 20)))
            assert all(header.count for _, header in batch.headers(expected))
            client = await broker.connect()
            before = broker.traffic.native_fetched_bytes
            response = await client.ask(fetch_request("t", offset), VERSION)
            assert bytes(response.responses[0].partitions[0].records) == expected
            assert broker.traffic.native_fetched_bytes == before + len(expected)

    run(tmp_path, test, "log.cleaner.backoff.ms=50", cleanup_policy="compact")


def test_one_response_continues_across_a_change_of_the_leader_epoch(tmp_path):
    async def main():
        for count in (1, 2):
            async with real_node.running(tmp_path) as broker:
                topic = await broker.create_topic("t")
                client = await broker.connect()
                await BusyProducer(broker, client, topic).produce()
                response = await client.ask(fetch_request("t"), VERSION)
                records = response.responses[0].partitions[0].records
                assert len({header.leader_epoch for _, header in batch.headers(records)}) == count
                assert broker.traffic.native_fetched_bytes == len(records)

    asyncio.run(main())


def test_python_answers_no_request_at_the_end_of_a_segment(tmp_path):
    async def test(broker, producer, consumer):
        partition = broker.partition(producer.topic)
        for _ in range(7):  # more segments than stay open
            partition.roll()
            await producer.produce()
        await broker.end_idle_loans()
        for offset in (*range(7), 0):
            consumer.offset = offset
            assert batch.parse_header((await consumer.fetch()).records).base_offset == offset
        assert broker.traffic.native_fetched_bytes == broker.traffic.fetched_bytes

    run(tmp_path, test)


@plain_and_tls
@pytest.mark.parametrize("is_one_write", [False, True])
def test_a_lookup_ends_a_native_long_poll_without_starting_one_in_python(
    tmp_path, has_tls, is_one_write, monkeypatch
):
    async def test(broker, producer, consumer):
        await fill(broker, producer)
        await consumer.become_lent()
        monkeypatch.delattr(fetch_wait.Wait, "begin")
        client = consumer.client
        poll = client.encoded(fetch_request("t", 100, max_wait_ms=600_000), VERSION)
        lookup = client.encoded(metadata.MetadataRequest(topics=[]), 12)
        for data in [poll + lookup] if is_one_write else [poll, lookup]:
            client.writer.write(data)
            await asyncio.sleep(0.05)
        assert (await client.receive()).responses[0].partitions[0].error_code == 0
        assert (await client.receive()).brokers

    run(tmp_path, test, has_tls=has_tls)
