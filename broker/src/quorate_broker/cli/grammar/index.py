"""All commands, in the order of the help text."""

from quorate_broker.cli.grammar import (
    backups,
    cluster,
    configuration,
    consume,
    groups,
    local,
    mirrors,
    produce,
    schemas,
    security,
    store,
    topics,
    transactions,
)

COMMANDS = {
    **cluster.COMMANDS,
    **configuration.COMMANDS,
    **topics.COMMANDS,
    **produce.COMMANDS,
    **consume.COMMANDS,
    **groups.COMMANDS,
    **transactions.COMMANDS,
    **schemas.COMMANDS,
    **security.COMMANDS,
    **backups.COMMANDS,
    **mirrors.COMMANDS,
    **store.COMMANDS,
    **local.COMMANDS,
}
FAMILIES = {
    **cluster.FAMILIES,
    **configuration.FAMILIES,
    **topics.FAMILIES,
    **groups.FAMILIES,
    **transactions.FAMILIES,
    **schemas.FAMILIES,
    **security.FAMILIES,
    **backups.FAMILIES,
    **mirrors.FAMILIES,
    **store.FAMILIES,
    **local.FAMILIES,
}
"""The commands that have subcommands. Without a subcommand, the first subcommand runs."""
ALIASES = {
    "topic": "topics",
    "group": "groups",
    "transaction": "transactions",
    "schema": "schemas",
    "user": "users",
    "acl": "acls",
    "broker": "brokers",
    "quota": "quotas",
    "processor": "processors",
    "profile": "profiles",
    "backups": "backup",
    "mirrors": "mirror",
    "mirror list": "mirror status",
    "config": "settings",
    "brokers drain": "brokers maintenance",
}
"""Other names of commands."""
