"""The manual's memory budget has the sizes that a broker uses."""

import pytest

from quorate_broker.runtime.storage.memory import MemoryBudget
from quorate_testbed import paths

MIB = 1 << 20
THREADS = 2
ROWS = {
    "Responses that clients have not read": MemoryBudget.response_bytes,
    "Requests, including their records": MemoryBudget.request_bytes,
    "The queue to a slow follower": MemoryBudget.queue_bytes,
    "Each of four kinds of native buffers": lambda one: THREADS * one.native_buffer_bytes(THREADS),
}


@pytest.mark.parametrize("row", ROWS)
def test_a_row_of_buffers_has_the_largest_size_for_each_limit(row):
    lines = (paths.REPOSITORY / "docs/reference/sizing.md").read_text().splitlines()
    (line,) = (one for one in lines if one.startswith(f"| {row}"))
    shown = [int(cell.removeprefix(" Up to").split()[0]) for cell in line.split("|")[2:-1]]
    assert shown == [ROWS[row](MemoryBudget(limit * MIB)) // MIB for limit in (256, 1024, 0)]
