"""Turns results into rows of the table in the sizing reference.

Two commands measure the rows, and each has its own results file. Publishing replaces the rows of
the measured loads, and the line that names the command's version and machine.
"""

from __future__ import annotations

import pathlib
import re

from comparison import page, provenance, results
from comparison.cases import JAVA, LIBRDKAFKA
from comparison.ceilings.loads import LOADS, Row
from comparison.costs import series
from comparison.exactly_once.event_loops import WIDTHS
from comparison.results import Results

PAGE = "sizing.md"
KIND = "ceilings"
TRANSACTIONS = "transactions"
COMMANDS = {KIND: "bench/ceilings.py", TRANSACTIONS: "bench/exactly_once.py loops"}
HEAD = "| Traffic | Unit | Event-loop time | Highest rate on one broker |\n|---|---|---|---|"
NATIVE_SHARE = 0.02
"""If Python serves a lower share of the requests, the time is mostly that of idle event loops."""


def name_transaction(client: str, width: int) -> str:
    return f"{client}-{width}"


def _transaction(client: str, width: int) -> Row:
    library = "the Java client" if client == JAVA else client
    partitions = "1 partition" if width == 1 else f"{width} partitions"
    unit = f"A transaction of {library} with offsets and {partitions}"
    return Row(TRANSACTIONS, unit, "transactions/s")


ROWS: dict[str, Row] = {
    **LOADS,
    **{
        name_transaction(client, width): _transaction(client, width)
        for client in (JAVA, LIBRDKAFKA)
        for width in WIDTHS
    },
}


def list_rows(found: Results) -> list[str]:
    measured = {sample.system: sample.values for sample in found.samples}
    rows = []
    for name, row in ROWS.items():
        if (values := measured.get(name)) is None:
            continue
        rate = f"{_round(1e6 / values['loop_us'])} {row.rate}"
        if values.get("python_requests", 1) < NATIVE_SHARE:
            rate = "Served natively"
        time = f"{_round(values['loop_us'] / 1000)} ms"
        rows.append(f"{_label(row)} {time} | {rate} |")
    return rows


def _label(row: Row) -> str:
    return f"| `{row.traffic}` | {row.unit} |"


def _round(value: float) -> str:
    return f"{float(f'{value:.2g}'):,g}"


def describe_run(found: Results) -> str:
    """Returns the line that names the command, the versions and the machine of these results."""
    header = found.header
    kind = header.scope.kinds[0]
    versions = provenance.name_commits(header.versions.values())
    link = f"[measured]({page.FOLDER}/{kind}.json)"
    return f"- `{COMMANDS[kind]}` {link} {versions} ({header.machine})."


def publish(new: Results, folder: pathlib.Path) -> pathlib.Path:
    kind = new.header.scope.kinds[0]
    file = folder / page.FOLDER / f"{kind}.json"
    merged = series.merge(results.load(file) if file.exists() else None, new)
    provenance.save_published(file, merged)
    document = folder / PAGE
    before, _, rest = document.read_text().partition(f"{HEAD}\n")
    old, _, after = rest.partition("\n\n")
    # Results of another machine are dropped, so the command's other rows go too.
    own = tuple(_label(row) for name, row in ROWS.items() if (name in LOADS) == (kind == KIND))
    others = [row for row in old.splitlines() if not row.startswith(own)]
    rows = [*list_rows(merged), *others] if kind == KIND else [*others, *list_rows(merged)]
    line = re.compile(rf"^- `{re.escape(COMMANDS[kind])}` .*$", re.MULTILINE)
    after = line.sub(lambda _: describe_run(merged), after)
    document.write_text("\n".join([f"{before}{HEAD}", *rows, "", after]))
    return document
