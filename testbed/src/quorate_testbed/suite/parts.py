"""The parts of each tier: what a part needs, what runs in parallel, and its time budget.

A part is one pytest process. Tests with real brokers wait most of the time, so up to four such
parts run side by side. Parts that only compute get the CPU time that is left, at a low priority.
"""

import dataclasses
import enum
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from quorate_testbed import versions
from quorate_testbed.progress import BedError
from quorate_testbed.suite import needs
from quorate_testbed.suite.needs import Need
from quorate_testbed.suite.tiers import Tier


class Track(enum.Enum):
    """A queue of parts. The tracks run side by side."""

    SERIAL = enum.auto()
    PROCESSES = enum.auto()
    """The parts with real brokers, including those on Kubernetes."""
    BACKGROUND = enum.auto()
    ALONE = enum.auto()
    """The parts that measure latencies. They start when only background parts are left."""


WIDTHS = {Track.SERIAL: 1, Track.PROCESSES: 4, Track.BACKGROUND: 3, Track.ALONE: 1}
"""How many parts of a track run at a time."""
CORES_FOR_ALL = 8
"""With fewer cores, the parts on Kubernetes run apart from other parts with brokers."""


class Python(enum.Flag):
    """What runs on the images' Python instead of this machine's."""

    NOTHING = 0
    BROKERS = enum.auto()
    TESTS = enum.auto()


@dataclass(frozen=True, slots=True)
class Part:
    """The tests of one area and tier, or a shard of them."""

    name: str
    tier: Tier
    track: Track
    budget_s: int
    options: tuple[str, ...] = ()
    """The pytest options that select the tests."""
    needs: tuple[Need, ...] = ()
    """Without one of these, the part cannot run."""
    wishes: tuple[Need, ...] = ()
    """Without one of these, the part leaves out the tests whose marker `needs` names it."""
    on_images_python: Python = Python.NOTHING
    checks: tuple[tuple[str, ...], ...] = ()
    """Other commands, which run before pytest, always on this machine's Python."""
    variables: Mapping[str, str] = field(default_factory=dict)
    shard: int = 0
    may_be_empty: bool = False
    shares_cluster: bool = False
    """Whether the part runs on one Kubernetes cluster together with other parts."""
    prefers_mimalloc: bool = False
    """Whether pytest uses the mimalloc allocator, which saves about a tenth of the CPU time."""

    @property
    def label(self) -> str:
        return f"{self.name}-{self.shard}" if self.shard else self.name

    def waits_for(self, earlier: Part, cores: int) -> bool:
        """Whether this part starts only after a part that was queued earlier has ended.

        Linux shares the cores equally among sessions. Each container has a session of its own,
        whereas a part has one for all its brokers and clients. Beside Kubernetes on two cores, they
        get too little CPU time to keep the timeouts of heartbeats and handshakes.
        """
        if self.track is Track.ALONE:
            return earlier.track in (Track.SERIAL, Track.PROCESSES)
        if self.tier is Tier.FULL:  # its serial track has only parts on Kubernetes
            is_rival = (earlier.track, self.track) == (Track.SERIAL, Track.PROCESSES)
        else:
            is_rival = self.track is earlier.track and self.shares_cluster != earlier.shares_cluster
        return is_rival and cores < CORES_FOR_ALL


