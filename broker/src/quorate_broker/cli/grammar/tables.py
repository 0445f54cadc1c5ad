"""The commands for Iceberg tables."""

from quorate_broker.cli import values
from quorate_broker.cli.grammar.store import STORE_ACCESS
from quorate_broker.cli.grammar.table import YES, Command, Option, repeated

_TOPIC = Option("topic", "TOPIC", "Name of the topic.", type=values.name)

FAMILIES = {"tables": "Show and verify the Iceberg tables of topics."}
COMMANDS = {
    "tables list": Command(
        "quorate_broker.cli.commands.tables:list_all",
        "List the tables with their state, lag and error rows.",
        "",
    ),
    "tables describe": Command(
        "quorate_broker.cli.commands.tables:describe",
        "Show a table's state with its reason, and the table's location.",
        "orders",
        _TOPIC,
    ),
    "tables forget": Command(
        "quorate_broker.cli.commands.tables:forget",
        "Give up a table that is left over, without deleting its files.",
        "orders",
        _TOPIC,
        YES,
    ),
    "tables verify": Command(
        "quorate_broker.cli.commands.table_check:verify",
        "Compare a table with its topic, row by row.",
        "orders",
        _TOPIC,
        Option("--store", "URL", "The writer's store, if it has another URL or path here."),
        *STORE_ACCESS,
        Option("--catalog", "URL", "The writer's external REST catalog, if it has one."),
        Option("--catalog-warehouse", "NAME", "Warehouse in that catalog."),
        Option("--catalog-namespace", "NAME", "Namespace of the tables (default: topics)."),
        Option("--catalog-credentials-dir", "DIR", "Directory with `token` or `credential`."),
        Option("--catalog-ca-file", "FILE", "CA certificates of the catalog."),
        repeated("--catalog-property", "KEY=VALUE", "Property of pyiceberg's REST catalog."),
    ),
}
