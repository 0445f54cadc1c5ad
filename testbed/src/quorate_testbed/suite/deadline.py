"""The times at which a run with a deadline winds down. `.ci/run` sets the deadline.

No part starts after the deadline. Parts that are running get time to finish, but not without limit,
because a part that starts at the last moment on a slow machine could otherwise take an hour.
"""

import math
from dataclasses import dataclass
from typing import Self

FINISH_PART_S = 20 * 60
FINISH_TEST_S = 5 * 60
CLEAN_UP_S = 30
"""The time in which an interrupted test removes its mounts and networks, before it is killed."""
SLICE_S = 6 * 60
"""For how long a slice of the long tests starts tests. A CI run should stay below an hour."""


@dataclass(frozen=True, slots=True)
class Deadline:
    """Three Unix times."""

    last_part_s: float
    """No part starts from this time on."""
    last_test_s: float
    """From this time on, a part ends after its current test."""
    end_s: float
    """The parts that still run at this time are interrupted."""

    @classmethod
    def at(cls, last_part_s: float) -> Self:
        last_test_s = last_part_s + FINISH_PART_S
        return cls(last_part_s, last_test_s, last_test_s + FINISH_TEST_S)

    def for_slice(self, now_s: float) -> Self:
        """Returns the times of a slice of the long tests. It ends no later than this run."""
        last_test_s = min(now_s + SLICE_S, self.last_test_s)
        return type(self)(last_test_s, last_test_s, last_test_s + FINISH_TEST_S)


NEVER = Deadline.at(math.inf)
