"""The interface of the cases that measure what a feature of Quorate costs.

A case only yields figures. `series` runs the cases and stores their results, and `page` prints one
table for each case.
"""

from __future__ import annotations

import contextlib
import dataclasses
import pathlib
import tempfile
from collections.abc import Callable, Iterator, Mapping

from comparison.results import Spread
from quorate_testkit.broker import processes

Rows = Iterator[tuple[str, Mapping[str, float]]]
"""The label of a row, and its figures by column. A case yields each row once per round."""
Table = dict[str, dict[str, Spread]]
"""The figures of a case, by row and column."""


@dataclasses.dataclass(frozen=True, slots=True)
class Run:
    """The options of the run, and a temporary folder for one case."""

    folder: pathlib.Path
    rounds: int
    is_quick: bool
    seconds: int = 0
    system: str = ""
    crowds: tuple[str, ...] = ()

    def size(self, full: int) -> int:
        """Returns a count or a duration, which `--quick` reduces to a fiftieth."""
        return max(1, full // 50) if self.is_quick else full

    @contextlib.contextmanager
    def cluster(self, brokers: int, *settings: str) -> Iterator[processes.Cluster]:
        with (
            tempfile.TemporaryDirectory(dir=self.folder) as folder,
            processes.cluster(pathlib.Path(folder), brokers, settings=settings) as cluster,
        ):
            yield cluster
            for node_id in cluster.running:
                cluster.kill(node_id)  # a clean stop would only take time


@dataclasses.dataclass(frozen=True, slots=True)
class CostCase:
    title: str
    description: str
    measure: Callable[[Run], Rows]
    present: Callable[[Table], Table] = dict
    """Selects what the page shows, so that it repeats no figure of another table."""


def relative_to_default(table: Table) -> Table:
    """Divides each row `A, B` by the median of the row `A`, and omits the row `A`."""
    shown: Table = {}
    for label, row in table.items():
        if default := table.get(label.rpartition(", ")[0]):
            shown[label] = {}
            for column, value in row.items():
                if column not in default:
                    shown[label][column] = value
                elif by := default[column].median:
                    ratios = (one / by for one in dataclasses.astuple(value))
                    shown[label][f"{column}, ratio"] = Spread(*ratios)
    return shown


@dataclasses.dataclass(frozen=True, slots=True)
class Section:
    """The cases of one `--kind`, by the names that `--load` takes."""

    page: str
    """The page of the manual that shows the results."""
    introduction: str
    cases: Mapping[str, CostCase]
    usual: tuple[str, ...] = ()
    """The cases that run without `--load` and `--matrix`. If it is empty, all of them do."""
