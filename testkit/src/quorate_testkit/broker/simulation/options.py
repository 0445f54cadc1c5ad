"""The random options of a seed: each run has its own sizes, delays and fault rates (swarm testing).

Disabling some faults lets a run get further with the others; many seeds together cover all faults.
"""

from __future__ import annotations

import random
from dataclasses import dataclass, fields, replace


@dataclass(frozen=True, slots=True)
class Options:
    """Times are in microseconds unless named otherwise; rates are probabilities per event."""

    nodes: int
    """The number of nodes that found the group."""
    spares: int
    """The number of additional nodes that may join the group later."""
    clients: int
    idempotent: float
    depth: int
    record_bytes: int
    think_us: int
    lulls: float
    """Probability that a producer pauses for seconds, so that groups quiesce."""
    zombies: float
    """Probability that an idempotent producer restarts between two batches."""

    delay_low_us: int
    delay_high_us: int
    loss: float
    duplicate: float
    reset: float

    sync_low_us: int
    sync_high_us: int
    slow_sync: float
    """Probability that a sync takes a second."""
    sync_error: float
    disk_error: float
    """Probability that any operation fails with EIO."""
    misread: float
    """Probability that a read returns one wrong byte, once."""
    hole: float
    """Probability that a write interrupted by a power cut keeps a random subset of its sectors."""
    drift: int
    """Maximum deviation of the monotonic clocks in parts per million."""

    fault_every_us: int
    """Mean time between two of the faults below."""
    crash: int
    kill: int
    stop: int
    pause: int
    crash_all: int
    partition: int
    one_way: int
    bridge: int
    clog: int
    transfer: int
    rot: int
    slow_disk: int
    full_disk: int
    clock_jump: int
    change: int
    cancel: int
    wipe: int
    trim: int
    no_room: int
    scrub: int
    """Weights of the faults."""

    append_bytes: int
    inflight: int
    segment_bytes: int
    cache_bytes: int
    checkpoint_ms: int
    eager_commit: bool

    chaos_us: int
    dies_at_rest: bool
    """Whether the quiesced leader finally loses power, which only gossip can reveal."""
    recreated: float = 0.0
    """Probability of a producer that is unknown to the partition and starts above sequence 0."""
    loses_majority: bool = False
    """Whether a majority of the disks is lost at the end, and a survivor continues."""
    short: float = 0.0
    """Probability that a batch is rejected for too few in-sync replicas before it is proposed."""
    reads_followers: bool = False
    """Whether consumers also read from the loans of followers."""
    flush_ms: int = -1
    """Unless this is negative, most processes cache writes for this many milliseconds."""
    lends: bool = False
    """Whether most processes lend the ends of their logs to the native data path."""
    journals: bool = False
    """Whether the native data path syncs short writes in the append journal."""
    link_bytes_per_s: int = 0
    """The rate of each link while there are faults, or 0 for no limit."""

    def describe(self) -> str:
        """Returns all options in one line, since a code change can alter what a seed draws."""
        return " ".join(f"{field.name}={getattr(self, field.name)}" for field in fields(self))


def draw(dice: random.Random, younger: random.Random) -> Options:
    """Draws the options of a run. Newer options are drawn from `younger`, so that older seeds keep
    their meaning where the new options are off."""
    delay_low = dice.choice((100, 500, 2_000))
    delay_high = delay_low * dice.choice((2, 10, 50))
    is_far = delay_high >= 25_000  # one small append per round trip would be slower than the load
    sync_low = dice.choice((100, 1_000))

    def weight() -> int:
        return dice.choice((0, 0, 1, 2, 4))

    options = Options(
        nodes=dice.choice((1, 3, 3, 3, 3, 3, 3, 5, 5)),
        spares=dice.choice((0, 1, 2)),
        clients=dice.randint(1, 3),
        idempotent=dice.choice((0.0, 0.7, 1.0)),
        depth=dice.randint(1, 5),
        record_bytes=dice.choice((1, 60, 400, 3_000)),
        think_us=dice.choice((10_000, 30_000, 60_000)),
        lulls=dice.choice((0.0, 0.0, 0.1)),
        zombies=dice.choice((0.0, 0.0, 0.02)),
        delay_low_us=delay_low,
        delay_high_us=delay_high,
        loss=dice.choice((0.0, 0.0, 0.01, 0.1)),
        duplicate=dice.choice((0.0, 0.0, 0.02, 0.2)),
        reset=dice.choice((0.0, 0.001, 0.01)),
        sync_low_us=sync_low,
        sync_high_us=sync_low * dice.choice((2, 10, 50)),
        slow_sync=dice.choice((0.0, 0.0, 0.005)),
        sync_error=dice.choice((0.0, 0.0, 0.002)),
        disk_error=dice.choice((0.0, 0.0, 0.0, 0.001)),
        misread=dice.choice((0.0, 0.0, 0.01, 0.1)),
        hole=dice.choice((0.0, 1.0, 1.0)),
        drift=dice.choice((0, 200, 10_000)),
        fault_every_us=dice.choice((200_000, 500_000, 1_000_000)),
        crash=dice.choice((0, 1, 4, 20)),
        kill=weight(),
        stop=weight(),
        pause=weight(),
        crash_all=dice.choice((0, 0, 0, 1)),
        partition=weight(),
        one_way=weight(),
        bridge=dice.choice((0, 0, 1)),
        clog=dice.choice((0, 1, 2)),
        transfer=weight(),
        rot=dice.choice((0, 0, 0, 1)),
        slow_disk=dice.choice((0, 0, 1)),
        full_disk=dice.choice((0, 0, 1)),
        clock_jump=dice.choice((0, 0, 1)),
        change=dice.choice((0, 0, 1, 3)),
        cancel=dice.choice((0, 1)),
        wipe=dice.choice((0, 0, 1)),
        trim=dice.choice((0, 0, 2, 6)),
        no_room=dice.choice((0, 0, 1)),
        scrub=younger.choice((0, 0, 0, 1)),
        append_bytes=dice.choice((1, 500, 4_000, 1 << 20)),
        inflight=dice.choice((4, 16, 64) if is_far else (1, 4, 64)),
        segment_bytes=dice.choice((1_000, 4_000, 1 << 20)),
        cache_bytes=dice.choice((200, 2_000, 1 << 20)),
        checkpoint_ms=dice.choice((50, 200, 1_000)),
        eager_commit=dice.random() < 0.3,
        chaos_us=dice.choice((4_000_000, 6_000_000, 8_000_000)),
        dies_at_rest=younger.random() < 0.2,
    )
    return _add_younger(options, younger)


def _add_younger(options: Options, younger: random.Random) -> Options:
    has_two = younger.random() < 0.1
    options = replace(
        options,
        recreated=younger.choice((0.0, 0.05, 0.3)),
        short=younger.choice((0.0, 0.0, 0.02, 0.2)),
    )
    options = replace(options, loses_majority=younger.random() < 0.2)
    if younger.random() < 0.25:  # about as much as the clients write, or less
        rate = 3_000 + options.record_bytes * younger.choice((5, 20, 100))
        options = replace(options, link_bytes_per_s=rate)
    if has_two:  # neither voter can lead alone, so corruption is the main risk
        return replace(options, nodes=2, rot=4, scrub=2, segment_bytes=1_000)
    return options
