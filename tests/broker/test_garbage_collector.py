"""When a broker collects its reference cycles."""

import gc
import weakref

from quorate_broker import garbage_collector


class Cycle:
    def __init__(self):
        self.me = self


def test_cycles_survive_a_hold_and_are_collected_at_its_end():
    before = gc.get_threshold()
    try:
        garbage_collector.hold(True)
        gc.collect(0)
        cycles = [weakref.ref(Cycle()) for _ in range(2 * garbage_collector.NEW_OBJECTS)]
        assert cycles[0]() is not None
        garbage_collector.hold(False)
        assert not any(one() for one in cycles)
    finally:
        gc.set_threshold(*before)
