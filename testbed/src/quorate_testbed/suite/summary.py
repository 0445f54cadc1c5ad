"""The end of a run: why parts failed, each part's time beside its budget, and the totals.

The last lines are pytest's closing lines and the names of the tests that failed, so that the end of
a log is enough to see how much was run and what failed.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.table import Table

from quorate_testbed.progress import console
from quorate_testbed.suite.parts import Part

CLOSING = re.compile(r"=+ .*\b\d+ (?:passed|failed|errors?|deselected)\b.* in [\d.]+s")
SHOWN_LINES = 300
"""The number of output lines that are shown for a part that failed."""
LAST_LINES = 15


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a part. `failed` names the commands that failed."""

    part: Part
    failed: tuple[str, ...]
    took_s: float
    log: Path
    note: str = ""
    cpu_s: float = 0
    """The CPU time of the part's commands, without the set-up and without Kubernetes' processes."""

    def lines(self) -> list[str]:
        return self.log.read_text(encoding="utf-8", errors="replace").splitlines()

    def closing(self) -> str:
        return next(filter(CLOSING.match, reversed(self.lines())), "")

    def reasons(self) -> list[str]:
        """Returns pytest's lines about failed tests, or the last lines if it names none."""
        lines = self.lines()
        named = [line for line in lines if line.startswith(("FAILED tests/", "ERROR tests/"))]
        by_test = {line.partition(" - ")[0].partition(" ")[2]: line for line in named}
        return list(by_test.values())[:LAST_LINES] or lines[-LAST_LINES:]


def clock(seconds: float) -> str:
    return f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def count_tests(durations: Path) -> tuple[int, int]:
    """How many tests have ended, and how many were selected."""
    head, *lines = durations.read_text(encoding="utf-8", errors="replace").splitlines() or [""]
    total = re.search(r"\d+", head)
    return len(lines), int(total[0]) if total else 0


def show(results: Sequence[Result], took_s: float, budget_s: float) -> None:
    failed = [result for result in results if result.failed]
    for result in failed if len(results) > 1 else ():
        print(f"\n--- the end of {result.log}", *result.lines()[-SHOWN_LINES:], sep="\n")
    table = Table("tier", "part", "result", "time", "budget", "CPU", "note", box=None)
    for result in results:
        part = result.part
        state = "[red]FAILED[/]" if result.failed else "[green]passed[/]"
        times = clock(result.took_s), clock(part.budget_s), f"{result.cpu_s:.0f} s"
        table.add_row(part.tier, part.label, state, *times, "; ".join(_notes(result)))
    cpu_s = sum(result.cpu_s for result in results)
    table.add_row("", "total", "", clock(took_s), clock(budget_s), f"{cpu_s:.0f} s")
    console.print()
    console.print(table)
    closing = [line for result in results if (line := result.closing())]
    print(*closing, sep="\n")
    for result in failed:
        print(*result.reasons(), sep="\n")
    passed, *others = (
        sum(map(int, re.findall(rf"(\d+) {word}", " ".join(closing))))
        for word in ("passed", "failed", "error")
    )
    parts = f"; failed parts: {', '.join(one.part.label for one in failed)}" if failed else ""
    print(f"total: {passed} passed, {sum(others)} failed{parts}")


def _notes(result: Result) -> list[str]:
    notes = [*result.failed, result.note, "over budget" * (result.took_s > result.part.budget_s)]
    durations = result.log.with_suffix(".tsv")
    if durations.exists():
        ended, total = count_tests(durations)
        notes.append(f"{total - ended} tests did not run" * (ended < total))
    return [note for note in notes if note]
