"""Cron expressions, around Wednesday, 14 January 2026."""

import datetime

import pydantic
import pytest

from quorate_operator.model import cron
from quorate_operator.model.backup_fields import BackupSchedule

at = datetime.datetime.fromisoformat


@pytest.mark.parametrize(
    ("text", "last", "upcoming"),
    [
        ("* * * * *", "2026-01-14 10:30", "2026-01-14 10:31"),
        ("@daily", "2026-01-14", "2026-01-15"),
        ("@midnight", "2026-01-14", "2026-01-15"),
        ("@yearly", "2026-01-01", "2027-01-01"),
        ("@annually", "2026-01-01", "2027-01-01"),
        ("0 0 ? * mon", "2026-01-12", "2026-01-19"),
        ("5/20 */5 * * *", "2026-01-14 10:25", "2026-01-14 10:45"),
        ("0 0 * * 7", "2026-01-11", "2026-01-18"),
        ("0 0 * JAN sun-Tue,5", "2026-01-13", "2026-01-16"),
        ("0 0 15 * mon", "2026-01-12", "2026-01-15"),
        ("0 0 */10 * fri", "2026-01-11", "2026-01-16"),
        ("0 0 16 * */6", "2026-01-11", "2026-01-16"),
        ("0 0 1 * *,1", "2026-01-14", "2026-01-15"),
        ("0 0 L * *", "2025-12-31", "2026-01-31"),
        ("0 0 29 2 *", "2024-02-29", "2028-02-29"),
    ],
)
def test_the_times_before_and_after_a_moment(text, last, upcoming):
    schedule, now = cron.parse(BackupSchedule(schedule=text).schedule), at("2026-01-14 10:30")
    assert (schedule.last_until(now), schedule.next_after(now)) == (at(last), at(upcoming))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("0 24 * * *", "'0 24 .*' is not a valid schedule: Bad hour"),
        ("*/0 * * * *", "Bad minute"),
        ("0 0 * * fri-mon", "Bad day-of-week"),
        ("0 0 30 2 *", "Bad day-of-month.* a date that exists"),
        ("0 0 0 * * *", "pattern"),
    ],
)
def test_a_mistake_is_named(text, message):
    with pytest.raises(pydantic.ValidationError, match=message):
        BackupSchedule(schedule=text)
