"""Settings of one node: identity, listeners, logging. Read next: `client_settings`."""

from __future__ import annotations

import dataclasses

from quorate_broker.config.listeners import Listener
from quorate_broker.config.network import Seed
from quorate_broker.config.rows import port, row, string
from quorate_broker.config.setting import LEVELS, Kind

LISTENERS_DOC = (
    "Listeners of the Kafka API: tables with name, host, port, protocol or authentication (none), "
    "advertised and the fields of the protocol (docs/reference/settings.md lists them)"
)


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class NodeSettings:
    """The first part of `settings.Settings`."""

    # identity and logging
    node_role: str = string(
        "node.role",
        "broker",
        "broker: stores partitions and takes part in elections; flanking: a node without "
        "partitions that runs the Admin API and the HTTP Proxy as a client of the brokers",
        choices=("broker", "flanking"),
    )
    node_id: int = row(
        "node.id",
        Kind.INTEGER,
        0,
        "Brokers 1 to 99, flanking nodes from 101; 0: the ordinal of the pod's name + 1 "
        "(flanking: + 101)",
        alias="node_id",
        minimum=0,
        maximum=1_000_000,
    )
    pod_name: str = string(
        "pod.name", "", "Name of the pod; sets the node id (by its ordinal) and the value of {pod}"
    )
    cluster_id: str = string(
        "cluster.id",
        "",
        "Id of the cluster that this node belongs to; a node with an id never forms a new cluster. "
        "Empty: a seed with an empty data directory may form one",
        alias="cluster_id",
    )
    data_dir: str = string(
        "data.dir", "/var/lib/quorate", "Data directory of a broker", alias="data_directory"
    )
    rack: str = string("rack", "", "Failure domain (zone) of this node", alias="rack")
    pod_info_dir: str = string(
        "pod.info.dir",
        "",
        "Directory with files that may change while the broker runs: `rack`, and `advertised`, a "
        "line with listener=host:port separated by commas. Empty: none",
    )
    native_enable: bool = row(
        "native.enable",
        Kind.BOOLEAN,
        True,
        "Receive, check, write and replicate records with the native extension, where it is "
        "installed; false: in Python, with the same results and more CPU time",
    )
    native_threads: int = row(
        "native.threads",
        Kind.INTEGER,
        0,
        "Threads of the native extension that read sockets, check records and replicate them; 0: "
        "one for each core that the broker may use, at most 16",
        minimum=0,
        maximum=256,
    )
    log_level: str = string(
        "log.level",
        "info",
        "Log level; a change in the configuration file applies without a restart",
        choices=LEVELS,
        needs_restart=False,
    )
    log_format: str = string(
        "log.format",
        "text",
        "Log format, text or one JSON object per event; a change in the configuration file applies "
        "without a restart",
        choices=("text", "json"),
        needs_restart=False,
    )
    log_loggers: tuple[str, ...] = row(
        "log.loggers",
        Kind.LEVELS,
        (),
        "Levels of single loggers, name=level, for example quorate_broker.raft=debug; a change in "
        "the configuration file applies without a restart",
        needs_restart=False,
    )
    feature_level_known: int = row(
        "feature.level.known",
        Kind.INTEGER,
        0,
        "Highest feature level that this broker reports as supported, for tests of mixed versions; "
        "0: the highest of its version",
        minimum=0,
        maximum=1000,
    )
    feature_level_raise: str = string(
        "feature.level.raise",
        "auto",
        "When the cluster enables a new feature level: auto: as soon as every broker supports it; "
        "asked: on request (PUT /v1/features/NAME). It cannot be undone",
        choices=("auto", "asked"),
    )

    # listeners
    listeners: tuple[Listener, ...] = row(
        "listeners", Kind.LISTENERS, (), LISTENERS_DOC, alias="kafka_api"
    )
    bootstrap_users_location: str = string(
        "bootstrap.users.location",
        "",
        "File with the first users, one name:password per line. They are created while the cluster "
        "never had a user; later the file has no effect. Empty: none",
    )
    seeds: tuple[Seed, ...] = row(
        "seeds",
        Kind.SEEDS,
        (),
        "Brokers that form the cluster, as id@host:port of their RPC listeners; a broker without "
        "seeds never forms a cluster",
        alias="seed_servers",
    )
    rpc_host: str = string(
        "rpc.host", "0.0.0.0", "Bind address of the RPC listener for other brokers"
    )
    rpc_port: int = port("rpc.port", 33145, "Port of the RPC listener for other brokers")
    rpc_advertised_address: str = string(
        "rpc.advertised.address",
        "",
        "host:port that other brokers connect to; may contain {pod} and {node_id}. Empty: this "
        "broker's entry among the seeds, else its bind address",
    )
    admin_host: str = string("admin.host", "0.0.0.0", "Bind address of the Admin API")
    admin_port: int = port("admin.port", 9644, "Port of the Admin API")
    metrics_host: str = string("metrics.host", "0.0.0.0", "Bind address of the metrics listener")
    metrics_port: int = row(
        "metrics.port",
        Kind.INTEGER,
        0,
        "Port that serves only /metrics and /public_metrics, which the Admin API serves, too; 0: "
        "none",
        minimum=0,
        maximum=65535,
    )
    proxy_host: str = string("proxy.host", "0.0.0.0", "Bind address of the HTTP Proxy")
    proxy_port: int = port("proxy.port", 8082, "Port of the HTTP Proxy")

    # authorization
    authorizer_class_name: str = string(
        "authorizer.class.name",
        "",
        "Refuse what no ACL allows, with the authorizer that keeps ACLs in the cluster's metadata; "
        "empty: everybody may do everything",
        choices=("", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        needs_restart=False,
    )
    authorizer_log_only: bool = row(
        "authorizer.log.only",
        Kind.BOOLEAN,
        False,
        "Log what the authorizer would refuse, and allow it",
        needs_restart=False,
    )
    super_users: str = string(
        "super.users",
        "",
        "Principals that may do everything, separated by semicolons, for example "
        "User:admin;User:CN=operator",
        needs_restart=False,
    )
    allow_everyone_if_no_acl_found: bool = row(
        "allow.everyone.if.no.acl.found",
        Kind.BOOLEAN,
        False,
        "Whether everybody may use resources for which there are no ACLs",
    )

    # flanking nodes: addresses of the brokers
    bootstrap_servers: tuple[str, ...] = row(
        "bootstrap.servers",
        Kind.STRINGS,
        (),
        "For flanking nodes: host:port of the brokers' Kafka API",
    )
    admin_urls: tuple[str, ...] = row(
        "admin.urls",
        Kind.STRINGS,
        (),
        "For flanking nodes: http://host:port or https://host:port of the brokers' Admin API",
    )
