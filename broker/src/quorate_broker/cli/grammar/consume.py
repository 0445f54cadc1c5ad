"""The options of `quorate consume`."""

from quorate_broker.cli import values
from quorate_broker.cli.grammar.table import PARTITIONS, POSITIONS, TOPIC, Command, Option

COMMANDS = {
    "consume": Command(
        "quorate_broker.cli.commands.consume:consume",
        "Print the records of a topic, and wait for new ones.",
        "orders --from 15m --until-end -o json",
        TOPIC,
        Option(
            "--from",
            "POSITION",
            f"Where to begin (default: start): {POSITIONS}.",
            dest="start",
            type=values.position,
            default=values.START,
        ),
        Option("-e --until-end", "", "Stop at the current end of the topic."),
        Option("--count", "N", "Stop after printing this many records.", type=values.number(1)),
        PARTITIONS,
        Option("--key", "TEXT", "Print only the records whose key contains this text."),
        Option("--value", "TEXT", "Print only the records whose value contains this text."),
        Option("-g --group", "GROUP", "Join this group, and commit offsets after printing."),
        Option("--read-uncommitted", "", "Include the records of open and aborted transactions."),
        Option("-v --verbose", "", "Also print the partition, offset, time, key and headers."),
        Option("--decode", "", "Decode by schema also in a pipe, and fail if that is impossible."),
        Option("--raw", "", "Do not decode records by their schema."),
    ),
}
