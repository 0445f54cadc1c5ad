"""The commands for the files that brokers have set aside."""

from argparse import ArgumentTypeError

from quorate_broker.cli import values
from quorate_broker.cli.grammar.table import YES, Command, Option, repeated


def _parse_name(text: str) -> str:
    """Findings and the broker's log name an item by its path, so that is accepted too."""
    name = values.name(text).rstrip("/").rpartition("/retired/")[2]
    if "/" in name or name in ("", ".", ".."):
        raise ArgumentTypeError(f"{text!r} is not a name in `quorate retired list`")
    return name


_OFFSET = values.number(0, 2**63 - 1)
_BROKER = Option("id", "ID", "ID of the broker.", type=values.number(0))
_NAME = Option("name", "NAME", "Name in the list.", type=_parse_name)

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
        Option("--from", "OFFSET", "First offset.", dest="start", type=_OFFSET, default=0),
    ),
    "retired delete": Command(
        "quorate_broker.cli.commands.retired:delete",
        "Delete items permanently, unless a recovery may need them.",
        "2",
        _BROKER,
        Option(
            "names",
            "NAME",
            "Names in the list (default: all of the broker).",
            nargs="*",
            type=_parse_name,
        ),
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
