"""Decides how a topic leaves a drill. This module performs no I/O.

    promoted ── follow, or a failover ──▶ demoting ── the log is unchanged ──▶ demoted or promoted
                                              │
                                              ▼ it has the drill's records
                        a new copy is filled from it ──▶ mirroring or sealing

Neither way needs the source. Read next: `service.drills`, which takes these steps.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import DrillEnd, Rebuild, State, TopicMirror
from quorate_broker.features.mirroring.rules import predecessors
from quorate_broker.features.mirroring.rules.promotion import Report, Reports
from quorate_broker.features.mirroring.rules.transitions import state_of


def begin_end(state: TopicMirror, end: DrillEnd) -> TopicMirror:
    """Return the state from which the brokers discard the drill. A failover may change `end`."""
    assert state.beneath is not None
    following = State.DEMOTING if state.hides_source else State.MIRRORING
    return replace(state.enter(following), beneath=replace(state.beneath, end=end))


def is_unchanged(state: TopicMirror, reports: Sequence[Report]) -> bool:
    return tuple(one.end for one in reports) == state.copied_ends


def finish_unchanged(state: TopicMirror, now_ms: int) -> TopicMirror:
    if state.drill_end is DrillEnd.PROMOTE:
        return state.take_back()
    return replace(
        state.enter(State.DEMOTED),
        demoted_ends=state.copied_ends,
        demoted_ms=now_ms,
        follows=True,
        is_handed_over=False,
        gave_up=(),
        beneath=None,
    )


def plan_rebuild(topic: Topic, reports: Sequence[Report]) -> Rebuild:
    """The new copy gets all local records, however old, because the source may be lost any time."""
    state = state_of(topic)
    assert state.beneath is not None
    first = TopicMirror(
        state.name,
        state.source_topic_id,
        term_floor=state.term_floor,
        generation=state.generation - 1,
        source_ends=state.source_ends,
        is_diverged=state.is_diverged,
        former_revision=state.former_revision,
        history=state.beneath.history,
        complete_ms=state.history[-1].complete_ms,
        least_delete_retention_ms=state.least_delete_retention_ms,
        known_raises=state.known_raises,
        keeps_trimmed=True,
        beneath=state.beneath,
        predecessors=predecessors.list_for_copy(topic, state.copied_ends),
    )
    ends = state.copied_ends
    starts = tuple(min(report.start, end) for report, end in zip(reports, ends, strict=False))
    factor = topic.pending_factor or len(topic.partitions[0].wanted)
    rebuild = Rebuild(str(topic.id), starts, ends, factor, first, topic.has_automatic_factor)
    resets = tuple(min(one.reset_offset, end) for one, end in zip(reports, ends, strict=False))
    return replace(rebuild, reset_offsets=resets) if any(resets) else rebuild


def find_unfilled(rebuild: Rebuild, reports: Reports) -> str:
    for index, (report, end) in enumerate(zip(reports, rebuild.ends, strict=False)):
        if report is None:
            return f"partition {index} is electing a leader"
        if report.end < end or (report.end == end and not report.is_committed):
            why = f": {report.progress.problem}" if report.progress.problem else ""
            return f"partition {index} is rebuilt without the drill, at {report.end} of {end}{why}"
    return ""


def finish_filled(state: TopicMirror, rebuild: Rebuild) -> TopicMirror:
    """The `rebuild` knows of a failover that came before the new copy existed."""
    if DrillEnd.PROMOTE not in (state.drill_end, rebuild.state.drill_end):
        return replace(state, source_ends=(), keeps_trimmed=False, gave_up=(), beneath=None)
    sealing = state.enter(State.SEALING)
    return replace(sealing, is_forced=True, generation=state.generation + 1, beneath=None)
