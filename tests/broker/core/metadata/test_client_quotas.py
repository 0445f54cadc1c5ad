"""Client quotas in the metadata: what the leader accepts, and how they are stored."""

from __future__ import annotations

import msgspec
import pytest

from quorate_broker.core.metadata import commands, records, snapshot
from quorate_broker.core.metadata.commands import QuotaChange
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.security import client_quotas
from quorate_broker.core.quotas.quotas import (
    CONNECTION_CREATION_RATE,
    CONSUMER_BYTE_RATE,
    DEFAULT,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
    Entity,
)
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.metadata import VOTERS, ClusterLeader

PRODUCE = PRODUCER_BYTE_RATE


class Leader(ClusterLeader):
    def __init__(self, level: int = records.FEATURE_LEVEL) -> None:
        super().__init__()
        self.do(commands.FormCluster("c1", VOTERS))
        for one in VOTERS:
            registration = (one.node_id, one.incarnation, "h", 1, (), None, "1", level)
            self.do(commands.RegisterBroker(*registration))

    def alter(self, *changes: QuotaChange, validate_only: bool = False) -> list[tuple[int, str]]:
        reply = self.do(commands.AlterClientQuotas(changes, validate_only))
        assert isinstance(reply, commands.TopicResults), reply
        return [(one.code, one.message or "") for one in reply.results]


@pytest.fixture
def leader() -> Leader:
    return Leader()


def test_limits_are_set_changed_and_removed_one_by_one(leader: Leader) -> None:
    leader.alter(QuotaChange("ann", put={PRODUCE: 1000.0, REQUEST_PERCENTAGE: 12.5}))
    leader.alter(QuotaChange("ann", "app", put={PRODUCE: 5.0}))
    leader.alter(QuotaChange("ann", put={CONSUMER_BYTE_RATE: 7.0}, drop=(PRODUCE,)))
    assert leader.image.client_quotas == {
        Entity("ann"): {CONSUMER_BYTE_RATE: 7.0, REQUEST_PERCENTAGE: 12.5},
        Entity("ann", "app"): {PRODUCE: 5.0},
    }
    leader.alter(QuotaChange("ann", drop=(CONSUMER_BYTE_RATE, REQUEST_PERCENTAGE, PRODUCE)))
    assert leader.image.client_quotas == {Entity("ann", "app"): {PRODUCE: 5.0}}


@pytest.mark.parametrize("key", [PRODUCE, CONSUMER_BYTE_RATE])
def test_the_largest_byte_rate_is_accepted_as_a_float(leader: Leader, key: str) -> None:
    limits = {key: float((1 << 63) - 1)}
    assert leader.alter(QuotaChange("ann", put=limits)) == [(0, "")]
    assert leader.image.client_quotas == {Entity("ann"): limits}


def test_a_repeated_command_writes_nothing(leader: Leader) -> None:
    change = QuotaChange(client_id=DEFAULT, put={PRODUCE: 5.0})
    leader.alter(change)
    before = len(leader.log)
    assert leader.alter(change) == [(0, "")]
    assert leader.alter(QuotaChange("nobody", drop=(PRODUCE,))) == [(0, "")]
    assert len(leader.log) == before


def test_a_change_is_a_new_mapping(leader: Leader) -> None:
    """Brokers compare the mapping, to apply quotas only when they have changed."""
    before = leader.image.client_quotas
    leader.do(commands.ChangeSettings(put={"num.partitions": "7"}))
    assert leader.image.client_quotas is before
    leader.alter(QuotaChange("ann", put={PRODUCE: 5.0}))
    assert leader.image.client_quotas is not before
    assert before == {}


