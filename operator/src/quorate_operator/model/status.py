"""The status of a `BrokerCluster`, as pydantic models.

The conditions follow the kstatus conventions (Ready, Reconciling, Stalled), so that `kubectl wait`,
Flux and Argo CD understand the status without custom code. The status has no `phase` field. A field
without a known value is absent: a cluster without a leader has no `leader` field, instead of a
stale or zero value.

The values are computed in `plan/status/status.py`. Brokers elect the leader; the status only
reports the result.
"""

from __future__ import annotations

from typing import Annotated, Any, Literal, Self

from pydantic import Field

from quorate_operator.model import LAST_BROKER_ID
from quorate_operator.model.backup_fields import BackupSummary, ObjectStoreStatus, RecoveryStatus
from quorate_operator.model.balancing import MAX_FAILURE_POINTS, BalancerStatus, FailurePoint
from quorate_operator.model.base import QUANTITY_PATTERN, Model, list_map
from quorate_operator.model.findings import MAX_FINDINGS, Finding
from quorate_operator.model.pools import PoolStatus
from quorate_operator.model.processors import MAX_PROCESSORS, ProcessorStatus
from quorate_operator.model.tables import TablesStatus

Text = Annotated[str, Field(max_length=253)]
ConditionState = Literal["True", "False", "Unknown"]


class Condition(Model):
    """Condition of the resource, as in `metav1.Condition`."""

    type: str = Field(max_length=63, description="Type of the condition, for example Ready.")
    status: ConditionState = Field(
        description="Status of the condition. One of True, False, Unknown."
    )
    reason: str = Field(max_length=128, description="Reason for the status, in one CamelCase word.")
    message: str = Field(max_length=1024, description="Human-readable explanation of the status.")
    last_transition_time: str = Field(
        description="Last time that the status of the condition changed.",
        json_schema_extra={"format": "date-time"},
    )
    observed_generation: int | None = Field(
        default=None, description="The `metadata.generation` that the condition is based on."
    )


class DeclaredStatus(Model):
    """The status fields that all resources with a `clusterRef` have in common."""

    observed_generation: int | None = Field(
        default=None, description="The `metadata.generation` that the status is based on."
    )
    conditions: list[Condition] = Field(
        default=[],
        max_length=8,
        description="Conditions of the resource: Ready, Reconciling and Stalled.",
        json_schema_extra=list_map("type"),
    )

    def dump(self) -> dict[str, Any]:
        return _dump(self)

    def condition(self, kind: str) -> Condition | None:
        return next((one for one in self.conditions if one.type == kind), None)

    def forget_observations(self) -> Self:
        """Returns the status without what is true only for as long as the operator checks it."""
        return self


class Leader(Model):
    """Cluster leader (Kafka's controller), as reported by the brokers."""

    node_id: int = Field(description="Broker ID of the leader.")
    pod: Text = Field(description="Name of the leader's pod.")
    epoch: int = Field(description="Leader epoch, which is the Raft term. It never decreases.")
    since: str = Field(
        description="Time at which the operator first observed this leader.",
        json_schema_extra={"format": "date-time"},
    )


class Node(Model):
    """A broker or flanking node of the cluster."""

    node_id: int = Field(
        description=(
            "Node ID. Brokers have IDs from 1 to 99, flanking nodes from 101. A broker's"
            " ID is the number in its pod's name plus one."
        )
    )
    pod: Text = Field(description="Name of the node's pod.")
    pool: Text | None = Field(
        default=None, description="Name of the broker's pool. Unset in the default pool."
    )
    role: Literal["broker", "flanking"] = Field(
        description=(
            "Role of the node. `broker`: it stores data, votes and can be elected"
            " leader. `flanking`: it serves the HTTP Proxy and runs processors."
        )
    )
    state: Literal["active", "starting", "down", "filling", "draining", "decommissioned"] = Field(
        description=(
            "State of the node: active, starting, down, filling (a new broker receives replicas),"
            " draining (its replicas move away), or decommissioned (only its pod is left)."
        )
    )
    ready: bool = Field(
        description=(
            "Whether the node's pod is ready. A broker must also respond to the operator to count"
            " as ready."
        )
    )
    leader: bool = Field(
        default=False, description="Whether the broker is the leader of the cluster."
    )
    incarnation: Text | None = Field(
        default=None,
        description="ID of the broker's data directory. It changes when the disk is replaced.",
    )
    version: Text | None = Field(
        default=None, description="Version of the software that the node runs."
    )
    rack: Text | None = Field(default=None, description="Rack of the broker.")
    lag: int | None = Field(
        default=None,
        description=(
            "Number of the broker's replicas that are not in sync, rounded down to 0, 1, 10, 100"
            " or 1000. Set only while the cluster has a leader."
        ),
    )
    revision: Text | None = Field(
        default=None,
        description="Revision of the pod template that the node's pod was created from.",
    )
    needs_restart: bool = Field(
        default=False,
        description="Whether the broker must be restarted to apply the current specification.",
    )
    restart_reason: str | None = Field(
        default=None, max_length=63, description="Reason for the restart, in one CamelCase word."
    )


