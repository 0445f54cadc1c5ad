"""The fixed list of reasons why an operation can be blocked, each with a message.

Every check that blocks an operation reports one of these reasons, and the reason's name appears in
the condition, the event, the metric and the command line. Pauses that the spec requests (paused,
hibernate, OnDelete) do not count as blocked.

This module does no I/O. Read next: `rollout/restart_safety.py` and `membership/scaling.py`, which
report the reasons.
"""

from __future__ import annotations

import dataclasses
import enum
from collections.abc import Iterable
from typing import Final

from quorate_operator.model.node_settings import OLDEST_RELEASE


class Reason(enum.StrEnum):
    """A reason to wait. Its value appears in conditions, events and metrics."""

    BROKER_DOWN = "BrokerDown"
    NO_LEADER = "NoLeader"
    LEADERLESS = "Leaderless"
    UNDER_REPLICATED = "UnderReplicated"
    DNS = "AwaitingDNS"
    LEADERSHIP = "AwaitingLeadership"
    UNANSWERED = "Unanswered"
    APPROVAL = "AwaitingApproval"
    WINDOW = "OutsideWindow"
    NOT_FORMED = "NotFormed"
    CHECKING_ROOM = "CheckingRoom"
    NO_ROOM = "NoRoom"
    DRAINING = "Draining"
    KEEPING_ADDRESSES = "KeepingAddresses"
    DRAIN_STUCK = "DrainStuck"
    DRAIN_TIMEOUT = "DrainTimedOut"
    JOINING = "AwaitingBrokers"
    IDS_TAKEN = "NodeIdsTaken"
    VOLUME_UNBOUND = "VolumeUnbound"
    VOLUME_LEAVING = "VolumeLeaving"
    VOLUME_RETAINED = "VolumeRetained"
    CONFIG_REFUSED = "ConfigRefused"
    CONFIG_FAILED = "ConfigFailed"
    NOT_SHARED = "NotYetShared"
    VERSION_TOO_OLD = "VersionTooOld"
    IMAGE_FAILED = "ImageFailed"
    LEVEL_PASSED = "MetadataVersionPassed"
    OPERATOR_UPGRADE_SKIPPED = "OperatorUpgradeSkipped"
    BROKER_UPGRADE_SKIPPED = "BrokerUpgradeSkipped"
    LEVEL_PINNED = "MetadataVersionPinned"
    LEVEL_TOO_LOW = "MetadataVersionTooLow"
    PODS_REFUSED = "PodsRefused"
    VOLUME_STUCK = "VolumeStuck"
    UNSCHEDULABLE = "Unschedulable"
    HELD = "HeldByFinalizer"
    DISK_FULL = "DiskFull"
    DISKS_LOST = "DisksLost"
    MAJORITY_LOST = "MajorityLost"
    ONLY_COPY = "OnlyCopy"
    NO_MAJORITY = "NoMajority"
    BUDGET = "RolloutBudget"
    TIMEOUT = "RestartTimeout"
    UNSEEN = "Unseen"
    NAME_TAKEN = "NameTaken"
    NOT_INSTALLED = "NotInstalled"


NEEDS_MANUAL_ACTION: Final = frozenset(
    {
        Reason.BROKER_UPGRADE_SKIPPED,
        Reason.CONFIG_FAILED,
        Reason.CONFIG_REFUSED,
        Reason.DISK_FULL,
        Reason.DISKS_LOST,
        Reason.DRAIN_STUCK,
        Reason.DRAIN_TIMEOUT,
        Reason.HELD,
        Reason.IDS_TAKEN,
        Reason.IMAGE_FAILED,
        Reason.LEVEL_PASSED,
        Reason.LEVEL_PINNED,
        Reason.LEVEL_TOO_LOW,
        Reason.MAJORITY_LOST,
        Reason.NAME_TAKEN,
        Reason.NOT_INSTALLED,
        Reason.NO_MAJORITY,
        Reason.NO_ROOM,
        Reason.ONLY_COPY,
        Reason.OPERATOR_UPGRADE_SKIPPED,
        Reason.PODS_REFUSED,
        Reason.TIMEOUT,
        Reason.UNSCHEDULABLE,
        Reason.VERSION_TOO_OLD,
        Reason.VOLUME_RETAINED,
        Reason.VOLUME_STUCK,
    }
)
"""The reasons that do not resolve without manual action. Their events are warnings."""


