"""`make test`: the parts in order, each alone runnable, and a table at the end.

A part that fails does not stop the others: one run should find all failures. Tests with a real
Kubernetes, real brokers and other people's clients are sensitive to timing: they run one after the
other, and wait most of the time. The CPU time that they leave on two cores goes to parts that are
not, in two tracks with a low CPU weight beside them. Unit tests, and the brokers that tests start,
run on the images' Python; all else, and some of those brokers, on this machine's.

The exit code is that of the whole. The last lines printed are pytest's own closing lines and the
names of the tests that failed, so that the end of a log is enough to see how much was run and what
failed.
"""

import contextlib
import dataclasses
import enum
import functools
import os
import re
import signal
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from rich.table import Table

from quorate_testbed import (
    binaries,
    debian,
    golang,
    image_python,
    images,
    native,
    nodejs,
    paths,
    report,
    versions,
)
from quorate_testbed.progress import BedError, console, heading
from quorate_testbed.shell import CommandError

WORDS = ("passed", "failed", "error")
NO_TESTS = 5  # pytest's exit code when it found nothing to run
KEPT_LINES = 500
SHOWN_LINES = 15
"""Of a command that failed and named no test: its last ones say why."""
FAILURE = re.compile(r"(?:FAILED|ERROR) tests/")
CLOSING = re.compile(r"=+ .*\b\d+ (?:passed|failed|errors?|deselected)\b.* in [\d.]+s")
SCRIPTS = Path(sys.executable).parent
SHORT = "not full and not process and not kube"
LITTLE_WEIGHT = 10  # of nice: next to a group of weight 1024, one of 110
ON_IMAGES_PYTHON = f"on Python {images.PYTHON}, the images'"
SETTING_UP = threading.Lock()  # installations and downloads, one at a time


class Track(enum.Enum):
    """What runs in order; the three run beside each other. Only `CLOCK` has its full CPU weight."""

    CLOCK = enum.auto()
    FIRST = enum.auto()
    SECOND = enum.auto()


@dataclass(frozen=True, slots=True)
class Part:
    """One part of the suite. `quick`: it belongs to `make test`. In the whole suite the tests that
    are kept out of `make test` run with the part that they belong to. `needs` are brought first."""

    name: str
    what: str
    commands: tuple[tuple[str, ...], ...]
    track: Track = Track.CLOCK
    needs: tuple[Callable[[], object], ...] = ()
    quick: bool = True
    on_images_python: bool = False
    brokers_on_images_python: bool = False
    """Those that the tests start; the tests themselves run on the Python that is here."""
    kubernetes: str = ""
    """The version that it runs on; the one that is wanted without."""


@dataclass(frozen=True, slots=True)
class Result:
    part: Part
    failed: tuple[str, ...]
    closing: tuple[str, ...]
    took_s: float
    red: tuple[str, ...] = ()
    """pytest's lines about the tests that failed; where it names none, its last words."""
    note: str = ""


@dataclass(frozen=True, slots=True)
class Place:
    """Where the commands of a part run."""

    scripts: Path = SCRIPTS
    variables: Mapping[str, str] = field(default_factory=dict)
    note: str = ""


def _pytest(*args: str) -> tuple[str, ...]:
    return ("python", "-m", "pytest", *args)