class ListenerStatus(Model):
    """Addresses of a listener."""

    name: Text = Field(description="Name of the listener, as in `spec.listeners`.")
    type: Text = Field(description="Type of the listener, as in `spec.listeners`.")
    bootstrap_servers: Annotated[str, Field(max_length=512)] | None = Field(
        default=None,
        description="Bootstrap servers for Kafka clients. Set as soon as the address is known.",
    )
    addresses: list[Annotated[str, Field(max_length=320)]] = Field(
        default=[],
        max_length=99,
        description=(
            "Addresses that the brokers advertise, in the order of the broker IDs. A broker is"
            " omitted until its address is known."
        ),
        json_schema_extra={"x-kubernetes-list-type": "atomic"},
    )


class Blocker(Model):
    """Reason why an operation is waiting."""

    reason: str = Field(max_length=63, description="Reason, in one CamelCase word.")
    subject: Text = Field(
        default="", description="Object that the reason refers to, for example a pod."
    )
    message: str = Field(default="", max_length=512, description="Human-readable explanation.")


class Pending(Model):
    """A broker that must be restarted."""

    pod: Text = Field(description="Name of the broker's pod.")
    reason: str = Field(
        max_length=63, description="Reason for the restart, for example ImageChanged."
    )


ScalingPhase = Literal["Joining", "CheckingRoom", "MovingData", "KeepingAddresses", "Releasing"]


class ScalingStatus(Model):
    """Set while brokers are being added or removed."""

    phase: ScalingPhase = Field(description=("Current phase."))
    since: str = Field(description="Start of the phase.", json_schema_extra={"format": "date-time"})


class DrainStatus(Model):
    """Progress of the removal of brokers. Set only while brokers are being removed."""

    replicas_left: int | None = Field(
        default=None, description="Number of partition replicas that have yet to be moved."
    )
    bytes_copied: int | None = Field(
        default=None,
        description="Bytes that have been copied of the replicas that are moving now.",
    )
    unchanged_since: str = Field(
        description="Last time that the removal made progress. `scaling.timeout` starts then.",
        json_schema_extra={"format": "date-time"},
    )


class RolloutStatus(Model):
    """Progress of a rolling restart. Set only while a restart is pending."""

    reason: Annotated[str, Field(max_length=63)] | None = Field(
        default=None,
        description=(
            "Reason for restarting the current broker, or the next broker if none is restarting."
        ),
    )
    started_at: str | None = Field(
        default=None,
        description=(
            "Time at which the operator allowed the rollout to start. The operator limits how"
            " many clusters are rolled out at the same time."
        ),
        json_schema_extra={"format": "date-time"},
    )
    revision: Text | None = Field(
        default=None,
        description=(
            "Revision of the pod template that is being rolled out. If the update strategy is"
            " Supervised, you must approve this revision."
        ),
    )
    current: Text | None = Field(
        default=None, description="Name of the pod that is being restarted, or is next."
    )
    current_since: str | None = Field(
        default=None,
        description="Time at which `current` last changed.",
        json_schema_extra={"format": "date-time"},
    )
    blocked_by: list[Annotated[str, Field(max_length=63)]] = Field(
        default=[],
        max_length=16,
        description="Reasons why the restart is waiting. See `status.blockedBy` for details.",
    )
    remaining: list[Pending] = Field(
        default=[],
        max_length=99,
        description="Brokers that still must be restarted.",
        json_schema_extra=list_map("pod"),
    )
    accepted_risks: list[Text] = Field(
        default=[],
        max_length=16,
        description="Partitions with a single replica, which are unavailable during the restart.",
    )