@pytest.mark.parametrize(
    ("change", "words"),
    [
        (QuotaChange(put={PRODUCE: 1.0}), "empty client quota entity"),
        (QuotaChange("ann", ip="10.0.0.1", put={PRODUCE: 1.0}), "IP address or to users"),
        (QuotaChange(ip="localhost", put={CONNECTION_CREATION_RATE: 1.0}), "not a valid IP"),
        (QuotaChange("x" * 1025, put={PRODUCE: 1.0}), "longer than 1024"),
        (
            QuotaChange("ann", put={CONNECTION_CREATION_RATE: 1.0}),
            "valid keys are producer_byte_rate",
        ),
        (QuotaChange(ip="10.0.0.1", put={PRODUCE: 1.0}), "valid keys are connection_creation_rate"),
        (
            QuotaChange("ann", put={"window_rate": 1.0}),
            "key window_rate: valid keys are producer_byte_rate",
        ),
        (QuotaChange("ann", put={PRODUCE: 0.0}), "must be greater than 0"),
        (QuotaChange("ann", put={PRODUCE: float("nan")}), "must be greater than 0"),
        (QuotaChange("ann", put={REQUEST_PERCENTAGE: float("inf")}), "must be greater than 0"),
        (QuotaChange("ann", put={PRODUCE: 1.5}), "must be a whole number"),
        (QuotaChange("ann", put={PRODUCE: 1e-7}), "must be a whole number"),
        (QuotaChange("ann", put={PRODUCE: 1e19}), "must be a whole number up to 9223372036854"),
        (QuotaChange(ip=DEFAULT, put={CONNECTION_CREATION_RATE: 3e9}), "up to 2147483647"),
    ],
)
def test_an_invalid_quota_is_refused_and_fails_no_other(
    leader: Leader, change: QuotaChange, words: str
) -> None:
    good = QuotaChange("bob", put={PRODUCE: 1.0})
    (code, why), other = leader.alter(change, good)
    assert code == ErrorCode.INVALID_REQUEST
    assert words in why
    assert other == (0, "")
    assert leader.image.client_quotas == {Entity("bob"): {PRODUCE: 1.0}}


def test_an_entity_is_changed_once_in_a_request(leader: Leader) -> None:
    change = QuotaChange("ann", put={PRODUCE: 1.0})
    results = leader.alter(change, QuotaChange("ann", put={PRODUCE: 2.0}))
    assert results == [(0, ""), (ErrorCode.INVALID_REQUEST, "The entity is named twice.")]
    assert leader.image.client_quotas == {Entity("ann"): {PRODUCE: 1.0}}


def test_an_address_is_stored_as_sockets_return_it(leader: Leader) -> None:
    leader.alter(QuotaChange(ip="2001:DB8:0::1", put={CONNECTION_CREATION_RATE: 4.0}))
    assert leader.image.client_quotas == {Entity(ip="2001:db8::1"): {CONNECTION_CREATION_RATE: 4.0}}


def test_validate_only_writes_nothing(leader: Leader) -> None:
    change = QuotaChange("ann", put={PRODUCE: 1.0})
    assert leader.alter(change, validate_only=True) == [(0, "")]
    assert leader.image.client_quotas == {}


def test_the_number_of_entities_is_limited(leader: Leader, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_quotas, "MAX_ENTITIES", 3)
    changes = [QuotaChange(name, put={PRODUCE: 1.0}) for name in "abcd"]
    assert [code for code, _ in leader.alter(*changes)] == [0, 0, 0, ErrorCode.POLICY_VIOLATION]
    swapped = leader.alter(QuotaChange("a", drop=(PRODUCE,)), QuotaChange("d", put={PRODUCE: 1.0}))
    assert [code for code, _ in swapped] == [0, 0]
    assert leader.alter(QuotaChange("b", put={PRODUCE: 2.0})) == [(0, "")]


def test_quotas_are_in_the_snapshot(leader: Leader) -> None:
    leader.alter(
        QuotaChange("ann", DEFAULT, put={PRODUCE: 1.0}),
        QuotaChange(client_id="app", put={REQUEST_PERCENTAGE: 0.5}),
        QuotaChange(ip=DEFAULT, put={CONNECTION_CREATION_RATE: 9.0}),
    )
    assert len(leader.image.client_quotas) == 3
    restored = Image.decode(leader.image.encode())
    assert restored.client_quotas == leader.image.client_quotas
    assert restored.encode() == leader.image.encode()


def test_a_snapshot_without_quotas_opens(leader: Leader) -> None:
    """Brokers of lower feature levels write such ones."""
    state = msgspec.msgpack.decode(leader.image.encode())
    del state["client_quotas"]
    assert snapshot.decode(msgspec.msgpack.encode(state)).client_quotas == ()


def test_the_stored_form_of_a_quota() -> None:
    record = records.ClientQuotasChanged("ann", DEFAULT, limits={PRODUCE: 1000.0})
    stored = records.to_batch_record(record)
    assert msgspec.msgpack.decode(stored.value or b"") == {
        "type": "client-quotas-changed",
        "user": "ann",
        "client_id": "",
        "ip": None,
        "limits": {"producer_byte_rate": 1000.0},
    }
    assert records.from_batch_record(stored) == record