UNIT = _pytest(
    *("tests/broker", "tests/operator", "tests/plugin", "tests/testbed", "tests/fuzz"),
    *("tests/bench", "-m", SHORT),
)
ON_KUBERNETES = _pytest("tests/testbed", "tests/kube", "-m", "kube and not full")
HELM = functools.partial(binaries.tool, "helm")
CLIENTS = functools.partial(debian.install, {**debian.CLIENTS, **debian.CHAOS})
ISSUER = functools.partial(binaries.program, "vault")
"""Signs the tokens with which clients sign in."""
GATEWAY = functools.partial(binaries.program, "traefik")
CHAOS = "tests/chaos/test_chaos.py"
SHOW_LEAKS = ("-W", "default::pytest.PytestUnraisableExceptionWarning")
"""Where brokers are separate processes, resources left open in the tests' process are leaks of
third-party clients, found whenever the garbage collector runs: reported, but no test failure."""
ALSO_HERE = ("tests/broker/dev/test_idle.py", "tests/broker/processes/test_failover.py")
PARTS = (
    Part(
        "chaos",
        "faults of every kind under real clients",
        (_pytest(CHAOS, "-m", "process and not full"),),
        needs=(CLIENTS, native.require),
        brokers_on_images_python=True,
    ),
    Part(
        "unit",
        "unit and property tests",
        (UNIT,),
        Track.FIRST,
        needs=(native.require,),
        on_images_python=True,
    ),
    Part(
        "fuzzing",
        "readers of foreign bytes",
        (_pytest("tests/fuzz", "-m", "process and not full"),),
        Track.FIRST,
        needs=(native.require,),
    ),
    Part(
        "lint",
        "style, types, layers",
        (
            ("ruff", "check"),
            ("ruff", "format", "--check"),
            ("mypy",),
            ("lint-imports",),
            _pytest(
                "tests/test_tidy.py",
                "tests/test_words.py",
                "tests/test_stored_names.py",
                "tests/test_rust.py",
            ),
        ),
        Track.FIRST,
        needs=(native.require,),
    ),
    Part(
        "charts",
        "charts, guides, GitOps tools",
        (_pytest("tests/charts", "tests/docs", "tests/gitops", "-m", SHORT),),
        Track.FIRST,
        needs=(
            HELM,
            functools.partial(golang.program, paths.REPOSITORY / "tests/gitops"),
            functools.partial(debian.unpacked, "prometheus", "usr/bin/promtool"),
        ),
    ),
    Part(
        "simulation",
        "a cluster on virtual time",
        (_pytest("tests/simulation", "-m", SHORT),),
        Track.SECOND,
    ),
    Part(
        "kubernetes",
        "the product on a real Kubernetes",
        (ON_KUBERNETES,),
        # Here, so that no test's time limit has to allow for it.
        needs=(HELM, native.require, images.build_all),
    ),
    Part(
        "processes",
        "real broker processes",
        (
            _pytest(
                "tests",
                "-m",
                "process and not full",
                "--ignore=tests/fuzz",
                "--ignore=tests/conformance",
                f"--ignore={CHAOS}",
                *SHOW_LEAKS,
            ),
        ),
        needs=(CLIENTS, ISSUER, GATEWAY, native.require),
        brokers_on_images_python=True,
    ),
    Part(
        "processes-here",
        "some of them on the Python that is here",
        (_pytest(*ALSO_HERE, "-m", "process and not full", *SHOW_LEAKS),),
        needs=(CLIENTS,),
    ),
    Part(
        "conformance",
        "other people's code",
        (_pytest("tests/conformance", "-m", "not full", *SHOW_LEAKS),),
        needs=(
            functools.partial(debian.install, debian.JAVA),
            functools.partial(golang.program, paths.REPOSITORY / "tests/conformance/franz"),
            functools.partial(golang.program, paths.REPOSITORY / "tests/conformance/golang"),
            functools.partial(nodejs.program, paths.REPOSITORY / "tests/conformance/kafkajs"),
            ISSUER,
        ),
        brokers_on_images_python=True,
    ),
    Part(
        "kubernetes-oldest",
        f"the same on Kubernetes {versions.OLDEST}",
        (ON_KUBERNETES,),
        needs=(functools.partial(binaries.kubernetes, versions.OLDEST), images.build_all),
        quick=False,
        kubernetes=versions.OLDEST,
    ),
    Part(
        "unit-here",
        "unit on the Python that runs here",
        (UNIT,),
        needs=(native.require,),
        quick=False,
    ),
    Part(
        "long",
        "long seeds, chaos",
        (_pytest("tests", "-m", "full and not kube"),),
        needs=(CLIENTS, native.require),
        quick=False,
    ),
)


def run(names: Sequence[str], *, full: bool) -> bool:
    """Run the parts of these names (all quick ones without a name). Whether all of it passed."""
    unknown = set(names) - {part.name for part in PARTS}
    if unknown:
        known = ", ".join(part.name for part in PARTS)
        raise BedError(f"no part {', '.join(sorted(unknown))} of the tests; there are {known}")
    chosen = [part for part in PARTS if (part.name in names if names else part.quick or full)]
    if full:
        chosen = [_with_the_long_ones(part, report.commit()) for part in chosen]
    results = _run_all(chosen)
    _report(results)
    if full:
        console.print(f"written: {report.write().relative_to(paths.REPOSITORY)}")
    return not any(result.failed for result in results)


def _with_the_long_ones(part: Part, commit: str) -> Part:
    """How its tests end is written down, and what passed on this commit does not run again."""
    plugin = ("-p", "quorate_testbed.ledger")
    ledger = (*plugin, f"--ledger={report.ledger_path()}", f"--ledger-commit={commit}")

    def whole(command: tuple[str, ...]) -> tuple[str, ...]:
        if "pytest" not in command:
            return command
        kube = "kube and not full"
        return (*("kube" if word == kube else word for word in command), *ledger)

    commands = tuple(whole(command) for command in part.commands)
    return dataclasses.replace(part, commands=commands)


def _run_all(parts: Sequence[Part]) -> list[Result]:
    tracks = [[part for part in parts if part.track is track] for track in Track]
    labelled = sum(map(bool, tracks)) > 1
    sessions: set[int] = set()

    def run_track(track: list[Part]) -> list[Result]:
        return [_run_part(part, sessions if labelled else None) for part in track]

    with ThreadPoolExecutor(len(tracks)) as threads:
        try:
            found = {one.part: one for track in threads.map(run_track, tracks) for one in track}
        except KeyboardInterrupt:  # the terminal only signals its own session
            for session in tuple(sessions):
                os.killpg(session, signal.SIGINT)
            raise
    return [found[part] for part in parts]


