"""Runs the application cases that have no result yet.

One cluster of each system serves all loads in turn, so each load also warms a JVM for the next.
"""

from __future__ import annotations

import contextlib
import dataclasses
import pathlib
import tempfile
from collections.abc import Iterator, Mapping

from comparison import cases, load_programs, results, systems
from comparison.applications import bulk
from comparison.cases import Case
from comparison.everyday import loads
from comparison.everyday.load_harness import LoadHarness
from comparison.load_programs import LoadProgram
from comparison.results import Results, Sample
from comparison.runs import Create

LOADS = (*loads.APPLICATIONS, bulk.COMPACTED)
"""The loads that no other kind measures. `--load` takes others too, but the page omits them."""
SCOPE = cases.Scope(rounds=3, kinds=(cases.APPLICATIONS,), loads=LOADS, settle_s=2)


def measure_all(
    found: Results, file: pathlib.Path, create: Mapping[str, Create], folder: pathlib.Path
) -> None:
    """Measures the loads of the results' scope. The clients are built in `folder`."""
    names = found.header.scope.loads
    if steady := [name for name in names if name in loads.LOADS]:
        asked = [Case(cases.APPLICATIONS, 3, cases.JAVA, load=name) for name in steady]
        with load_programs.started([cases.JAVA], folder, is_brief=True) as programs:
            series = Series(found, file, programs[cases.JAVA])
            # Versions of Quorate take turns. Kafka runs alone, because it uses CPU time when idle.
            ours = [name for name in create if create[name] is not systems.Kafka]
            for group in ours, [name for name in create if name not in ours]:
                series.measure_steady({name: create[name] for name in group}, asked)
    if asked := [case for name in names for case in bulk.CASES.get(name, ())]:
        with load_programs.started([cases.JAVA], folder) as programs:
            Series(found, file, programs[cases.JAVA]).measure_bulk(create, asked)


@dataclasses.dataclass(frozen=True, slots=True)
class Series:
    """Adds results to `found`, which is saved in `file`."""

    found: Results
    file: pathlib.Path
    program: LoadProgram

    def measure_steady(self, create: Mapping[str, Create], asked: list[Case]) -> None:
        scope = self.found.header.scope
        with contextlib.ExitStack() as stack:
            harnesses: dict[str, LoadHarness] = {}
            for _, case, name in cases.turns(asked, list(create), 1):
                if self.found.has(scope.rounds, case, name):
                    continue
                warm_up_s = scope.warm_up_s if name in harnesses else scope.first_warm_up_s
                if name not in harnesses:
                    system, folder = stack.enter_context(_created(create[name], case.brokers))
                    harnesses[name] = LoadHarness(system, case.brokers, folder)
                self._measure_load(harnesses[name], name, case, warm_up_s)

    def _measure_load(self, harness: LoadHarness, name: str, case: Case, warm_up_s: int) -> None:
        scope, load = self.found.header.scope, loads.LOADS[case.load]
        if scope.are_loads_tiny:
            load = loads.tiny(load)
        with harness.connected(load, case.client, self.program) as session:
            if isinstance(harness.system, systems.Kafka):
                session.warm_up(warm_up_s)
            session.offer(load.records_per_s, scope.settle_s)
            for number in range(1, scope.rounds + 1):
                if not self.found.has(number, case, name):
                    self._keep(Sample(number, name, case, session.measure(scope.window_s)))

    def measure_bulk(self, create: Mapping[str, Create], asked: list[Case]) -> None:
        scope = self.found.header.scope
        with contextlib.ExitStack() as stack:
            brokers: dict[str, bulk.Broker] = {}
            for number, case, name in cases.turns(asked, list(create), scope.rounds):
                if self.found.has(number, case, name):
                    continue
                if name not in brokers:
                    system, _ = stack.enter_context(_created(create[name], case.brokers))
                    brokers[name] = bulk.Broker(system, self.program, scope.megabytes)
                self._keep(Sample(number, name, case, brokers[name].measure(case)))

    def _keep(self, sample: Sample) -> None:
        self.found.samples.append(sample)
        results.save(self.file, self.found)
        figures = ", ".join(f"{name} {value:.4g}" for name, value in sample.values.items())
        print(f"round {sample.round} {sample.system:8} {sample.case.load}: {figures}", flush=True)


@contextlib.contextmanager
def _created(create: Create, brokers: int) -> Iterator[tuple[systems.System, pathlib.Path]]:
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        system = create(pathlib.Path(folder), brokers)
        try:
            yield system, pathlib.Path(folder)
        finally:
            system.kill_all()
