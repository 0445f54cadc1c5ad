"""The commands and options of `quorate`, as a table.

The parser, the shell completion and the reference page are all derived from this table. A command
names its function as text, so that only the module of the chosen command is imported.
"""

from __future__ import annotations

from typing import Any

from quorate_broker.cli import values


class Option:
    """An option or a positional argument. `more` holds keywords of argparse's `add_argument`."""

    def __init__(self, flags: str, metavar: str, about: str, **more: Any) -> None:
        self.flags = flags.split()
        self.metavar = metavar
        """The placeholder of the value, or the empty string for a switch."""
        self.about = about
        self.more = more
        self.is_positional = not flags.startswith("-")


class Command:
    """A command. `function` has the form MODULE:FUNCTION."""

    def __init__(self, function: str, about: str, example: str, *options: Option) -> None:
        self.function = function
        self.about = about
        self.example = example
        self.options = options


def _repeated(flags: str, metavar: str, about: str, **more: Any) -> Option:
    return Option(flags, metavar, f"{about} May be repeated.", action="append", default=[], **more)


MECHANISMS = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN")
OPERATIONS = (
    *("all", "read", "write", "create", "delete", "alter", "describe", "cluster-action"),
    *("describe-configs", "alter-configs", "idempotent-write"),
)
GLOBAL = (
    Option(
        "-b --brokers",
        "HOST:PORT",
        "Kafka addresses, separated by commas (default: 127.0.0.1:9092).",
    ),
    Option(
        "--admin",
        "URL",
        "Admin API addresses, separated by commas (default: port 9644 of the brokers).",
    ),
    Option(
        "--registry",
        "URL",
        "Schema registry addresses, separated by commas (default: ask the brokers).",
    ),
    Option("--cluster", "NAME", "BrokerCluster to reach through kubectl, instead of addresses."),
    Option("-n --namespace", "NAME", "Namespace of the BrokerCluster (default: kubectl's)."),
    Option("--context", "NAME", "Context of kubectl (default: the current one)."),
    Option(
        "--listener",
        "NAME",
        "Listener of the BrokerCluster (default: one that accepts the credentials).",
    ),
    Option("--broker-user", "NAME", "Authenticate with the Secret of this BrokerUser."),
    Option("--tls", "", "Use TLS. The options --cacert and --cert imply it."),
    Option("--cacert", "FILE", "CA certificates to trust, as PEM (default: the system's)."),
    Option("--cert", "FILE", "Client certificate, as PEM."),
    Option("--cert-key", "FILE", "Private key of the certificate (default: the --cert file)."),
    Option("-u --user", "NAME", "Authenticate as this user, with a password."),
    Option(
        "--password-file",
        "FILE",
        "File with the password (default: $QUORATECLI_PASSWORD, or a prompt).",
    ),
    Option(
        "--mechanism",
        "NAME",
        "SASL mechanism (default: try both SCRAM mechanisms).",
        choices=MECHANISMS,
        type=str.upper,
    ),
    Option("--token-file", "FILE", "Authenticate with the OAuth token in this file."),
    Option(
        "--profile",
        "PROFILE",
        "Saved profile (default: $QUORATECLI_PROFILE, or the current profile).",
    ),
    Option(
        "--timeout",
        "SECONDS",
        "How long to retry a request (default: 30).",
        type=values.number(1, 86_400),
    ),
    Option("-o --output", "FORMAT", "Output format (default: table).", choices=("table", "json")),
)
GLOBAL_DEFAULTS = {"timeout": 30, "output": "table"}

