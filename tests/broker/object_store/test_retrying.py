"""Deadlines and retries, on virtual time."""

import asyncio
import random

import pytest

from quorate_broker.object_store.retrying import ATTEMPTS, RetryingStore
from quorate_broker.object_store.store import StoreError, StoreUnavailableError
from quorate_testkit.broker.fakes import virtual_time

HANG, BUSY = None, StoreUnavailableError("slow down")


class Failing:
    def __init__(self, failures):
        self.failures = list(failures)
        self.attempts = 0

    async def put(self, key, data):
        self.attempts += 1
        if self.failures:
            raise self.failures.pop(0) or await asyncio.Future()


@pytest.mark.parametrize(
    ("failures", "attempts", "message"),
    [
        ([BUSY, HANG, BUSY], 4, ""),
        ([StoreError("denied")], 1, "denied"),
        ([BUSY] * 9, ATTEMPTS, "cannot write a in the object store after 6 attempts: slow down"),
        (
            [HANG] * 9,
            3,
            "cannot write a in the object store after 3 attempts: no response within 10 s",
        ),
    ],
)
def test_only_temporary_failures_are_retried_and_no_upload_hangs(failures, attempts, message):
    async def scenario():
        inner, now = Failing(failures), asyncio.get_running_loop().time
        began, error = now(), ""
        try:
            await RetryingStore(inner, random.Random(0), 10_000).put("a", b"")
        except StoreError as raised:
            error = str(raised)
        assert (inner.attempts, error) == (attempts, message)
        assert now() - began < 30.1

    virtual_time.run(scenario())
