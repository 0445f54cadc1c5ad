"""Which segments go when the disk runs short: by a table, and by each rule on random logs."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from quorate_broker.runtime.maintenance import oldest_segments
from quorate_broker.runtime.maintenance.oldest_segments import LocalLog, SealedSegment

KINDS = ("delete", "delete", "delete", "compact", "compact,delete", "")


def log(
    group: str,
    *newest_ms: int,
    read: int | None = None,
    internal: bool = False,
    policy: str = "delete",
) -> LocalLog:
    """Segments of ten records and ten bytes, with the time of the newest record of each."""
    segments = tuple(SealedSegment(10 * n, 10, at) for n, at in enumerate(newest_ms, 1))
    return LocalLog(group, internal, policy, read, segments)


@pytest.mark.parametrize(
    ("logs", "wanted_bytes", "starts"),
    [
        ([log("a", 1, 2, 3)], 0, {}),
        ([log("a", 1, 2, 3)], 1, {"a": 10}),
        ([log("a", 1, 2, 3)], 11, {"a": 20}),
        ([log("a", 1, 2, 3)], 1_000, {"a": 30}),
        ([log("a", 1, 4), log("b", 2, 3)], 30, {"a": 10, "b": 20}),
        ([log("a", 1, internal=True), log("b", 2)], 1_000, {"b": 10}),
        ([log("a", 1, policy="compact"), log("b", 2)], 1_000, {"b": 10}),
        ([log("a", 1, policy="delete,compact"), log("b", 2)], 1_000, {"b": 10}),
        ([log("a", 1, policy=""), log("b", 2)], 1_000, {"b": 10}),
        ([log("a", 1, 2, read=0), log("b", 8, 9)], 20, {"b": 20}),
        ([log("a", 1, 2, read=0), log("b", 8, 9)], 30, {"b": 20, "a": 10}),
        ([log("a", 1, 2, 3, read=10), log("b", 8)], 20, {"a": 10, "b": 10}),
        ([log("a", 1, 2, 3, read=19), log("b", 8)], 20, {"a": 10, "b": 10}),
        ([log("a", 1, 2, 3, read=20), log("b", 8)], 20, {"a": 20}),
        ([log("a", 9, 1), log("b", 5)], 10, {"b": 10}),
    ],
    ids=[
        "enough is free",
        "whole segments go",
        "more of them",
        "all sealed ones",
        "the oldest of all topics",
        "no internal topic",
        "no compacted topic",
        "nor one that is compacted, too",
        "nor one from which nothing is deleted",
        "what a group has not read stays",
        "until nothing else is left",
        "what it has read goes",
        "a segment is read when its last record is",
        "then it is as any other",
        "a segment behind a newer one is no older",
    ],
)
def test_what_goes(logs: list[LocalLog], wanted_bytes: int, starts: dict[str, int]) -> None:
    assert oldest_segments.choose(logs, wanted_bytes) == starts


def draw(dice: random.Random) -> list[LocalLog]:
    """Logs of any kind, whose records' times are mostly in order."""
    logs = []
    for number in range(dice.randint(1, 8)):
        offset, at_ms, segments = dice.randint(0, 50), dice.randint(1, 100), []
        for _ in range(dice.randint(0, 8)):
            offset += dice.randint(1, 50)
            at_ms += dice.randint(-2, 30)
            segments.append(SealedSegment(offset, dice.randint(1, 1_000), max(0, at_ms)))
        read = dice.choice((None, dice.randint(0, 300)))
        internal, policy = dice.random() < 0.2, dice.choice(KINDS)
        logs.append(LocalLog(f"g{number}", internal, policy, read, tuple(segments)))
    return logs


def split(logs: list[LocalLog], starts: dict[str, int]) -> tuple[list[SealedSegment], ...]:
    """Segments of living topics: gone and read, gone and unread, kept and read, kept and unread."""
    found: tuple[list[SealedSegment], ...] = ([], [], [], [])
    for one in logs:
        if one.is_internal or one.cleanup_policy != "delete":
            continue
        for segment in one.segments:
            is_kept = segment.end_offset > starts.get(one.group, 0)
            is_unread = one.read_offset is not None and segment.end_offset > one.read_offset
            found[2 * is_kept + is_unread].append(segment)
    return found


def check_rules(logs: list[LocalLog], wanted_bytes: int) -> None:
    starts = oldest_segments.choose(logs, wanted_bytes)
    by_group = {one.group: one for one in logs}
    for group, start in starts.items():
        gone = by_group[group]
        assert not gone.is_internal
        assert gone.cleanup_policy == "delete"
        assert start in [segment.end_offset for segment in gone.segments], "at a border"
    read, unread, kept_read, kept_unread = split(logs, starts)
    sizes = [segment.size_bytes for segment in (*read, *unread)]
    assert sum(sizes) >= wanted_bytes or not (kept_read or kept_unread), "enough, if there is"
    assert not starts or sum(sizes) - max(sizes) < wanted_bytes, "and no more"
    assert not (unread and kept_read), "what a group has not read goes last"


def check_age(logs: list[LocalLog], wanted_bytes: int) -> None:
    """Of what is read, and of what is not, nothing that stays is older than what goes."""
    starts = oldest_segments.choose(logs, wanted_bytes)
    gone_ms: dict[bool, list[int]] = {False: [0], True: [0]}
    kept_ms: dict[bool, list[int]] = {False: [1 << 60], True: [1 << 60]}
    for one in logs:
        if one.is_internal or one.cleanup_policy != "delete":
            continue
        for count, segment in enumerate(one.segments, 1):
            is_unread = one.read_offset is not None and segment.end_offset > one.read_offset
            is_gone = segment.end_offset <= starts.get(one.group, -1)
            age_ms = max(before.newest_ms for before in one.segments[:count])
            (gone_ms if is_gone else kept_ms)[is_unread].append(age_ms)
    assert all(max(gone_ms[kind]) <= min(kept_ms[kind]) for kind in (False, True))


@pytest.mark.parametrize("check", [check_rules, check_age])
def test_the_rules_hold_for_any_logs(check: Callable[[list[LocalLog], int], None]) -> None:
    for seed in range(1_000):
        dice = random.Random(seed)
        logs = draw(dice)
        try:
            check(logs, dice.choice((0, 1, dice.randint(1, 20_000))))
        except AssertionError as error:
            raise AssertionError(f"seed {seed}: {logs}") from error
