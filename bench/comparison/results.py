"""Keeps each measurement in a file as soon as it is made, and summarizes them.

An interrupted run can therefore resume, and a report can be rebuilt without measuring again. All
measurements in a file have the same versions and the same scope.
"""

from __future__ import annotations

import dataclasses
import json
import math
import pathlib
import statistics
from collections.abc import Mapping, Sequence

import msgspec

from comparison.cases import Case, Scope


@dataclasses.dataclass(frozen=True, slots=True)
class Header:
    """What was measured, and where."""

    versions: Mapping[str, str]
    """The version of each system by name, in the order of the report's columns."""
    scope: Scope
    machine: str


@dataclasses.dataclass(frozen=True, slots=True)
class Sample:
    """One round of a case on one system."""

    round: int
    system: str
    case: Case
    values: Mapping[str, float]


@dataclasses.dataclass(slots=True)
class Results:
    header: Header
    samples: list[Sample] = dataclasses.field(default_factory=list)

    def has(self, number: int, case: Case, system: str) -> bool:
        return any((s.round, s.case, s.system) == (number, case, system) for s in self.samples)

    def values(self, system: str, case: Case, value: str) -> list[float]:
        """Returns one value for each round."""
        return [
            sample.values[value]
            for sample in self.samples
            if sample.system == system and sample.case == case and value in sample.values
        ]

    def cases(self) -> list[Case]:
        """Returns the measured cases, in the order of the first round."""
        return list(dict.fromkeys(sample.case for sample in self.samples))


@dataclasses.dataclass(frozen=True, slots=True)
class Spread:
    low: float
    median: float
    high: float

    def overlaps(self, other: Spread) -> bool:
        return self.low <= other.high and other.low <= self.high


def spread(values: Sequence[float]) -> Spread:
    return Spread(min(values), statistics.median(values), max(values))


def percentile(values: Sequence[float], share: float) -> float:
    """Returns a percentile by the nearest-rank method. The share is a number from 0 to 1."""
    ordered = sorted(values)
    return ordered[max(0, math.ceil(len(ordered) * share) - 1)]


def load(file: pathlib.Path) -> Results:
    """Reads a result file. Raises ValueError if the file is invalid."""
    try:
        return msgspec.json.decode(file.read_bytes(), type=Results)
    except msgspec.DecodeError as error:
        raise ValueError(f"{file} has no results of `make bench`: {error}") from error


def open_or_create(file: pathlib.Path, header: Header) -> Results:
    """Loads the results, or creates empty ones. Raises ValueError if the file's header differs."""
    if not file.exists():
        return Results(header)
    found = load(file)
    if found.header != header:
        raise ValueError(
            f"{file} has results of {found.header}, and now {header} is measured: remove the file,"
            " or choose another one with --results"
        )
    return found


def save(file: pathlib.Path, results: Results) -> None:
    """Writes one line for each sample, and replaces the old file atomically."""
    file.parent.mkdir(parents=True, exist_ok=True)
    header = json.dumps(dataclasses.asdict(results.header))
    lines = ",\n".join(json.dumps(dataclasses.asdict(sample)) for sample in results.samples)
    partial = file.with_suffix(".partial")
    partial.write_text(f'{{"header": {header},\n"samples": [\n{lines}\n]}}\n')
    partial.replace(file)
