"""The pytest plugin of this repository: time limits, the selection of a part, and its durations.

    pytest --area unit --tier test --shard 1/2 --durations-file build/unit.tsv

A time limit does not count the time in which the test waited for a free core, so a busy machine
does not make a test fail as hung.
"""

import functools
import gc
import signal
import time
from collections.abc import Generator
from pathlib import Path
from types import FrameType
from typing import Any

import pytest

from quorate_testbed import paths
from quorate_testbed.suite import process_tree, slices, tiers
from quorate_testbed.suite.tiers import Tier

TEST_FILES = "test_*.py"
ALLOCATIONS_PER_COLLECTION = 50_000
"""The threshold of the garbage collector. Most objects of a test are freed before it is reached."""
FIRST_CHECK_SHARE = 0.5
"""No signal interrupts a test before it has used this share of its time limit."""
CHECK_EVERY_S = 1


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--area", choices=tiers.TIME_LIMITS_S, help="only the tests of this area")
    parser.addoption("--tier", type=Tier, default=Tier.TEST, help="with --area: only this tier")
    parser.addoption("--shard", default="1/1", help="with --area: only the N-th of M shares")
    parser.addoption("--durations-file", type=Path, help="write each test's wall and CPU time")
    parser.addoption("--turn", type=int, help="begin at the test that this number draws")
    parser.addoption("--stop-after", type=float, help="start no test after so many seconds")


def pytest_configure(config: pytest.Config) -> None:
    if (file := config.getoption("--durations-file")) is not None:
        config.pluginmanager.register(Recorder(config, file))


def file_of(path: Path) -> str:
    return str(path.resolve()).removeprefix(f"{paths.REPOSITORY}/")


def markers_of(item: pytest.Item) -> set[str]:
    return {marker.name for marker in item.iter_markers()}


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skips the files of other parts, and folders with only such files and their conftest.py."""
    if config.getoption("--area") is None:
        return None
    files = collection_path.rglob(TEST_FILES) if collection_path.is_dir() else [collection_path]
    is_needed = any(_may_be_in_part(one, config) for one in files if one.match(TEST_FILES))
    return None if is_needed else True


@functools.cache
def _may_be_in_part(path: Path, config: pytest.Config) -> bool:
    area, file, source = config.getoption("--area"), file_of(path), path.read_text(encoding="utf-8")
    tier, (shard, shards) = config.getoption("--tier"), _shard(config)
    is_in_shard = tiers.is_split_by_test(area, tier) or tiers.shard_of(file, area, shards) == shard
    return is_in_shard and tiers.may_contain(file, source, area, tier)


def _shard(config: pytest.Config) -> tuple[int, int]:
    shard, shards = map(int, config.getoption("--shard").split("/"))
    return shard, shards


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Excludes modules and tests from garbage collection, because they live until the end."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.freeze()
        gc.set_threshold(ALLOCATIONS_PER_COLLECTION)
        gc.enable()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    wanted = config.getoption("--area"), config.getoption("--tier")
    files = {path: file_of(path) for path in {item.path for item in items}}
    kept, others = list[pytest.Item](), list[pytest.Item]()
    for item in items:
        file, markers = files[item.path], markers_of(item)
        area, tier = tiers.area_of(file, markers), tiers.tier_of(file, markers)
        if "timeout" not in markers and config.getoption("timeout") is None:
            limit_s = tiers.LONG_TIME_LIMIT_S if tier is Tier.FULL else tiers.TIME_LIMITS_S[area]
            item.add_marker(pytest.mark.timeout(limit_s))
        (kept if wanted[0] is None or wanted == (area, tier) else others).append(item)
    if tiers.is_split_by_test(*wanted):
        shard, shards = _shard(config)
        others += [item for index, item in enumerate(kept) if index % shards != shard - 1]
        kept = kept[shard - 1 :: shards]
    if others:
        items[:] = kept
        config.hook.pytest_deselected(items=others)
    if (turn := config.getoption("--turn")) is not None:
        items[:] = slices.rotate(items, turn)


@pytest.hookimpl(wrapper=True)
def pytest_timeout_set_timer(settings: Any) -> Generator[None, object, object]:
    """Wraps pytest-timeout's handler, to extend the limit by the time spent waiting for a core."""
    result = yield
    fail = signal.getsignal(signal.SIGALRM)
    started_s, wait = time.monotonic(), process_tree.WaitForCore()

    def check(number: int, frame: FrameType | None) -> None:
        __tracebackhide__ = True
        used_s = time.monotonic() - started_s - wait.update_s()
        if used_s >= settings.timeout and callable(fail):
            signal.setitimer(signal.ITIMER_REAL, 0)
            fail(number, frame)

    if settings.method == "signal" and callable(fail):
        signal.signal(signal.SIGALRM, check)
        signal.setitimer(signal.ITIMER_REAL, settings.timeout * FIRST_CHECK_SHARE, CHECK_EVERY_S)
    return result


class Recorder:
    """Writes a line for each test that ends, and prints a failure as soon as it happens."""

    def __init__(self, config: pytest.Config, file: Path) -> None:
        self._config = config
        self._file = file
        self._outcome = "passed"
        self._started_s = time.monotonic()
        self._cpu_s = 0.0

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        head = f"wall_s\tcpu_s\toutcome\ttest (of {len(session.items)})\n"
        self._file.write_text(head, encoding="utf-8")
        self._cpu_s = process_tree.cpu_s()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self) -> None:
        self._outcome = "passed"

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        started_s, cpu_s = time.monotonic(), self._cpu_s
        result = yield
        self._cpu_s = process_tree.cpu_s()
        wall_s, cpu_s = time.monotonic() - started_s, max(0, self._cpu_s - cpu_s)
        with self._file.open("a", encoding="utf-8") as file:
            file.write(f"{wall_s:.2f}\t{cpu_s:.2f}\t{self._outcome}\t{item.nodeid}\n")
        limit_s = self._config.getoption("--stop-after")
        is_late = limit_s is not None and time.monotonic() - self._started_s > limit_s
        if is_late and item is not item.session.items[-1]:
            pytest.exit("the time is up", returncode=int(item.session.testsfailed > 0))
        return result

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if not report.failed:
            return
        self._outcome = "failed"
        terminal = self._config.pluginmanager.get_plugin("terminalreporter")
        assert terminal is not None
        terminal.write(f"\nFAILED {report.nodeid}\n{report.longreprtext}\n", flush=True)