WITH_FAULTS = (needs.ROOT, needs.CLIENTS, needs.FAULT_TOOLS, needs.EXTENSION)
ON_KUBERNETES = (needs.HELM, needs.EXTENSION, needs.CLUSTER)
NEEDS: dict[str, tuple[Need, ...]] = {
    "charts": (needs.HELM, needs.GO, needs.go_program("gitops"), needs.PROMTOOL),
    "chaos": WITH_FAULTS,
    "availability": WITH_FAULTS,
    "processes": (
        *WITH_FAULTS,
        *(needs.ISSUER, needs.GATEWAY, needs.SHIPPER, needs.S3, needs.NODE, needs.BROWSER),
    ),
    "packages": WITH_FAULTS,
    "conformance": (
        *(needs.JAVA, *needs.KAFKA, needs.GO, needs.NODE),
        *(needs.go_program("conformance/franz"), needs.go_program("conformance/golang")),
        *(needs.CLIENTS, needs.FAULT_TOOLS, needs.ISSUER, needs.EXTENSION, needs.KAFKAJS),
        needs.go_program("conformance/registry/franz_sr"),
    ),
    "kubernetes": ON_KUBERNETES,
    "guides": ON_KUBERNETES,
    "simulation": (needs.EXTENSION,),
    "fuzzing": (needs.EXTENSION,),
}
"""What each area needs. The other areas need only Python."""
FEWER_NEEDS: dict[str, tuple[Need, ...]] = {"processes": (needs.LINUX,), "simulation": ()}
"""The areas that need less in `make test`."""
WITHOUT_LONG_TESTS = ("tooling", "charts", "lint")
"""The areas whose part in `make test-full` may be empty. Any other empty part fails."""
WITH_BROKERS = ("chaos", "availability", "processes", "packages", "conformance")
WITH_CLIENTS = ("chaos", "processes")
"""The areas whose clients also run on the images' Python, except in `make test-full`."""
ON_IMAGES_PYTHON = ("unit", "simulation", "lint")
"""The areas that import the product into pytest's process. The images' Python is also an optimized
build, which needs a third less time than, for example, a pyenv build."""
SHOW_LEAKS = ("-W", "default::pytest.PytestUnraisableExceptionWarning")
"""Where brokers are separate processes, resources left open in the tests' process are leaks of
third-party clients, found whenever the garbage collector runs: reported, but no test failure."""
CHECKS = (
    ("ruff", "check"),
    ("ruff", "format", "--check"),
    ("mypy", "--platform=linux"),  # on a Mac, mypy would not know the calls that only Linux has
    ("lint-imports",),
)
ALSO_HERE = ("tests/broker/cli/dev/test_idle.py", "tests/broker/processes/test_failover.py")


def _needs_of(area: str, tier: Tier) -> tuple[Need, ...]:
    if tier is Tier.TEST and area in FEWER_NEEDS:
        return FEWER_NEEDS[area]
    if (area, tier) == ("packages", Tier.FULL):  # two processes must not build the same image
        return (*NEEDS[area], needs.CLUSTER)
    return NEEDS.get(area, ())


def _area(name: str, tier: Tier, track: Track, *minutes: int) -> list[Part]:
    """Returns the parts of an area, with one shard for each time budget in `minutes`."""
    options = (
        f"--area={name}",
        f"--tier={tier.value}",
        *(SHOW_LEAKS if name in WITH_BROKERS else ()),
    )
    python = Python.BROKERS if name in WITH_BROKERS else Python.NOTHING
    if (tier is not Tier.FULL and name in WITH_CLIENTS) or (name, tier) == ("kubernetes", Tier.ALL):
        python |= Python.TESTS
    whole = Part(
        *(name, tier, track, 60 * minutes[0], options),
        needs=_needs_of(name, tier),
        wishes=(needs.RUST if name == "lint" else needs.EXTENSION,),
        on_images_python=Python.TESTS if name in ON_IMAGES_PYTHON else python,
        checks=CHECKS if (name, tier) == ("lint", Tier.TEST) else (),
        may_be_empty=tier is Tier.FULL and name in WITHOUT_LONG_TESTS,
        prefers_mimalloc=name == "simulation" and tier is not Tier.FULL,
    )
    if len(minutes) == 1:
        return [whole]
    return [
        dataclasses.replace(
            whole,
            shard=shard,
            shares_cluster=name == "kubernetes",
            budget_s=60 * budget,
            options=(*options, f"--shard={shard}/{len(minutes)}"),
        )
        for shard, budget in enumerate(minutes, start=1)
    ]


def _units(*minutes: int) -> list[Part]:
    """Returns the shards of the unit tests. The last one tests the native data path, and so
    waits for real disks and timeouts."""
    *computing, waiting = _area("unit", Tier.TEST, Track.BACKGROUND, *minutes)
    computing = [dataclasses.replace(part, prefers_mimalloc=True) for part in computing]
    waiting = dataclasses.replace(waiting, track=Track.PROCESSES, needs=(needs.EXTENSION,))
    return [*computing, waiting]


def _oldest(tier: Tier, shard: int, track: Track, minutes: int) -> Part:
    (part,) = _area("kubernetes", tier, track, minutes)
    return dataclasses.replace(
        part,
        name="kubernetes-oldest",
        tier=Tier.FULL,
        shard=shard,
        needs=(needs.OLDEST_KUBERNETES, *part.needs),
        variables={versions.SETTING: versions.OLDEST},
    )


