"""Gathers the facts for the plan of a request, and changes nothing. Read next: `rules.plan`."""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Sequence

from quorate_broker.core.metadata import mirror_history
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.features.mirroring.rules import promotion, roles, selection, status
from quorate_broker.features.mirroring.rules.plan import plan
from quorate_broker.features.mirroring.rules.plan.draft import Draft, Facts, Usage
from quorate_broker.features.mirroring.rules.shapes import Action, Risk, Verb
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service import (
    drill_facts,
    drill_offsets,
    pairing,
    sealer,
)
from quorate_broker.features.mirroring.service.link import SOURCE_ERRORS, Link
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client import configs
from quorate_broker.interfaces.client.offsets import EARLIEST
from quorate_broker.shared import silence
from quorate_broker.shared.errors import KafkaError

POLL_S = 0.05
CATCH_UP_S = 3.0
"""How far the source's copy may be behind. This limits the pause in which neither cluster accepts
writes. It ends no transfer, because the copy goes on after a refusal."""


async def make_plan(
    link: Link, verb: Verb, action: Action, is_current: bool, usage: Usage | None
) -> Draft:
    """`is_current` says whether the source has just been read. Raises KafkaError."""
    facts = _read_metadata(
        link, is_current, usage, ends_drills=verb in ("promote", "follow") and not action.drill
    )
    if verb in ("pause", "resume"):
        return plan.make(verb, action, facts)
    draft = Draft(verb, action, facts)
    ordinary = (one for one in facts.others if not one.internal)
    selects = (one for one in ordinary if selection.selects_topic(link.mirror.spec, one.name))
    others = [one for one in selects if draft.covers(one.name)] if verb == "reverse" else []
    if link.mirror.drill and verb != "reverse":
        others = [one for one in facts.others if one.name == SCHEMAS_TOPIC]
        facts = await _add_drill_groups(link, facts, draft.chosen)
    living = [one for one in (*others, *draft.chosen) if not facts.is_deleted(one)]
    facts = dataclasses.replace(facts, reports=await link.local.inspect(living))
    if verb in ("promote", "follow"):
        facts = await _add_source_offsets(link, facts, draft.chosen)
        if action.drill or link.mirror.drill:
            facts = await _add_drill_facts(link, facts, draft.chosen)
    elif is_current and link.pair.peer:
        selected = await pairing.find_selected(link, configs.TOPIC, [one.name for one in others])
        facts = dataclasses.replace(facts, selected_there=selected)
    draft = plan.make(verb, action, facts)
    is_careful = verb == "reverse" and is_current and not action.accepts(Risk.UNREADY_SOURCE)
    if is_careful and draft.plan.is_possible and (lag := await _await_copy(link, draft)):
        draft = plan.make(verb, action, dataclasses.replace(facts, lag=lag))
    return draft


def _read_metadata(link: Link, is_current: bool, usage: Usage | None, ends_drills: bool) -> Facts:
    image = link.local.image
    deleted = link.deleted_in_drill()
    own = [*link.topics(), *link.former_topics(), *(deleted if ends_drills else ())]
    ids = {one.id for one in own}
    others = [one for one in image.topics.values() if one.id not in ids]
    settings = {one.name: one.effective_config(link.local.settings) for one in own}
    return Facts(
        mirror=link.mirror,
        cluster_id=image.cluster_id,
        now_ms=link.local.clock.wall_ms(),
        own=own,
        view=link.view,
        others=others,
        histories={one.name: mirror_history.of(image, one) for one in (*others, *own)},
        siblings=link.siblings,
        skipped=link.findings.skipped,
        pair=link.pair,
        unreadable="" if is_current else link.findings.message or "it does not answer",
        tombstone_ms={n: one.delete_retention_ms for n, one in settings.items() if one.compacts},
        schema_problems=link.findings.warnings.get("schemas", ()),
        may_delete=link.local.settings.delete_topic_enable,
        number=image.version,
        usage=usage,
        group_settings=dict(image.group_configs),
        deleted_in_drill=deleted,
    )


async def _add_drill_groups(link: Link, facts: Facts, chosen: Sequence[Topic]) -> Facts:
    with contextlib.suppress(KafkaError):
        topics = (one for one in chosen if one.hides_source)
        groups = await drill_offsets.list_groups(link.local, topics)
        return dataclasses.replace(facts, drill_groups=groups)
    return facts


async def _add_drill_facts(link: Link, facts: Facts, chosen: Sequence[Topic]) -> Facts:
    written = [
        topic
        for topic in chosen
        if topic.hides_source and facts.ends_of(topic) != state_of(topic).copied_ends
    ]
    return dataclasses.replace(
        facts,
        missing_room=await drill_facts.find_missing_room(link.local, written),
        fingerprints=drill_facts.take_fingerprints(link.local.image),
    )


async def _add_source_offsets(link: Link, facts: Facts, chosen: Sequence[Topic]) -> Facts:
    names = [*(one.name for one in chosen), SCHEMAS_TOPIC]
    reports = facts.reports
    ends, starts = await asyncio.gather(
        sealer.read_source_offsets(link, names), sealer.read_source_offsets(link, names, EARLIEST)
    )
    return dataclasses.replace(
        facts,
        source_ends=ends,
        source_starts=starts,
        known_ends={
            topic.name: status.last_source_ends(
                state_of(topic), reports.get(topic.name, ()), link.findings
            )
            for topic in chosen
        },
        write_ages_ms={name: promotion.list_write_ages(one) for name, one in reports.items()},
    )


async def _await_copy(link: Link, draft: Draft) -> str:
    """Return why the source does not keep up. Neither cluster would accept writes until it does."""
    handed = [t for t, state in draft.changes if t.is_writable and state.is_handed_over]
    copies = {one.name: draft.facts.view.topics[one.name] for one in handed}
    wanted = {one.name: draft.facts.ends_of(one) for one in handed}
    why = "it does not answer" if copies else ""
    now = asyncio.get_running_loop().time
    until_s = now() + CATCH_UP_S
    with contextlib.suppress(TimeoutError, *SOURCE_ERRORS):
        while why and now() < until_s:
            async with silence.Timeout(CATCH_UP_S):
                peer = await pairing.read_peer(link)
                ends = await source_topics.read_ends(link.source, copies)
            why = roles.find_behind(peer, wanted, ends)
            await asyncio.sleep(POLL_S if why else 0)
    return why
