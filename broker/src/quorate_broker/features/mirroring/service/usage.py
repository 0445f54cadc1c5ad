"""Reads who uses a mirror's topics, and what else the two clusters have. Read next: `survey`."""

from __future__ import annotations

import contextlib
import dataclasses

from quorate_broker.core import inventory
from quorate_broker.core.metadata.mirrors import is_local_setting
from quorate_broker.core.quotas.quotas import Entity
from quorate_broker.core.wire.messages.list_groups import ListedGroup
from quorate_broker.features.mirroring.rules import differences
from quorate_broker.features.mirroring.rules.differences import Holdings, Named
from quorate_broker.features.mirroring.rules.plan.draft import Usage
from quorate_broker.features.mirroring.rules.shapes import Subject
from quorate_broker.features.mirroring.service import deleted_groups, messages
from quorate_broker.features.mirroring.service.link import SOURCE_ERRORS, Link, explain
from quorate_broker.features.mirroring.source import holdings, source_groups, source_topics
from quorate_broker.interfaces.client.offsets import list_all_groups_once
from quorate_broker.interfaces.kafka.configs import config_entries


async def read(link: Link, asks_source: bool) -> Usage:
    """A subject that cannot be read is listed as unknown."""
    local = link.local
    unknown = dict[Subject, str]()
    readers = dict[str, set[str]]()
    listed = list[ListedGroup]()
    users = set[str]()
    names = {t.id: t.name for t in local.image.topics.values() if not t.internal}
    try:
        request = messages.ListReaders(list(names))
        for group, topic_id in await local.ask_coordinators(deleted_groups.LIST_READERS, request):
            readers.setdefault(group, set()).add(names[topic_id])
        if asks_source:
            listed = [group for _, group in await list_all_groups_once(link.source)]
    except SOURCE_ERRORS as error:
        unknown["groups"] = explain(error)
    try:
        users = await source_topics.read_users(link.source) if asks_source else users
    except SOURCE_ERRORS as error:
        unknown["users"] = explain(error)
    findings = link.findings
    shared = {
        one.group_id for one in listed if one.protocol_type == "share"
    } | findings.share_groups
    usage = Usage(
        readers,
        {one.group_id for one in listed if source_groups.is_active(one)},
        users,
        local.image.credentials.users,
        {one.principal for one in link.mirror.copied_acls},
        bool(local.settings.authorizer_class_name),
        unknown,
        source_groups={one.group_id for one in listed},
        unfollowed_groups=set(findings.unfollowed_groups),
        restarting_groups=shared - findings.whole_share_groups,
        acl_warnings=findings.warnings.get("acls", ()),
    )
    return await _add_holdings(link, usage) if asks_source else usage


async def _add_holdings(link: Link, usage: Usage) -> Usage:
    source = await holdings.read(link.source, link.mirror.spec, [t.name for t in link.topics()])
    usage = dataclasses.replace(usage, source=source, local=_describe_local(link, source))
    with contextlib.suppress(*SOURCE_ERRORS):
        takes_markers = await source_topics.offers_markers(link.source)
        return dataclasses.replace(usage, takes_markers=takes_markers)
    return usage


def _describe_local(link: Link, source: Holdings) -> Holdings:
    """Return what `holdings.read` would, with the values of the source's topic settings too."""
    image = link.local.image
    config = link.local.dynamic_config
    topic_settings: Named = {}
    for name, theirs in source.named.get(inventory.TOPIC_SETTINGS.key, {}).items():
        own = image.topics[name].config if name in image.topics else {}
        if keys := {*theirs, *filter(is_local_setting, own)}:
            entries = config_entries.list_for_topic(config, own)
            topic_settings[name] = {one.name: one.value for one in entries if one.name in keys}
    defaults = {one.name: one.value for one in config_entries.list_for_group(config, {})}
    groups = {name: dict(own) for name, own in image.group_configs.items()}
    cluster = config_entries.list_for_all_brokers(config)
    named: dict[str, Named] = {
        inventory.TOPICS.key: {name: {} for name in image.topics},
        inventory.TOPIC_SETTINGS.key: topic_settings,
        inventory.GROUP_SETTINGS.key: groups | {differences.DEFAULTS: defaults},
        inventory.QUOTAS.key: {
            _name_quota(entity): {key: str(float(value)) for key, value in limits.items()}
            for entity, limits in image.client_quotas.items()
        },
        inventory.CLIENT_METRICS.key: {n: dict(own) for n, own in image.client_metrics.items()},
        inventory.CLUSTER_SETTINGS.key: {one.name: {one.name: one.value} for one in cluster},
    }
    return Holdings(named)


def _name_quota(entity: Entity) -> str:
    parts = zip(("user", "client-id", "ip"), entity, strict=True)
    return differences.name_quota({kind: name for kind, name in parts if name is not None})