# Within a track, long parts come first, except that lint reports early. A budget assumes that all
# other parts run in parallel. Alone, a CPU-bound part needs a fraction of it.
PARTS = (
    *_area("kubernetes", Tier.TEST, Track.SERIAL, 6),
    # Chaos limits the time of a restart, and the start of Kubernetes would leave it no CPU time.
    *_area("chaos", Tier.TEST, Track.SERIAL, 3),
    *_area("processes", Tier.TEST, Track.PROCESSES, 5),
    *_area("lint", Tier.TEST, Track.BACKGROUND, 8),
    *_units(8, 8, 8),
    *_area("simulation", Tier.TEST, Track.BACKGROUND, 6),
    *_area("kubernetes", Tier.ALL, Track.PROCESSES, 31, 22),
    *_area("conformance", Tier.ALL, Track.PROCESSES, 20),
    *_area("processes", Tier.ALL, Track.PROCESSES, 20, 16, 14),
    *_area("chaos", Tier.ALL, Track.PROCESSES, 9),
    *_area("packages", Tier.ALL, Track.PROCESSES, 5),
    Part(
        *("processes-here", Tier.ALL, Track.PROCESSES, 120),
        options=(*ALSO_HERE, "-m", "process and not full", *SHOW_LEAKS, "--ledger-variant=here"),
        needs=(needs.LINUX, needs.CLIENTS),
        wishes=(needs.EXTENSION,),
    ),
    *_area("simulation", Tier.ALL, Track.BACKGROUND, 29, 28, 24),
    *_area("charts", Tier.ALL, Track.BACKGROUND, 8),
    *_area("fuzzing", Tier.ALL, Track.BACKGROUND, 6),
    *_area("tooling", Tier.ALL, Track.BACKGROUND, 4),
    _oldest(Tier.TEST, 1, Track.SERIAL, 8),
    _oldest(Tier.ALL, 2, Track.SERIAL, 40),
    *_area("guides", Tier.FULL, Track.SERIAL, 20),
    *_area("conformance", Tier.FULL, Track.PROCESSES, 45),
    *_area("processes", Tier.FULL, Track.PROCESSES, 25, 25, 25),
    *_area("packages", Tier.FULL, Track.PROCESSES, 45),
    *_area("availability", Tier.FULL, Track.ALONE, 15),
    # These tests limit the time of each recovery, and must reach every kind of fault in their time.
    *_area("chaos", Tier.FULL, Track.ALONE, 25, 25),
    # These tests drain nodes, stop the API server, and set limits on how long clients wait.
    *_area("kubernetes", Tier.FULL, Track.ALONE, 85),
    _oldest(Tier.FULL, 3, Track.ALONE, 85),
    # Fuzzing runs for a fixed time, so it starts first.
    *_area("fuzzing", Tier.FULL, Track.BACKGROUND, 260),
    *_area("simulation", Tier.FULL, Track.BACKGROUND, 410, 410),
    *_area("unit", Tier.FULL, Track.BACKGROUND, 15),
    *(part for name in WITHOUT_LONG_TESTS for part in _area(name, Tier.FULL, Track.BACKGROUND, 5)),
    Part(
        *("unit-here", Tier.FULL, Track.BACKGROUND, 1200),
        options=("--area=unit", f"--tier={Tier.TEST.value}", "--ledger-variant=here"),
        wishes=(needs.EXTENSION,),
    ),
)


def select(names: Sequence[str], wanted: Sequence[Tier]) -> list[Part]:
    """Returns the parts of these tiers, or only those in `names` if there are any.

    The name `long` selects everything that `make test-full` adds, except the Kubernetes parts. A
    name that exists only in `make test-full` needs no tier.
    """
    known = list(dict.fromkeys(part.name for part in PARTS))
    if unknown := set(names) - {*known, "long"}:
        raise BedError(
            f"the tests have no part {', '.join(sorted(unknown))}; there are {', '.join(known)}"
        )
    in_other_tiers = {part.name for part in PARTS if part.tier is not Tier.FULL}

    def is_selected(part: Part) -> bool:
        if part.tier is Tier.FULL and "long" in names and not part.name.startswith("kubernetes"):
            return True
        if part.tier is Tier.FULL and part.name in names and part.name not in in_other_tiers:
            return True
        return part.tier in wanted and (not names or part.name in names)

    found = list(filter(is_selected, PARTS))
    if not found:
        raise BedError(f"{', '.join(names)} has no tests in {', '.join(wanted)}: omit --tier")
    return found
