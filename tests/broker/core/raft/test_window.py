"""The window that the groups of a broker share while their followers catch up."""

from quorate_broker.core.raft.window import TURN_BYTES, WINDOW_BYTES, SendWindow


def fill(woken: list[str]) -> SendWindow:
    """Returns a window that the group `a` has filled, while `b` and `c` wait."""
    window = SendWindow(woken.append)
    window.report(2, "a", WINDOW_BYTES)
    for group in "bc":
        assert not window.may_catch_up(2, group)
        window.report(2, group, 0, is_waiting=True)
    return window


def test_groups_take_turns_and_other_brokers_are_not_affected() -> None:
    woken: list[str] = []
    window = fill(woken)
    assert window.may_catch_up(3, "b")
    window.report(2, "a", WINDOW_BYTES - TURN_BYTES)
    assert woken == ["b"]
    assert not window.may_catch_up(2, "a"), "it has to queue behind the others"
    assert [window.may_catch_up(2, "b") for _ in range(2)] == [True, False]
    window.report(2, "b", TURN_BYTES, is_waiting=True)
    assert woken == ["b"]
    window.report(2, "a", 0)
    assert woken == ["b", "c", "b"]


def test_a_group_that_is_no_longer_led_passes_on_its_share_and_its_turn() -> None:
    woken: list[str] = []
    window = fill(woken)
    window.release("b")
    window.release("a")
    assert woken == ["c"]


def test_a_follower_that_commits_depend_on_has_a_limited_reserve() -> None:
    window = fill([])
    assert window.has_reserve(2)
    window.report(2, "b", WINDOW_BYTES)
    assert not window.has_reserve(2)


def test_a_smaller_window_holds_less_and_still_gives_each_group_its_turn() -> None:
    woken: list[str] = []
    window = SendWindow(woken.append)
    window.report(2, "a", 8 * TURN_BYTES)
    window.limit_bytes = 4 * TURN_BYTES
    assert not window.may_catch_up(2, "b")
    assert not window.has_reserve(2)
    window.report(2, "b", 0, is_waiting=True)
    window.report(2, "a", 3 * TURN_BYTES)
    assert woken == ["b"]
