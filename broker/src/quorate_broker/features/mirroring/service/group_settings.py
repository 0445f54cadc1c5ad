"""Makes the settings of groups follow the source. Read next: `rules.group_settings`."""

from __future__ import annotations

import functools
from collections.abc import Collection, Iterable

from msgspec.structs import replace

from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.mirrors import REVOKED_KEY
from quorate_broker.features.mirroring.rules import group_settings, selection
from quorate_broker.features.mirroring.rules.group_settings import ByGroup
from quorate_broker.features.mirroring.rules.transitions import follows_offsets, state_of
from quorate_broker.features.mirroring.service import deleted_groups, messages
from quorate_broker.features.mirroring.service.link import PERMISSIONS_MS, Link, explain
from quorate_broker.features.mirroring.service.local_cluster import LocalCluster
from quorate_broker.features.mirroring.source import source_settings
from quorate_broker.interfaces.client import configs
from quorate_broker.shared.errors import KafkaError


async def copy(link: Link) -> str:
    """Copy the settings once. Return the reason if that fails, and otherwise an empty string."""
    is_wanted = link.mirror.spec.groups and any(follows_offsets(state_of(t)) for t in link.topics())
    if not is_wanted:
        return ""
    try:
        link.findings.warnings["group settings"] = await _copy(link)
    except KafkaError as error:
        problem = f"the settings of groups cannot be copied: {explain(error)}"
        link.findings.warnings["group settings"] = [problem]
        return problem
    return ""


async def _copy(link: Link) -> list[str]:
    selects = functools.partial(selection.selects_group, link.mirror.spec)
    mirror = link.mirror
    is_in_drill = any(t.hides_source and not state_of(t).drill_end for t in link.topics())
    drill = mirror.drill if is_in_drill else None
    here: ByGroup = drill.group_settings if drill else dict(link.local.image.group_configs)
    source = await source_settings.read_groups(
        link.source, selects, [*here, *mirror.group_settings]
    )
    if source.denied or not source.is_listed:  # the source logs refusals, and has many groups
        link.group_settings_due_ms = link.source.clock.monotonic_ms() + PERMISSIONS_MS
    revoked = await _read_revoked(link, here, source.own)
    changes = {}
    for name, theirs in source.own.items():
        deletable = {*mirror.group_settings.get(name, ()), *revoked.get(name, ())}
        wanted = group_settings.follow(here.get(name, {}), theirs, deletable)
        if wanted != here.get(name, {}):
            changes[name] = wanted
    in_use = await _list_in_use(link.local) & changes.keys() if changes else set()
    movable = {name: wanted for name, wanted in changes.items() if name not in in_use}
    accepted, warnings = await _drop_refused(link.local, here, movable)
    if drill is None:
        warnings += await apply(link.local, accepted)
    after = {**here, **accepted} if drill else link.local.image.group_configs
    copied = dict(mirror.group_settings)
    for name, theirs in source.own.items():
        copied[name] = group_settings.list_copied(after.get(name, {}), theirs, copied.get(name, ()))
    current = link.mirror
    if drill and current.drill:
        beneath = {name: dict(own) for name, own in after.items() if own}
        current = replace(current, drill=replace(current.drill, group_settings=beneath))
    known = {name: names for name, names in copied.items() if names}
    await link.local.store(link.name, [], replace(current, group_settings=known))
    return [
        *warnings,
        *(
            f"group {one!r} is in use here, so its settings are not copied"
            for one in sorted(in_use)
        ),
        *(
            f"group {one!r}: allow DescribeConfigs on it, to copy its settings"
            for one in source.denied
        ),
    ]


async def _read_revoked(link: Link, here: ByGroup, there: ByGroup) -> dict[str, list[str]]:
    """Ask a former standby which settings it once had from this cluster, and has deleted."""
    names = [name for name, own in there.items() if here.get(name, {}).keys() - own.keys()]
    if not (names and link.mirror.is_quorate):
        return {}
    results = await configs.describe(link.source, configs.GROUP, names, [REVOKED_KEY])
    return {one.resource_name: configs.decode(one, list[str]) or [] for one in results}


async def _list_in_use(local: LocalCluster) -> set[str]:
    """Return the groups that read writable topics, and no copy. Their applications run here."""
    topics = {t.id: t for t in local.image.topics.values() if not t.internal}
    request = messages.ListReaders(list(topics))
    own = set()
    following = set()
    for name, topic_id in await local.ask_coordinators(deleted_groups.LIST_READERS, request):
        topic = topics[topic_id]
        if topic.is_writable and not topic.hides_source:
            own.add(name)
        else:
            following.add(name)
    return own - following


async def _drop_refused(
    local: LocalCluster, here: ByGroup, wanted: ByGroup
) -> tuple[ByGroup, list[str]]:
    """Leave out each value that this cluster refuses, so that a group gets its other settings."""
    accepted = {name: dict(own) for name, own in wanted.items()}
    warnings = []
    for group in await _find_refused(local, _replace_all(wanted)):
        before = here.get(group, {})
        for name, text in wanted[group].items():
            if before.get(name) == text:
                continue
            change = commands.ConfigChange(group, {**before, name: text}, replace=True)
            if why := (await _find_refused(local, [change])).get(group):
                warnings.append(f"group {group!r}: {name} is not copied: {why}")
                del accepted[group][name]
                accepted[group].update({name: before[name]} if name in before else {})
    return {name: own for name, own in accepted.items() if own != here.get(name, {})}, warnings


async def _find_refused(
    local: LocalCluster, changes: Collection[commands.ConfigChange], validate_only: bool = True
) -> dict[str, str]:
    if not changes:
        return {}
    reply = await local.command(commands.ChangeGroupConfigs(tuple(changes), validate_only))
    return {one.name or "": one.message or "" for one in reply.results if one.code}


def _replace_all(wanted: ByGroup) -> list[commands.ConfigChange]:
    return [commands.ConfigChange(name, dict(own), replace=True) for name, own in wanted.items()]


async def apply(local: LocalCluster, wanted: ByGroup) -> Iterable[str]:
    """Give groups exactly these settings, and describe the refusals. Raises KafkaError."""
    refused = await _find_refused(local, _replace_all(wanted), validate_only=False)
    return [f"group {name!r} keeps its settings: {why}" for name, why in refused.items()]
