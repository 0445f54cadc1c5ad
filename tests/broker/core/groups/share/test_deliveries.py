"""Which records of a partition a share group has, and what became of them."""

from __future__ import annotations

import random

import pytest

from quorate_broker.core.groups.share.deliveries import (
    MAX_OVERSHOOT,
    Acknowledgement,
    Acquired,
    AcquireRequest,
    Deliveries,
    Span,
    Type,
)
from quorate_broker.core.groups.share.rules import Backoff, Rules
from quorate_broker.shared.errors import ErrorCode, KafkaError

RULES = Rules(lock_ms=100, max_deliveries=3, max_locks=50)
ACCEPT, RELEASE, REJECT, RENEW = (
    (one,) for one in (Type.ACCEPT, Type.RELEASE, Type.REJECT, Type.RENEW)
)


def acquire(one: Deliveries, member: str, until: int, most: int, now_ms: int) -> list[Acquired]:
    """From a log that has one batch for each record, up to offset `until`."""
    read = [Span(offset, offset) for offset in range(until + 1)]
    return one.acquire(AcquireRequest(member, most, is_strict=True), read, RULES, now_ms)


def test_each_record_is_with_one_member() -> None:
    one = Deliveries(5)
    assert one.next_offset(RULES) == 5
    assert acquire(one, "a", 20, 4, 0) == [Acquired(5, 8, 1)]
    assert acquire(one, "b", 10, 100, 0) == [Acquired(9, 10, 1)]
    assert one.next_offset(RULES) == 11


def test_the_group_goes_on_behind_what_is_done_with() -> None:
    one = Deliveries(0)
    acquire(one, "a", 9, 10, 0)
    one.acknowledge("a", [Acknowledgement(4, 9, ACCEPT)], RULES, 0)
    assert (one.start, one.encode(RULES)) == (0, "v4.1 k6.1")
    one.acknowledge("a", [Acknowledgement(0, 3, (1, 3, 0, 1))], RULES, 0)
    assert (one.start, one.end, one.encode(RULES)) == (10, 10, "")


def test_what_is_given_back_comes_again_but_not_for_ever() -> None:
    one = Deliveries(0)
    for times in (1, 2, 3):
        assert acquire(one, "a", 0, 1, 0) == [Acquired(0, 0, times)]
        one.acknowledge("a", [Acknowledgement(0, 0, RELEASE)], RULES, 0)
    assert one.start == 1


def test_a_member_has_a_record_for_a_time() -> None:
    one = Deliveries(0)
    acquire(one, "a", 1, 2, 0)
    one.acknowledge("a", [Acknowledgement(1, 1, RENEW)], RULES, 60)
    assert one.next_deadline_ms == 100
    assert not one.expire(RULES, 99)
    assert one.expire(RULES, 100)
    assert acquire(one, "b", 5, 1, 100) == [Acquired(0, 0, 2)]
    with pytest.raises(KafkaError) as refusal:
        one.acknowledge("a", [Acknowledgement(0, 1, ACCEPT)], RULES, 100)
    assert refusal.value.code is ErrorCode.INVALID_RECORD_STATE
    one.acknowledge("a", [Acknowledgement(1, 1, ACCEPT)], RULES, 100)


def test_a_record_that_ends_every_member_is_archived_without_its_neighbours() -> None:
    one, rules, poison = Deliveries(0), Rules(), 5
    counts, accepted = [], []
    while one.start < 8:
        (given,) = one.acquire(AcquireRequest("a", 500), [Span(0, 7)], rules, 0)
        if given.first <= poison <= given.last:
            counts.append(given.times)
            assert one.release("a", rules, 0)
        else:
            one.acknowledge("a", [Acknowledgement(given.first, given.last, ACCEPT)], rules, 0)
            accepted += range(given.first, given.last + 1)
    assert counts == [1, 2, 3, 4, 5]
    assert accepted == [0, 1, 2, 3, 4, 6, 7]
    assert not one.release("a", rules, 0)