_ADD_REPLICAS: Final = (
    "Scale to three brokers if there are fewer. For a topic, also raise the replication factor to"
    " three, or delete the topic"
)
_UNCHANGED: Final = "so the operator changes nothing in this cluster"
_RUN_OLDEST: Final = f"Run the operator {OLDEST_RELEASE.version}"
MESSAGES: Final = {
    Reason.BROKER_DOWN: "{} is not ready, so the operator restarts no other broker",
    Reason.NO_LEADER: "the cluster has no leader",
    Reason.LEADERLESS: "partition {} has no leader",
    Reason.UNDER_REPLICATED: "partition {} has an out-of-sync replica",
    Reason.DNS: "the DNS record of {} is missing, or clients may still have the old one, so they"
    " cannot reach it yet",
    Reason.LEADERSHIP: "{} is still taking back the leadership of its partitions",
    Reason.UNANSWERED: "cluster leader {} did not answer the safety check that precedes a restart"
    " or removal",
    Reason.APPROVAL: "revision {} is not approved yet: run kubectl quorate approve",
    Reason.WINDOW: "no maintenance window is open ({})",
    Reason.NOT_FORMED: "the brokers have not formed a cluster yet",
    Reason.CHECKING_ROOM: "the brokers are checking that the replicas of {} fit on other brokers",
    Reason.NO_ROOM: "the remaining brokers have no room for the replicas of {}. Add room, or undo"
    " the edit",
    Reason.KEEPING_ADDRESSES: "{} keeps answering for scaling.keepAddresses, so that idle clients"
    " learn the other addresses",
    Reason.VOLUME_RETAINED: "a new broker cannot use the retained volume {} of a removed broker."
    " Delete that claim, whose replicas have all been moved, or use a pool with another name",
    Reason.DRAINING: "the replicas of {} are being moved to other brokers",
    Reason.DRAIN_STUCK: "the replicas of {} cannot be moved to other brokers. Raise replicas"
    " again or restore the pool, or lower the replication factor of these topics, or delete them",
    Reason.DRAIN_TIMEOUT: "no data has left {} within scaling.timeout. Its drain"
    " continues; to cancel it, undo the edit",
    Reason.JOINING: "{} has not joined the cluster yet, or has no external address, so no drain"
    " begins",
    Reason.IDS_TAKEN: "{} cannot get its node IDs, so no drain begins. Undo the"
    " change, or add a pool with a new name and unused IDs instead. A volume with another cluster's"
    " data holds its ID until you delete it",
    Reason.VOLUME_UNBOUND: "claim {} has no volume. Check that its StorageClass exists (kubectl"
    " describe pvc). If a new pool names the wrong class, replace that pool in the spec",
    Reason.CONFIG_REFUSED: "the brokers rejected the setting {}",
    Reason.CONFIG_FAILED: "{} crashes with the new configuration, so the other brokers keep the"
    " previous one. See kubectl quorate logs, and correct the spec or retry with kubectl quorate"
    " roll",
    Reason.NOT_SHARED: "settings can only be changed once the cluster metadata has stored them;"
    " until then the brokers use the settings in their configuration files",
    Reason.VERSION_TOO_OLD: "image {} is too old to read the cluster metadata. Set a newer version",
    Reason.IMAGE_FAILED: "no broker could run image {}, so the brokers stay on the previous"
    " image. Set another version, or retry with kubectl quorate roll",
    Reason.LEVEL_PASSED: "metadataVersion {} has no effect: the cluster metadata has a higher"
    " feature level, which cannot be lowered. Remove metadataVersion, or set it to that level or"
    " higher",
    Reason.OPERATOR_UPGRADE_SKIPPED: "the operator {} was the last to reconcile the objects,"
    f" {_UNCHANGED}. {_RUN_OLDEST} until the cluster, which must not be paused, is Ready with"
    f" brokers of {OLDEST_RELEASE.version}. Then upgrade the operator again",
    Reason.BROKER_UPGRADE_SKIPPED: f"{{}} is older than {OLDEST_RELEASE.version}, {_UNCHANGED}."
    f" {_RUN_OLDEST}, set spec.version to {OLDEST_RELEASE.version}, remove spec.metadataVersion,"
    f" and wait until status.metadataVersion is {OLDEST_RELEASE.level}. Then upgrade the operator"
    " again",
    Reason.LEVEL_PINNED: f"spec.metadataVersion is {{}}, which is below {OLDEST_RELEASE.level},"
    f" {_UNCHANGED}. Remove that field, or set it to {OLDEST_RELEASE.level}. The operator then"
    " raises the feature level, which cannot be lowered again",
    Reason.LEVEL_TOO_LOW: f"the feature level is {{}}, which is below {OLDEST_RELEASE.level},"
    f" {_UNCHANGED} until it has raised the level. That needs a cluster that has a leader and is"
    " not paused. If the brokers hibernate or are down, run the operator"
    f" {OLDEST_RELEASE.version} until status.metadataVersion is {OLDEST_RELEASE.level}",
    Reason.PODS_REFUSED: "Kubernetes rejects the pods of StatefulSet {}",
    Reason.VOLUME_LEAVING: "volume {} of a removed broker is still being deleted",
    Reason.VOLUME_STUCK: "{} cannot run on the Kubernetes node that holds its volume: bring that"
    " node back, or replace the volume with an empty one (kubectl quorate unbind)",
    Reason.UNSCHEDULABLE: "{} cannot be scheduled to any Kubernetes node, and its volume is kept:"
    " resolve what the scheduler reports",
    Reason.HELD: "{} cannot be deleted, so its volume is kept. The deletion waits until its"
    " finalizers are removed",
    Reason.DISK_FULL: "the disk of {} is full, so produce requests are rejected until space is"
    " freed. Increase storage.size, or storage.maxSize if it is set, or reduce the retention of"
    " topics",
    Reason.DISKS_LOST: "all disks of cluster {} are lost, and brokers with empty disks can"
    " only join a running cluster. Restore the old volumes, or delete the BrokerCluster and"
    " create it again to start without data",
    Reason.MAJORITY_LOST: "most disks of cluster {} are lost, and brokers with empty disks cannot"
    " join without a leader. Restore the old volumes, or run kubectl quorate recover to continue"
    " with the remaining disks. That command lists what may be missing, and asks for confirmation",
    Reason.ONLY_COPY: "partition {} has no other replica, so replacing the volume would lose"
    " the partition's data. " + _ADD_REPLICAS,
    Reason.NO_MAJORITY: "partition {} has two replicas, so it cannot elect a leader if one of"
    " them loses its data. " + _ADD_REPLICAS,
    Reason.BUDGET: "the rollout of {} has to finish first (rolloutBudget of the operator's chart)",
    Reason.TIMEOUT: "the restart of {} has been held up for longer than"
    " updateStrategy.timeoutPerNode",
    Reason.UNSEEN: "the operator could not list objects of kind {}, so these objects and the"
    " objects that depend on them are left unchanged",
    Reason.NAME_TAKEN: "{} does not belong to this cluster, and is left unchanged. The cluster"
    " needs that name: rename or delete the object, or rename the listener or the cluster",
    Reason.NOT_INSTALLED: "this Kubernetes cluster does not support the kind {}, which a listener"
    " needs: install its CRD, or change the type of the listener",
}


@dataclasses.dataclass(frozen=True, slots=True, order=True)
class Blocked:
    """A reason to wait, and the object that it concerns."""

    reason: Reason
    subject: str = ""
    detail: str = ""
    """The error message from Kubernetes or the brokers, if any."""

    @property
    def sentence(self) -> str:
        text = MESSAGES[self.reason].format(self.subject)
        return f"{text} ({self.detail})" if self.detail else text


def describe_blockers(several: Iterable[Blocked]) -> str:
    """Joins the first few blockers into a message, since an outage has hundreds of them."""
    found = [one.sentence for one in several]
    more = "; and more" if len(found) > 3 else ""
    return "; ".join(found[:3]) + more
