"""Draws a chart as SVG. Each row has one bar per system, with a line from minimum to maximum."""

from __future__ import annotations

import math
from collections.abc import Sequence
from xml.sax.saxutils import escape

from comparison.charts import Chart
from comparison.results import Spread

WIDTH, LABELS, BARS = 860, 250, 500
TOP, BAR, GAP, FOOT = 62, 13, 10, 26
COLORS = ("#3366aa", "#ee7733", "#228833", "#aa3377")
STEPS = (1, 2, 5, 10)
TICKS = 5


def draw(chart: Chart, systems: Sequence[str]) -> str:
    """Returns the chart as an SVG document."""
    highest = max((each.high for _, row in chart.rows for each in row.values()), default=0) or 1
    step = tick_step(highest)
    end = step * math.ceil(highest / step)
    height = TOP + len(chart.rows) * (len(systems) * BAR + GAP) + FOOT
    title = f"{chart.title} ({chart.unit})"
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"'
        f' viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="12" role="img">',
        f"<title>{escape(title)}</title>",
        f'<rect width="{WIDTH}" height="{height}" fill="white"/>',
        _text(10, 22, title, 'font-size="15" font-weight="bold"'),
    ]
    for number, system in enumerate(systems):
        left = LABELS + number * 130
        parts += [_bar(left, 34, 12, COLORS[number % len(COLORS)]), _text(left + 18, 45, system)]
    for number in range(round(end / step) + 1):
        x = LABELS + number * step / end * BARS
        parts.append(_line(x, TOP - 6, x, height - FOOT, "#dddddd"))
        parts.append(_text(x, height - 10, f"{number * step:g}", 'text-anchor="middle"'))
    y: float = TOP
    for label, row in chart.rows:
        middle = y + len(systems) * BAR / 2 + 4
        parts.append(_text(LABELS - 8, middle, label, 'text-anchor="end"'))
        for number, system in enumerate(systems):
            if system in row:
                parts += _system(row[system], y, BARS / end, COLORS[number % len(COLORS)])
            y += BAR
        y += GAP
    return "\n".join([*parts, "</svg>", ""])


def tick_step(highest: float) -> float:
    """Returns a round distance between ticks, so that the axis has about `TICKS` ticks."""
    power: float = 10.0 ** math.floor(math.log10(highest / TICKS))
    return next(step * power for step in STEPS if step * power * TICKS >= highest * 0.999)


def digits(value: float) -> str:
    """Formats a value with three significant digits, or as a whole number if it is 100 or more."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def _system(each: Spread, y: float, scale: float, color: str) -> list[str]:
    low, median, high = (LABELS + value * scale for value in (each.low, each.median, each.high))
    middle = y + BAR / 2
    return [
        _bar(LABELS, y + 1, median - LABELS, color),
        _line(low, middle, high, middle, "black"),
        *(_line(x, middle - 3, x, middle + 3, "black") for x in (low, high)),
        _text(max(median, high) + 6, y + BAR - 2, digits(each.median)),
    ]


def _bar(x: float, y: float, width: float, color: str) -> str:
    size = f'width="{width:.1f}" height="{BAR - 2}"'
    return f'<rect x="{x:.1f}" y="{y:.1f}" {size} fill="{color}"/>'


def _line(x1: float, y1: float, x2: float, y2: float, color: str) -> str:
    place = f'x1="{x1:.1f}" y1="{y1:.1f}" x2="{x2:.1f}" y2="{y2:.1f}"'
    return f'<line {place} stroke="{color}"/>'


def _text(x: float, y: float, text: str, more: str = "") -> str:
    return f'<text x="{x:.1f}" y="{y:.1f}" {more}>{escape(text)}</text>'
