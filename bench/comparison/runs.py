"""Runs all measurements that have no result yet, and saves each result immediately."""

from __future__ import annotations

import contextlib
import functools
import pathlib
import tempfile
from collections.abc import Callable, Iterator, Mapping

from comparison import cases, measurements, results, starts
from comparison.cases import Case
from comparison.everyday import loads
from comparison.everyday.load_harness import LoadHarness
from comparison.load_programs import LoadProgram
from comparison.results import Results, Sample
from comparison.systems import System

Create = Callable[[pathlib.Path, int], System]
"""A function that creates a system from a folder and a number of brokers."""
Measure = Callable[[Case], dict[str, float]]
Turn = tuple[int, Case, str]


class Run:
    """A benchmark run. It adds its results to those in `file`."""

    def __init__(
        self,
        found: Results,
        file: pathlib.Path,
        create: Mapping[str, Create],
        programs: Mapping[str, LoadProgram],
    ) -> None:
        self._results, self._file = found, file
        self._create, self._programs = create, programs
        self._scope = found.header.scope

    def measure_all(self) -> None:
        everyday = cases.everyday_cases(self._scope)
        for brokers in dict.fromkeys(case.brokers for case in everyday):
            self._measure_everyday(brokers, [case for case in everyday if case.brokers == brokers])
        for brokers in self._scope.brokers:
            asked = cases.cases(self._scope, brokers)
            for turn in self._missing([case for case in asked if case.kind == cases.START]):
                with self._created(turn[2], brokers) as system:
                    self._keep(turn, starts.measure(system, self._scope.idle_s))
            # Failovers run last, because the restarted broker is no longer warmed up.
            last = [case for case in asked if case.kind == cases.FAILOVER]
            others = [case for case in asked if case.kind not in (cases.START, cases.FAILOVER)]
            self._measure_running(brokers, self._missing(others) + self._missing(last))

    def _measure_everyday(self, brokers: int, asked: list[Case]) -> None:
        """Measures the everyday loads. They share one cluster of each system, because warming up a
        JVM takes minutes."""
        turns = []
        for name in self._scope.loads:
            for kind, rounds in (cases.EVERYDAY, self._scope.load_rounds), (cases.HIGHEST_RATE, 1):
                of_load = [case for case in asked if (case.load, case.kind) == (name, kind)]
                turns += self._missing(of_load, rounds)
        if not turns:
            return
        with contextlib.ExitStack() as stack:
            harnesses = {}
            for name in self._create:
                folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-"))
                system = stack.enter_context(self._created(name, brokers))
                harnesses[name] = LoadHarness(system, brokers, pathlib.Path(folder))
            warmed: dict[str, set[tuple[str, str]]] = {}
            for turn in turns:
                _, case, name = turn
                warm_up_s = self._scope.warm_up_s if name in warmed else self._scope.first_warm_up_s
                if (case.load, case.client) in warmed.setdefault(name, set()):
                    warm_up_s = 0
                warmed[name].add((case.load, case.client))
                for harness in harnesses.values():  # no system keeps the topics of an earlier load
                    harness.create_topics(self._load_of(case))
                measure = functools.partial(self._measure_load, harnesses[name], warm_up_s)
                self._keep(turn, _measure(measure, name, case))

    def _load_of(self, case: Case) -> loads.Load:
        load = loads.LOADS[case.load]
        return loads.tiny(load) if self._scope.are_loads_tiny else load

    def _measure_load(self, harness: LoadHarness, warm_up_s: int, case: Case) -> dict[str, float]:
        scope, load = self._scope, self._load_of(case)
        with harness.connected(load, case.client, self._programs[case.client]) as session:
            if warm_up_s and not session.warm_up(warm_up_s):
                print(f"the brokers are still warming up after {warm_up_s} s", flush=True)
            session.offer(load.records_per_s, scope.settle_s)
            if case.kind == cases.HIGHEST_RATE:
                return session.highest_rate(scope.step_s, scope.rate_limit)
            usage = session.measure(scope.window_s)
            return usage | session.calm_latency(scope.settle_s, scope.window_s)

    def _measure_running(self, brokers: int, turns: list[Turn]) -> None:
        if not turns:
            return
        with contextlib.ExitStack() as stack:
            running = {}
            for name in self._create:
                system = stack.enter_context(self._created(name, brokers))
                system.start()
                running[name] = measurements.Running(system, brokers, self._scope, self._programs)
            for name, one in running.items():
                print(f"warming up {name}", flush=True)
                one.warm_up()
            for turn in turns:
                _, case, name = turn
                self._keep(turn, _measure(running[name].measure, name, case))

    @contextlib.contextmanager
    def _created(self, name: str, brokers: int) -> Iterator[System]:
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
            system = self._create[name](pathlib.Path(folder), brokers)
            try:
                yield system
            finally:
                system.kill_all()

    def _missing(self, asked: list[Case], rounds: int = 0) -> list[Turn]:
        rounds = rounds or self._scope.rounds
        return [
            (number, case, system)
            for number, case, system in cases.turns(asked, list(self._create), rounds)
            if not self._results.has(number, case, system)
        ]

    def _keep(self, turn: Turn, values: dict[str, float]) -> None:
        number, case, system = turn
        self._results.samples.append(Sample(number, system, case, values))
        results.save(self._file, self._results)
        conditions = [case.load or case.kind, f"brokers={case.brokers}", case.client]
        conditions += [f"{case.batch_kib} KiB"] * bool(case.batch_kib)
        figures = ", ".join(f"{name} {value:.4g}" for name, value in values.items())
        print(f"round {number} {system:8} {' '.join(conditions)}: {figures}", flush=True)


def _measure(measure: Measure, name: str, case: Case) -> dict[str, float]:
    """Measures a case, and retries once on a new topic. Kafka sometimes does not respond for one
    partition until the client times out."""
    try:
        return measure(case)
    except OSError as error:
        print(f"{name} failed, and is measured again: {str(error)[:200]}", flush=True)
        return measure(case)
