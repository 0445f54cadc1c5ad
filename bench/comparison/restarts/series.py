"""Runs the restart cases that have no result yet, on as few clusters as possible."""

from __future__ import annotations

import dataclasses
import itertools
import pathlib
import time
from collections.abc import Mapping, Sequence

from comparison import results
from comparison.restarts import events, harness, report, timeline
from comparison.results import Results, Sample
from comparison.runs import Create

LIMIT_S = 120
WARM_UP_S = {"kafka": 90}
"""The time under load before the first event, for the systems that compile code while they run."""
OF_OTHER_SYSTEMS = tuple(
    report.case(timeline.PARTITIONS[0], event)
    for event in ("none", "sigterm", "kill-one", "kill-all")
)
"""The default cases of Kafka and the previous release, which need minutes for each harder case."""


@dataclasses.dataclass(frozen=True, slots=True)
class Series:
    """The cases to measure. The results are added to `found`, which is saved in `file`."""

    found: Results
    file: pathlib.Path
    partitions: Sequence[int]
    events: Sequence[str]
    limit_s: int
    is_default: bool
    """Whether the user has chosen neither partitions nor events."""

    def measure_all(self, create: Mapping[str, Create]) -> None:
        """Measures Quorate last, so that the runs that are compared follow each other closely."""
        for partitions, system in itertools.product(self.partitions, reversed(list(create))):
            while self._missing(system, partitions):
                name = f"{system}-{partitions}-{time.strftime('%Y%m%d-%H%M%S')}"
                folder = self.file.parent.resolve() / name
                print(f"timeline and broker logs: {folder}", flush=True)
                with harness.started(create[system], partitions, folder) as cluster:
                    cluster.warm_up(WARM_UP_S.get(system, 0), self.limit_s)
                    self._measure_while_normal(cluster, system, partitions)

    def _measure_while_normal(self, cluster: harness.Harness, system: str, partitions: int) -> None:
        for number, event in self._missing(system, partitions):
            victim = events.NODES[(number - 1) % len(events.NODES)]
            values = cluster.measure(event, victim, self.limit_s)
            self.found.samples.append(
                Sample(number, system, report.case(partitions, event), values)
            )
            results.save(self.file, self.found)
            figures = ", ".join(f"{name} {value:g}" for name, value in values.items())
            cluster.say(f"=== round {number} {system} {partitions} {event}: {figures}")
            if not values["recovered"] and event != "none":
                return

    def _missing(self, system: str, partitions: int) -> list[tuple[int, str]]:
        rounds = range(1, self.found.header.scope.rounds + 1)
        names = self.events
        if self.is_default and system != report.SYSTEMS[0]:
            names = [one.event for one in OF_OTHER_SYSTEMS if one.partitions == partitions]
        return [
            (number, event)
            for number, event in itertools.product(rounds, names)
            if not self.found.has(number, report.case(partitions, event), system)
        ]
