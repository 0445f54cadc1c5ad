"""Starts the restore of one topic into a running cluster, and reports its progress.

The restore is an ordinary creation of a topic, whose metadata names the backup. No broker has to
watch over it: each broker builds its own replicas, also after a restart.
Read next: `topic_builder`.
"""

from __future__ import annotations

import asyncio
import functools
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import msgspec

from quorate_broker.core.metadata import commands, erasures, records, snapshot
from quorate_broker.core.metadata.erasures import Link
from quorate_broker.core.metadata.replicas import placement
from quorate_broker.core.metadata.topics import erasure_commands, tiered_topics
from quorate_broker.core.metadata.topics.topics import eligible_brokers
from quorate_broker.core.partition.replica_state import NO_LEADER
from quorate_broker.core.security.open_copies import OPEN_COPY
from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.features.backups.rules import (
    incomplete,
    restored_metadata,
    restored_protection,
    restored_settings,
)
from quorate_broker.features.backups.rules.backup_names import NAME
from quorate_broker.features.backups.rules.cut import OFFSETS_TOPIC, SCHEMAS_TOPIC
from quorate_broker.features.backups.rules.formats import BackupError, Contents, Manifest
from quorate_broker.features.backups.rules.restored_space import InStore, Placed
from quorate_broker.features.backups.service import ancestry, messages, restore_plan
from quorate_broker.features.backups.service.sender import Sender
from quorate_broker.features.backups.shapes import TopicRestore
from quorate_broker.features.backups.store import reading
from quorate_broker.interfaces.admin.shapes import format_time
from quorate_broker.runtime.coordinators.fencing import Fencing
from quorate_broker.runtime.feature_ports import Store
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas import retention_hold
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import group_names
from quorate_broker.runtime.resources import BrokerResources
from quorate_broker.shared.cluster_clock import ClusterClock
from quorate_broker.shared.config import DynamicConfig
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_broker.shared.object_store.store import ObjectStore, StoreError
from quorate_broker.shared.text import counted

MAX_SEARCHED_BACKUPS = 100