_TOPIC = Option("topic", "TOPIC", "Name of the topic.")
_GROUP = Option("group", "GROUP", "Name of the group.")
_USER = Option("name", "USER", "Name of the user.")
_BROKER = Option("id", "ID", "ID of the broker.", type=values.number(0))
_PROFILE = Option("name", "PROFILE", "Name of the profile.")
_YES = Option("-y --yes", "", "Do not ask for confirmation.")
_NO_WAIT = Option("--no-wait", "", "Return as soon as the work has begun.")
_SET = _repeated("-c --set", "KEY=VALUE", "Topic setting.", type=values.pair)
_PARTITIONS = _repeated("-p --partition", "N", "Only this partition.", type=values.number(0))
_NEW_PASSWORD = Option(
    "--new-password-file",
    "FILE",
    "File with the new password, or - for standard input (default: a prompt).",
)
_POSITIONS = (
    "start, end, an offset, -N for the last N offsets of each partition, an age such as 15m, "
    "or a time such as 2026-01-31T08:00Z"
)
_ACL = (
    Option("--principal", "USER", "User that the ACLs apply to, as NAME or User:NAME."),
    _repeated("--topic", "TOPIC", "Topic that the ACLs apply to."),
    _repeated("--group", "GROUP", "Group that the ACLs apply to."),
    _repeated("--transactional-id", "NAME", "Transactional ID that the ACLs apply to."),
    _repeated("--subject", "NAME", "Subject of the schema registry that the ACLs apply to."),
    Option("--on-cluster", "", "The ACLs apply to the cluster resource."),
    Option("--prefix", "", "The names of the resources are prefixes."),
    _repeated("--operation", "NAME", "Operation.", choices=OPERATIONS, type=str.lower),
    Option("--host", "IP", "Client address that the ACLs apply to (default: any)."),
    Option("--deny", "", "The ACLs deny the operations."),
)
_STORE_FORMS = "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or a directory"
_STORE = Option("--store", "URL", f"Use this object store instead of a cluster: {_STORE_FORMS}.")
_STORE_ACCESS = (
    Option("--endpoint", "URL", "Server of the store (default: that of the cloud provider)."),
    Option("--region", "NAME", "Region of the S3 bucket (default: us-east-1)."),
    Option("--account", "NAME", "Azure storage account."),
    Option(
        "--credentials-source",
        "SOURCE",
        "Where the credentials for the store come from.",
        choices=("files", "environment", "workload-identity"),
    ),
    Option("--credentials-dir", "DIR", "Directory with one file per credential. Implies files."),
    Option("--store-cacert", "FILE", "Additional CA certificates for the store, as PEM."),
)

FAMILIES = {
    "topics": "List, create, change, delete and restore topics.",
    "groups": "Inspect consumer groups and share groups, and reset their offsets.",
    "users": "Manage users and their passwords.",
    "acls": "Manage the permissions of users.",
    "brokers": "List, drain and remove brokers.",
    "backup": "List, create, verify and delete backups.",
    "explain": "Explain what is wrong with the cluster or a group, and what to do.",
    "profiles": "Save connection options under a name.",
}
"""The commands that have subcommands. Without a subcommand, the first subcommand runs."""

