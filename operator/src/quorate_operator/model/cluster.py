"""The spec of a `BrokerCluster`, as pydantic models.

These models are the only definition of the resource. `crds.py` turns them into the
CustomResourceDefinition (schema, defaults, CEL rules with their messages), and the operator parses
every resource into the same models. The rest of the operator therefore works with typed objects
instead of plain dicts.

Add a field only together with the code that acts on it. For each mistake that a user can make, add
a CEL rule whose message says what to write instead.

Read next: `lifecycle.py` (volumes, restarts, disruptions), `listeners.py`, `pods.py`, `status.py`
(the other half of the resource), `crds.py`, `plan/`.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal, Self

from pydantic import ConfigDict, Field, field_validator, model_validator

from quorate_operator.model import METRICS_PORT, node_settings
from quorate_operator.model.backup_fields import (
    BACKUP_RULES,
    BackupSchedule,
    ClusterBootstrap,
    OwnObjectStore,
)
from quorate_operator.model.balancing import Balancer
from quorate_operator.model.base import BY_NAME, Model, Name, Resources, list_map, rule, rules
from quorate_operator.model.config import Config, declare, has_none
from quorate_operator.model.dashboard import DASHBOARD_RULE, Dashboard
from quorate_operator.model.declarations import Declaration
from quorate_operator.model.lifecycle import Disruption, Scaling, Storage, UpdateStrategy
from quorate_operator.model.listeners import Listener, PortPeers
from quorate_operator.model.pods import (
    AddedContainer,
    Autoscaling,
    NodeTemplate,
    Scheduling,
    Template,
)
from quorate_operator.model.pools import (
    LIST_SCHEMA,
    MAX_POOLS,
    SPEC_RULES,
    Pool,
    PoolStorage,
    check,
)
from quorate_operator.model.processors import DECODE_RULE, MAX_PROCESSORS, Processor
from quorate_operator.model.schema_registry import REGISTRY_RULE, REGISTRY_SETTINGS, SchemaRegistry
from quorate_operator.model.security import (
    DEFAULT_LISTENER,
    SECURITY_RULES,
    SECURITY_SETTINGS,
    TOKEN_SETTINGS,
    Authorization,
    Tls,
)
from quorate_operator.model.tables import TABLE_RULES, Tables
from quorate_operator.model.user import Quotas


class Image(Model):
    """Container image of the brokers and flanking nodes."""

    repository: Annotated[str, Field(min_length=1, max_length=255)] | None = Field(
        default=None,
        description="Image repository, without a tag. Defaults to the operator's setting.",
    )
    tag: Annotated[str, Field(min_length=1, max_length=128)] | None = Field(
        default=None, description="Image tag. Takes precedence over `version`."
    )
    pull_policy: Literal["Always", "IfNotPresent", "Never"] = Field(
        default="IfNotPresent",
        description="Pull policy. One of Always, IfNotPresent, Never. Defaults to IfNotPresent.",
    )
    pull_secrets: list[Name] = Field(
        default=[],
        max_length=8,
        description="Names of the image pull Secrets, in the same namespace.",
        json_schema_extra={"x-kubernetes-list-type": "atomic"},
    )


class Flanking(Model):
    """Flanking nodes: stateless nodes that serve the HTTP Proxy. They store no data and never vote,
    so they can be added or removed at any time."""

    replicas: int = Field(
        default=0,
        ge=0,
        le=899,
        description=(
            "Number of flanking nodes, unless `autoscaling` is set. Defaults to 0, or to 1 with"
            " `tables`."
        ),
    )
    autoscaling: Autoscaling | None = Field(
        default=None,
        description=(
            "HorizontalPodAutoscaler that scales the flanking nodes by their CPU usage."
            " Cannot be combined with `replicas`."
        ),
    )
    resources: Resources | None = Field(
        default=None, description="Compute resources of the HTTP Proxy container."
    )
    scheduling: Scheduling = Field(
        default=Scheduling(),
        description=(
            "Scheduling constraints. By default, pods spread over zones and hosts where possible."
        ),
    )
    template: NodeTemplate = NodeTemplate()
    processors: list[Processor] = Field(
        default=[],
        max_length=MAX_PROCESSORS,
        description=(
            "Python functions that process records. Each has its own container on every flanking"
            " node, and the nodes share the input partitions."
        ),
        json_schema_extra=BY_NAME,
    )
    containers: list[AddedContainer] = Field(
        default=[],
        max_length=8,
        description=(
            "Additional containers in each flanking node's pod, for example Kafka clients. They get"
            " the environment variables QUORATE_BOOTSTRAP_SERVERS and QUORATE_PROXY_URL, and the"
            " same defaults as `template.pod.spec.containers`."
        ),
        json_schema_extra=BY_NAME,
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!(has(self.replicas) && has(self.autoscaling))",
                "flanking.replicas and flanking.autoscaling are mutually exclusive: remove one of"
                " the two fields",
            ),
            rule(
                "!has(self.autoscaling) || (has(self.resources) && has(self.resources.requests)"
                " && 'cpu' in self.resources.requests)",
                "flanking.autoscaling requires flanking.resources.requests.cpu, because the"
                " autoscaler measures CPU usage as a percentage of that request",
            ),
        )
    )


Level = Literal["debug", "info", "warning", "error"]


class Logger(Model):
    """Log level of a single logger."""

    name: str = Field(
        min_length=1,
        max_length=128,
        description=(
            "Name of the logger, such as quorate_broker.net.peers. It includes those below it."
        ),
        json_schema_extra=rules(
            rule(
                "self.matches('^[a-zA-Z_][a-zA-Z0-9_.]*$')",
                "a logger name must be a Python module name, such as quorate_broker.net.peers",
            )
        ),
    )
    level: Level = Field(
        description="Minimum severity that is logged. One of debug, info, warning, error."
    )


class Logging(Model):
    """Logging of all nodes. Changes take effect within about a minute, without a restart."""

    level: Level = Field(
        default="info",
        description=(
            "Minimum severity that is logged, unless `loggers` overrides it."
            " One of debug, info, warning, error. Defaults to info."
        ),
    )
    format: Literal["text", "json"] = Field(
        default="text",
        description="Format of each event: a line of `text` (the default), or a `json` object.",
    )
    loggers: list[Logger] = Field(
        default=[],
        max_length=32,
        description="Log levels of individual loggers.",
        json_schema_extra=BY_NAME,
    )


class Metrics(Model):
    """Prometheus metrics of all nodes. They are served on a separate, read-only port."""

    enabled: bool = Field(
        default=True,
        description=f"Whether nodes serve metrics on port {METRICS_PORT}. Defaults to true.",
    )
    pod_monitor: bool = Field(
        default=False,
        description=(
            "Whether to create a PodMonitor. Requires the Prometheus Operator. Defaults to false."
        ),
    )
    scraped_from: str | None = Field(
        default=None,
        max_length=63,
        pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?$",
        description=("Namespace of your monitoring, which may then also reach the metrics port."),
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!(has(self.podMonitor) && self.podMonitor) || !has(self.enabled) || self.enabled",
                "metrics.podMonitor requires metrics.enabled: true, because otherwise there are"
                " no metrics to scrape",
            )
        )
    )


class Rack(Model):
    """Rack awareness of the brokers."""

    topology_key: str = Field(
        min_length=1,
        max_length=317,
        pattern=r"^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$",
        description=(
            "Key of the Kubernetes node label whose value is a broker's rack, for example"
            " topology.kubernetes.io/zone."
        ),
    )


RESERVED_SETTINGS: Final = (
    "node.id", "node.role", "data.dir", "rack", "cluster.id", "seeds", "listeners", "rpc.host",
    "rpc.port", "admin.host", "admin.port", "proxy.host", "proxy.port", "bootstrap.servers",
    "admin.urls", "feature.level.known", "feature.level.raise", "pod.info.dir", "pod.name",
    "rpc.advertised.address", "metrics.host", "metrics.port",
)  # fmt: skip
DEFAULT_DOMAIN: Final = "cluster.local"
FULL_POLICY: Final = "storage.full.policy"
LOG_SETTINGS: Final = ("log.level", "log.format", "log.loggers")


_NOT_IN_CONFIG: Final = {
    "identity, addresses, seeds and listeners are set by the operator:"
    " remove these settings from config": (RESERVED_SETTINGS),
    "log.level, log.format and log.loggers are not allowed in config: use"
    " spec.logging instead": LOG_SETTINGS,
    "settings for certificates, authentication and the authorizer are not"
    " allowed in config: use spec.tls, spec.listeners and spec.authorization"
    " instead": SECURITY_SETTINGS,
    f"{FULL_POLICY} is not allowed in config: use storage.fullPolicy instead": (FULL_POLICY,),
    "settings for the schema registry's port are not allowed in config: use spec.schemaRegistry"
    " instead": REGISTRY_SETTINGS,
}
"""The settings that the API server rejects in `config`, grouped by error message."""
_CONFIG_SCHEMA: Final = declare(
    {name: "Not allowed." for names in _NOT_IN_CONFIG.values() for name in names}
    | dict.fromkeys(TOKEN_SETTINGS, "Required if a listener has the authentication type oauth.")
) | rules(*(rule(has_none(names), message) for message, names in _NOT_IN_CONFIG.items()))


class BrokerClusterSpec(Model):
    """Specification of the desired state of the cluster."""

    version: str | None = Field(
        default=None,
        min_length=1,
        max_length=63,
        pattern=r"^[A-Za-z0-9_][-A-Za-z0-9_.]*$",
        description=(
            "Version of the brokers, which is the tag of their image. Defaults to the operator's"
            " version when the cluster is created, and stays when the operator is upgraded."
        ),
    )
    metadata_version: int | None = Field(
        default=None,
        ge=1,
        le=1000,
        description=(
            "Upper limit for the feature level (Kafka's metadata.version), which otherwise rises"
            " for good once all brokers run a new version. To keep a rollback possible, set it to"
            " the current level before you upgrade."
        ),
    )
    image: Image = Image()
    replicas: int = Field(
        default=3,
        ge=0,
        le=99,
        description="Number of brokers in the default pool. Defaults to its last value, or 3.",
        json_schema_extra=rules(
            rule(
                "self >= 0 && self <= 99",
                "replicas must be between 1 and 99, or 0 if a pool has brokers",
            ),
        ),
    )
    pools: list[Pool] = Field(
        default=[],
        max_length=MAX_POOLS,
        description=(
            "Pools besides the default pool, from which they inherit none of these fields. The"
            " operator drains a pool that you remove."
        ),
        json_schema_extra=LIST_SCHEMA,
    )
    flanking: Flanking = Flanking()
    schema_registry: SchemaRegistry = SchemaRegistry()
    config: Config = Field(
        default={},
        max_length=128,
        description=(
            "Settings by Kafka's names, such as num.partitions: strings, numbers or booleans."
        ),
        json_schema_extra=_CONFIG_SCHEMA,
    )
    storage: Storage
    object_store: OwnObjectStore | None = None
    backup: BackupSchedule | None = None
    bootstrap: ClusterBootstrap | None = None
    tables: Tables | None = None
    listeners: list[Listener] = Field(
        default=[],
        min_length=1,
        max_length=8,
        description=(
            "Listeners on which every broker serves the Kafka protocol. At least one"
            " must be of type internal. Defaults to the listener `clients` on port 9093, with TLS"
            " and SCRAM."
        ),
        json_schema_extra={
            **BY_NAME,
            **rules(
                rule(
                    "self.exists(a, !has(a.type) || a.type == 'internal')",
                    "at least one listener must have the type internal, because flanking nodes"
                    " and other clients inside Kubernetes connect to that listener",
                ),
                rule(
                    "self.all(a, self.exists_one(b, b.name == a.name))",
                    "two listeners have the same name: change one of them",
                ),
                rule(
                    "self.all(a, self.exists_one(b, b.port == a.port))",
                    "two listeners have the same port: change one of them",
                ),
            ),
        },
    )
    cluster_domain: str = Field(
        default=DEFAULT_DOMAIN,
        max_length=100,
        pattern=r"^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$",
        description=(
            "DNS domain of the Kubernetes cluster, for the fully qualified names in certificates."
            f" Defaults to {DEFAULT_DOMAIN}."
        ),
    )
    tls: Tls | None = Tls()
    """None stands for pods without certificates (`manifests.security.without_tls`). A parsed spec
    never has that value."""
    authorization: Authorization | None = None
    default_users: bool = Field(
        default=False,
        description=(
            "Whether to create the BrokerUsers NAME-app, who may use all topics, groups and"
            " transactions, and NAME-admin. Defaults to true without `listeners`."
        ),
    )
    dashboard: Dashboard = Dashboard()
    declarations: list[Declaration] = Field(
        default=[],
        max_length=256,
        description=(
            "Namespaces that may have BrokerTopics and BrokerUsers for this cluster. The cluster's"
            " own namespace has no restrictions unless it has an entry."
        ),
        json_schema_extra=list_map("namespace"),
    )
    default_quotas: Quotas = Field(
        default=Quotas(), description="Quotas of each BrokerUser that does not set them."
    )
    network_policy: Literal["Generate", "None"] = Field(
        default="Generate",
        description=(
            "Whether to create NetworkPolicies. `Generate` (the default): restrict each port to the"
            " peers that need it. `None`: create none."
        ),
    )
    network_policy_peers: PortPeers = Field(
        default=PortPeers(),
        description=("NetworkPolicy peers of the non-Kafka ports. An empty list allows all peers."),
    )
    resources: Resources | None = Field(
        default=None,
        description=(
            "Compute resources of the broker container in the default pool. The requests default to"
            " `defaultRequests` of the operator's Helm chart when the cluster is created."
        ),
    )
    rack: Rack | None = Field(
        default=None,
        description=(
            "Rack awareness, which places the replicas of a partition in different racks. Requires"
            " `readNodes` in the operator's Helm chart."
        ),
    )
    scheduling: Scheduling = Field(
        default=Scheduling(),
        description=(
            "Scheduling constraints of the default pool's pods. By default, brokers must be spread"
            " evenly over the nodes, and are spread over zones where possible."
        ),
    )
    template: Template = Template()
    logging: Logging = Logging()
    metrics: Metrics = Metrics()
    update_strategy: UpdateStrategy = UpdateStrategy()
    scaling: Scaling = Scaling()
    balancer: Balancer = Balancer()
    disruption: Disruption = Disruption()
    hibernate: bool = Field(
        default=False,
        description=(
            "Whether the cluster runs no pods, but keeps its volumes and data. Defaults to false."
        ),
    )
    paused: bool = Field(
        default=False,
        description=(
            "Whether reconciliation is paused. The operator then updates only the status, the label"
            " of the cluster leader's pod, the PodDisruptionBudgets, and the endpoints of shared"
            " load balancers. Defaults to false."
        ),
    )

    model_config = ConfigDict(
        json_schema_extra=rules(
            rule(
                "!(has(self.hibernate) && self.hibernate)"
                " || !(has(self.storage.type) && self.storage.type == 'ephemeral')",
                "a cluster with ephemeral storage cannot hibernate: its data would be deleted "
                "with the pods",
            ),
            *SPEC_RULES,
            *SECURITY_RULES,
            DASHBOARD_RULE,
            *BACKUP_RULES,
            REGISTRY_RULE,
            DECODE_RULE,
            *TABLE_RULES,
        )
    )

    @model_validator(mode="before")
    @classmethod
    def _add_secure_defaults(cls, written: Any) -> Any:
        """Adds the defaults that depend on whether the spec has `listeners`."""
        if not isinstance(written, dict):
            return written
        given = {name: value for name, value in written.items() if value is not None}
        if "listeners" in given:
            return given
        authorization = {"mode": "Enforce"}
        defaults = {"listeners": [DEFAULT_LISTENER], "authorization": authorization}
        return defaults | {"defaultUsers": True} | given

    @model_validator(mode="before")
    @classmethod
    def _add_node_for_tables(cls, written: Any) -> Any:
        if not isinstance(written, dict) or not written.get("tables"):
            return written
        flanking = written.get("flanking") or {}
        if not isinstance(flanking, dict) or flanking.get("autoscaling"):
            return written
        return written | {"flanking": {"replicas": 1} | flanking}

    @field_validator("config")
    @classmethod
    def _check_node_settings(cls, config: dict[str, str]) -> dict[str, str]:
        for name in filter(node_settings.is_checked, config):
            node_settings.parse(name, config[name])
        return config

    @model_validator(mode="after")
    def _check_pools(self) -> Self:
        check(self.list_pools())
        return self

    def list_pools(self) -> tuple[Pool, ...]:
        """Returns the default pool, whose name is empty, and then the others by node ID."""
        storage = {name: getattr(self.storage, name) for name in PoolStorage.model_fields}
        default = Pool.model_construct(
            name="",
            first_node_id=1,
            replicas=self.replicas,
            storage=PoolStorage.model_construct(**storage),
            resources=self.resources,
            scheduling=self.scheduling,
        )
        return default, *sorted(self.pools, key=lambda pool: pool.first_node_id)

    def with_default_pool(self, pool: Pool) -> Self:
        """Returns the spec from which the pods and volumes of this pool are rendered."""
        storage = self.storage.model_copy(update=dict(pool.storage))
        own = {"storage": storage, "resources": pool.resources, "scheduling": pool.scheduling}
        return self.model_copy(update=own)

    @property
    def total_replicas(self) -> int:
        """The desired number of brokers in all pools."""
        return self.replicas + sum(one.replicas for one in self.pools)

    @property
    def common_labels(self) -> dict[str, str]:
        """The user's labels for every object of the cluster."""
        return self.template.metadata.labels

    @property
    def shared_config(self) -> dict[str, str]:
        """Returns `config`, plus the cluster-wide broker settings that are derived from other
        fields of the spec."""
        found = dict(self.config)
        if self.storage.full_policy != "Refuse":
            found[FULL_POLICY] = "drop-oldest"
        if self.balancer.mode:
            found["balancer.mode"] = self.balancer.mode
        return found


SIZE_RULE: Final = rule(
    "quantity(self.spec.storage.size).compareTo(quantity(oldSelf.spec.storage.size)) >= 0"
    " || (has(self.spec.storage.replace) && self.spec.storage.replace == 'Guided')"
    " || (has(self.status) && has(self.status.storage) && has(self.status.storage.capacity)"
    " && quantity(self.spec.storage.size).compareTo(quantity(self.status.storage.capacity)) >= 0)",
    "storage.size cannot be decreased, because Kubernetes cannot shrink a volume. To cancel an"
    " expansion that has not completed on any volume, set storage.size to the value of"
    " status.storage.capacity. To replace the volumes with smaller ones, set storage.replace:"
    " Guided",
)
"""The rule that prevents volumes from shrinking. It is attached to the whole resource instead of
the spec, because it reads the actual capacity of the volumes from the status."""

NAME_RULES: Final = (
    rule(
        "self.metadata.name.size() <= 40",
        "the name of a BrokerCluster must have at most 40 characters, because it becomes part of"
        " the names of pods and Services",
    ),
    rule(
        "self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')",
        "the name of a BrokerCluster must start with a letter, end with a letter or digit, and"
        " contain only lowercase letters, digits and '-', because it becomes part of host names",
    ),
)
