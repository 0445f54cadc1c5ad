"""Expensive requests of many connections do not add up to one long pass of the event loop."""

import asyncio
import functools
from collections import Counter

from quorate_broker.interfaces.net.clients.request_scheduler import TURN_S, RequestScheduler
from quorate_testkit.broker.fakes import virtual_time


def test_no_request_starts_once_the_time_of_the_turn_is_used():
    async def main():
        scheduler, found = RequestScheduler(64), []
        for _ in range(2):
            found.append(scheduler.try_start())
            asyncio.get_running_loop().skip(TURN_S)
            found.append(scheduler.try_start())
            await asyncio.sleep(0)
        return found

    assert virtual_time.run(main()) == [True, False, True, False]


def test_the_tasks_of_handlers_wait_in_order_for_a_turn_with_time():
    async def main():
        scheduler, turns, turn = RequestScheduler(64), {}, 0

        async def handle(number):
            await scheduler.wait_for_time()
            turns[number] = turn
            asyncio.get_running_loop().skip(TURN_S / 2.5)

        handlers = asyncio.gather(*map(handle, range(30)))
        while not handlers.done():
            await asyncio.sleep(0)
            turn += 1
        return turns

    turns = virtual_time.run(main())
    assert [*turns] == [*range(30)]
    assert max(Counter(turns.values()).values()) == 3


def test_an_application_does_not_wait_for_the_whole_queue_of_another():
    async def main():
        scheduler, started = RequestScheduler(4), []

        def start(name):
            assert scheduler.try_start()
            started.append(name)

        for name in ["crowd"] * 100 + ["billing"]:
            scheduler.defer(functools.partial(start, name), name)
        await asyncio.sleep(0)
        return list(started)

    assert virtual_time.run(main()) == ["crowd", "billing", "crowd", "crowd"]


def test_no_more_requests_start_than_the_turns_have_time_for_their_tasks():
    async def main():
        scheduler, tasks, most = RequestScheduler(8), [], 0

        async def handle():
            await scheduler.wait_for_time()
            asyncio.get_running_loop().skip(TURN_S)

        def start():
            if scheduler.try_start():
                tasks.append(asyncio.create_task(handle()))
            else:
                scheduler.defer(start)

        for _ in range(100):
            start()
        while sum(task.done() for task in tasks) < 100:
            await asyncio.sleep(0)
            most = max(most, sum(not task.done() for task in tasks))
        return most

    assert virtual_time.run(main()) <= 3 * 8, "a task counts from its second turn on"
