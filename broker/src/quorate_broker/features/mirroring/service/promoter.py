"""Ends the copy of a planned promotion once nothing is missing. Read next: `sealer`.

The topics of one request wait for each other, so that a user can still cancel all of them.
"""

from __future__ import annotations

from msgspec.structs import replace

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import State, TopicMirror
from quorate_broker.features.mirroring.rules import actions, promotion
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service import (
    acls,
    former_records,
    group_settings,
    pairing,
    topics,
)
from quorate_broker.features.mirroring.service.group_offsets import GroupCopier
from quorate_broker.features.mirroring.service.link import Link, counterparts
from quorate_broker.features.mirroring.service.schemas import SchemaCopier
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client.offsets import EARLIEST

STILL_WRITTEN = "producers still write to the source: stop them"


class Promoter:
    """Moves topics from `promoting` to `sealing`."""

    def __init__(self, link: Link, groups: GroupCopier, schemas: SchemaCopier) -> None:
        self._link = link
        self._groups = groups
        self._schemas = schemas
        self._since_ms: dict[tuple[str, tuple[int, ...]], int] = {}
        """When each topic of the source was first seen with its current ends."""

    async def advance(self) -> None:
        link = self._link
        waiting = [one for one in link.topics() if state_of(one).promotion]
        ends = await link.read_ends(waiting)
        now_ms = link.local.clock.monotonic_ms()
        self._since_ms = {key: self._since_ms.get(key, now_ms) for key in ends.items()}
        reports = await link.local.inspect(waiting)
        for number in sorted({state_of(one).promotion for one in waiting}):
            together = [one for one in waiting if state_of(one).promotion == number]
            own = {
                topic.name: self._find_obstacle(
                    topic, reports[topic.name], ends.get(topic.name), now_ms
                )
                for topic in together
            }
            shared = next(
                (_describe_wait(one, own[one.name]) for one in together if own[one.name]), ""
            )
            shared = shared or await self._finish(together, {name: ends[name] for name in own})
            link.findings.waiting |= {(n, State.PROMOTING): why or shared for n, why in own.items()}

    def _find_obstacle(
        self, topic: Topic, reports: promotion.Reports, ends: tuple[int, ...] | None, now_ms: int
    ) -> str:
        state = state_of(topic)
        if ends is None or not state.is_copying:
            return state.message or "the source does not describe the topic"
        source = self._link.view.topics[topic.name]
        if source.role and promotion.is_handed_over(
            state, source, self._link.local.image.cluster_id
        ):
            return promotion.find_missing(reports, source.role.demoted_ends)
        if source.role and not state.allows_writable_source:
            return "the source has not been demoted: reverse the topic in the source cluster"
        is_quiet = now_ms - self._since_ms[topic.name, ends] >= promotion.QUIET_MS
        writer = "" if state.allows_writable_source else promotion.find_writer(reports)
        return (
            promotion.find_missing(reports, ends) or writer or ("" if is_quiet else STILL_WRITTEN)
        )

    async def _finish(self, together: list[Topic], ends: dict[str, tuple[int, ...]]) -> str:
        """Copy everything else for the last time, and seal the topics unless the source grew."""
        link = self._link
        if problem := self._schemas.find_obstacle(max(self._since_ms[x] for x in ends.items())):
            return problem
        await topics.copy_settings(link, together)
        if problem := await former_records.stop_incomplete(link, together):
            return problem
        if problem := await pairing.revoke_acls(link):
            return problem
        if problem := await acls.copy(link) or await self._groups.copy(ends):
            return problem
        if problem := await group_settings.copy(link):
            return problem
        if problem := await self._find_trim(together):
            return problem
        if await link.read_ends(together) != ends:
            return STILL_WRITTEN
        await link.local.store(link.name, actions.for_each(together, _seal))
        return ""

    async def _find_trim(self, together: list[Topic]) -> str:
        link = self._link
        found = counterparts(link.view, together)
        starts = await source_topics.read_ends(link.source, found, EARLIEST)
        for name, reports in (await link.local.inspect(together)).items():
            if why := promotion.find_unsettled_trim(reports, starts.get(name, (-1,))):
                return f"topic {name}: {why}"
        return ""


def _describe_wait(other: Topic, why: str) -> str:
    """Name the topic that the others wait for, without advice that applies only to that topic."""
    has_failed = state_of(other).state is State.FAILED
    return (
        f"topic {other.name} has failed: see its message"
        if has_failed
        else f"topic {other.name}: {why}"
    )


def _seal(state: TopicMirror) -> TopicMirror:
    """End the copy. Every partition has just been compared with the source, so none differs."""
    sealing = state.enter(State.SEALING)
    return replace(sealing, promotion=0, generation=state.generation + 1, is_diverged=False)