def test_acknowledgements_take_effect_together_or_not_at_all() -> None:
    one = Deliveries(0)
    acquire(one, "a", 0, 1, 0)
    acquire(one, "b", 1, 1, 0)
    with pytest.raises(KafkaError):
        one.acknowledge("a", [Acknowledgement(at, at, ACCEPT) for at in (0, 1)], RULES, 0)
    assert one.start == 0


def test_a_large_batch_is_delivered_whole_up_to_a_limit() -> None:
    demand = AcquireRequest("a", 10)
    assert Deliveries(0).acquire(demand, [Span(0, 999)], RULES, 0) == [Acquired(0, 999, 1)]
    huge = Deliveries(0).acquire(demand, [Span(0, 10**6)], RULES, 0)
    assert huge == [Acquired(0, 9 + MAX_OVERSHOOT, 1)]


def test_few_records_are_under_way() -> None:
    one = Deliveries(0)
    assert acquire(one, "a", 99, 99, 0) == [Acquired(0, 49, 1)]
    assert one.next_offset(RULES) is None
    one.acknowledge("a", [Acknowledgement(0, 9, ACCEPT)], RULES, 0)
    assert acquire(one, "a", 99, 99, 0) == [Acquired(50, 59, 1)]


def test_another_leader_goes_on() -> None:
    one = Deliveries(7)
    acquire(one, "a", 20, 10, 0)
    one.acknowledge("a", [Acknowledgement(9, 10, REJECT)], RULES, 0)
    other = Deliveries(one.start, one.encode(RULES))
    assert other.encode(RULES) == "v2.1 r2.1 v6.1"
    assert acquire(other, "b", 20, 3, 0) == [Acquired(7, 8, 2), Acquired(11, 11, 2)]
    with pytest.raises(ValueError, match="invalid delivery state"):
        Deliveries(0, "z1.1")


def test_the_log_may_begin_later() -> None:
    one = Deliveries(0)
    acquire(one, "a", 9, 5, 0)
    one.begin_at(3)
    assert one.start == 0, "the member may still reject these records"
    one.release("a", RULES, 0)
    one.begin_at(3)
    assert (one.start, one.encode(RULES)) == (3, "v2.1")
    one.begin_at(30)
    assert (one.start, one.end) == (30, 30)
    with pytest.raises(KafkaError, match="writes no dead letter"):
        one.acknowledge("a", [Acknowledgement(0, 0, REJECT)], Rules(dead_letter_topic="dlq"), 0)


PATIENT = RULES._replace(backoff=Backoff(1_000, 2, 9_000))


def process(one: Deliveries, types: tuple[Type], rules: Rules = PATIENT) -> int | None:
    """Acquires and acknowledges the next record, and returns its offset."""
    if (at := one.next_offset(rules)) is not None:
        one.acquire(AcquireRequest("a", 1), [Span(at, at)], rules, 0)
        one.acknowledge("a", [Acknowledgement(at, at, types)], rules, 0)
    return at


def test_any_number_of_records_pass_one_that_waits_and_the_state_stays_small() -> None:
    one = Deliveries(0)
    process(one, RELEASE)
    assert all(process(one, (ACCEPT, REJECT)[at % 2]) == at for at in range(1, 500))
    assert (one.encode(RULES), len(one._batches) < 6) == ("w1.1 r499.1", True)
    assert [one.end_delays(PATIENT, at_ms) for at_ms in (999, 1_000)] == [False, True]
    assert one.reach(AcquireRequest("a", 10), PATIENT) == 0, "finished records are not read"
    assert (process(one, ACCEPT), one.start) == (0, 500)


def test_as_many_records_wait_as_may_be_in_flight_until_the_back_off_is_removed() -> None:
    one = Deliveries(0)
    assert [process(one, RELEASE) for _ in range(51)] == [*range(50), None]
    assert one.end_delays(RULES, 1)
    assert one.next_offset(RULES) == 0


