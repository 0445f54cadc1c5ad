"""The dashboard's tables, timeline and shared figures."""

import asyncio

from quorate_broker.features.dashboard.survey import Shared
from quorate_broker.features.dashboard.views.listing import Listing
from quorate_broker.runtime.events.timeline import MAX_EVENTS, Timeline


def test_unknown_values_sort_last_and_a_page_beyond_the_end_is_the_last_page() -> None:
    rows = [{"lag": lag} for lag in (None, *range(51))]
    for sort, last in (("lag", 50), ("-lag", 0)):
        found = Listing(sort=sort, page=9).select(rows)
        assert found == {"rows": [{"lag": last}, {"lag": None}], "total": 52, "page": 2, "pages": 2}


def test_a_large_failover_takes_one_entry_per_new_leader() -> None:
    timeline = Timeline(lambda: 0, "metadata")
    timeline.brokers_changed([1], [1, 2, 3])
    timeline.brokers_changed([1, 2, 3], [1, 2])
    timeline.elected("metadata", 2, term=7)
    for number in range(2 * MAX_EVENTS):
        timeline.elected(f"group-{number}", 1 + number % 2, term=2)
    timeline.brokers_changed([1, 2], [1, 2, 3])
    assert [event[1:] for event in timeline.events] == [
        ("lost", 3, 1),
        ("metadata-leader", 2, 7),
        ("elected", 1, MAX_EVENTS),
        ("elected", 2, MAX_EVENTS),
        ("returned", 3, 1),
    ]


def test_pages_share_one_survey_until_it_expires() -> None:
    async def run() -> None:
        numbers = iter(range(20))
        shared = Shared(lambda: asyncio.to_thread(next, numbers))
        shared.max_age_s = 3600
        assert await asyncio.gather(*(shared.get() for _ in range(10))) == [0] * 10
        shared.expire()
        assert await shared.get() == 1

    asyncio.run(run())
