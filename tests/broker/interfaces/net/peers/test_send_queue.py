"""The order in which appends leave, their pieces, and the sizes that suit a link."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate_broker.core.raft.window import Pressure
from quorate_broker.interfaces.net.peers import pace, pieces, rpc
from quorate_broker.interfaces.net.peers.pace import LinkMeter, Pace
from quorate_broker.interfaces.net.peers.rpc import FrameReader, Kind
from quorate_broker.interfaces.net.peers.send_queue import CATCH_UP_TURNS, SendQueue
from quorate_broker.shared.portability import TcpProgress

PIECE = 1_000


class Link:
    """A queue, and the reader at the other end. A frame's head is its group."""

    def __init__(self, may_cut: bool = True) -> None:
        self.queue, self.reader = SendQueue(rpc.encode_piece), FrameReader()
        self.queue.pace = Pace(PIECE, 10 * PIECE, 100 * PIECE, may_cut)

    def add(self, group: str, content: bytes, is_catch_up: bool = False) -> None:
        self.queue.add(group, is_catch_up, rpc.encode(Kind.RAFT, 0, group.encode(), [content]))

    def feed(self, data: bytes) -> list[tuple[str, bytes]]:
        self.reader.buffer()[: len(data)] = data
        return [
            (bytes(one.head).decode(), bytes(one.bulk)) for one in self.reader.filled(len(data))
        ]

    def carry(self, turns: int) -> list[tuple[str, bytes]]:
        return [one for _ in range(turns) for one in self.feed(b"".join(self.queue.take()))]


FRAMES = st.tuples(
    st.sampled_from(["a-0", "a-1", "b-0"]),
    st.integers(0, 5 * PIECE),
    st.booleans(),
    st.integers(0, 2),
)


@settings(max_examples=100, derandomize=True)
@given(st.lists(FRAMES, max_size=20), st.booleans())
def test_every_frame_arrives_once_and_in_the_order_of_its_group(frames, may_cut):
    link, sent, arrived = Link(may_cut), [], []
    for number, (group, size, is_catch_up, turns) in enumerate(frames):
        sent.append((group, bytes([number]) * size))
        link.add(*sent[-1], is_catch_up)
        arrived += link.carry(turns)
    arrived += link.carry(6 * len(frames))
    assert sorted(arrived, key=lambda one: one[0]) == sorted(sent, key=lambda one: one[0])
    assert (link.queue.size, link.queue.is_over_budget) == (0, False)


def test_a_quiet_topic_overtakes_the_partitions_of_many_busy_ones():
    link = Link()
    for number in range(100):
        link.add(f"busy{number % 10}-{number}", bytes(50 * PIECE))
    assert link.carry(30) == []
    link.add("quiet-0", b"!")
    assert link.carry(1) == [("quiet-0", b"!")]


def test_new_entries_go_first_but_catch_up_does_not_starve():
    link = Link()
    for _ in range(100):
        link.add("t-0", bytes(PIECE - 24), is_catch_up=True)
        link.add("t-1", bytes(PIECE - 24))
    groups = [group for group, _ in link.carry(10 * CATCH_UP_TURNS)]
    assert (groups.count("t-0"), len(groups)) == (10, 10 * CATCH_UP_TURNS)


def test_only_the_topics_that_fill_the_budget_are_under_pressure():
    link = Link()
    link.add("old-0", bytes(200 * PIECE), is_catch_up=True)
    link.add("quiet-0", b"!")
    for size, expected in ((5, Pressure.NONE), (10, Pressure.BACKLOG), (90, Pressure.FULL)):
        link.add("busy-0", bytes(size * PIECE))
        found = [link.queue.find_pressure(group) for group in ("busy-7", "quiet-0", "old-0")]
        assert found == [expected, Pressure.NONE, Pressure.NONE]


def test_a_link_that_is_not_measured_yet_carries_whole_frames():
    link = Link(may_cut=False)
    link.add("t-0", bytes(5 * PIECE))
    assert rpc.parse(memoryview(b"".join(link.queue.take()))).kind is Kind.RAFT


def test_another_reader_can_continue_between_two_pieces():
    link = Link()
    link.add("t-0", b"x" * 3 * PIECE)
    assert link.carry(2) == []
    unread, link.reader = link.reader.copy_unread(), FrameReader()
    assert link.feed(unread) + link.carry(2) == [("t-0", b"x" * 3 * PIECE)]


@pytest.mark.parametrize("piece", [b"", b"\xff" * 9, b"\0\0\0\1ab", b"\0\0\0\1a"])
def test_pieces_that_form_no_frame_are_refused(piece):
    with pytest.raises(rpc.FrameError):
        Link().feed(b"".join(rpc.encode_piece(1, [piece])))


def test_the_number_of_unfinished_frames_is_limited(monkeypatch):
    monkeypatch.setattr(pieces, "MAX_UNFINISHED", 2)
    stream = [part for key in range(3) for part in rpc.encode_piece(key, [b"\0\0\1\0"])]
    with pytest.raises(rpc.FrameError, match="3 unfinished frames"):
        Link().feed(b"".join(stream))


def carry_for_a_while(bytes_per_s: int, estimate: int) -> Pace:
    meter = LinkMeter()
    samples = ((TcpProgress(estimate, bytes_per_s * ms // 1000), ms) for ms in range(0, 5_000, 100))
    return [meter.choose_pace(progress, ms) for progress, ms in samples][-1]


def test_the_sizes_follow_the_speed_of_the_link():
    slow, fast = carry_for_a_while(10**6, 10**6), carry_for_a_while(10**9, 10**9)
    assert (slow.piece_bytes, slow.kernel_bytes) == (pace.MIN_PIECE_BYTES, 32 << 10)
    assert 900_000 < slow.budget_bytes < 1_100_000
    assert fast == Pace(8 << 20, pace.MAX_BUDGET_BYTES, 64 << 20, True, 8 << 20)


def test_an_idle_link_may_have_become_slow_without_the_kernel_knowing():
    assert carry_for_a_while(0, 10**9) == Pace(may_cut=True)


def test_the_queue_of_a_fast_link_fits_into_the_memory():
    fast = carry_for_a_while(10**9, 10**9)
    assert fast.fit(pace.MAX_LIMIT_BYTES) == fast
    assert fast.fit(9 << 20) == fast._replace(budget_bytes=2 << 20, limit_bytes=8 << 20)
