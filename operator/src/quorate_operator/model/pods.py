"""The spec fields that schedule pods and that customize the objects that the operator creates.

Users can extend these objects, but cannot override the operator's own values. They can add
containers, volumes and environment variables under unused names, and can set fields that the
operator does not need. The fields that the operator needs (the pod's identity, probes and ports)
are not in these models, so users cannot override them. `manifests/pods.py` merges the additions
into the pods.
"""

from __future__ import annotations

from typing import Annotated, Any, Final

from pydantic import ConfigDict, Field

from quorate_operator.model.base import ATOMIC, BY_NAME, Free, Labels, Metadata, Model, rule, rules

_FREE: Final[dict[str, Any]] = {"x-kubernetes-preserve-unknown-fields": True}
_DNS_LABEL: Final = r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
_ContainerName = Annotated[str, Field(min_length=1, max_length=63, pattern=_DNS_LABEL)]
_OWN_VOLUMES: Final = ("data", "config", "tmp", "told")
_Id = Annotated[int, Field(ge=1, le=2_147_483_647)]


class Scheduling(Model):
    """Scheduling constraints of pods."""

    affinity: Free | None = Field(
        default=None, description="Node and pod affinity, as in a pod's spec."
    )
    tolerations: list[Free] = Field(
        default=[],
        max_length=32,
        description="Tolerations, as in a pod's spec.",
        json_schema_extra=ATOMIC,
    )
    topology_spread_constraints: list[Free] = Field(
        default=[],
        max_length=8,
        description=(
            "Constraints as in a pod's spec, which replace the default ones. The operator adds any"
            " missing labelSelector."
        ),
        json_schema_extra=ATOMIC,
    )
    priority_class_name: Annotated[str, Field(min_length=1, max_length=253)] | None = Field(
        default=None, description="Name of the pods' PriorityClass."
    )
    node_selector: dict[str, Annotated[str, Field(max_length=63)]] = Field(
        default={},
        max_length=16,
        description="Labels that a Kubernetes node must have to run the pods.",
    )


class AddedContainer(Model):
    """A pod's container. By default, it meets the `restricted` Pod Security
    Standard."""

    name: _ContainerName = Field(description=("Unique name, other than broker and flanking."))
    image: str = Field(min_length=1, max_length=512, description="Container image.")

    model_config = ConfigDict(
        extra="allow",
        json_schema_extra=_FREE
        | rules(
            rule(
                "!(self.name in ['broker', 'flanking'])",
                "containers called broker and flanking are reserved for the operator: choose "
                "another name",
            )
        ),
    )


class AddedVolume(Model):
    """A volume, as in a pod's spec."""

    name: _ContainerName = Field(
        description=("Name of the volume, other than `data`, `config`, `tmp` and `told`.")
    )

    model_config = ConfigDict(
        extra="allow",
        json_schema_extra=_FREE
        | rules(
            rule(
                f"!(self.name in {list(_OWN_VOLUMES)})",
                "the volume names 'data', 'config', 'tmp' and 'told' are reserved for the"
                " operator: choose another name",
            )
        ),
    )


class AddedVariable(Model):
    """An environment variable, with either value or valueFrom."""

    name: str = Field(
        min_length=1,
        max_length=253,
        description=("Name of the variable. The prefix QUORATE_ is reserved."),
    )

    model_config = ConfigDict(
        extra="allow",
        json_schema_extra=_FREE
        | rules(
            rule(
                "!self.name.startsWith('QUORATE_')",
                "environment variables that begin with QUORATE_ are reserved for broker settings:"
                " set the value in spec.config instead",
            )
        ),
    )


class PodSecurity(Model):
    """Security context of the pods. The pods cannot run as root."""

    run_as_user: _Id | None = Field(
        default=None,
        description=(
            "User ID that the containers run as. Defaults to 10001, unless the platform (such as"
            " OpenShift) assigns an ID."
        ),
    )
    run_as_group: _Id | None = Field(
        default=None,
        description=(
            "Group ID that the containers run as. Defaults to 10001, unless the platform (such as"
            " OpenShift) assigns an ID."
        ),
    )
    fs_group: _Id | None = Field(
        default=None,
        description=(
            "Group ID that owns the volumes. Defaults to 10001, unless the platform (such as"
            " OpenShift) assigns an ID."
        ),
    )
    supplemental_groups: list[_Id] = Field(
        default=[],
        max_length=32,
        description="Additional group IDs of the containers' processes.",
        json_schema_extra=ATOMIC,
    )
    se_linux_options: Free | None = Field(
        default=None, description="SELinux context of the containers."
    )
    seccomp_profile: Free | None = Field(
        default=None, description="Seccomp profile of the containers. Defaults to RuntimeDefault."
    )
    app_armor_profile: Free | None = Field(
        default=None, description="AppArmor profile of the containers."
    )


class ContainerSecurity(Model):
    """Security context, with any field of a container's securityContext. It is merged with the
    operator's restricted defaults, and also applies to processors."""

    run_as_user: _Id | None = Field(default=None, description="User ID, which cannot be root.")

    model_config = ConfigDict(extra="allow", json_schema_extra=_FREE)


