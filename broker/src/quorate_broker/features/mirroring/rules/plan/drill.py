"""Plans the start of a drill, and its end by `follow` or by a failover. Read next: `rules.drills`.

Both ends discard all that test instances have done with the mirror's topics and groups.
"""

from __future__ import annotations

import itertools

from msgspec.structs import replace

from quorate_broker.core import inventory
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import (
    Cleanup,
    Drill,
    DrillEnd,
    State,
    StateWithoutDrill,
    TopicMirror,
)
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.features.mirroring.rules import drills, group_settings, promotion, selection
from quorate_broker.features.mirroring.rules.plan.draft import IN_USE_MS, Draft
from quorate_broker.features.mirroring.rules.shapes import Level, PlanFinding, Risk
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.shared.text import counted

_KEEP = "If the applications have moved here already, add --keep-drill"


def begin(draft: Draft, topic: Topic) -> StateWithoutDrill | None:
    """Return what a topic keeps beneath its new drill."""
    facts = draft.facts
    drill = draft.mirror.drill
    is_running = facts.deleted_in_drill or any(state_of(one).beneath for one in facts.own)
    if drill is None or not (is_running or drill.rebuilds or drill.number == facts.number):
        topic_ids = tuple(sorted(str(one.id) for one in facts.others))
        settings = {name: dict(own) for name, own in _list_group_settings(draft).items()}
        drill = Drill(facts.number, topic_ids, settings, fingerprints=dict(facts.fingerprints))
        draft.mirror = replace(draft.mirror, drill=drill)
    return StateWithoutDrill(dict(topic.config), state_of(topic).history)


def _list_group_settings(draft: Draft) -> group_settings.ByGroup:
    known = draft.facts.group_settings.items()
    return {name: own for name, own in known if selection.selects_group(draft.mirror.spec, name)}


def follow(draft: Draft, topic: Topic) -> None:
    _review_lack(draft, topic, "the copy has to catch up on them")
    _discard(draft, topic, drills.begin_end(state_of(topic), DrillEnd.FOLLOW), State.MIRRORING)


def fail_over(draft: Draft, topic: Topic) -> None:
    """Turn a topic's drill into a forced promotion."""
    state = state_of(topic)
    facts = draft.facts
    rebuild = draft.mirror.drill.rebuilds.get(topic.name) if draft.mirror.drill else None
    ends = state.copied_ends or (rebuild.ends if rebuild else ())
    now, earlier = (one.get(topic.name, ()) for one in (facts.source_ends, facts.known_ends))
    losses = promotion.list_losses(ends, now, earlier, ())
    message = "it is in a drill: unless the source is lost, end that with `quorate mirror follow`"
    draft.risk(Risk.MISSING_RECORDS, "topics", message, topic.name)
    _review_lack(draft, topic, "they are given up")
    state = replace(state, gave_up=losses, source_ends=earlier)
    if state.state is State.SEALING:  # no test instance has seen it yet
        draft.change(topic, replace(state, is_drill=False, beneath=None), State.PROMOTED)
    elif state.beneath is None or (draft.action.keep_drill and not state.drill_end):
        message = "it keeps the drill's records, group offsets and settings"
        draft.risk(Risk.MISSING_RECORDS, "losses", message, topic.name)
        kept = replace(state, is_drill=False, beneath=None)
        draft.change(topic, kept, State.PROMOTED)
    else:
        if topic.is_writable and facts.is_written_here(topic, state.history[-1].since_ms):
            message = f"clients have written to it in the last {IN_USE_MS // 1000} s: stop them"
            draft.risk(Risk.ACTIVE_WRITERS, "writers", f"{message}. {_KEEP}", topic.name)
        _discard(draft, topic, drills.begin_end(state, DrillEnd.PROMOTE), State.PROMOTED)


