"""The memory limit of a cgroup, and the buffers that follow from it."""

import pytest

from quorate_broker.runtime.storage.memory import MemoryBudget, read_limit
from quorate_broker.shared.config import Settings

MIB = 1 << 20


@pytest.mark.parametrize(
    ("groups", "files", "limit"),
    [
        ("0::/", {"memory.max": "500"}, 500),
        ("0::/", {"memory.max": "max"}, 0),
        ("0::/a/b", {"a/b/memory.max": "max", "a/memory.max": "300", "memory.max": "400"}, 300),
        ("5:cpu:/x\n4:memory:/docker/1\n0::/", {"memory/memory.limit_in_bytes": "200"}, 200),
    ],
)
def test_the_lowest_limit_above_the_process_counts(tmp_path, groups, files, limit):
    assert read_limit(tmp_path) == 0
    texts = {f"sys/fs/cgroup/{name}": text for name, text in files.items()}
    for name, text in {"proc/self/cgroup": groups, **texts}.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert read_limit(tmp_path) == limit


@pytest.mark.parametrize(
    ("limit", "sizes"),
    [(0, (16, 64, 32, 3)), (64, (1, 4, 4, 1)), (256, (5, 20, 20, 2)), (608, (16, 64, 32, 3))],
)
def test_buffers_shrink_with_the_limit_unless_they_are_configured(limit, sizes):
    budget = MemoryBudget(limit * MIB)
    assert sizes == (
        budget.object_bytes(16 * MIB) / MIB,
        budget.reader_cache_bytes(Settings()) / MIB,
        budget.log_cache_bytes(Settings()) / MIB,
        budget.downloads(3),
    )
    assert budget.log_cache_bytes(Settings(log_cache_bytes=50 * MIB)) == 50 * MIB


@pytest.mark.parametrize(
    ("limit", "other", "sizes"), [(0, 900, (64, 16)), (256, 0, (40, 16)), (256, 200, (8, 4))]
)
def test_a_slow_follower_gets_only_what_the_process_has_left(limit, other, sizes):
    budget = MemoryBudget(limit * MIB)
    found = budget.queue_bytes(other * MIB), budget.catch_up_bytes(other * MIB)
    assert tuple(size / MIB for size in found) == sizes