class SeenImage(Model):
    """An image that brokers ran recently."""

    image: str = Field(max_length=512, description="Image, including its tag.")
    feature_level: int = Field(description="Highest feature level that the image supports.")


class FailedImage(Model):
    """An image that failed to run and was rolled back."""

    image: str = Field(max_length=512, description="Image, including its tag.")
    pod: Text = Field(description="Name of the pod in which the image failed.")
    reason: str = Field(
        max_length=63, description="Reason reported by Kubernetes, for example ImagePullBackOff."
    )
    restart: str = Field(
        default="",
        max_length=512,
        description=(
            "Identifies the last restart request (`kubectl quorate roll`) before the failure. The"
            " operator uses this value to detect a new request, and then tries the image again."
        ),
    )


class StorageStatus(Model):
    """Status of the brokers' PersistentVolumeClaims."""

    volumes: int = Field(default=0, description="Number of PersistentVolumeClaims.")
    resizing: list[Text] = Field(
        default=[],
        max_length=99,
        description="PersistentVolumeClaims that have not reached the requested size yet.",
    )
    replacing: list[Text] = Field(
        default=[], max_length=99, description="PersistentVolumeClaims that will be replaced."
    )
    orphaned: list[Text] = Field(
        default=[],
        max_length=99,
        description="Retained PersistentVolumeClaims that no broker uses.",
    )
    capacity: Annotated[str, Field(max_length=32, pattern=QUANTITY_PATTERN)] | None = Field(
        default=None,
        description=(
            "Capacity of the largest volume. Set only while a volume expansion is incomplete. To"
            " cancel the expansion, set `spec.storage.size` to this value."
        ),
    )
    size: Annotated[str, Field(max_length=32)] | None = Field(
        default=None,
        description="Largest size that a volume requests. Set only with `spec.storage.maxSize`.",
    )


class FlankingStatus(Model):
    """Status of the flanking nodes."""

    replicas: int = Field(default=0, description="Number of pods.")
    ready: int = Field(default=0, description="Number of ready pods.")
    processors: list[ProcessorStatus] | None = Field(
        default=None,
        max_length=2 * MAX_PROCESSORS,
        description="Status of each processor. The figures are updated about every 30 seconds.",
        json_schema_extra=list_map("name"),
    )


AuthorizationMode = Literal["LogOnly", "Enforce"]


