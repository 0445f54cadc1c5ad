"""The script of `sharing` for a group with a dead-letter topic, which is read at the end."""

from __future__ import annotations

from collections.abc import Mapping

from quorate_broker.core.groups.share.dead_letters import TOPIC_ID_HEADER
from quorate_broker.core.groups.share.deliveries import Type
from quorate_broker.core.wire import batch
from quorate_broker.core.wire.messages import share_fetch
from quorate_broker.shared.config import group_configs
from quorate_testkit.broker.clients.kafka_client import fetch_request
from quorate_testkit.broker.scripts.script import Step
from quorate_testkit.broker.scripts.sharing import ShareScript

CREATES_TOPICS = "errors.deadletterqueue.auto.create.topics.enable"
"""A setting that must be true on both brokers."""


class DeadLetterScript(ShareScript):
    """Brokers write dead letters in the background, so this script omits the steps that could see
    their progress: reading the lag, resetting the group, and the departure of its last member."""

    async def _configure(self) -> None:
        self._settings |= {
            "share.delivery.count.limit": str(self.dice.choice((2, 3))),
            group_configs.DEAD_LETTER_TOPIC: f"dlq.{self.name}",
            group_configs.DEAD_LETTER_COPY: self.dice.choice(("true", "false")),
        }
        await super()._configure()

    def weights(self) -> Mapping[Step, int]:
        omitted: list[Step] = [self._administer, self._observe, self._misbehave, self._transact]
        omitted += [self._leave] if len(self._members) == 1 else []
        return {step: weight for step, weight in super().weights().items() if step not in omitted}

    async def _observe(self) -> None:
        """Notes no lag when a member leaves."""

    async def finish(self) -> None:
        await self._produce()
        while self._fresh is not None:
            await self._fetch()
        for member in self._members:
            given = [
                share_fetch.AcknowledgementBatch(
                    first_offset=one, last_offset=one, acknowledge_types=[Type.REJECT]
                )
                for one in sorted(member.held)
            ]
            await self._send(member, given)
        await self.ask_until(
            self._describe_request(), 1, lambda one: one.groups[0].topics[0].partitions[0].lag == 0
        )
        response = await self.insist(fetch_request(f"dlq.{self.name}"), 12)
        data = bytes(response.responses[0].partitions[0].records)
        letters = (one for at, _ in batch.headers(data) for one in batch.records(data, at))
        for line in sorted(map(_describe, letters)):
            self.note(line)


def _describe(letter: batch.Record) -> str:
    """Leaves out the header that Kafka does not write."""
    headers = tuple(one for one in letter.headers if one[0] != TOPIC_ID_HEADER)
    return f"{headers} {letter.key!r} {letter.value!r}"
