"""The commands for the files that brokers have set aside."""

from quorate_broker.cli import values
from quorate_broker.cli.grammar.table import YES, Command, Option, repeated

_BROKER = Option("id", "ID", "ID of the broker.", type=values.number(0))
_NAME = Option("name", "NAME", "Name in the list.")

FAMILIES = {"retired": "List, read and delete the files that brokers have set aside."}
COMMANDS = {
    "retired list": Command(
        "quorate_broker.cli.commands.retired:list_items",
        "List what each broker has set aside, and why.",
        "",
    ),
    "retired describe": Command(
        "quorate_broker.cli.commands.retired:describe",
        "Show the partitions and offsets of an item.",
        "2 NAME",
        _BROKER,
        _NAME,
    ),
    "retired read": Command(
        "quorate_broker.cli.commands.retired:read",
        "Print an item's intact records, including aborted ones, for `produce --format records`.",
        "2 NAME --only orders/3",
        _BROKER,
        _NAME,
        repeated("--only", "TOPIC[/N]", "Only this topic or partition."),
        Option("--from", "OFFSET", "First offset.", dest="start", type=values.number(0), default=0),
    ),
    "retired delete": Command(
        "quorate_broker.cli.commands.retired:delete",
        "Delete items permanently, unless a recovery may need them.",
        "2",
        _BROKER,
        Option("names", "NAME", "Names in the list (default: all of the broker).", nargs="*"),
        YES,
    ),
    "retired add": Command(
        "quorate_broker.cli.commands.retired:add",
        "Make a broker of another history set its files aside, and join again.",
        "3",
        _BROKER,
        YES,
    ),
}
