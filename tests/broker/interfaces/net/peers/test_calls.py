"""A declared method is encoded, sent, served and decoded in one way, on any broker."""

import msgspec
import pytest

from quorate_broker.core.raft.messages import Peer
from quorate_broker.interfaces.net.peers.calls import Calls, Method
from quorate_broker.interfaces.net.peers.peers import NoResponse, PeerLost
from quorate_broker.shared.errors import ErrorCode, KafkaError


class Question(msgspec.Struct):
    number: int


DOUBLE = Method[Question, int]("double", timeout_ms=70)
SILENT, GONE = 8, 9


class Link:
    def __init__(self, node_id, brokers):
        self.me = Peer(node_id, "disk")
        self.brokers = brokers
        self.bodies = []

    async def request(self, node_id, method, body, bulk, timeout_ms):
        self.bodies.append(body)
        if node_id == SILENT:
            raise TimeoutError
        if node_id == GONE:
            raise PeerLost("not connected")
        return await self.brokers[node_id].serve(method, body, memoryview(b"".join(bulk)))


def connect(count):
    brokers = {}
    links = [Link(node_id, brokers) for node_id in range(count)]
    brokers |= {link.me.node_id: Calls(link) for link in links}
    return list(brokers.values()), links[0]


async def test_each_broker_responds_or_fails_and_the_local_one_gets_no_message():
    (local, remote, refusing), link = connect(3)

    async def refuse(question):
        raise KafkaError(ErrorCode.NOT_CONTROLLER, "ask another broker")

    local.handle(DOUBLE, lambda question: 2 * question.number)
    remote.handle(DOUBLE, lambda question: 2 * question.number)
    refusing.handle(DOUBLE, refuse)
    responses = await local.ask_all([0, 1, 2, SILENT, GONE], DOUBLE, Question(21))
    assert responses.received == {0: 42, 1: 42}
    assert responses.failed[2].code is ErrorCode.NOT_CONTROLLER
    assert str(responses.failed[SILENT]) == "broker 8 did not respond within 70 ms"
    assert all(isinstance(responses.failed[node_id], NoResponse) for node_id in (SILENT, GONE))
    assert len(link.bodies) == 4


@pytest.mark.parametrize(
    ("method", "value", "body"),
    [
        (Method[None, None]("echo"), None, b""),
        (Method[bytes, bytes]("echo"), b"\xff", b"\xff"),
        (Method[str, str]("echo"), "ü", b"\xc3\xbc"),
        (Method[Question, Question]("echo"), Question(1), b"\x81\xa6number\x01"),
    ],
)
async def test_the_type_decides_the_encoding(method, value, body):
    (local, remote), link = connect(2)
    remote.handle(method, lambda request: request)
    assert await local.ask(1, method, value) == value
    assert link.bodies == [body]


@pytest.mark.parametrize("node_id", [0, 1])
async def test_records_travel_beside_the_request(node_id):
    brokers, _ = connect(2)
    brokers[node_id].handle_with_bulk(DOUBLE, lambda question, bulk: question.number * len(bulk))
    assert await brokers[0].ask(node_id, DOUBLE, Question(2), bulk=[b"ab", b"c"]) == 6


async def test_a_method_without_a_handler_may_be_retried_only_during_the_start():
    (local, remote), _ = connect(2)
    with pytest.raises(KafkaError, match="starting"):
        await local.ask(1, DOUBLE, Question(1))
    remote.finish_start()
    with pytest.raises(KafkaError, match="unknown RPC method 'double'"):
        await local.ask(1, DOUBLE, Question(1))


async def test_a_request_of_another_type_is_refused():
    (local, remote), _ = connect(2)
    remote.handle(DOUBLE, lambda question: 0)
    with pytest.raises(KafkaError) as refused:
        await local.ask(1, Method[str, int]("double"), "text")
    assert refused.value.code is ErrorCode.INVALID_REQUEST


@pytest.mark.parametrize("node_id", [0, 1])
async def test_a_value_that_the_handler_cannot_parse_is_an_invalid_request(node_id):
    brokers, _ = connect(2)
    parse = Method[str, int]("parse")
    brokers[node_id].handle(parse, int)
    with pytest.raises(KafkaError, match="'text'") as refused:
        await brokers[0].ask(node_id, parse, "text")
    assert refused.value.code is ErrorCode.INVALID_REQUEST