class AddedPodSpec(Model):
    """Fields to add to the pod's spec."""

    termination_grace_period_seconds: int | None = Field(
        default=None,
        ge=30,
        le=3600,
        description=(
            "Seconds that a pod gets to stop, in which a broker hands over its leaderships."
            " Defaults to 60 for brokers and 30 for flanking nodes."
        ),
    )
    service_account_name: str | None = Field(
        default=None,
        max_length=253,
        pattern=r"^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$",
        description=(
            "Existing ServiceAccount for the pods, which stays unchanged. By default, the operator"
            " creates one."
        ),
    )
    runtime_class_name: Annotated[str, Field(min_length=1, max_length=253)] | None = Field(
        default=None, description="Name of the pods' RuntimeClass."
    )
    scheduler_name: Annotated[str, Field(min_length=1, max_length=253)] | None = Field(
        default=None,
        description="Name of the pods' scheduler, if it is not the default one.",
    )
    dns_config: Free | None = Field(default=None, description="DNS parameters, as in a pod's spec.")
    host_aliases: list[Free] = Field(
        default=[],
        max_length=32,
        description="Host names and IP addresses to add to /etc/hosts, as in a pod's spec.",
        json_schema_extra=ATOMIC,
    )
    host_users: bool | None = Field(
        default=None,
        description="If false, the pods run in their own user namespace. Defaults to true.",
    )
    security_context: PodSecurity | None = None
    init_containers: list[AddedContainer] = Field(
        default=[],
        max_length=8,
        description=(
            "Init containers, which run before the broker or flanking node starts. They have the"
            " same defaults as `containers`."
        ),
        json_schema_extra=BY_NAME,
    )
    containers: list[AddedContainer] = Field(
        default=[],
        max_length=8,
        description=(
            "Sidecar containers, which run alongside the broker or flanking node. By default, they"
            " meet the `restricted` Pod Security Standard."
        ),
        json_schema_extra=BY_NAME,
    )
    volumes: list[AddedVolume] = Field(
        default=[],
        max_length=16,
        description=(
            "Additional volumes, for your own containers or `template.container.volumeMounts`."
        ),
        json_schema_extra=BY_NAME,
    )


class PodTemplate(Model):
    """Metadata and fields to add to the pods."""

    metadata: Metadata = Metadata()
    spec: AddedPodSpec = AddedPodSpec()


class ContainerTemplate(Model):
    """Fields to add to the container of the broker or flanking node."""

    env: list[AddedVariable] = Field(
        default=[],
        max_length=64,
        description="Environment variables to add to the operator's, each with value or valueFrom.",
        json_schema_extra=BY_NAME,
    )
    volume_mounts: list[Free] = Field(
        default=[],
        max_length=16,
        description="Mounts of volumes that `template.pod.spec.volumes` defines.",
        json_schema_extra=ATOMIC,
    )
    security_context: ContainerSecurity | None = None


class ObjectTemplate(Model):
    """Metadata to add to all objects of this kind."""

    metadata: Metadata = Metadata()


class NodeTemplate(Model):
    """Fields to add to the pods of flanking nodes. They are merged with `spec.template`. If both
    set the same field, the value for flanking nodes is used."""

    pod: PodTemplate = PodTemplate()
    container: ContainerTemplate = ContainerTemplate()


class Template(NodeTemplate):
    """Metadata and fields to add to the objects that the operator creates."""

    metadata: Labels = Field(
        default=Labels(),
        description=(
            "Labels to add to every object that the operator creates for the cluster. The pods get"
            " them too, so a change causes a rolling restart. Labels for one kind of object take"
            " precedence."
        ),
    )
    pod_monitor: ObjectTemplate = Field(
        default=ObjectTemplate(),
        description="Metadata to add to the PodMonitor, such as the label that Prometheus selects.",
    )
    service: ObjectTemplate = Field(
        default=ObjectTemplate(), description="Metadata to add to all Services."
    )
    pod_disruption_budget: ObjectTemplate = Field(
        default=ObjectTemplate(), description="Metadata to add to the PodDisruptionBudgets."
    )
    service_account: ObjectTemplate = Field(
        default=ObjectTemplate(), description="Metadata to add to the pods' ServiceAccount."
    )
    persistent_volume_claim: ObjectTemplate = Field(
        default=ObjectTemplate(),
        description="Metadata to add to the brokers' PersistentVolumeClaims.",
    )


class Autoscaling(Model):
    """HorizontalPodAutoscaler of the flanking nodes."""

    min_replicas: int = Field(ge=1, le=899, description="Minimum number of flanking nodes.")
    max_replicas: int = Field(ge=1, le=899, description="Maximum number of flanking nodes.")
    target_cpu_utilization: int = Field(
        ge=1,
        le=1000,
        description=(
            "Target average CPU utilization of the flanking nodes, as a percentage of"
            " `flanking.resources.requests.cpu`. Additional containers in their pods are"
            " not counted."
        ),
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "self.minReplicas <= self.maxReplicas",
                "autoscaling.minReplicas must be at most autoscaling.maxReplicas: lower"
                " minReplicas or raise maxReplicas",
            )
        )
    )
