"""Lists the cases of `--kind costs`, runs them, and arranges their results as tables.

Each case takes the place of a system in the results file. It therefore has its own version there,
and can be measured again without the others.
"""

from __future__ import annotations

import collections
import dataclasses
import pathlib
import tempfile

from comparison import results
from comparison.cases import Case
from comparison.costs import capacity, data_path, operator, validation
from comparison.costs.case import Run, Section, Table
from comparison.results import Results, Sample

FILE = "costs.json"
PAGE = "benchmarks-costs.md"
ROUNDS = 3
CASES = {
    "data-path": data_path.CASE,
    "partitions": capacity.PARTITIONS,
    "threads": capacity.THREADS,
    "idle": capacity.IDLE,
    "validation": validation.CASE,
    "operator": operator.CASE,
}
INTRODUCTION = """`make bench ARGUMENTS="--kind costs"` measures Quorate alone, on one machine
({machine}) that also runs the clients. The rounds are short, so compare only figures from the same
table. The [results file]({folder}/costs.json) contains every measurement."""
SECTION = Section(PAGE, INTRODUCTION, CASES)


def measure_all(section: Section, found: Results, file: pathlib.Path) -> None:
    """Runs the cases that have no results yet, and saves the file after each case."""
    scope = found.header.scope
    for name in found.header.versions:
        if table(found, name):
            continue
        rounds: collections.Counter[str] = collections.Counter()
        with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
            choices = scope.crowd_seconds, scope.only_system, scope.only_crowds
            run = Run(pathlib.Path(folder), scope.rounds, scope.are_loads_tiny, *choices)
            for label, values in section.cases[name].measure(run):
                rounds[label] += 1
                figures = ", ".join(f"{column} {value:.4g}" for column, value in values.items())
                print(f"{name}, round {rounds[label]}, {label}: {figures}", flush=True)
                found.samples.append(
                    Sample(rounds[label], name, Case(scope.kinds[0], 0, load=label), values)
                )
        results.save(file, found)


def merge(published: Results | None, new: Results) -> Results:
    """Replaces the cases that were measured again. Results from another machine are dropped."""
    if new.header.scope.are_loads_tiny:
        raise ValueError("results of --quick cannot be published: measure again without it")
    if new.header.scope.crowd_seconds:
        raise ValueError("the page describes the usual durations: measure without --seconds")
    if new.header.scope.only_system:
        raise ValueError("the page compares both systems: measure without --system")
    if new.header.scope.only_crowds:
        raise ValueError("the page describes all crowds: measure without --crowd")
    if published is None or published.header.machine != new.header.machine:
        return new
    again = {sample.system: new.header.versions[sample.system] for sample in new.samples}
    header = dataclasses.replace(new.header, versions={**published.header.versions, **again})
    return Results(
        header, [one for one in published.samples if one.system not in again] + new.samples
    )


def keep_cases(found: Results, section: Section) -> Results:
    """Drops the results of cases that no longer exist."""
    kept = {name: commit for name, commit in found.header.versions.items() if name in section.cases}
    samples = [sample for sample in found.samples if sample.system in kept]
    return Results(dataclasses.replace(found.header, versions=kept), samples)


def table(found: Results, name: str) -> Table:
    """Returns the figures of one case, by row and column."""
    return {
        one.case.load: {
            column: results.spread(found.values(name, one.case, column)) for column in one.values
        }
        for one in found.samples
        if one.system == name
    }
