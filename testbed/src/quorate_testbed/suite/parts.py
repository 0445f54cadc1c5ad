"""The parts of each tier: what a part needs, what runs in parallel, and its time budget.

A part is one pytest process. Tests with real brokers wait most of the time, so up to four such
parts run side by side. Parts that only compute get the CPU time that is left, at a low priority.
"""

import dataclasses
import enum
import functools
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from quorate_testbed import (
    binaries,
    browser,
    debian,
    golang,
    images,
    native,
    nodejs,
    paths,
    versions,
)
from quorate_testbed.progress import BedError
from quorate_testbed.suite.tiers import Tier
from quorate_testkit.broker.kafka import kafka_jars

Need = Callable[[], object]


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


class Python(enum.Flag):
    """What runs on the images' Python instead of this machine's."""

    NOTHING = 0
    BROKERS = enum.auto()
    TESTS = enum.auto()


@dataclass(frozen=True, slots=True)
class Part:
    """The tests of one area and tier, or a shard of them. `needs` are installed first."""

    name: str
    tier: Tier
    track: Track
    budget_s: int
    options: tuple[str, ...] = ()
    """The pytest options that select the tests."""
    needs: tuple[Need, ...] = ()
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


def _go(folder: str) -> Need:
    return functools.partial(golang.program, paths.REPOSITORY / "tests" / folder)


HELM = functools.partial(binaries.tool, "helm")
CLIENTS = functools.partial(debian.install, {**debian.CLIENTS, **debian.CHAOS})
ISSUER = functools.partial(binaries.program, "vault")
SHIPPER = functools.partial(debian.unpacked_with_libraries, *debian.SYSLOG_NG)
GATEWAY = functools.partial(binaries.program, "traefik")
S3 = functools.partial(binaries.program, "weed")
ON_KUBERNETES = (HELM, native.require, images.build_all)
NEEDS: dict[str, tuple[Need, ...]] = {
    "charts": (
        *(HELM, golang.compiler, _go("gitops")),
        functools.partial(debian.unpacked, "prometheus", "usr/bin/promtool"),
    ),
    "chaos": (CLIENTS, native.require),
    "availability": (CLIENTS, native.require),
    "processes": (CLIENTS, ISSUER, GATEWAY, SHIPPER, S3, browser.install, native.require),
    "packages": (CLIENTS, native.require),
    "conformance": (
        *(functools.partial(debian.install, debian.JAVA), kafka_jars.fetch, golang.compiler),
        functools.partial(kafka_jars.fetch, kafka_jars.CONNECT_POM),
        functools.partial(kafka_jars.fetch, kafka_jars.KAFKA_3_POM),
        *(_go("conformance/franz"), _go("conformance/golang"), CLIENTS, ISSUER, native.require),
        functools.partial(nodejs.program, paths.REPOSITORY / "tests/conformance/kafkajs"),
        _go("conformance/registry/franz_sr"),
    ),
    "kubernetes": ON_KUBERNETES,
    "guides": ON_KUBERNETES,
}
WITHOUT_LONG_TESTS = ("tooling", "charts", "lint")
"""The areas whose part in `make test-full` may be empty. Any other empty part fails."""
WITH_BROKERS = ("chaos", "availability", "processes", "packages", "conformance")
WITH_CLIENTS = ("chaos", "processes")
"""The areas whose clients also run on the images' Python, except in `make test-full`. The
conformance tests cannot: they compare bytes with kio, which needs an older Python."""
ON_IMAGES_PYTHON = ("unit", "simulation", "lint")
"""The areas that import the product into pytest's process. The images' Python is also an optimized
build, which needs a third less time than, for example, a pyenv build."""
SHOW_LEAKS = ("-W", "default::pytest.PytestUnraisableExceptionWarning")
"""Where brokers are separate processes, resources left open in the tests' process are leaks of
third-party clients, found whenever the garbage collector runs: reported, but no test failure."""
CHECKS = (("ruff", "check"), ("ruff", "format", "--check"), ("mypy",), ("lint-imports",))
ALSO_HERE = ("tests/broker/cli/dev/test_idle.py", "tests/broker/processes/test_failover.py")
MINUTES = {Tier.TEST: 15, Tier.ALL: 33, Tier.FULL: 300}
"""The budget of each tier, on two cores with the caches that `make demo` fills."""


def _area(name: str, tier: Tier, track: Track, *minutes: int) -> list[Part]:
    """Returns the parts of an area, with one shard for each time budget in `minutes`."""
    options = (
        f"--area={name}",
        f"--tier={tier.value}",
        *(SHOW_LEAKS if name in WITH_BROKERS else ()),
    )
    python = Python.BROKERS if name in WITH_BROKERS else Python.NOTHING
    needs = NEEDS.get(name, (native.require,))
    if (tier is not Tier.FULL and name in WITH_CLIENTS) or (name, tier) == ("kubernetes", Tier.ALL):
        python |= Python.TESTS
    if tier is Tier.TEST:
        needs = tuple(
            need for need in needs if need not in (ISSUER, GATEWAY, SHIPPER, S3, browser.install)
        )
    if (name, tier) == ("packages", Tier.FULL):  # two processes must not build the same image
        needs = (*needs, images.build_all)
    whole = Part(
        *(name, tier, track, 60 * minutes[0], options, needs),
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
    """Returns the shards of the unit tests. The last one waits for real disks and timeouts."""
    *computing, waiting = _area("unit", Tier.TEST, Track.BACKGROUND, *minutes)
    computing = [dataclasses.replace(one, prefers_mimalloc=True) for one in computing]
    return [*computing, dataclasses.replace(waiting, track=Track.PROCESSES)]


def _oldest(tier: Tier, shard: int, track: Track, minutes: int) -> Part:
    (part,) = _area("kubernetes", tier, track, minutes)
    return dataclasses.replace(
        part,
        name="kubernetes-oldest",
        tier=Tier.FULL,
        shard=shard,
        needs=(functools.partial(binaries.kubernetes, versions.OLDEST), *part.needs),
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
        needs=(CLIENTS,),
    ),
    *_area("simulation", Tier.ALL, Track.BACKGROUND, 29, 28, 24),
    *_area("charts", Tier.ALL, Track.BACKGROUND, 8),
    *_area("fuzzing", Tier.ALL, Track.BACKGROUND, 6),
    *_area("tooling", Tier.ALL, Track.BACKGROUND, 4),
    _oldest(Tier.TEST, 1, Track.SERIAL, 8),
    _oldest(Tier.ALL, 2, Track.SERIAL, 40),
    *_area("guides", Tier.FULL, Track.SERIAL, 20),
    *_area("conformance", Tier.FULL, Track.PROCESSES, 45),
    *_area("chaos", Tier.FULL, Track.PROCESSES, 25, 25),
    *_area("processes", Tier.FULL, Track.PROCESSES, 25, 25, 25),
    *_area("packages", Tier.FULL, Track.PROCESSES, 45),
    *_area("availability", Tier.FULL, Track.ALONE, 15),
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
        needs=(native.require,),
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
