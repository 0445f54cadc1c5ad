"""The random options of a seed of whole brokers. See `simulation.options` for the approach."""

from __future__ import annotations

import random
from dataclasses import dataclass, fields, replace

HARMS = ("old copy", "newest batch", "earlier batch", "vanished batch", "newest journal block")


@dataclass(frozen=True, slots=True)
class Options:
    """Times are in microseconds unless named otherwise; rates are probabilities per event."""

    nodes: int
    joins: bool
    """Whether one more broker joins later."""
    producers: int
    consumers: int
    partitions: int
    record_bytes: int
    think_us: int

    delay_low_us: int
    delay_high_us: int
    reset: float
    """Probability that sent data breaks its connection."""

    work_low_us: int
    work_high_us: int
    disk_error: float
    misread: float
    """Probability of a wrong byte in a segment read, on the machine that may be corrupted."""
    drift: int
    older: float
    """Probability that a machine starts with the previous version."""

    segment_bytes: int
    retention_bytes: int
    compacted: bool
    """Whether producers also write to a compacted topic."""
    scrub_ms: int

    fault_every_us: int
    crash: int
    kill: int
    stop: int
    pause: int
    crash_all: int
    partition: int
    one_way: int
    bridge: int
    cut_connections: int
    cut_clients: int
    slow_disk: int
    full_disk: int
    clock_jump: int
    admin: int
    trim: int
    wipe: int
    old_disk: int
    restore: int
    rot: int
    upgrade: int
    downgrade: int

    chaos_us: int
    recreate: int = 0
    """Weight of deleting and recreating a topic while a producer writes to it."""
    transactional: int = 0
    """The number of producers that write in transactions."""
    short_disk: int = 0
    """Weight of almost filling a disk, so that the oldest records are deleted (`drops`)."""
    undelete: int = 0
    """Weight of deleting and restoring a topic while a producer writes to it (`undeleted`)."""
    native: float = 0.0
    """Probability that a process starts with the native data path."""
    journal_bytes: int = 0
    """The size of each file of the append journal."""
    scarce_files: float = 0.0
    """Probability that a broker finds its file descriptors scarce when it counts them."""
    replicas: int = 3
    """The replication factor of the main topic, if there are that many brokers."""
    other_replicas: tuple[int, ...] = ()
    """The replication factors of further topics, which have no records."""
    payload: str = "dots"
    """What fills the records: dots, zeros, or valid batches."""
    slow_sync: float = 0.0
    """Probability that a disk operation takes most of a second."""
    damage: int = 0
    """Weight of making a broker's logs shorter (`damage`)."""
    harm: str = HARMS[0]
    """How the logs become shorter."""
    link_bytes_per_s: int = 0
    """The rate of the links between brokers while there are faults, or 0 for no limit."""

    @property
    def replication_factor(self) -> int:
        return min(self.replicas, self.nodes)

    def describe(self) -> str:
        return " ".join(f"{field.name}={getattr(self, field.name)}" for field in fields(self))


def of_seed(seed: int) -> Options:
    """The options that a run of this seed draws."""
    return draw_world(draw(random.Random(seed), random.Random(~seed)), seed)


def draw_world(options: Options, seed: int) -> Options:
    """Varies the cluster's size, the replication factors, the records and the disks."""
    dice = random.Random(f"world {seed}")
    options = replace(
        options,
        nodes=dice.choice((*[options.nodes] * 8, 1, 2, 4, 5, 5, 6, 7)),
        replicas=dice.choice((1, 2, 3, 3, 3, 3, 3, 4, 5)),
        other_replicas=dice.choice(((), (), (), (1,), (2,), (1, 2))),
        payload=dice.choice(("dots", "zeros", "zeros", "batches")),
        slow_sync=dice.choice((0.0, 0.0, 0.0, 0.01)),
        damage=dice.choice((0, 6, 20)),
        harm=dice.choice(HARMS if options.native else HARMS[:-1]),
        link_bytes_per_s=dice.choice((0, 0, 0, 40_000, 200_000)),
    )
    if options.payload != "dots" and not options.short_disk:  # large enough to fill a sector
        options = replace(options, record_bytes=1_100, segment_bytes=4 * options.segment_bytes)
        options = replace(options, segment_bytes=min(options.segment_bytes, 1 << 30))
    if options.other_replicas or options.replicas < 3:  # these faults could hit an only copy
        options = replace(options, misread=0.0, wipe=0, old_disk=0, restore=0)
    return options