def _run_part(part: Part, sessions: set[int] | None = None) -> Result:
    """`sessions`: others run beside it; what has little weight leaves its session's id there."""
    heading(f"{part.name}: {part.what}")
    started = time.monotonic()
    try:
        place = _on_its_kubernetes(part, _set_up(part))
    except BedError as error:
        console.print(f"[red]{error}[/]")
        return Result(part, ("set-up",), (), time.monotonic() - started, note=str(error))
    label = "" if sessions is None else f"{part.name:>11} "
    light = None if part.track is Track.CLOCK else sessions
    failed, closing, red = [], [], []
    for command in part.commands:
        code, last = _stream(place, command, label, light)
        if code != 0:
            red += [line for line in last if FAILURE.match(line)] or last[-SHOWN_LINES:]
            failed.append(" ".join(command[:4]) + (" (no test!)" if code == NO_TESTS else ""))
        if "pytest" in command:
            closing.append(next(filter(CLOSING.match, reversed(last)), ""))
    took_s = time.monotonic() - started
    return Result(part, tuple(failed), tuple(closing), took_s, tuple(red), place.note)


def _set_up(part: Part) -> Place:
    """All that the part needs is there afterwards."""
    if not (part.needs or part.on_images_python or part.brokers_on_images_python):
        return Place()
    with SETTING_UP:
        for need in part.needs:
            need()
        try:
            if part.on_images_python:
                return Place(image_python.of_tests(), note=ON_IMAGES_PYTHON)
            if part.brokers_on_images_python:
                variables = {"QUORATE_TEST_PYTHON": str(image_python.of_brokers())}
                return Place(variables=variables, note=f"brokers {ON_IMAGES_PYTHON}")
        except (BedError, CommandError) as error:
            return Place(note=f"NOT {ON_IMAGES_PYTHON}: {str(error).splitlines()[-1]}")
        return Place()


def _on_its_kubernetes(part: Part, place: Place) -> Place:
    if not part.kubernetes:
        return place
    variables = {**place.variables, versions.SETTING: part.kubernetes}
    return dataclasses.replace(place, variables=variables)


def _stream(
    place: Place, command: tuple[str, ...], label: str, light: set[int] | None
) -> tuple[int, list[str]]:
    """Run it with its output shown; its exit code, and its last lines."""
    words = [str(place.scripts / command[0]), *command[1:]]
    console.print(f"[dim]$ {' '.join(command)}[/]")
    path = f"{place.scripts}{os.pathsep}{debian.SEARCH_PATH}"
    environment = {**os.environ, **place.variables, "PATH": path}
    process = subprocess.Popen(
        words,
        cwd=paths.REPOSITORY,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        errors="replace",
        start_new_session=light is not None,
    )
    if light is not None:
        light.add(process.pid)
        _give_little_weight(process.pid)
    assert process.stdout is not None
    last: deque[str] = deque(maxlen=KEPT_LINES)
    with process.stdout as lines:
        for line in lines:
            sys.stdout.write(label + line)
            sys.stdout.flush()
            last.append(line.rstrip())
    code = process.wait()
    if light is not None:
        light.discard(process.pid)
    return code, [line for line in last if line]


def _give_little_weight(session: int) -> None:
    """Linux shares cores among sessions first, and by `nice` among the processes of one."""
    os.setpriority(os.PRIO_PROCESS, session, LITTLE_WEIGHT)
    with contextlib.suppress(OSError):  # no such groups here: `nice` alone has to do
        Path(f"/proc/{session}/autogroup").write_text(str(LITTLE_WEIGHT))


def _report(results: Sequence[Result]) -> None:
    table = Table(title="make test", title_justify="left")
    table.add_column("part")
    table.add_column("result")
    table.add_column("s", justify="right")
    table.add_column("what")
    for result in results:
        state = "[green]passed[/]"
        if result.failed:
            state = "[red]FAILED[/]"
        said = "; ".join((*(result.failed or result.closing), result.note))
        table.add_row(result.part.name, state, f"{result.took_s:.0f}", said.strip("=; "))
    console.print()
    console.print(table)
    closing = [line for result in results for line in result.closing]
    for line in closing:
        print(line)
    counts = {
        word: sum(map(int, re.findall(rf"(\d+) {word}", " ".join(closing)))) for word in WORDS
    }
    for result in results:
        print(*result.red[:SHOWN_LINES], sep="\n", end="\n" if result.red else "")
    print(f"total: {counts['passed']} passed, {counts['failed'] + counts['error']} failed")
