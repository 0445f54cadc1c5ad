"""Runs parts side by side, shows their progress, and keeps their output in build/tests.

A part that fails does not stop the others: one run should find all failures. Each command has a
session of its own, because Linux shares the cores among sessions first.
"""

import contextlib
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor, wait
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from quorate_testbed import debian, image_python, images, paths
from quorate_testbed.progress import BedError
from quorate_testbed.shell import CommandError
from quorate_testbed.suite import machine, planning, process_tree, report, summary
from quorate_testbed.suite.deadline import CLEAN_UP_S, NEVER, Deadline
from quorate_testbed.suite.parts import WIDTHS, Part, Python, Track
from quorate_testbed.suite.planning import Plan
from quorate_testbed.suite.shared_cluster import SharedCluster
from quorate_testbed.suite.summary import Result, clock
from quorate_testbed.suite.tiers import Tier

NO_TESTS = 5  # pytest's exit code when it found nothing to run
FAILURE = re.compile(r"(?:FAILED|ERROR) tests/")
NICENESS = {Tier.TEST: 5, Tier.ALL: 10, Tier.FULL: 10}
"""The nice values of background parts: weights of 335 and 110, against 1024 for other sessions.
Unit tests get the higher weight, since some use real sockets and timeouts."""
PROGRESS_S = 30
POLL_S = 0.3
ON_IMAGES_PYTHON = f"on Python {images.PYTHON}, the images'"
Provider = Callable[[], object]
SET_UP_ERRORS = (BedError, CommandError, OSError, subprocess.TimeoutExpired)


@dataclass(frozen=True, slots=True)
class Place:
    """The environment in which the commands of a part run."""

    scripts: Path = Path(sys.executable).parent
    variables: Mapping[str, str] = field(default_factory=dict)
    note: str = ""


def run(parts: Sequence[Part], *, resume: bool = False, deadline: Deadline = NEVER) -> bool:
    """Runs the parts that this machine can run, and returns whether the run succeeded.

    With `resume`, tests that already passed on the same files are skipped.
    """
    plan = planning.make(parts, machine.inspect(), is_ci=machine.is_ci())
    print(*plan.announce(paths.cache()), sep="\n")
    print(f"Output and durations: {paths.TEST_OUTPUT}", flush=True)
    options = [f"--ledger={report.LEDGER}", f"--ledger-commit={report.commit()}"] if resume else []
    runner = Runner(paths.TEST_OUTPUT, options, plan, deadline, is_verbose=len(parts) == 1)
    stages = [[part for part in parts if part.tier is tier] for tier in Tier]
    try:
        with _interruptible():
            results = [result for stage in stages for result in runner.run_stage(stage)]
    except KeyboardInterrupt:
        if resume:
            print(f"The run was interrupted; the same command resumes it. Report: {report.write()}")
        raise
    if resume:
        print(f"Report: {report.write()}")
    summary.show(results, runner.elapsed_s)
    return not any(result.failed for result in results)


@contextlib.contextmanager
def _interruptible() -> Iterator[None]:
    """Makes SIGTERM and SIGHUP act like Ctrl-C, unless `nohup` has set SIGHUP to be ignored."""
    numbers = [signal.SIGINT, signal.SIGTERM]
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        numbers.append(signal.SIGHUP)
    before = {number: signal.signal(number, signal.default_int_handler) for number in numbers}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, handler)


