"""Watches what happens at the source to the topics that are not being copied.

Read next: `source.late_writers`.
"""

from __future__ import annotations

from msgspec.structs import replace

from quorate_broker.core.metadata.mirrors import TopicMirror
from quorate_broker.features.mirroring.copying import source_retention
from quorate_broker.features.mirroring.rules import transitions
from quorate_broker.features.mirroring.rules.promotion import Report
from quorate_broker.features.mirroring.rules.source_view import SourceTopic
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service.link import Link, counterparts
from quorate_broker.features.mirroring.source.late_writers import LateWriters

CAUGHT_UP_MS = 1_000


async def watch_ends(link: Link, late_writers: LateWriters) -> None:
    """Read the source's ends, for the lag and for late writers."""
    view = link.view
    former = link.former_topics()
    stopped = [one for one in link.topics() if not state_of(one).is_copying]
    ends = await link.read_ends([*stopped, *former])
    found = {}
    for topic in (*stopped, *former):
        state = state_of(topic)
        source = view.topics.get(topic.name)
        if topic.name in ends and min(ends[topic.name], default=-1) >= 0:
            link.findings.source_ends[state.source_topic_id] = ends[topic.name]
        if source and topic.name in ends:
            late = await late_writers.find(topic.name, state, source, ends[topic.name])
            found[topic.name] = transitions.note_late_writer(state, *late) if late else state
    messages = {one.name: found.get(one.name, state_of(one)).message for one in former}
    link.findings.late_writers = {name: text for name, text in messages.items() if text}
    await link.local.store(link.name, [(t, found[t.name]) for t in stopped if t.name in found])


async def watch_retention(link: Link) -> None:
    """Remember a shorter `delete.retention.ms`, which may be longer again when the copy resumes."""
    waiting = [t for t in link.topics() if not (t.is_writable or state_of(t).is_copying)]
    names = dict.fromkeys(one.name for one in waiting)
    found = await source_retention.read(link.source, names)
    changes = []
    for topic in waiting:
        state = state_of(topic)
        known_ms = state.least_delete_retention_ms
        if known_ms < 0:
            known_ms = topic.effective_config(link.local.settings).delete_retention_ms
        if (least_ms := found.get(topic.name, known_ms)) < known_ms:
            changes.append((topic, replace(state, least_delete_retention_ms=least_ms)))
    await link.local.store(link.name, changes)


async def note_recovery(link: Link) -> None:
    """Forget what applied only during an interruption, once the copy is complete again.

    A forced resumption, for example, accepts the deletions before it, but no later ones.
    """
    copying = link.copying_topics()
    sources = counterparts(link.view, copying)
    changes = [(t, _recover(state_of(t), sources[t.name])) for t in copying if t.name in sources]
    changes = [(topic, state) for topic, state in changes if state != topic.mirror]
    reports = await link.local.inspect([topic for topic, _ in changes])
    done = [one for one in changes if all(map(_has_caught_up, reports[one[0].name]))]
    await link.local.store(link.name, done)


def _has_caught_up(report: Report | None) -> bool:
    return bool(report and report.progress.is_verified and report.progress.lag_ms < CAUGHT_UP_MS)


def _recover(state: TopicMirror, source: SourceTopic) -> TopicMirror:
    return replace(
        state,
        accepts_loss=False,
        is_diverged=False,
        least_delete_retention_ms=-1,
        known_raises=source.raises,
    )
