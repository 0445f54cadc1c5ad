"""Makes new topics, new partitions and settings follow the source. Read next: `group_offsets`."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec.structs import replace

from quorate_broker.core.metadata import commands, mirror_history
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.mirrors import Reason, State, TopicMirror, is_local_setting
from quorate_broker.core.metadata.topics import mirrored_topics
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.core.security.open_copies import Protection
from quorate_broker.features.mirroring.rules import (
    actions,
    former_acls,
    predecessors,
    roles,
    selection,
    settings,
    transitions,
)
from quorate_broker.features.mirroring.rules.shapes import SkippedTopic
from quorate_broker.features.mirroring.rules.source_view import SourceTopic
from quorate_broker.features.mirroring.rules.transitions import state_of
from quorate_broker.features.mirroring.service import acls, protection
from quorate_broker.features.mirroring.service.link import Link, counterparts
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.kafka.configs import config_entries
from quorate_broker.interfaces.kafka.topics import topic_names

NO_SETTINGS = "its settings cannot be read: allow DescribeConfigs on the source's topic"


async def add_topics(link: Link) -> None:
    """Create the selected topics that are missing, and note why the others are skipped."""
    await _adopt_orphaned_registry(link)
    has_no_schemas = await _adopt_empty_registry(link)
    own = {one.name for one in (*link.topics(), *link.former_topics(), *link.deleted_in_drill())}
    own.update(link.mirror.drill.rebuilds if link.mirror.drill else ())
    new = {name: one for name, one in link.view.topics.items() if name not in own}
    problems = {
        name: SkippedTopic(name, Reason.NOT_CREATED, NO_SETTINGS)
        for name in link.view.errors
        if name not in own
    }
    pending = _find_promotion_of_all(link)
    for name, source in new.items():
        if found := _find_obstacle(link, name, source, pending is not None):
            problems[name] = found
    if has_no_schemas:
        why = "both registries are empty, so the copy starts with the source's first schema"
        problems[SCHEMAS_TOPIC] = SkippedTopic(
            SCHEMAS_TOPIC, Reason.TOPIC_EXISTS, why, is_expected=True
        )
    local = Protection.of(link.local.settings)
    wanted = [name for name in new if name not in problems]
    gaps = await protection.find_open(link.source, link.mirror.spec, local, wanted)
    problems |= {name: SkippedTopic(name, Reason.OPEN_COPY, gap) for name, gap in gaps.items()}
    names = [name for name in wanted if name not in gaps]
    found_settings = await source_topics.read_settings(link.source, names)
    created = []
    factor = link.mirror.spec.replication_factor
    defaults = _read_defaults(link)
    for name in names:
        if name not in found_settings:
            problems[name] = SkippedTopic(name, Reason.AUTHORIZATION, NO_SETTINGS)
            continue
        state = transitions.begin(link.mirror, new[name])
        replaced = predecessors.find(link.local.image, link.mirror, name, state)
        state = replace(state, predecessors=replaced)
        count = len(new[name].leaders)
        if pending:
            state = replace(
                state.enter(State.PROMOTING),
                promotion=pending.promotion,
                allows_writable_source=pending.allows_writable_source,
            )
        config = settings.carry(found_settings[name], defaults).kept
        created.append(commands.NewTopic(name, count, factor, config=config, mirror=state))
    problems |= await _create(link, created) if created else {}
    if created and local.enforces_acls and local.allows_uncovered:
        await acls.copy(link)  # the new topics are open until they have their ACLs
    link.findings.skipped = [problems[name] for name in sorted(problems)]


async def _adopt_orphaned_registry(link: Link) -> None:
    """All mirrors of a source need its schemas, so one of them continues a deleted one's copy."""
    topic = link.local.image.topics.get(SCHEMAS_TOPIC)
    source = link.view.topics.get(SCHEMAS_TOPIC)
    if topic and source and (state := topic.mirror) and state.source_topic_id == source.id:
        owner = link.local.image.mirrors.get(state.name)
        if owner and owner.is_deleted and state.reason == Reason.MIRROR_DELETED:
            adopted = replace(actions.after_creation(state), name=link.name)
            await link.local.store(link.name, [(topic, adopted)])