class Runner:
    """One run. `options` go to every pytest; `is_verbose` shows all output, not only failures."""

    def __init__(
        self,
        folder: Path,
        options: Sequence[str],
        plan: Plan,
        deadline: Deadline,
        *,
        is_verbose: bool,
    ) -> None:
        self._folder = folder
        self._options = options
        self._plan = plan
        self._deadline = deadline
        self._is_verbose = is_verbose
        self._started_s = time.monotonic()
        self._running: dict[str, Path] = {}
        self._cpu_s: dict[str, float] = {}
        self._stopping = threading.Event()
        self._locks: dict[Provider, threading.Lock] = {}
        self._unpacking = threading.Lock()
        self._provided: dict[Provider, Any] = {}
        self._cluster = SharedCluster()

    @property
    def elapsed_s(self) -> float:
        return time.monotonic() - self._started_s

    def run_stage(self, parts: Sequence[Part]) -> list[Result]:
        with contextlib.ExitStack() as stack:
            pools = {
                track: stack.enter_context(ThreadPoolExecutor(WIDTHS[track])) for track in Track
            }
            futures: list[Future[Result]] = []
            queue = sorted(parts, key=lambda part: part.track is Track.ALONE)
            cores = os.process_cpu_count() or 1
            for part in queue:
                earlier = zip(queue, futures, strict=False)
                awaited = [future for other, future in earlier if part.waits_for(other, cores)]
                futures.append(pools[part.track].submit(self._run_part, part, awaited))
            try:
                while wait(futures, timeout=PROGRESS_S).not_done:
                    running = sorted(self._running.copy().items())
                    self._say(", ".join(f"{name} {_progress(file)}" for name, file in running))
            except KeyboardInterrupt:
                self._stopping.set()
                for future in futures:
                    future.cancel()
                raise
        return [future.result() for future in futures]

    def _say(self, line: str) -> None:
        print(f"[{clock(self.elapsed_s):>6}] {line}\n", end="", flush=True)

    def _run_part(self, part: Part, awaited: Sequence[Future[Result]]) -> Result:
        wait(awaited)
        log = self._folder / part.tier / f"{part.label}.log"
        if self._stopping.is_set():
            return Result(part, (), 0, log, not_run="the run was interrupted")
        log.parent.mkdir(parents=True, exist_ok=True)
        log.write_text("")
        log.with_suffix(".tsv").unlink(missing_ok=True)
        if obstacle := self._plan.obstacle(part):
            failed = ("cannot run",) if self._plan.is_strict else ()
            return Result(part, failed, 0, log, not_run=obstacle)
        if time.time() >= self._deadline.last_part_s:
            return Result(part, (), 0, log, not_run="the time was up before its turn")
        return self._start_part(part, log)

    def _start_part(self, part: Part, log: Path) -> Result:
        started_s = time.monotonic()
        durations = log.with_suffix(".tsv")
        self._running[part.label] = durations
        self._cpu_s[part.label] = 0
        try:
            place = self._set_up(part)
            with contextlib.ExitStack() as stack:
                if part.shares_cluster:
                    variables = {**place.variables, **stack.enter_context(self._cluster.use())}
                    place = replace(place, variables=variables)
                failed = self._run_commands(part, place, log, durations)
        except SET_UP_ERRORS as error:
            with log.open("a", encoding="utf-8") as output:
                print(f"The set-up failed: {error}", file=output)
            place = Place()
            failed = ["set-up"]
        del self._running[part.label]
        took_s = time.monotonic() - started_s
        result = Result(part, tuple(failed), took_s, log, place.note, self._cpu_s.pop(part.label))
        state = f"FAILED ({', '.join(failed)}), see {log}," if failed else result.state()
        if failed and self._stopping.is_set():
            state = "was interrupted"
        self._say(f"{part.label} {state} after {clock(result.took_s)} of {clock(part.budget_s)}")
        return result

    def _run_commands(self, part: Part, place: Place, log: Path, durations: Path) -> list[str]:
        """Runs the part's commands, and returns the names of those that failed."""
        failed = [
            " ".join(check) for check in part.checks if self._execute(part, Place(), check, log)
        ]
        tests: tuple[str, ...] = ("python", "-m", "pytest", *part.options, *self._options)
        if self._deadline is not NEVER:
            tests += (f"--stop-after={self._deadline.last_test_s - time.time():.0f}",)
        code = self._execute(part, place, (*tests, f"--durations-file={durations}"), log)
        if code == NO_TESTS:
            return failed if part.may_be_empty else [*failed, "no tests"]
        # The exit code of an interrupted pytest depends on what its last test had left open.
        was_cut_off = time.time() >= self._deadline.end_s
        has_failed = summary.has_failure(durations) if was_cut_off else code != 0
        return [*failed, "pytest"] if has_failed else failed

    def _provide(self, need: Provider) -> Any:
        """Sets up a prerequisite once per run, however many parts need it."""
        with self._locks.setdefault(need, threading.Lock()):
            if need not in self._provided:
                self._provided[need] = need()
            return self._provided[need]

    def _set_up(self, part: Part) -> Place:
        for need in self._plan.available(part):
            self._provide(need.provide)
        place = Place()
        try:
            if Python.BROKERS in part.on_images_python:
                python = self._provide_python(image_python.of_brokers)
                variables = {"QUORATE_TEST_PYTHON": str(python)}
                place = Place(variables=variables, note=f"brokers {ON_IMAGES_PYTHON}")
            if Python.TESTS in part.on_images_python:
                scripts = self._provide_python(image_python.of_tests)
                allocator = image_python.select_mimalloc(scripts) if part.prefers_mimalloc else {}
                place = Place(scripts, {**place.variables, **allocator}, ON_IMAGES_PYTHON)
        except (BedError, CommandError) as error:
            cause = str(error).splitlines()[-1].strip()
            self._say(f"{part.label} uses this machine's Python instead of the images' ({cause})")
            return Place(note=f"NOT {ON_IMAGES_PYTHON}")
        return place

    def _provide_python(self, environment: Provider) -> Path:
        """Sets up one environment at a time, since the first unpacks the shared interpreter."""
        with self._unpacking:
            found: Path = self._provide(environment)
            return found

    def _execute(self, part: Part, place: Place, command: Sequence[str], log: Path) -> int:
        """Runs a command and returns its exit code.

        The output goes to a file, because a leftover process would keep a pipe open.
        """
        if self._stopping.is_set():
            return 1
        words = [str(place.scripts / command[0]), *command[1:]]
        variables = {**place.variables, **part.variables}
        if command[0] == "mypy":  # mypy compares contents, so all checkouts can share a cache
            variables["MYPY_CACHE_DIR"] = str(paths.cache() / "mypy")
        path = f"{place.scripts}{os.pathsep}{debian.SEARCH_PATH}"
        with log.open("a", encoding="utf-8") as output:
            shown = [*(f"{key}={value}" for key, value in variables.items()), *words]
            print(f"$ {shlex.join(shown)}", file=output, flush=True)
            start = output.tell()
            process = subprocess.Popen(
                words,
                cwd=paths.REPOSITORY,
                env={**os.environ, **variables, "PATH": path, "PYTHONUNBUFFERED": "1"},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
                start_new_session=True,
            )
        if part.track is Track.BACKGROUND:
            _lower_priority(process.pid, NICENESS[part.tier])
        self._follow(part, process, log, start)
        self._cpu_s[part.label] += process_tree.cpu_s(process.pid)
        with contextlib.suppress(ProcessLookupError, PermissionError):  # macOS raises the second
            os.killpg(process.pid, signal.SIGKILL)  # processes that a test has left running
        return process.wait()

    def _follow(self, part: Part, process: subprocess.Popen[bytes], log: Path, start: int) -> None:
        """Follows the output until the process exits or the run must end.

        An interrupt is forwarded, so that the process can clean up.
        """
        rest = b""
        is_interrupted = False
        has_ended = False
        shown: set[str] = set()
        with log.open("rb") as output:
            output.seek(start)
            while not has_ended:
                time.sleep(POLL_S)
                late_s = time.time() - self._deadline.end_s
                has_ended = _has_exited(process) or late_s >= CLEAN_UP_S
                must_stop = self._stopping.is_set() or late_s >= 0
                if must_stop and not (is_interrupted or has_ended):
                    is_interrupted = True
                    os.killpg(process.pid, signal.SIGINT)
                *lines, rest = (rest + output.read()).split(b"\n")
                for line in (raw.decode(errors="replace") for raw in lines):
                    if self._is_verbose:
                        print(line, flush=True)
                    elif FAILURE.match(line) and line not in shown:
                        shown.add(line)
                        self._say(f"{part.label}: {line}")


def _has_exited(process: subprocess.Popen[bytes]) -> bool:
    """Does not reap the process, so that its CPU time can still be read."""
    return os.waitid(os.P_PID, process.pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None


def _progress(durations: Path) -> str:
    if not durations.exists():
        return "(starting)"
    ended, total = summary.count_tests(durations)
    return f"{ended}/{total}"


def _lower_priority(session: int, niceness: int) -> None:
    """Lowers a session's priority. The kernel accepts one unprivileged weight change per 100 ms."""
    with contextlib.suppress(OSError):  # the process has exited
        os.setpriority(os.PRIO_PROCESS, session, max(niceness, os.nice(0)))
    for _ in range(10):
        try:
            Path(f"/proc/{session}/autogroup").write_text(str(niceness))
        except BlockingIOError:
            time.sleep(0.1)
            continue
        except OSError:  # the kernel has no autogroups, so only the nice value applies
            pass
        return
