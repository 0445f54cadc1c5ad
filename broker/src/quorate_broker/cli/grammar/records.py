"""The options of `quorate produce`, `quorate consume` and `quorate erase`."""

from quorate_broker.cli import values
from quorate_broker.cli.grammar.table import (
    PARTITIONS,
    POSITIONS,
    TOPIC,
    TOPICS,
    YES,
    Command,
    Option,
    repeated,
)

FAMILIES: dict[str, str] = {}
COMMANDS = {
    "produce": Command(
        "quorate_broker.cli.commands.produce:produce",
        "Write the lines, JSON or CSV of a file or of standard input as records.",
        "orders orders.jsonl --key-field id",
        TOPIC,
        Option("file", "FILE", "File to read (default: standard input).", nargs="?", default="-"),
        Option(
            "-f --format",
            "FORMAT",
            "Input format: lines of text, JSON Lines, an array or indented JSON, CSV with a "
            "header, the records that `consume -o json` prints, or lines of raw bytes (default: "
            "csv for .csv and .tsv files, records if the first line is an exported record, json "
            "for indented JSON and for an array in a .json file, jsonl with --key-field and for "
            ".jsonl and .ndjson files, otherwise lines).",
            choices=("lines", "jsonl", "json", "csv", "records", "raw"),
        ),
        Option(
            "--delimiter",
            "CHARACTER",
            r"Delimiter of CSV; \t is a tab (default: that of the header).",
            type=values.delimiter,
        ),
        Option(
            "--decimal-mark",
            "MARK",
            "Decimal mark of the numbers in CSV (default: either, unless a number is ambiguous).",
            choices=("point", "comma"),
        ),
        repeated("--number-field", "NAME", "Column of CSV that becomes a number without a schema."),
        Option(
            "--index-field",
            "NAME",
            "Name for a first column of CSV that has none (default: that column is left out).",
        ),
        Option(
            "--encoding",
            "NAME",
            "Encoding of input without a byte order mark (default: utf-8).",
            type=values.encoding,
            default="utf-8",
        ),
        Option("-k --key", "KEY", "Key of all records."),
        Option(
            "--key-field", "NAME", "Top-level JSON field or column of CSV that contains the key."
        ),
        Option("--key-separator", "TEXT", r"Text between the key and the value; \t is a tab."),
        repeated("-H --header", "KEY=VALUE", "Header of all records.", type=values.pair),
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
        Option(
            "--schema",
            "SCHEMA",
            "Convert each value from JSON with this schema: latest for the subject TOPIC-value, "
            "a schema ID, SUBJECT, or SUBJECT@VERSION (default: latest if the topic "
            "checks the schemas of its values).",
        ),
        Option("--key-schema", "SCHEMA", "Like --schema, for the keys and the subject TOPIC-key."),
        Option("--message", "NAME", "Protobuf message of the values (default: the first)."),
        Option("--key-message", "NAME", "Protobuf message of the keys (default: the first)."),
        Option("--dry-run", "", "Check the records and print them as JSON Lines, without a write."),
    ),
    "consume": Command(
        "quorate_broker.cli.commands.consume:consume",
        "Print or search the records of topics, and wait for new ones.",
        "orders --from 15m --until-end -o json",
        TOPICS,
        Option(
            "--from",
            "POSITION",
            f"Where to begin (default: start): {POSITIONS}.",
            dest="start",
            type=values.position,
            default=values.START,
        ),
        Option(
            "--to",
            "POSITION",
            "Print only the records before this position, and stop at the current end.",
            type=values.position,
        ),
        Option("-e --until-end", "", "Stop at the current end of the topic."),
        Option("--count", "N", "Stop after printing this many records.", type=values.number(1)),
        PARTITIONS,
        Option("--key", "TEXT", "Print only the records whose key contains this text."),
        Option("--value", "TEXT", "Print only the records whose value contains this text."),
        Option("--header", "NAME[=TEXT]", "Print only the records with a header that has this."),
        Option("--exact-key", "KEY", "Print only the records whose whole key is this."),
        Option(
            "--where",
            "CONDITION",
            "Print only the records whose decoded value meets this JSONPath filter, such as "
            "'@.total > 100'.",
        ),
        Option(
            "--key-format",
            "FORMAT",
            "How keys are shown and searched (default: as text, or as an integer if 4 or 8 bytes "
            "are not text).",
            choices=("text", "hex", "int", "float"),
        ),
        Option("--csv", "", "Print CSV for a spreadsheet. `-o csv` prints plain CSV."),
        repeated("--field", "PATH", "In CSV: field of the value that gets a column."),
        Option("-g --group", "GROUP", "Join this group, and commit offsets after printing."),
        Option("--read-uncommitted", "", "Include the records of open and aborted transactions."),
        Option("-v --verbose", "", "Also print the partition, offset, time, key and headers."),
        Option("--decode", "", "Decode by schema also in a pipe, and fail if that is impossible."),
        Option("--raw", "", "Do not decode records by their schema."),
    ),
    "erase": Command(
        "quorate_broker.cli.commands.erase:run",
        "Erase keys from topics and their copies, or show where the keys still exist.",
        "customers,orders customers=jane orders=1001",
        Option("topic", "TOPICS", "Names of the topics, separated by commas.", type=str),
        Option(
            "key",
            "KEY",
            "A whole key, as `consume` shows it. TOPIC=KEY gives it to one topic.",
            type=str,
            nargs="+",
        ),
        Option(
            "--key-format",
            "FORMAT",
            "How each KEY is stored (default: auto, which matches text, integers, and keys with a "
            "schema).",
            choices=("auto", "text", "hex", "base64", "int", "float"),
            default="auto",
        ),
        Option(
            "--wait",
            "",
            "Wait for the compaction, and then search as --check does. Exit with code 1 unless no "
            "value is left.",
        ),
        Option(
            "--check",
            "",
            "Write nothing, and search the brokers, copies, deleted topics, the object store and "
            "mirrors. Exit with code 1 unless all of them are clean.",
        ),
        repeated("--mirror", "PROFILE", "Also search the cluster of this profile."),
        Option("--no-mirrors", "", "State that no further cluster mirrors this one."),
        repeated("--skip-cluster", "ID", "Do not ask for this cluster, which may have a copy."),
        Option("--no-old-versions", "", "State that a store that lists no old versions has none."),
        Option(
            "--no-earlier-copies",
            "",
            "State that no further topic got copies before the cluster began to record them.",
        ),
        Option(
            "--no-other-tables",
            "",
            "Without a writer of tables: state that only the listed tables have files.",
        ),
        Option("--deleted", "", "With --check: state that the topics were deleted."),
        YES,
    ),
}