async def _create(link: Link, topics: list[commands.NewTopic]) -> dict[str, SkippedTopic]:
    """Return the topics that could not be created."""
    image = link.local.image
    if any(t.mirror and former_acls.was_written_here(t.mirror, image.cluster_id) for t in topics):
        await link.local.store(link.name, [], former_acls.drop_deleted(link.mirror, image.acls))
    reply = await link.local.command(commands.CreateTopics(tuple(topics)))
    return {
        topic.name: SkippedTopic(topic.name, Reason.NOT_CREATED, result.message or "")
        for topic, result in zip(topics, reply.results, strict=True)
        if result.code
    }


def check_selection(link: Link) -> None:
    """Warn where the patterns do not have the effect that their author probably expects."""
    spec = link.mirror.spec
    names = {*link.view.topics, *link.view.errors}
    link.findings.internal_topics = selection.list_internal(spec, link.view.unselected)
    link.findings.warnings["topic patterns"] = [
        *selection.list_unmatched("topic", spec.topics, names),
        *(
            f"topic {topic.name} is still copied, but no longer selected: pause, promote or "
            "delete it"
            for topic in link.copying_topics()
            if not selection.selects_topic(spec, topic.name)
        ),
    ]


def _find_promotion_of_all(link: Link) -> TopicMirror | None:
    """While a promotion of all topics waits, the source's new topics join it."""
    states = map(state_of, link.topics(State.PROMOTING))
    return next((one for one in states if one.promotion == link.mirror.promotion), None)


def _find_obstacle(
    link: Link, name: str, source: SourceTopic, is_promoting: bool
) -> SkippedTopic | None:
    image = link.local.image
    role = source.role
    topic = image.topics.get(name)
    # If the copy was deleted after the source's demotion, a new copy has to take over.
    has_own_records = (State.PROMOTED, *(() if topic else transitions.STEPPING_DOWN))
    is_ours = role and role.source_cluster_id == image.cluster_id
    if role and is_ours and (role.state not in has_own_records or role.is_drill):
        drill = ", and has a drill" if role.is_drill else ""
        why = f"the source mirrors the topic from this cluster{drill}"
        return SkippedTopic(name, Reason.BOTH_DIRECTIONS, why, is_expected=True)
    if topic and topic.mirror and _has_moved_on(link, topic, source):
        why = (
            f"the topic has moved on, and belongs to the mirror {topic.mirror.name}. Its way back "
            "starts on the cluster that accepts its writes"
        )
        return SkippedTopic(name, Reason.MOVED_ON, why, is_expected=True)
    if link.mirror.deleted_topics.get(name) == source.id:
        why = "the topic was promoted, and then deleted here: to copy it again, resume it by name"
        return SkippedTopic(name, Reason.DELETED_HERE, why, is_expected=True)
    if topic and transitions.is_copied_from(source, topic):
        why = (
            "the source has promoted its copy, and this cluster has kept the topic writable. Run "
            "`quorate mirror follow` there, or else reverse the topic here"
        )
        return SkippedTopic(name, Reason.BOTH_DIRECTIONS, why)
    if not topic and role and role.is_handed_over and role.source_cluster_id == image.cluster_id:
        return None  # no cluster accepts writes until a new copy is promoted
    if roles.leaves_topics_alone(link.mirror, link.pair):
        why = "this cluster is the primary, and the standby has a topic of its own with this name"
        if not link.mirror.role:
            why = "the initial role is primary, so nothing is copied until the source has a mirror"
        return SkippedTopic(name, Reason.ON_STANDBY, why, is_expected=True)
    if topic:
        return SkippedTopic(name, Reason.TOPIC_EXISTS, _explain_existing(topic))
    if not (link.mirror.adds_topics or is_promoting):
        why = "the whole mirror was paused or promoted: resume it"
        return SkippedTopic(name, Reason.NOT_CREATED, why, is_expected=True)
    problem = topic_names.find_name_problem(name)
    return SkippedTopic(name, Reason.NOT_CREATED, problem) if problem else None


def _has_moved_on(link: Link, topic: Topic, source: SourceTopic) -> bool:
    source_id = mirrored_topics.find_source_id(link.local.image, link.mirror, topic)
    is_siblings = state_of(topic).name in link.siblings
    return source_id == source.id and (
        is_siblings or not (topic.is_writable and link.mirror.is_quorate)
    )


