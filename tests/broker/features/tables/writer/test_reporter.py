"""The brokers get each token that a commit may store in an external catalog."""

import asyncio

from quorate_broker.features.tables.shapes import WriterReport
from quorate_broker.features.tables.writer.service import _Reporter


class Brokers:
    def __init__(self) -> None:
        self.tokens: set[str] = set()

    async def report(self, report: WriterReport) -> None:
        await asyncio.sleep(0)
        self.tokens.update(report.tokens.get("table", ()))


async def test_an_erasure_and_a_feed_both_announce_their_tokens() -> None:
    brokers = Brokers()
    reporter = _Reporter(brokers, 1_000)

    async def announce(token: str) -> None:
        await reporter.announce("table", ("present", token))
        assert token in brokers.tokens

    await asyncio.gather(reporter.send(), announce("feed"), announce("erasure"))
