"""The first table of the benchmarks page: which system is ahead in each measurement."""

from __future__ import annotations

import collections
import re
from collections.abc import Iterator, Sequence

from comparison.charts import Chart

HIGHER_IS_BETTER = ("MB/s", "records/s")
"""The units of rates. Every other figure is a cost."""


def table(charts: Sequence[Chart], one: str, other: str) -> Iterator[str]:
    """Yields the lines of a table that counts the cases in which each system is ahead."""
    yield f"| measurement | {one} / {other} | {one} ahead | ranges overlap | {other} ahead |"
    yield "| --- | --- | --- | --- | --- |"
    for chart in charts:
        rows = [row for _, row in chart.rows if one in row and other in row and row[other].median]
        if not rows:
            continue
        ratios = [row[one].median / row[other].median for row in rows]
        higher, lower = (one, other) if chart.unit in HIGHER_IS_BETTER else (other, one)
        ahead = collections.Counter(
            "" if row[one].overlaps(row[other]) else higher if ratio > 1 else lower
            for row, ratio in zip(rows, ratios, strict=True)
        )
        span = " to ".join(dict.fromkeys(_round(end(ratios)) for end in (min, max)))
        anchor = re.sub(r"[^\w -]", "", chart.title.lower()).replace(" ", "-")
        counts = " | ".join(str(ahead[name] or "") for name in (one, "", other))
        yield f"| [{chart.title}](#{anchor}) | {span} × | {counts} |"


def _round(ratio: float) -> str:
    """Returns two significant digits, without an exponent."""
    return f"{float(f'{ratio:.2g}'):g}"
