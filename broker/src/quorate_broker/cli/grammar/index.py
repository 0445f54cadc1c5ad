"""All commands, in the order of the help text."""

from quorate_broker.cli.grammar import (
    backups,
    cluster,
    consume,
    groups,
    local,
    produce,
    schemas,
    security,
    topics,
)

COMMANDS = {
    **cluster.COMMANDS,
    **topics.COMMANDS,
    **produce.COMMANDS,
    **consume.COMMANDS,
    **groups.COMMANDS,
    **schemas.COMMANDS,
    **security.COMMANDS,
    **backups.COMMANDS,
    **local.COMMANDS,
}
FAMILIES = {
    **cluster.FAMILIES,
    **topics.FAMILIES,
    **groups.FAMILIES,
    **schemas.FAMILIES,
    **security.FAMILIES,
    **backups.FAMILIES,
    **local.FAMILIES,
}
"""The commands that have subcommands. Without a subcommand, the first subcommand runs."""
