"""A disk that is full at any single step of a start: the broker starts, and loses nothing."""

from __future__ import annotations

import copy
import errno
import random

from quorate_testkit.broker import sabotage
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import (
    DATA,
    SingleNode,
    consume,
    produce,
    running_node,
)

CHANGING = {"open", *sabotage.OPERATIONS} - {"lock"}
FATAL = "sync raft/state.log"
"""The journal of votes has its space before it is synced, and a failed sync stops the broker."""


class Full:
    """Says "no space" at the first step of one kind; notes all that there are."""

    def __init__(self, disk: SimDisk, step: str = "") -> None:
        self._disk = disk
        self.seen: dict[str, None] = {}
        self._step = step

    def __call__(self, operation: str, path: str) -> int | None:
        if operation not in CHANGING or (operation == "open" and self._disk.exists(path)):
            return None
        step = f"{operation} {sabotage.kind_of(path, DATA)}"
        is_first = step not in self.seen
        self.seen[step] = None
        return errno.ENOSPC if is_first and step == self._step else None


async def killed() -> SimDisk:
    """The disk of a broker that was killed, with records behind its last checkpoint."""
    disk = SimDisk(random.Random(1), capacity=100 << 20)
    async with running_node(disk) as single:
        _, partition = await single.topic("t", retention_ms="-1")
        await produce(partition, (b"k", b"before"))
        left = copy.deepcopy(disk)
    left.release_handles()
    return left


async def read(single: SingleNode) -> list[bytes | None]:
    topic = single.node.context.image.topics["t"]
    await single.until(lambda: single.parts.replica_manager.get(topic.id, 0))
    partition = single.parts.replica_manager.get(topic.id, 0)
    assert partition is not None
    await single.until(lambda: partition.is_leader)
    return consume(partition)


def test_no_step_of_a_start_needs_space_that_is_not_there() -> None:
    async def start(left: SimDisk, step: str = "") -> Full:
        disk = copy.deepcopy(left)
        disk.fault = full = Full(disk, step)
        async with running_node(disk) as single:
            assert await read(single) == [b"before"]
        return full

    async def main() -> None:
        left = await killed()
        every = await start(left)
        assert len(every.seen) > 15
        del every.seen[FATAL]
        for step in every.seen:
            try:
                await start(left, step)
            except BaseException as error:
                error.add_note(f"the disk was full at: {step}")
                raise

    virtual_time.run(main())
