"""The commands for the cluster's object store."""

from quorate_broker.cli.grammar.table import YES, Command, Option

FAMILIES = {"store": "Show and change the owner of the object store."}
COMMANDS = {
    "store status": Command(
        "quorate_broker.cli.commands.tiered_storage:show_store",
        "Show whether the cluster owns its object store.",
        "",
    ),
    "store take-ownership": Command(
        "quorate_broker.cli.commands.tiered_storage:take_ownership",
        "Let this cluster write and delete in its object store.",
        "--yes",
        Option(
            "--force",
            "",
            "Accept a store that lacks objects of the cluster. Their records stay unreadable.",
        ),
        YES,
    ),
}
