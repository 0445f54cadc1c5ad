"""Two brokers find out from their recorded starts whether they share one history."""

import itertools
import random

import pytest

from quorate_broker.core.metadata.membership.starts import Timeline
from quorate_broker.core.metadata.records import Member

WINDOW = 4


def extend(log, source, name, length):
    """Adds starts, and other records, which are None. A history begins with a start."""
    log = [*log]
    for index in range(length):
        node_id = source.randint(1, 3)
        number = 1 + sum(one is not None and one[0] == node_id for one in log)
        log.append((node_id, (number, name)) if index == 0 or source.random() < 0.3 else None)
    return log


def follow(log, step=1, window=99):
    """The timeline of a broker that applies `step` records at a time."""
    timeline = Timeline()
    for offset in [*range(0, len(log), step), len(log)]:
        starts = {}
        for node_id, start in filter(None, log[:offset]):
            starts.setdefault(Member(node_id, f"disk-{node_id}"), []).append(start)
        timeline = timeline.with_starts({one: starts[one][-window:] for one in starts}, offset)
    return timeline


def refuse(one, other):
    return one.contradicts(other.shorten()) or other.contradicts(one.shorten())


FORMED = [(node_id, (1, "first")) for node_id in (1, 2, 3)]


@pytest.mark.parametrize("seed", range(5))
def test_brokers_of_one_history_accept_each_other_however_far_apart_they_are(seed):
    source = random.Random(seed)
    log = extend([], source, "only", 60)
    timelines = [follow(log[:end], source.randint(1, 20), WINDOW) for end in range(len(log))]
    assert not any(itertools.starmap(refuse, itertools.combinations(timelines, 2)))


@pytest.mark.parametrize("seed", range(20))
def test_two_histories_refuse_each_other_whichever_is_longer(seed):
    source = random.Random(seed)
    common = extend(FORMED, source, "common", 10)
    after_old_disks = follow(extend(common, source, "old", source.randint(1, 20)))
    assert refuse(follow(extend(common, source, "new", source.randint(1, 20))), after_old_disks)
    without_starts = follow([*common, *[None] * source.randint(1, 20)])
    assert refuse(without_starts, after_old_disks)
    assert not refuse(follow(common), after_old_disks)


def test_an_uncommitted_start_contradicts_only_another_start_with_its_number():
    crashed = follow(FORMED).with_uncommitted({Member(3, "disk-3"): [(1, "first"), (2, "new")]})
    assert crashed.is_ahead_of(len(FORMED))
    assert refuse(crashed, follow([*FORMED, (3, (2, "old")), (3, (3, "old"))]))
    for rest in [], [(3, (2, "new"))], [(3, (3, "after a lost record"))]:
        assert not refuse(crashed, follow([*FORMED, None, *rest, None]))