def _review_lack(draft: Draft, topic: Topic, effect: str) -> None:
    """Say how much of the source the topic lacks, because nothing was copied during the drill."""
    state = state_of(topic)
    facts = draft.facts
    if not state.copied_ends:
        return
    now, earlier = (one.get(topic.name, ()) for one in (facts.source_ends, facts.known_ends))
    rows = itertools.zip_longest(state.copied_ends, now, earlier, fillvalue=0)
    count = sum(max(0, current - copied, known - copied) for copied, current, known in rows)
    minutes = max(1, -(-(facts.now_ms - state.history[-1].since_ms) // 60_000))
    amount = counted(count, "offset")
    if not now or min(now) < 0:
        amount = f"at least {amount}" if count else "an unknown number of offsets"
    elif not count:
        return
    message = f"it lacks {amount} of the source after a drill of up to {minutes:,} min: {effect}"
    level: Level = "warning" if draft.verb == "promote" else "note"
    draft.add_finding(
        PlanFinding(level, "losses", message, names=(topic.name,), state=inventory.RECORDS.key)
    )


def _discard(draft: Draft, topic: Topic, state: TopicMirror, target: State) -> None:
    facts = draft.facts
    is_deleted = facts.is_deleted(topic)
    ends = facts.ends_of(topic) if state.hides_source and not is_deleted else ()
    is_written = False
    for index, end in enumerate(ends):
        if index >= len(state.copied_ends):
            message = "the partition is discarded"
        elif end <= (first := state.copied_ends[index]):
            continue
        elif draft.verb == "follow":
            message = f"offsets {first} to {end - 1} are discarded"
        else:  # the id of a failover's plan must not change while a test instance still writes
            message = f"the drill's records from offset {first} on are discarded"
        is_written = True
        draft.risk(Risk.LOCAL_RECORDS, "losses", message, f"{topic.name}/{index}")
    if is_deleted:
        draft.add("note", "topics", "it was deleted in the drill, and comes back", topic.name)
    if is_written:
        _review_rebuild(draft, topic)
    draft.change(topic, state, target, is_new=is_written or is_deleted)


def _review_rebuild(draft: Draft, topic: Topic) -> None:
    if not draft.facts.may_delete:
        draft.refuse("it has to be replaced, so set delete.topic.enable to true", topic.name)
    message = (
        "its local records move to a new copy, which needs disk space for up to two more segments "
        "of each partition. `quorate topics undelete` can bring back the drill's records"
    )
    draft.add("note", "way-back", message, topic.name)


def finish(draft: Draft) -> None:
    """Add the steps that concern no single topic, if the request ends the drill of any."""
    drill = draft.mirror.drill
    if drill is None or draft.action.drill:
        return
    if draft.verb == "promote" and draft.is_forced:
        _redirect_rebuilds(draft, drill)
    changed = (topic for topic, new in draft.changes if new != topic.mirror)
    ending = {one.name for one in changed if one.mirror and one.mirror.beneath}
    deleted = {str(t.id): new for t, new in draft.changes if draft.facts.is_deleted(t)}
    if deleted:
        _add_cleanup(draft, Cleanup(deleted=deleted))
    if not ending or draft.action.keep_drill:
        return
    others = [state_of(one) for one in draft.facts.own if one.name not in ending]
    is_last = not any(one.hides_source and not one.drill_end for one in others)
    is_alone = not any(one.state is State.PROMOTED and not one.is_drill for one in others)
    _discard_topics(draft, drill, is_last and is_alone, ending)
    _review_groups(draft)
    _review_room(draft)
    if is_last:
        _reset_group_settings(draft, drill, is_alone)
        _review_lasting(draft, drill)


def _review_room(draft: Draft) -> None:
    advice = "first add disk space"
    if draft.verb == "promote":
        advice += ", or keep the largest topics with --topic and --keep-drill"
    for node_id, size in draft.facts.missing_room.items():
        message = (
            f"it may lack {-(-size >> 20):,} MiB for the new copies, and would then refuse all "
            f"writes until it has them: {advice}"
        )
        draft.add("warning", "topics", message, str(node_id), kind="broker")


def _review_lasting(draft: Draft, drill: Drill) -> None:
    """An administrator may have made these changes, such as the deletion of a leaked user."""
    now = draft.facts.fingerprints
    if changed := [key for key, old in drill.fingerprints.items() if now.get(key) != old]:
        message = "it has changed here during the drill, and stays: undo what a test has changed"
        draft.add("warning", "users", message, *changed, kind="state")
    if draft.verb == "promote" and draft.mirror.spec.acls:
        message = "the ACLs that the source has changed during the drill were not copied"
        draft.add_finding(PlanFinding("note", "users", message, state=inventory.ACLS.key))


def _add_cleanup(draft: Draft, more: Cleanup) -> None:
    drill = draft.mirror.drill
    assert drill is not None
    known = drill.cleanup or Cleanup()
    both = Cleanup(
        tuple(sorted({*known.created, *more.created})),
        known.deleted | more.deleted,
        known.group_settings | more.group_settings,
    )
    if both != known:
        draft.mirror = replace(draft.mirror, drill=replace(drill, cleanup=both))


def _redirect_rebuilds(draft: Draft, drill: Drill) -> None:
    """Let a failover also reach the new copies that do not exist yet."""
    rebuilds = dict(drill.rebuilds)
    for name in filter(draft.covers, drill.rebuilds):
        first = drills.begin_end(rebuilds[name].state, DrillEnd.PROMOTE)
        rebuilds[name] = replace(rebuilds[name], state=first)
    draft.mirror = replace(draft.mirror, drill=replace(drill, rebuilds=rebuilds))


def _discard_topics(draft: Draft, drill: Drill, is_exclusive: bool, ending: set[str]) -> None:
    """With `is_exclusive`, no real application can have created a topic that the mirror selects."""
    facts = draft.facts
    old = set(drill.topic_ids)
    created = []
    for topic in facts.others:
        if str(topic.id) in old or topic.internal or topic.mirror is not None:
            continue
        is_selected = selection.selects_topic(draft.mirror.spec, topic.name)
        is_excluded = selection.matches(draft.action.exclude_topics, topic.name)
        is_discarded = topic.name in ending or (is_exclusive and is_selected and not is_excluded)
        if topic.name == SCHEMAS_TOPIC and set(facts.ends_of(topic)) == {0}:
            continue  # the registry creates its topic at the first read
        if is_discarded and facts.may_delete:
            message = "it was created during the drill, and is deleted"
            draft.risk(Risk.LOCAL_RECORDS, "losses", message, topic.name)
            created.append(str(topic.id))
        else:
            message = "it was created during the drill, and stays: delete it if a test has made it"
            draft.add("warning", "topics", message, topic.name)
    _add_cleanup(draft, Cleanup(tuple(created)))


def _review_groups(draft: Draft) -> None:
    groups = draft.facts.drill_groups
    if groups is None:
        draft.add("warning", "groups", "it is unknown whether test instances still run: stop them")
        return
    if groups:
        message = "its commits and acknowledgements of the drill are discarded"
        draft.add("note", "groups", message, *groups, kind="group")
    if (active := [name for name, has_members in groups.items() if has_members]) and (
        draft.verb == "promote"
    ):
        message = f"test instances would take production's records: stop them. {_KEEP}"
        draft.risk(Risk.ACTIVE_WRITERS, "groups", message, *active)


def _reset_group_settings(draft: Draft, drill: Drill, is_alone: bool) -> None:
    now = _list_group_settings(draft)
    changes = {}
    for name in sorted({*now, *drill.group_settings}):
        wanted = drill.group_settings.get(name, {})
        if now.get(name, {}) != wanted and (is_alone or name in (draft.facts.drill_groups or ())):
            changes[name] = wanted
            draft.add("note", "groups", "its settings of the drill are undone", name, kind="group")
    _add_cleanup(draft, Cleanup(group_settings=changes))