def test_a_redrive_survives_a_reload_and_holds_up_no_new_record() -> None:
    one = Deliveries(1 << 40, "v1.2 r1.3")
    for _ in range(2):
        one.redrive([5, 1 << 40, (1 << 40) + 1, 1 << 41], RULES)
    one = Deliveries(one.start, one.encode(RULES))
    assert one.acquire(AcquireRequest("b", 9), [Span(0, 9)], RULES, 0) == [Acquired(5, 5, 1)]
    assert [process(one, ACCEPT, RULES) for _ in range(3)] == [(1 << 40) + at for at in range(3)]


@pytest.mark.parametrize(("text", "reason"), [("j1.1", "being written"), ("v10050.1", "at most")])
def test_a_redrive_that_is_refused_changes_nothing(text: str, reason: str) -> None:
    one = Deliveries(9, text)
    with pytest.raises(KafkaError, match=reason):
        one.redrive([3, 9], RULES)
    assert (one.start, one.encode(RULES)) == (9, text)


class Records:
    """The same as a list of single records: member, deliveries and deadline of each."""

    def __init__(self) -> None:
        self.known: dict[int, tuple[str, int, int]] = {}
        self.done: set[int] = set()

    def _give_back(self, offset: int) -> None:
        _, times, _ = self.known[offset]
        self.known[offset] = ("", times, 0)
        if times >= RULES.max_deliveries:
            self._end(offset)

    def _end(self, offset: int) -> None:
        self.done.add(offset)
        del self.known[offset]

    def expire(self, now_ms: int) -> None:
        for offset, (member, _, until_ms) in tuple(self.known.items()):
            if member and until_ms <= now_ms:
                self._give_back(offset)

    def acquire(self, member: str, given: Acquired, now_ms: int) -> None:
        for offset in range(given.first, given.last + 1):
            held, before, _ = self.known.get(offset, ("", 0, 0))
            assert not held
            assert offset not in self.done
            assert given.times == before + 1
            self.known[offset] = (member, given.times, now_ms + RULES.lock_ms)

    def has(self, member: str, offsets: range) -> bool:
        return all(self.known.get(offset, ("",))[0] == member for offset in offsets)

    def acknowledge(self, offset: int, kind: Type, now_ms: int) -> None:
        member, times, _ = self.known[offset]
        if kind is Type.RENEW:
            self.known[offset] = (member, times, now_ms + RULES.lock_ms)
        elif kind is Type.RELEASE:
            self._give_back(offset)
        else:
            self._end(offset)


@pytest.mark.parametrize("seed", range(10))
def test_it_agrees_with_a_list_of_single_records(seed: int) -> None:
    chance = random.Random(seed)
    one, model, now_ms = Deliveries(0), Records(), 0
    for _ in range(400):
        now_ms += chance.randrange(20)
        model.expire(now_ms)
        one.expire(RULES, now_ms)
        member = chance.choice("abc")
        if chance.random() < 0.5:
            until = one.end + chance.randrange(10)
            for given in acquire(one, member, until, chance.randrange(1, 9), now_ms):
                model.acquire(member, given, now_ms)
        else:
            first = one.start + chance.randrange(20)
            offsets = range(first, first + chance.randrange(1, 5))
            kind = chance.choice((Type.ACCEPT, Type.RELEASE, Type.REJECT, Type.RENEW))
            if not model.has(member, offsets):
                with pytest.raises(KafkaError):
                    one.acknowledge(
                        member, [Acknowledgement(first, offsets[-1], (kind,))], RULES, now_ms
                    )
                continue
            one.acknowledge(member, [Acknowledgement(first, offsets[-1], (kind,))], RULES, now_ms)
            for offset in offsets:
                model.acknowledge(offset, kind, now_ms)
        assert one.start not in model.done
        assert {*range(one.start)} <= model.done
        assert Deliveries(one.start, one.encode(RULES)).encode(RULES) == one.encode(RULES)