@dataclass(eq=False, kw_only=True)
class TopicRestores:
    """Implements `backups.routes.TopicRestores`."""

    dynamic_config: DynamicConfig
    clock: ClusterClock
    controller: Controller
    leaders: Leaders
    tiering: Store
    resources: BrokerResources
    store: ObjectStore
    sender: Sender
    fencing: Fencing

    async def start(
        self, name: str, old_name: str, backup: str, request_id: str, may_be_open: bool = False
    ) -> TopicRestore:
        if name in (SCHEMAS_TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC):
            raise KafkaError(
                ErrorCode.INVALID_REQUEST, f"brokers own the topic {name}: choose another name"
            )
        if name not in self.controller.image.topics:
            try:
                await self.tiering.check_owner()
                manifest, contents = await self._find(old_name, backup)
                if not may_be_open:
                    self._check_protection(contents, old_name, name)
                new = await self._plan(manifest, contents, old_name, request_id)
            except BackupError as error:
                raise KafkaError(ErrorCode.INVALID_REQUEST, str(error)) from error
            except StoreError as error:
                raise KafkaError(ErrorCode.NETWORK_EXCEPTION, str(error)) from error
            await self._restore_links(manifest, contents, old_name, name)
            # A transaction that wrote to a deleted topic of this name would commit without that.
            await self.fencing.fence_writers((name, index) for index in new.assignments or ())
            command = commands.CreateTopics((msgspec.structs.replace(new, name=name),))
            (result,) = (await self.controller.command(command)).results
            if result.code not in (0, ErrorCode.TOPIC_ALREADY_EXISTS):
                raise KafkaError(ErrorCode.INVALID_REQUEST, result.message)
            await self.controller.catch_up()
            if not result.code:
                old = snapshot.decode(contents.metadata).topics
                named = [one for one in old if one.name == old_name]
                missing = incomplete.describe(contents.partitions, named)
                return {**await self.describe(name), "missing": missing}
        topic = self.controller.image.topics.get(name)
        if request_id and topic and topic.source and topic.source.request_id == request_id:
            return await self.describe(name)
        raise KafkaError(
            ErrorCode.TOPIC_ALREADY_EXISTS,
            f"the topic {name} exists: restore it under another name, or delete it first",
        )

    async def _restore_links(
        self, manifest: Manifest, contents: Contents, old_name: str, name: str
    ) -> None:
        """The cluster may never have had the topic's links, or has dropped them with a purge."""
        state = snapshot.decode(contents.metadata)
        links = erasures.list_connected(state.links or (), old_name)
        is_old = any(one.name == old_name and not one.created_ms for one in state.topics)
        if is_old or erasures.mark_unrecorded(old_name) in links:
            links.append(erasures.mark_unrecorded(name))
        if manifest.cluster_id != self.controller.image.cluster_id:
            links.append(erasures.mark_foreign(name))
        if old_name not in self.controller.image.topics:  # otherwise, the copies are that topic's
            links += [Link(name, one.target, one.kind) for one in links if one.source == old_name]
        if new := erasure_commands.list_new_links(self.controller.image, links):
            await self.controller.command(commands.AddLinks(new))

    def _check_protection(self, contents: Contents, old_name: str, name: str) -> None:
        old = snapshot.decode(contents.metadata)
        settings = self.dynamic_config.current
        acls = self.controller.image.acls
        if gap := restored_protection.find_gap(contents, old, settings, acls, {old_name: name}):
            raise BackupError(f"{gap}, or accept {OPEN_COPY}")

    async def _find(self, topic: str, backup: str) -> tuple[Manifest, Contents]:
        """Return the named backup, or else the newest one of this cluster with the whole topic."""
        if backup:
            is_valid = NAME.fullmatch(backup)
            named = await reading.read_manifest(self.store, backup) if is_valid else None
            if named is None:
                raise KafkaError(ErrorCode.RESOURCE_NOT_FOUND, f"there is no backup {backup}")
            searched: Sequence[Manifest] = [named]
        else:
            listing = await reading.list_manifests(self.store)
            for error in listing.unreadable.values():
                raise BackupError(f"the newest backup is unknown, because {error}: name a backup")
            searched = ancestry.own_history(self.resources, listing.manifests)[
                -MAX_SEARCHED_BACKUPS:
            ]
        partial = ""
        for manifest in reversed(searched):
            contents = await reading.read_contents(self.store, manifest)
            state = restored_metadata.read(contents, (), self.controller.image.knows)
            found = [one for one in state.topics if one.name == topic and not one.internal]
            missing = incomplete.describe(contents.partitions, found)
            if found and (backup or not missing):
                return manifest, contents
            if missing:
                partial = partial or f". The backup {manifest.name} has it, except for {missing}"
        where = (
            f"the backup {backup}"
            if backup
            else f"this cluster's last {counted(len(searched), 'backup')}"
        )
        raise KafkaError(
            ErrorCode.RESOURCE_NOT_FOUND,
            f"there is no topic {topic} in {where}: check the name, or name another backup"
            + partial,
        )

    async def _plan(
        self, manifest: Manifest, contents: Contents, old_name: str, request_id: str
    ) -> commands.NewTopic:
        image = self.controller.image
        state = snapshot.decode(contents.metadata)
        old = next(one for one in state.topics if one.name == old_name)
        members = eligible_brokers(image)
        factor = min(len(members), restored_metadata.find_factor(old))
        replies = await self._ask((one.node_id for one in members), "")
        if len(up := tuple(one for one in members if not replies[one.node_id].error)) >= factor:
            members = up
        racks = placement.map_racks(image.brokers.values())
        rows = placement.place(members, len(old.partitions), factor, image.partition_count, racks)
        assignments = {index: tuple(one.node_id for one in row) for index, row in enumerate(rows)}
        is_tiered = old.config.get(tiered_topics.ENABLE) == "true"
        stored = [one for one in contents.partitions if one.topic_id == old.topic_id]
        in_store = await restore_plan.place_records(
            functools.partial(restore_plan.find_store_problem, self.resources),
            self.resources.settings,
            [Placed(one, is_tiered, assignments[one.index]) for one in stored],
            {node_id: one.free_bytes for node_id, one in replies.items()},
        )
        source = records.TopicSource(
            backup=manifest.name,
            contents_sha256=manifest.contents_sha256,
            cut_ms=manifest.cut_ms,
            topic_id=old.topic_id,
            partitions=len(rows),
            total_bytes=factor * sum(one.size for one in stored),
            wall_ms=self.clock.latest_ms(),
            has_object_store=in_store is not InStore.NONE,
            uploads_all=is_tiered and in_store is InStore.ALL,
            request_id=request_id,
            topic_name=old_name,
        )
        config = restored_settings.of_topic(self.dynamic_config.current, state, old.config)
        return commands.NewTopic(
            old_name,
            assignments=assignments,
            config=config,
            source=source,
            keeps_automatic_factor=bool(old.has_automatic_factor),
        )

    async def describe(self, name: str) -> TopicRestore:
        topic = self.controller.image.topics.get(name)
        if topic is None or (source := topic.source) is None:
            raise KafkaError(ErrorCode.RESOURCE_NOT_FOUND, f"there is no restored topic {name}")
        groups = group_names(topic.id, source.partitions)
        is_done = all(self.leaders.get(one).leader_id != NO_LEADER for one in groups)
        holders = sorted({node_id for info in topic.partitions for node_id in info.replicas})
        replies = (await self._ask(holders, str(topic.id))).values()
        is_done = is_done and not any(one.is_building for one in replies)
        restored = sum(one.restored_bytes for one in replies)
        return {
            "name": name,
            "state": "completed" if is_done else "running",
            "error": "" if is_done else next((one.error for one in replies if one.error), ""),
            "backup": source.backup,
            "cut_at": format_time(source.cut_ms),
            "total_bytes": source.total_bytes,
            "restored_bytes": source.total_bytes if is_done else restored,
            "retention_held_until": format_time(
                retention_hold.held_until_ms(topic, self.dynamic_config.current)
            ),
            "expiring_records": sum(one.expiring_records for one in replies),
        }

    async def _ask(
        self, node_ids: Iterable[int], topic_id: str
    ) -> dict[int, messages.TopicProgress]:
        async def ask(node_id: int) -> tuple[int, messages.TopicProgress]:
            try:
                request = messages.DescribeTopic(topic_id)
                return node_id, await self.sender.ask(node_id, messages.DESCRIBE_TOPIC, request)
            except BackupError as error:
                return node_id, messages.TopicProgress(error=str(error))

        return dict(await asyncio.gather(*map(ask, node_ids)))
