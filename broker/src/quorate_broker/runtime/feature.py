"""How a feature joins a broker: its tasks, calls, routes and reports.

Each package of `features` has a subclass of `Feature` in its module `feature`, and `node.features`
lists them. A feature exists from the start of the process, because the Admin API opens before the
broker has joined a cluster. Read next: `feature_ports`, for the calls in the other direction.
"""

from __future__ import annotations

from collections.abc import Coroutine, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.membership.genesis import Genesis, Wait
from quorate_broker.core.metadata.next_steps import Finding
from quorate_broker.core.partition.partition import Partition
from quorate_broker.interfaces.admin.view import Overview
from quorate_broker.runtime.admin_view import NodeView
from quorate_broker.runtime.components import BrokerComponents
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.events.timeline import Timeline
from quorate_broker.runtime.http_ports import HttpPorts
from quorate_broker.runtime.maintenance.log_maintenance.retention import LogRetention
from quorate_broker.runtime.membership.dns_readiness import DnsReadiness
from quorate_broker.runtime.membership.flanking_nodes import FlankingNodes
from quorate_broker.runtime.replicas.disk_space import DiskSpaceMonitor
from quorate_broker.runtime.resources import BrokerResources
from quorate_broker.shared.errors import still_starting

if TYPE_CHECKING:
    from prometheus_client.core import Metric

    from quorate_broker.interfaces.admin.http.openapi import Endpoint

Tasks = dict[str, Coroutine[None, None, None]]


@dataclass(frozen=True, slots=True)
class JoinedBroker:
    """The parts of a broker that is a member of a cluster. Only the module `feature` of a feature
    reads them, and passes each class the parts that it uses."""

    resources: BrokerResources
    parts: BrokerComponents
    context: NodeContext
    disk_space: DiskSpaceMonitor
    retention: LogRetention
    dns: DnsReadiness
    flanking_nodes: FlankingNodes
    timeline: Timeline


class Feature:
    """A subclass overrides the methods that it needs."""

    def __init__(self, view: NodeView) -> None:
        self._view = view
        self._joined: JoinedBroker | None = None

    @property
    def broker(self) -> JoinedBroker:
        """Raises KafkaError until the broker has joined a cluster."""
        if self._joined is None:
            raise still_starting()
        return self._joined

    def require_serving(self) -> None:
        """Raise KafkaError unless the broker serves clients."""
        if not self._view.serving:
            raise still_starting()

    def prepare(self, resources: BrokerResources) -> None:
        """Run before the broker talks to other brokers. Register the calls that it serves then."""

    async def amend_genesis(self, genesis: Genesis) -> Genesis | None:
        """Return the genesis that this broker proposes, or None if no cluster may be formed yet."""
        return genesis

    def formation_waits(self, wait: Wait | None) -> None:
        """Learn what keeps the broker from forming or joining a cluster, if anything does."""

    async def enter_cluster(self, resources: BrokerResources, genesis: Genesis) -> None:
        """Run when the cluster is formed, before the broker opens any log."""

    def join(self, broker: JoinedBroker) -> None:
        """Build the feature's services, and register its calls. No task is running yet."""
        self._joined = broker

    def tasks(self) -> Tasks:
        """Return the background tasks by name. They start after `join`."""
        return {}

    def routes(self) -> list[Endpoint]:
        """Import and return the routes of the Admin API. A thread calls this at the first use."""
        return []

    async def open_ports(self, ports: HttpPorts) -> None:
        """Open the feature's own ports, after the Kafka listeners. Raises OSError."""

    def metrics(self) -> Iterable[Metric]:
        """Take a snapshot for a scrape. Another thread iterates over the result."""
        return ()

    def amend(self, overview: Overview) -> Overview:
        """Return the overview of the cluster with this feature's part filled in."""
        return overview

    def findings(self, overview: Overview) -> Iterable[Finding]:
        """Return this feature's part of the diagnosis, as far as this broker knows it."""
        return ()

    async def gather_findings(self, overview: Overview) -> Iterable[Finding]:
        """Like `findings`, but other brokers may be asked."""
        return self.findings(overview)

    def metadata_changed(self, image: Image) -> None:
        """React to new metadata."""

    def became_controller(self) -> None:
        """Continue the previous cluster leader's work, even if the metadata does not change."""

    def leadership_changed(self, partition: Partition) -> None:
        """React to a new leader of a local replica."""

    async def close(self) -> None:
        """Release what the feature holds, after its tasks were cancelled."""
