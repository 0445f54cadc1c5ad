"""The requests that have waited for an import do not all go on in one pass of the event loop."""

import asyncio

import pytest

from quorate_broker.shared import lazy_imports
from quorate_broker.shared.long_passes import MeteredLoop


def test_the_waiters_share_one_import_and_go_on_in_separate_passes(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    imports: list[object] = []
    passes = 0
    resumed_in: set[int] = set()

    async def call(load: object) -> None:
        imports.append(load)
        await asyncio.sleep(0)

    async def request() -> None:
        await lazy_imports.prepare("shared.pacing")
        resumed_in.add(passes)

    async def crowd() -> None:
        nonlocal passes
        requests = asyncio.gather(request(), request(), request())
        while not requests.done():
            passes += 1
            await asyncio.sleep(0)

    monkeypatch.setattr(lazy_imports, "_imported", set())
    monkeypatch.setattr(lazy_imports, "call", call)
    with asyncio.Runner(loop_factory=MeteredLoop) as runner:
        runner.run(crowd())
    assert len(imports) == 1
    assert len(resumed_in) == 3
