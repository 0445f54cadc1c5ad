"""The size of each wave of leadership transfers."""

from quorate_broker.node.replicas.waves import Pace, Waves


def list_sizes(waiting, find_duration_ms):
    waves, sizes, now_ms, wave_ms = Waves(Pace(4, 0, 20_000), 16, 0), [], 0, 0
    while sum(sizes) < waiting:
        sizes.append(waves.begin(waiting - sum(sizes), wave_ms, now_ms))
        now_ms += (wave_ms := find_duration_ms(sizes[-1]))
    return sizes, now_ms


def test_short_waves_grow_to_their_usual_size():
    assert list_sizes(162, lambda _: 20)[0] == [*range(4, 17), 16, 16]


def test_the_size_is_halved_after_a_long_wave_down_to_the_smallest_size():
    assert list_sizes(71, lambda size: 10 * size)[0] == [*range(4, 12), 5, 6]
    assert set(list_sizes(100, lambda _: 300)[0]) == {4}


def test_long_waves_grow_only_to_end_in_time():
    sizes, took_ms = list_sizes(1_000, lambda size: 200 + 5 * size)
    assert 19_000 < took_ms < 21_000
    assert max(sizes) < 20


def test_no_lack_of_time_starts_all_transfers_at_once():
    assert max(list_sizes(10_000, lambda _: 1_000)[0]) == 128
