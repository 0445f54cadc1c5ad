"""Parses the five-field cron expressions that a Kubernetes CronJob accepts. All times are UTC."""

from __future__ import annotations

import dataclasses
import datetime
import re
from collections.abc import Iterator
from typing import Final

_MACROS: Final = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
    "@annually": "0 0 1 1 *",
}
PATTERN: Final = rf"^({'|'.join(_MACROS)}|[-0-9A-Za-z*?,/]+( +[-0-9A-Za-z*?,/]+){{4}})$"
_FIELDS: Final = (
    ("minute", 0, 59, ""),
    ("hour", 0, 23, ""),
    ("day of the month", 1, 31, ""),
    ("month", 1, 12, "jan feb mar apr may jun jul aug sep oct nov dec"),
    ("day of the week", 0, 7, "sun mon tue wed thu fri sat"),
)
_PART: Final = re.compile(r"(?:\*|([0-9]+)(?:-([0-9]+))?)(?:/([1-9][0-9]*))?")
_LONGEST_GAP_DAYS: Final = 8 * 366
"""The longest time between two occurrences of 29 February."""


@dataclasses.dataclass(frozen=True, slots=True)
class Schedule:
    """The sorted values that each field matches. Sunday is both 0 and 7."""

    minutes: tuple[int, ...]
    hours: tuple[int, ...]
    days: tuple[int, ...]
    months: tuple[int, ...]
    weekdays: tuple[int, ...]
    either_day: bool
    """Whether both day fields are restricted. As in cron, one of them then has to match."""

    def next_after(self, moment: datetime.datetime) -> datetime.datetime:
        return next(one for one in self.times(moment, 1) if one > moment)

    def last_until(self, moment: datetime.datetime) -> datetime.datetime:
        return next(one for one in self.times(moment, -1) if one <= moment)

    def times(self, start: datetime.datetime, step: int) -> Iterator[datetime.datetime]:
        """Yields the times from the day of `start` on, forward (1) or backward (-1)."""
        for distance in range(_LONGEST_GAP_DAYS):
            day = start + datetime.timedelta(days=step * distance)
            weekday = day.isoweekday()
            matches = (day.day in self.days, bool({weekday, weekday % 7} & {*self.weekdays}))
            if day.month in self.months and (any if self.either_day else all)(matches):
                for hour in self.hours[::step]:
                    for minute in self.minutes[::step]:
                        yield day.replace(hour=hour, minute=minute, second=0, microsecond=0)


def parse(text: str) -> Schedule:
    """Parses an expression that matches `PATTERN`. Raises ValueError with the reason."""
    fields = _MACROS.get(text, text).replace("?", "*").split()
    minutes, hours, days, months, weekdays = (
        _parse_field(field, *kind) for field, kind in zip(fields, _FIELDS, strict=True)
    )
    found = Schedule(minutes, hours, days, months, weekdays, "*" not in (fields[2], fields[4]))
    if not any(found.times(datetime.datetime(2000, 1, 1), 1)):
        raise ValueError(f"{text!r} matches no date")
    return found


def _parse_field(text: str, what: str, least: int, most: int, names: str) -> tuple[int, ...]:
    error = ValueError(f"{text!r} is not a valid {what}: use values from {least} to {most}")
    for number, name in enumerate(names.split(), least):
        text = re.sub(rf"(?i)\b{name}\b", str(number), text)
    values: set[int] = set()
    for part in text.split(","):
        if not (match := _PART.fullmatch(part)):
            raise error
        first, last, step = match.groups()
        start = int(first or least)
        end = int(last or (start if first and not step else most))
        if not least <= start <= end <= most:
            raise error
        values.update(range(start, end + 1, int(step or 1)))
    return tuple(sorted(values))