class BrokerClusterStatus(Model):
    """Most recently observed status of the cluster."""

    observed_generation: int | None = Field(
        default=None, description="The `metadata.generation` that the status is based on."
    )
    conditions: list[Condition] = Field(
        default=[],
        max_length=32,
        description=(
            "Conditions of the cluster. Ready, Reconciling and Stalled summarize the others."
        ),
        json_schema_extra=list_map("type"),
    )
    unchanged_since: str | None = Field(
        default=None,
        description=(
            "Last time that an ongoing operation made progress, or that an ongoing problem"
            " changed. After ten minutes without a change, the cluster is"
            " reported as Stalled. Set only while an operation or problem lasts."
        ),
        json_schema_extra={"format": "date-time"},
    )
    summary: Text | None = Field(
        default=None,
        description=(
            "Summary of the conditions. One of healthy, changing, degraded, stalled, down, asleep"
            " (hibernated)."
        ),
    )
    cluster_id: Text | None = Field(
        default=None,
        description="Cluster ID, which the brokers generated when they formed the cluster.",
    )
    operator_version: Text | None = Field(
        default=None, description="Version of the operator that wrote the status."
    )
    operator: Annotated[str, Field(max_length=320)] | None = Field(
        default=None,
        exclude=True,  # written by `runtime/leadership/claims.py`
        description="Lease of the operator that manages the cluster.",
    )
    operator_candidate: Annotated[str, Field(max_length=600)] | None = Field(
        default=None,
        exclude=True,
        description=(
            "Another operator, and when it asked to manage the cluster. It takes over if the"
            " current one does not respond within a minute."
        ),
    )
    version: Text | None = Field(default=None, description="Desired version: the tag of the image.")
    metadata_version: int | None = Field(
        default=None,
        description=(
            "Current feature level, which is the version of the cluster metadata. The level never"
            " decreases, and the operator rolls out only images that support it."
        ),
    )
    authorization: AuthorizationMode | None = Field(
        default=None,
        description=(
            "Authorization mode that is in effect on all brokers. Set only if authorization is"
            " enabled."
        ),
    )
    images: list[SeenImage] = Field(
        default=[],
        max_length=8,
        description=(
            "Images that brokers ran recently, with the feature level that each supports."
        ),
        json_schema_extra=list_map("image"),
    )
    failed_image: FailedImage | None = Field(
        default=None,
        description=(
            "Set if the requested image failed to run. The brokers then keep the previous image"
            " until you request a different image or a restart."
        ),
    )
    leader: Leader | None = None
    previous_leader: Leader | None = Field(
        default=None,
        description=(
            "Previous cluster leader. Without a leader, its epoch shows which reports are outdated."
        ),
    )
    leader_transitions: int | None = Field(
        default=None, description="Number of leader elections, as counted by the brokers."
    )
    nodes: list[Node] = Field(
        default=[],
        max_length=128,
        description="All nodes of the cluster with their roles.",
        json_schema_extra=list_map("nodeId"),
    )
    pools: list[PoolStatus] | None = Field(
        default=None,
        max_length=LAST_BROKER_ID,
        description="The named pools, including those that are being removed.",
        json_schema_extra=list_map("name"),
    )
    replicas: int | None = Field(
        default=None, description="Number of broker pods in the default pool."
    )
    effective_replicas: int | None = Field(
        default=None,
        description=(
            "Current number of brokers in the default pool, which moves toward `spec.replicas`."
        ),
    )
    ready_replicas: int | None = Field(
        default=None, description="Number of ready brokers in all pools."
    )
    updated_replicas: int | None = Field(
        default=None, description="Number of brokers that match the current specification."
    )
    updated_text: Text | None = Field(
        default=None,
        description="Number of updated brokers and desired number of brokers, for example 2/3.",
    )
    single_points_of_failure: list[FailurePoint] | None = Field(
        default=None,
        max_length=MAX_FAILURE_POINTS,
        description=(
            "Brokers, racks and Kubernetes nodes that the cluster cannot lose now, with the topics"
            " that would stop. The list is empty if there are none, and unset while the answer is"
            " not known."
        ),
    )
    findings: list[Finding] | None = Field(
        default=None,
        max_length=MAX_FINDINGS,
        description=(
            "What the brokers find wrong with the cluster, the most urgent first. Unset without a"
            " leader, or if the brokers' version makes no diagnosis."
        ),
    )
    balancer: BalancerStatus | None = None
    rollout: RolloutStatus | None = None
    scaling: ScalingStatus | None = None
    drain: DrainStatus | None = None
    storage: StorageStatus | None = None
    backup: BackupSummary | None = Field(default=None, exclude=True)  # see `runtime/backups.py`
    object_store: ObjectStoreStatus | None = None
    recovery: RecoveryStatus | None = None
    tables: TablesStatus | None = None
    blocked_by: list[Blocker] = Field(
        default=[], max_length=32, description="Reasons why operations are waiting."
    )
    ready_text: Text | None = Field(
        default=None,
        description="Number of ready brokers and desired number of brokers, for example 2/3.",
    )
    selector: Text | None = Field(
        default=None, description="Label selector of the broker pods, for the scale subresource."
    )
    flanking: FlankingStatus | None = None
    listeners: list[ListenerStatus] = Field(
        default=[],
        max_length=16,
        description="Addresses of each listener.",
        json_schema_extra=list_map("name"),
    )
    schema_registry_url: Text | None = Field(
        default=None,
        description="URL of the schema registry inside Kubernetes. Set only if it is enabled.",
    )

    def dump(self) -> dict[str, Any]:
        return _dump(self)

    def condition(self, kind: str) -> Condition | None:
        return next((one for one in self.conditions if one.type == kind), None)


def _dump(status: Model) -> dict[str, Any]:
    """Returns a status as the API server stores it: camelCase JSON without null values."""
    found: dict[str, Any] = _without_empty_maps(
        status.model_dump(mode="json", by_alias=True, exclude_none=True)
    )
    return found


def _without_empty_maps(value: Any) -> Any:
    """Server-side apply turns a map that loses its last key into null, which the CRD forbids."""
    if isinstance(value, list):
        return [_without_empty_maps(one) for one in value]
    if not isinstance(value, dict):
        return value
    pairs = ((name, _without_empty_maps(one)) for name, one in value.items())
    return {name: one for name, one in pairs if one != {}}
