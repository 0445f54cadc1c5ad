"""Parses the five-field cron expressions that a Kubernetes CronJob accepts. All times are UTC."""

from __future__ import annotations

import dataclasses
import datetime
from typing import Final

from cronsim import CronSim, CronSimError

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
_SECOND: Final = datetime.timedelta(seconds=1)


@dataclasses.dataclass(frozen=True, slots=True)
class Schedule:
    """A valid expression, in the dialect of the library cronsim."""

    expression: str

    def next_after(self, moment: datetime.datetime) -> datetime.datetime:
        return next(CronSim(self.expression, moment))

    def last_until(self, moment: datetime.datetime) -> datetime.datetime:
        end = moment.replace(microsecond=0) + _SECOND
        return next(CronSim(self.expression, end, reverse=True))


def parse(text: str) -> Schedule:
    """Parses an expression that matches `PATTERN`. Raises ValueError with the reason."""
    minute, hour, day, month, weekday = _MACROS.get(text, text).replace("?", "*").split()
    # If both day fields are restricted, either may match. For Kubernetes, `*/2` is a restriction,
    # but for cronsim no field is one that begins with `*`.
    day = day if day == "*" else day.replace("*", "1-31")
    weekday = weekday if weekday == "*" else weekday.replace("*", "0-6")
    expression = f"{minute} {hour} {day} {month} {weekday}"
    try:
        CronSim(expression, datetime.datetime(2000, 1, 1))
    except CronSimError as error:
        raise ValueError(
            f"{text!r} is not a valid schedule: {error}. Write the minute (0-59), hour (0-23), day"
            " of the month (1-31), month (1-12) and day of the week (0-7) of a date that exists"
        ) from error
    return Schedule(expression)