COMMANDS = {
    "status": Command(
        "quorate_broker.cli.commands.cluster:status",
        "Show the health of the cluster, and its brokers.",
        "--cluster quickstart",
        Option("--check", "", "Exit with code 1 if the cluster has a problem."),
    ),
    "topics list": Command(
        "quorate_broker.cli.commands.topics:list_all",
        "List the topics.",
        "-o json",
        Option("--internal", "", "Include internal topics."),
    ),
    "topics describe": Command(
        "quorate_broker.cli.commands.topics:describe",
        "Show the partitions and settings of a topic.",
        "orders",
        _TOPIC,
        Option("--all-settings", "", "Include the settings that the topic does not override."),
    ),
    "topics create": Command(
        "quorate_broker.cli.commands.topics:create",
        "Create a topic.",
        "orders --partitions 6 --set retention.ms=86400000",
        _TOPIC,
        Option(
            "-p --partitions",
            "N",
            "Number of partitions (default: the cluster's).",
            type=values.number(1),
        ),
        Option(
            "-r --replicas",
            "N",
            "Replication factor (default: the cluster's).",
            type=values.number(1, 99),
        ),
        _SET,
        Option("--if-not-exists", "", "Succeed without a change if the topic exists."),
    ),
    "topics alter": Command(
        "quorate_broker.cli.commands.topics:alter",
        "Change the settings of a topic, or add partitions.",
        "orders --set cleanup.policy=compact",
        _TOPIC,
        _SET,
        _repeated("--unset", "KEY", "Setting that returns to its default."),
        Option("-p --partitions", "N", "New total number of partitions.", type=values.number(1)),
    ),
    "topics storage": Command(
        "quorate_broker.cli.commands.tiered_storage:show",
        "Show which records are on disk and in the object store.",
        "orders",
        Option("topic", "TOPIC", "Name of the topic (default: all tiered topics).", nargs="?"),
    ),
    "topics delete": Command(
        "quorate_broker.cli.commands.topics:delete", "Delete a topic.", "orders", _TOPIC, _YES
    ),
    "topics deleted": Command(
        "quorate_broker.cli.commands.deleted_topics:list_all",
        "List the deleted topics that can be restored.",
        "",
    ),
    "topics undelete": Command(
        "quorate_broker.cli.commands.deleted_topics:restore",
        "Restore a deleted topic.",
        "orders",
        Option("topic", "NAME", "Name or ID of the deleted topic."),
        Option("--as", "NEW", "Restore the topic under this name.", dest="new_name"),
    ),
    "produce": Command(
        "quorate_broker.cli.commands.produce:produce",
        "Write one record for each line of a file or of standard input.",
        "orders orders.jsonl --key-field id",
        _TOPIC,
        Option("file", "FILE", "File to read (default: standard input).", nargs="?", default="-"),
        Option(
            "-f --format",
            "FORMAT",
            "Input format: lines of text, JSON Lines, the records that `consume -o json` prints, "
            "or lines of raw bytes (default: jsonl with --key-field and for .jsonl and .ndjson "
            "files, otherwise lines).",
            choices=("lines", "jsonl", "records", "raw"),
        ),
        Option(
            "--encoding",
            "NAME",
            "Encoding of input without a byte order mark (default: utf-8).",
            type=values.encoding,
            default="utf-8",
        ),
        Option("-k --key", "KEY", "Key of all records."),
        Option("--key-field", "NAME", "Top-level JSON field that contains the key."),
        Option("--key-separator", "TEXT", r"Text between the key and the value; \t is a tab."),
        _repeated("-H --header", "KEY=VALUE", "Header of all records.", type=values.pair),
        Option(
            "-p --partition",
            "N",
            "Partition of all records (default: by key, as in the Java client).",
            type=values.number(0),
        ),
        Option(
            "-z --compression",
            "CODEC",
            "Compression (default: none).",
            choices=("none", "gzip", "snappy", "lz4", "zstd"),
            default="none",
        ),
        Option("--dry-run", "", "Print the records as JSON Lines, without connecting."),
    ),
    "consume": Command(
        "quorate_broker.cli.commands.consume:consume",
        "Print the records of a topic, and wait for new ones.",
        "orders --from 15m --until-end -o json",
        _TOPIC,
        Option(
            "--from",
            "POSITION",
            f"Where to begin (default: start): {_POSITIONS}.",
            dest="start",
            type=values.position,
            default=values.START,
        ),
        Option("-e --until-end", "", "Stop at the current end of the topic."),
        Option("--count", "N", "Stop after this many records.", type=values.number(1)),
        _PARTITIONS,
        Option("-g --group", "GROUP", "Join this group, and commit offsets after printing."),
        Option("--read-uncommitted", "", "Include the records of open and aborted transactions."),
        Option("-v --verbose", "", "Also print the partition, offset, time, key and headers."),
        Option("--decode", "", "Decode by schema also in a pipe, and fail if that is impossible."),
        Option("--raw", "", "Do not decode records by their schema."),
    ),
    "groups list": Command("quorate_broker.cli.commands.groups:list_all", "List the groups.", ""),
    "groups describe": Command(
        "quorate_broker.cli.commands.groups:describe",
        "Show the members, offsets and lag of a group.",
        "billing",
        _GROUP,
    ),
    "groups reset": Command(
        "quorate_broker.cli.commands.groups:reset",
        "Change the offsets of a group that has no members, after a preview.",
        "billing --topic orders --to 2h",
        _GROUP,
        Option("--to", "POSITION", f"New position: {_POSITIONS}.", type=values.position),
        Option(
            "--shift",
            "N",
            "Move the offsets forward by N, or back if N is negative.",
            type=values.number(-(10**18), 10**18),
        ),
        _repeated("--topic", "TOPIC", "Topic to reset (default: all with committed offsets)."),
        _PARTITIONS,
        Option("--dry-run", "", "Only print the preview."),
        _YES,
    ),
    "groups delete": Command(
        "quorate_broker.cli.commands.groups:delete",
        "Delete a group and its offsets.",
        "billing",
        _GROUP,
        _YES,
    ),
    "users list": Command(
        "quorate_broker.cli.commands.users:list_all", "List the users that have a password.", ""
    ),
    "users create": Command(
        "quorate_broker.cli.commands.users:create",
        "Create a user.",
        "billing",
        _USER,
        _NEW_PASSWORD,
    ),
    "users set-password": Command(
        "quorate_broker.cli.commands.users:set_password",
        "Change the password of a user, and close the user's connections.",
        "billing",
        _USER,
        _NEW_PASSWORD,
    ),
    "users delete": Command(
        "quorate_broker.cli.commands.users:delete",
        "Delete a user. The user's ACLs remain.",
        "billing",
        _USER,
        _YES,
    ),
    "acls list": Command(
        "quorate_broker.cli.commands.acls:list_all",
        "List the ACLs that match the options.",
        "--topic orders",
        *_ACL,
    ),
    "acls create": Command(
        "quorate_broker.cli.commands.acls:create",
        "Create an ACL for each combination of resource and operation.",
        "--principal billing --operation read --topic orders --group billing",
        *_ACL,
    ),
    "acls delete": Command(
        "quorate_broker.cli.commands.acls:delete",
        "Delete the ACLs that match the options, after a preview.",
        "--principal billing",
        *_ACL,
        _YES,
    ),
    "brokers list": Command(
        "quorate_broker.cli.commands.cluster:list_brokers", "List the brokers.", ""
    ),
    "brokers drain": Command(
        "quorate_broker.cli.commands.cluster:drain",
        "Start maintenance mode, which moves partition leadership to other brokers.",
        "2",
        _BROKER,
        _NO_WAIT,
    ),
    "brokers resume": Command(
        "quorate_broker.cli.commands.cluster:resume", "End maintenance mode.", "2", _BROKER
    ),
    "brokers decommission": Command(
        "quorate_broker.cli.commands.cluster:decommission",
        "Move the replicas of a broker to other brokers, and remove it permanently.",
        "4",
        _BROKER,
        _NO_WAIT,
        _YES,
    ),
    "brokers recommission": Command(
        "quorate_broker.cli.commands.cluster:recommission",
        "Cancel the removal of a broker.",
        "4",
        _BROKER,
    ),
    "backup list": Command(
        "quorate_broker.cli.commands.backups:list_all",
        "List the backups in the object store, oldest first.",
        "--max-age 26h",
        Option(
            "--max-age",
            "AGE",
            "Exit with code 1 unless the cluster has a backup of at most this age.",
            type=values.age_ms,
        ),
        _STORE,
        *_STORE_ACCESS,
    ),
    "backup create": Command(
        "quorate_broker.cli.commands.backups:create",
        "Back up the cluster to its object store.",
        "before-upgrade",
        Option("name", "NAME", "Name of the backup (default: generated from the time).", nargs="?"),
        Option("--full", "", "Upload all records, even if an earlier backup has them."),
        Option(
            "--keep",
            "N",
            "Then delete all but the newest N backups of this cluster that have generated names.",
            type=values.number(1, 10_000),
        ),
        _NO_WAIT,
    ),
    "backup verify": Command(
        "quorate_broker.cli.commands.backups:verify",
        "Read a whole backup, and name each missing or damaged object. Needs no cluster.",
        "--store s3://backups/orders --credentials-source environment",
        Option("name", "NAME", "Name of the backup (default: the newest).", nargs="?"),
        Option("--store", "URL", f"Object store (required): {_STORE_FORMS}.", required=True),
        *_STORE_ACCESS,
    ),
    "backup delete": Command(
        "quorate_broker.cli.commands.backups:delete",
        "Delete a backup, and the objects that no other backup needs.",
        "before-upgrade",
        Option("name", "NAME", "Name of the backup."),
        _YES,
        _STORE,
        *_STORE_ACCESS,
    ),
    "explain cluster": Command(
        "quorate_broker.cli.commands.cluster:explain",
        "List the problems of the cluster, and what to do about them.",
        "",
    ),
    "explain group": Command(
        "quorate_broker.cli.commands.cluster:explain_group",
        "Explain why a consumer group is stuck.",
        "billing",
        _GROUP,
    ),
    "profiles list": Command(
        "quorate_broker.cli.commands.profiles:list_all", "List the saved profiles.", ""
    ),
    "profiles save": Command(
        "quorate_broker.cli.commands.profiles:save",
        "Save the given connection options as a profile, and make it the current one.",
        "prod --brokers broker.example.com:9093 --tls --user admin",
        _PROFILE,
    ),
    "profiles use": Command(
        "quorate_broker.cli.commands.profiles:use",
        "Make a profile the current one.",
        "prod",
        _PROFILE,
    ),
    "profiles delete": Command(
        "quorate_broker.cli.commands.profiles:delete", "Delete a profile.", "prod", _PROFILE
    ),
    "completion": Command(
        "quorate_broker.cli.commands.completion:script",
        "Print the script that enables completion in a shell.",
        "bash >> ~/.bashrc",
        Option("shell", "SHELL", "Name of the shell.", choices=("bash", "zsh", "fish")),
    ),
}


def describe(option: Option) -> str:
    """Return the help text of an option, with its allowed values."""
    choices = option.more.get("choices")
    return option.about + (f" One of: {', '.join(choices)}." if choices else "")