def _explain_existing(topic: Topic) -> str:
    if topic.mirror is None:
        return "the topic exists here: delete it, or reverse it if it is empty"
    if not topic.is_writable:
        return f"the topic belongs to the mirror {topic.mirror.name}: exclude it from this one"
    return (
        "the topic was promoted here, and it is unknown which of its records the source has: "
        "exclude it from this mirror"
    )


async def _adopt_empty_registry(link: Link) -> bool:
    """The registry creates its topic at the first read, so that topic often exists already.

    Return whether the adoption has to wait, because the source's registry is empty too.
    """
    topic = link.local.image.topics.get(SCHEMAS_TOPIC)
    source = link.view.topics.get(SCHEMAS_TOPIC)
    if not (source and link.mirror.adds_topics) or roles.leaves_topics_alone(
        link.mirror, link.pair
    ):
        return False
    if topic is None:
        if not link.findings.needs_role:
            return False
    elif (
        topic.mirror
        or transitions.is_copied_from(source, topic)
        or not await _is_empty(link, topic)
    ):
        return False
    # If both registries were empty, two clusters that mirror each other would both give theirs up.
    ends = await source_topics.read_ends(link.source, {SCHEMAS_TOPIC: source})
    if topic and any(end > 0 for end in ends[SCHEMAS_TOPIC]):
        adopted = actions.adopt(topic, mirror_history.of(link.local.image, topic), link.name)
        await link.local.store(link.name, [(topic, adopted)])
    return all(end == 0 for end in ends[SCHEMAS_TOPIC])


async def _is_empty(link: Link, topic: Topic) -> bool:
    return all(one and one.end == 0 for one in (await link.local.inspect([topic]))[topic.name])


async def add_partitions(link: Link) -> None:
    grown = tuple(
        commands.MorePartitions(name, len(source.leaders))
        for name, source in counterparts(link.view, link.copying_topics()).items()
        if len(source.leaders) > len(link.local.image.topics[name].partitions)
    )
    command = commands.CreatePartitions(grown, is_by_mirror=True)
    link.findings.warnings["partitions"] = await _run(link, command) if grown else []


async def copy_settings(link: Link, topics: Sequence[Topic]) -> list[str]:
    """Copy the settings of these topics, and return warnings about those that are left out."""
    found = await source_topics.read_settings(link.source, [one.name for one in topics])
    changes = []
    warnings = []
    defaults = _read_defaults(link)
    for topic in topics:
        if topic.name not in found:
            warnings.append(f"topic {topic.name}: {NO_SETTINGS}")
            continue
        wanted, dropped = settings.carry(found[topic.name], defaults)
        warnings += [
            f"topic {topic.name}: {n} is not copied: {why}"
            for n, why in dropped.items()
            if not is_local_setting(n)
        ]
        own = {name: text for name, text in topic.config.items() if not is_local_setting(name)}
        if own != wanted:
            surplus = tuple(name for name in own if name not in wanted)
            changes.append(commands.ConfigChange(topic.name, wanted, surplus))
    if changes:
        # Settings are read by name, and the name may belong to another topic by now.
        same = counterparts(await link.read_topics(), topics)
        valid = tuple(one for one in changes if one.name in same)
        warnings += await _run(link, commands.ChangeTopicConfigs(valid, is_by_mirror=True))
    return warnings


async def copy_settings_beneath(link: Link) -> None:
    """Note the source's settings for the topics in a drill, which get them at its end."""
    topics = [one for one in link.topics(State.PROMOTED) if one.hides_source]
    if not topics:
        return
    found = await source_topics.read_settings(link.source, [one.name for one in topics])
    same = counterparts(await link.read_topics(), topics)
    defaults = _read_defaults(link)
    changes = []
    for topic in (one for one in topics if one.name in found and one.name in same):
        state = state_of(topic)
        assert state.beneath is not None
        local = {n: text for n, text in state.beneath.config.items() if is_local_setting(n)}
        config = local | settings.carry(found[topic.name], defaults).kept
        changes.append((topic, replace(state, beneath=replace(state.beneath, config=config))))
    await link.local.store(link.name, changes)


def _read_defaults(link: Link) -> dict[str, str]:
    entries = config_entries.list_for_topic(link.local.dynamic_config, {})
    return {one.name: one.value for one in entries}


async def _run(link: Link, command: commands.Command[commands.TopicResults]) -> list[str]:
    results = (await link.local.command(command)).results
    return [f"topic {one.name}: {one.message}" for one in results if one.code]