def draw(dice: random.Random, younger: random.Random) -> Options:
    """Draws the options of a run; see `simulation.options` for `younger`."""
    delay_low = dice.choice((100, 500))
    work_low = dice.choice((100, 1_000))

    def weight() -> int:
        return dice.choice((0, 0, 1, 2))

    is_mixed = dice.random() < 0.4
    wipe = dice.choice((0, 0, 2))
    options = Options(
        nodes=dice.choice((1, 3, 3, 3, 3)),
        joins=dice.random() < 0.3,
        producers=dice.randint(1, 2),
        consumers=dice.randint(1, 2),
        partitions=dice.randint(1, 2),
        record_bytes=dice.choice((10, 300)),
        think_us=dice.choice((50_000, 150_000)),
        delay_low_us=delay_low,
        delay_high_us=delay_low * dice.choice((2, 10)),
        reset=dice.choice((0.0, 0.0, 0.002)),
        work_low_us=work_low,
        work_high_us=work_low * dice.choice((2, 20)),
        disk_error=dice.choice((0.0, 0.0, 0.0005)),
        misread=dice.choice((0.0, 0.0, 0.02)),
        drift=dice.choice((0, 200)),
        older=dice.choice((0.3, 1.0)) if is_mixed else 0.0,
        segment_bytes=dice.choice((2_048, 8_192, 1 << 30)),
        retention_bytes=dice.choice((-1, -1, 10_000)),
        compacted=dice.random() < 0.4,
        scrub_ms=dice.choice((500, 3_000)),
        fault_every_us=dice.choice((1_500_000, 3_000_000)),
        crash=weight(),
        kill=weight(),
        stop=weight(),
        pause=weight(),
        crash_all=dice.choice((0, 0, 0, 1)),
        partition=weight(),
        one_way=weight(),
        bridge=dice.choice((0, 0, 1)),
        cut_connections=weight(),
        cut_clients=dice.choice((0, 0, 1)),
        slow_disk=dice.choice((0, 0, 1)),
        full_disk=dice.choice((0, 0, 1)),
        clock_jump=dice.choice((0, 1)),
        admin=dice.choice((0, 1, 2)),
        trim=dice.choice((0, 0, 1)),
        wipe=wipe,
        old_disk=2 if wipe else 0,
        restore=2 if wipe else 0,
        rot=dice.choice((0, 0, 1)),
        upgrade=dice.choice((1, 2)) * is_mixed,
        downgrade=dice.choice((0, 4)) * is_mixed,
        chaos_us=dice.choice((8_000_000, 12_000_000)),
    )
    return _draw_younger(options, younger)


def _draw_younger(options: Options, younger: random.Random) -> Options:
    chance = younger.random()
    options = replace(options, recreate=younger.choice((0, 2, 6)))
    options = replace(options, transactional=younger.choice((0, 1, 2)))
    if younger.choice((0, 0, 0, 1, 0)):  # enough records, and nothing else that deletes them
        options = replace(options, short_disk=4, retention_bytes=-1, segment_bytes=2_048)
        options = replace(options, record_bytes=300, think_us=50_000, partitions=2, producers=2)
        options = replace(options, trim=0, recreate=0, transactional=0)
    elif younger.random() < 0.3:  # a full disk would purge the deleted topic's files
        options = replace(options, undelete=6, full_disk=0)
    options = replace(
        options,
        native=younger.choice((0.0, 0.6, 1.0, 1.0, 1.0)),
        journal_bytes=younger.choice((16, 64, 256)) << 10,
        scarce_files=younger.choice((0.0, 0.0, 0.0, 0.3)),
    )
    if chance < 0.1:  # neither broker can lead alone, so corruption is the main risk
        return replace(options, nodes=2, rot=4, scrub_ms=500, segment_bytes=2_048)
    return replace(options, nodes=5) if chance > 0.95 else options
