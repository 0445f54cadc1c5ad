"""Applies changed cluster settings to the running broker, and reports the broker's configuration
status to the other brokers.

When the settings in the metadata change, the broker takes three steps:

1. `DynamicConfig.update` stores the new values and runs the callbacks. Settings that require a
   restart are listed in `needs_restart`.
2. The settings are saved to settings.json for the next start.
3. The broker announces its status (`AppliedSettings`): its settings version, and the settings that
   it cannot apply. This step comes last because the status may trigger a restart, and the restarted
   broker must find the new values in settings.json.

A setting that needs no restart takes effect in one of two ways. Either the code reads the setting
at each use (`READ_AT_USE`), or a callback passes the new value to the component that stores it.
Most callbacks are in this module. The callbacks for sockets are in `listeners`, and the callbacks
for logs are in `log_maintenance`. A new cluster takes its initial settings from the
configuration file of its cluster leader (Kafka's controller), and `file_reporter` applies later
edits. Read next: `config.dynamic_config`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from dataclasses import dataclass

from quorate_broker.core.log.datadir import DataDir
from quorate_broker.core.log.disk import Disk
from quorate_broker.core.metadata import commands
from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.settings import file_settings
from quorate_broker.core.metadata.topics import tiered_topics
from quorate_broker.interfaces.admin.view import AppliedSettings
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.metadata.controller import Controller
from quorate_broker.runtime.replicas.leaders import Leaders
from quorate_broker.runtime.replicas.replica_manager import ReplicaManager
from quorate_broker.runtime.settings import config_cache
from quorate_broker.runtime.settings.component_settings import (
    GROUP_SETTINGS,
    TRANSACTION_SETTINGS,
    metadata_log,
    topic_write_caching,
)
from quorate_broker.runtime.storage.disks import Disks
from quorate_broker.shared import config
from quorate_broker.shared.config import DynamicConfig, Settings, dynamic_config
from quorate_broker.shared.config.compatibility import kafka_settings
from quorate_broker.shared.errors import KafkaError

log = logging.getLogger("quorate_broker.node.settings.config_publisher")

RETRY_S = 0.5

READ_AT_USE = frozenset(
    {
        "auto.create.topics.enable",
        "auto.leader.rebalance.enable",
        "balancer.broker.absence.ms",
        "balancer.disk.threshold.percent",
        "balancer.interval.ms",
        "balancer.load.min.bytes.per.second",
        "balancer.load.threshold.percent",
        "balancer.load.window.ms",
        "balancer.mode",
        "broker.isolation.timeout.ms",
        "connection.failed.authentication.delay.ms",
        "connections.max.reauth.ms",
        "dashboard.allowed.hosts",
        "dashboard.changes.enable",
        "dashboard.cluster.name",
        "dashboard.records.enable",
        "errors.deadletterqueue.auto.create.topics.enable",
        "errors.deadletterqueue.topic.name.prefix",
        "fetch.max.bytes",
        "group.share.delivery.adaptive.enable",
        "group.share.delivery.count.limit",
        "group.share.linger.ms",
        "group.share.max.share.sessions",
        "group.share.partition.max.record.locks",
        "group.share.record.lock.duration.ms",
        "leader.replication.throttled.rate",
        "log.cache.bytes",
        "log.cleaner.dedupe.buffer.size",
        "log.cleaner.io.max.bytes.per.second",
        "log.scrub.max.bytes.per.second",
        "max.incremental.fetch.session.cache.slots",
        "mirror.log.start.delay.ms",
        "mirror.trimmed.topics",
        "offsets.topic.num.partitions",
        "offsets.topic.replication.factor",
        "proxy.allowed.origins",
        "proxy.consumer.defaults",
        "proxy.consumer.idle.ms",
        "proxy.produce.timeout.ms",
        "proxy.records.enable",
        "remote.fetch.max.wait.ms",
        "remote.list.offsets.request.timeout.ms",
        "remote.log.manager.copier.thread.pool.size",
        "remote.log.manager.copy.max.bytes.per.second",
        "remote.log.manager.task.interval.ms",
        "replica.selector.class",
        "restore.retention.hold.strict",
        "storage.min.free.bytes",
        "topic.delete.retention.ms",
        "transaction.partition.verification.enable",
        "transaction.state.log.num.partitions",
        "transaction.state.log.replication.factor",
        "transaction.state.log.segment.bytes",
    }
)
"""The settings that need no callback, because the code reads the current value at each use."""


@dataclass(eq=False, kw_only=True)
class ConfigPublisher:
    """Applies cluster settings. Call `publish` when the metadata changes. `run` is the background
    task that saves the settings and reports the status."""

    dynamic_config: DynamicConfig
    controller: Controller
    leaders: Leaders
    replica_manager: ReplicaManager
    disks: Disks
    disk: Disk
    datadir: DataDir
    send_gossip: Callable[[], None]

    def __post_init__(self) -> None:
        self._saved: config.ClusterConfig | None = None
        self._may_restart = False
        self._wakeup = asyncio.Event()

    @property
    def _settings(self) -> Settings:
        return self.dynamic_config.current

    def subscribe(self, context: NodeContext) -> None:
        """Register callbacks for the settings whose values are stored by components."""
        dynamic_config = self.dynamic_config
        dynamic_config.on_change(
            ("disk.threads",), lambda: self.disks.resize(dynamic_config.current.disk_threads)
        )
        dynamic_config.on_change(
            (
                "num.partitions",
                "default.replication.factor",
                "delete.topic.enable",
                *tiered_topics.CLUSTER_SETTINGS,
            ),
            lambda: self.controller.configure(dynamic_config.current),
        )
        dynamic_config.on_change(
            ("replica.lag.time.max.ms", "producer.id.expiration.ms"), self._set_limits
        )
        dynamic_config.on_change(GROUP_SETTINGS, context.groups.configure)
        dynamic_config.on_change(TRANSACTION_SETTINGS, context.transactions.configure)
        dynamic_config.on_change(
            ("quota.window.num", "quota.window.size.seconds"), context.configure_quotas
        )
        dynamic_config.on_change(
            ("metadata.log.max.record.bytes.between.snapshots",), self._set_metadata_log
        )

    def publish(self, image: Image) -> None:
        """Apply the settings of a new metadata image."""
        own = image.settings.get(self._settings.node_id, {})
        everybody = image.settings.get(0, {})
        cluster_config = config.ClusterConfig(
            image.settings_version, everybody, own, image.defaults, file_settings.list_set(image)
        )
        before = self.dynamic_config.without_effect
        self.dynamic_config.update(cluster_config)
        self.dynamic_config.note_acls(len(image.acls) > 0)
        if added := self.dynamic_config.without_effect - before:
            kafka_settings.warn(sorted(added))
        self._set_write_caching(image)
        self.replica_manager.set_sequence_resets(
            {one.id: one.sequence_resets for one in image.topics.values() if one.sequence_resets}
        )
        self._wakeup.set()

    def _set_write_caching(self, image: Image) -> None:
        """Apply `write.caching` immediately. Once it is turned off, no record may be acknowledged
        before it is synced."""
        settings = self._settings
        self.replica_manager.set_write_caching(
            {
                topic.id: caching
                for topic in image.topics.values()
                if not topic.internal
                and (caching := topic_write_caching(topic.effective_config(settings)))
            }
        )

    def allow_restart(self) -> None:
        """Start to announce the configuration status, which may ask for a restart. Call this once
        the broker has started with the cluster's settings."""
        self._may_restart = True
        self._wakeup.set()

    def trigger(self) -> None:
        """Check again whether this broker has to initialize the cluster's settings."""
        self._wakeup.set()

    async def run(self) -> None:
        while True:
            await self._wakeup.wait()
            self._wakeup.clear()
            await self.save()
            if self._may_restart and self._is_saved:
                self._gossip_status()
            if not await self._write_initial_settings():
                await asyncio.sleep(RETRY_S)
                self._wakeup.set()

    @property
    def _is_saved(self) -> bool:
        cluster_config = self.dynamic_config.cluster
        return cluster_config.version == 0 or cluster_config == self._saved

    def _gossip_status(self) -> None:
        dynamic_config = self.dynamic_config
        me = self._settings.node_id
        standing = AppliedSettings(
            dynamic_config.cluster.version,
            dynamic_config.needs_restart,
            dynamic_config.invalid,
            dynamic_config.unknown,
            tuple(sorted(dynamic_config.cluster.this_broker)),
        )
        if standing != self.leaders.standings.get(me):
            self.leaders.standings[me] = standing
            self.send_gossip()

    async def save(self) -> bool:
        """Save the cluster's settings for the next start, and return whether they are on disk."""
        if self._is_saved:
            return self.dynamic_config.cluster.version != 0
        cluster_config = self.dynamic_config.cluster
        content = config_cache.encode(cluster_config, self.datadir.node.cluster_id)
        try:
            await self.disks.call(lambda: config_cache.write(self.disk, self.datadir.path, content))
        except OSError as error:
            log.warning("The cluster's settings cannot be saved for the next start: %s", error)
            return False
        self._saved = cluster_config
        return True

    async def _write_initial_settings(self) -> bool:
        """Initialize a new cluster's settings from the cluster leader's configuration file.

        Does nothing on other brokers. Returns False if the attempt must be retried.
        """
        controller = self.controller
        image = controller.image
        if not image.cluster_id or image.settings_version or not controller.leads:
            return True
        first = dynamic_config.seeds(self.dynamic_config.file)
        try:
            seed = commands.ChangeSettings(put=first, seed=True)
            await controller.command(seed)
        except KafkaError as error:
            log.info("Initial cluster settings not committed, trying again: %s", error)
            return False
        return True

    def _set_limits(self) -> None:
        settings = self._settings
        for partition in self.replica_manager:
            partition.set_limits(
                settings.replica_lag_time_max_ms, settings.producer_id_expiration_ms
            )

    def _set_metadata_log(self) -> None:
        settings = self._settings
        self.controller.snapshot_every(settings.metadata_log_max_record_bytes_between_snapshots)
        self.controller.partition.configure_log(metadata_log(settings))
