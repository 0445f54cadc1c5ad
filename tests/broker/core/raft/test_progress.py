"""What a leader may send to one follower."""

import pytest

from quorate_broker.core.raft.progress import Mode, PackedSnapshot, Progress
from quorate_broker.core.raft.settings import RaftSettings

SETTINGS = RaftSettings(inflight_messages=3, inflight_bytes=1_000)


def replicating(received: int = 9) -> Progress:
    progress = Progress(received, 0)
    progress.record_reply(received, received, received, 0)
    progress.start_replicating()
    return progress


def test_a_probe_waits_for_its_answer() -> None:
    progress = Progress(9, 0)
    assert progress.may_send(SETTINGS)
    progress.record_sent(12, 100, 0)
    assert not progress.may_send(SETTINGS)
    assert progress.next == 10


def test_an_unanswered_probe_is_repeated_without_its_entries() -> None:
    progress = Progress(9, 0)
    progress.record_sent(12, 100, 0)
    progress.allow_probe(150, 149)
    assert not progress.may_send(SETTINGS)
    progress.allow_probe(150, 150)
    assert progress.may_send(SETTINGS)
    assert progress.asks_first


def test_the_entries_of_a_probe_stay_in_flight_if_an_earlier_reply_ends_the_probing() -> None:
    progress = Progress(9, 0)
    progress.record_sent(12, 100, 0)
    progress.record_reply(9, 9, 12, 1)
    progress.start_replicating()
    assert (progress.next, progress.outstanding_bytes) == (13, 100)


def test_the_window_is_bounded_in_messages() -> None:
    progress = replicating()
    for last_index in (10, 11, 12):
        assert progress.may_send(SETTINGS)
        progress.record_sent(last_index, 1, 0)
    assert not progress.may_send(SETTINGS)
    progress.record_reply(12, 10, 12, 1)
    assert progress.may_send(SETTINGS)


def test_the_window_is_bounded_in_bytes() -> None:
    progress = replicating()
    progress.record_sent(10, 1_000, 0)
    assert not progress.may_send(SETTINGS)
    progress.record_reply(10, 10, 10, 1)
    assert progress.may_send(SETTINGS)
    assert progress.inflight_bytes == 0


def test_entries_count_in_the_window_until_they_are_on_disk() -> None:
    progress = replicating()
    for last_index in (10, 11, 12):
        progress.record_sent(last_index, 1, 0)
    progress.record_reply(received=12, match=9, last_index=12, now_ms=1)
    assert not progress.may_send(SETTINGS)


def test_a_late_acknowledgement_neither_sends_again_nor_fills_the_window_for_ever() -> None:
    # Found by a seed: the window held what was acknowledged already, and the follower starved.
    progress = replicating(received=5)
    progress.record_sent(6, 1, 0)
    progress.record_reply(10, 10, 12, 1)  # acknowledged in an earlier life of the connection
    assert progress.next == 11
    assert not progress.inflight
    progress.inflight.append((10, 1))
    progress.record_reply(10, 10, 12, 2)
    assert not progress.inflight


def test_a_follower_that_received_nothing_for_long_is_overdue() -> None:
    progress = replicating()
    progress.record_sent(10, 1, 1_000)
    assert not progress.is_overdue(500, 1_499)
    assert progress.is_overdue(500, 1_500)


def test_a_follower_that_makes_progress_is_not_overdue() -> None:
    progress = replicating()
    progress.record_sent(10, 1, 1_000)
    progress.record_sent(11, 1, 1_000)
    progress.record_reply(10, 9, 11, 1_400)
    assert not progress.is_overdue(500, 1_600)


def test_probing_takes_what_was_in_flight_for_lost() -> None:
    progress = replicating()
    progress.record_sent(10, 300, 0)
    progress.start_probing(10)
    assert (progress.mode, progress.next, progress.inflight_bytes) == (Mode.PROBE, 10, 0)


def test_what_was_acknowledged_is_never_probed() -> None:
    progress = replicating(received=9)
    with pytest.raises(AssertionError, match="acknowledged"):
        progress.start_probing(9)


def test_caught_up_means_having_had_all_that_the_leader_had_at_some_time() -> None:
    progress = Progress(9, 0)
    progress.record_reply(9, 9, 20, 100)  # the mark of the beginning is reached; the next one is 20
    assert progress.caught_up_ms == 0
    progress.record_reply(19, 19, 30, 200)
    assert progress.caught_up_ms == 0
    progress.record_reply(25, 25, 40, 300)
    assert progress.caught_up_ms == 100
    progress.record_reply(40, 40, 40, 400)
    assert progress.caught_up_ms == 400


def test_one_chunk_of_a_snapshot_is_in_flight_at_a_time() -> None:
    progress = replicating()
    progress.start_snapshot(PackedSnapshot(4, 1, b"content", 7))
    assert progress.may_send(SETTINGS)
    progress.probe_sent_ms = 100
    assert not progress.may_send(SETTINGS)
    progress.allow_probe(500, 599)
    assert not progress.may_send(SETTINGS)
    progress.allow_probe(500, 600)
    assert progress.may_send(SETTINGS)


def test_progress_is_reset_when_a_follower_has_lost_its_log() -> None:
    progress = replicating()
    progress.update_nonce(77, last_index=20)
    assert (progress.mode, progress.match, progress.received) == (Mode.PROBE, -1, -1)
    progress.record_reply(12, 12, 20, 5)
    progress.update_nonce(77, last_index=20)
    assert progress.match == 12, "one nonce, once"
    progress.update_nonce(0, last_index=20)
    assert progress.match == 12, "it is whole, with what it has"


def test_a_new_follower_is_not_caught_up_at_first() -> None:
    progress = Progress(9, 1_000, is_new=True)
    assert progress.caught_up_ms < 0
    progress.record_reply(9, 9, 9, 1_200)
    assert progress.caught_up_ms == 1_200


def test_a_full_disk_gets_one_batch_now_and_then_and_more_while_it_takes_them() -> None:
    progress = replicating(received=9)
    progress.record_sent(30, 900, 0)
    progress.pause_while_full(100)
    assert (progress.mode, progress.next, progress.full) == (Mode.PROBE, 10, True)
    assert not progress.may_send(SETTINGS)
    progress.allow_probe(500, 600)
    assert progress.may_send(SETTINGS)
    progress.record_sent(10, 50, 600)
    progress.record_reply(10, 9, 30, 610)
    progress.pause_while_full(610)
    assert progress.may_send(SETTINGS), "it took the batch: the next one"
