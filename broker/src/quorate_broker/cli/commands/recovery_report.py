"""The text of `quorate recover` that says which data may be lost. This module does no I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from quorate_broker.cli import output
from quorate_broker.cli.output import Json

TOPICS_SHOWN: Final = 10
HOLES_SHOWN: Final = 5
SEVERITY: Final = ("lost", "gone", "incomplete")
DISKS: Final = {
    "alive": "survives",
    "lost": "declared lost with --lost",
    "replaced": "lost; running with an empty disk and waiting to join",
    "given-up": "retired by an earlier recovery",
    "down": "does not respond",
}


def list_rebuilt(found: Json) -> list[Json]:
    """List the partitions that get records back from the store."""
    lacking = (one for one in found["partitions"] if one["fate"] in ("incomplete", "lost"))
    return [one for one in lacking if one.get("tiered")]


def name_partition(partition: Json) -> str:
    return f"{partition['topic']}/{partition['partition']}"


def summary(found: Json) -> Iterator[str]:
    """Yield a short summary of the possible data loss, line by line."""
    yield f"Cluster {found['cluster_id']}"
    for broker in found["brokers"]:
        yield f"  broker {broker['node_id']}: {DISKS[broker['disk']]}"
    metadata = found["metadata"]
    yield f"  cluster metadata: {_sentence(metadata)}"
    counts = found["summary"]
    yield ""
    yield f"{counts['whole']:>7} partitions have a majority and need no recovery"
    yield f"{counts['complete']:>7} continue with every acknowledged record"
    yield f"{counts['incomplete']:>7} continue, and may lack the newest acknowledged records"
    kept = ""
    if counts["lost"] and (keepers := found.get("with_retired_files")):
        kept = f" (old files are in retired/ on broker {', '.join(map(str, keepers))})"
    yield f"{counts['lost']:>7} have no replica left{kept}"
    if retired := sum(bool(one.get("from_retired")) for one in found["partitions"]):
        yield f"{retired:>7} of these continue with an old log from a folder retired/"
    salvaged = [one for one in found["partitions"] if one.get("salvaged")]
    if salvaged:
        yield f"{len(salvaged):>7} of these continue with the intact records of a damaged log"
    if rebuilt := list_rebuilt(found):
        yield f"{len(rebuilt):>7} of these are tiered, and keep their records in the object store"
    if offline := counts.get("offline"):
        yield f"{offline:>7} wait for a replica that is offline; `quorate status` shows its error"
    yield from _topics(found["partitions"])
    yield from _holes([one for one in salvaged if one["lost_offsets"]])


def _holes(partitions: Sequence[Json]) -> Iterator[str]:
    """Yield the offsets that damage has destroyed."""
    for partition in partitions[:TOPICS_SHOWN]:
        holes = partition["lost_offsets"]
        listed = ", ".join(f"{first}-{last}" for first, last in holes[:HOLES_SHOWN])
        more = ", and more" if len(holes) > HOLES_SHOWN else ""
        name = name_partition(partition)
        yield f"Damaged offsets of {name}, which consumers will skip: {listed}{more}"
    if len(partitions) > TOPICS_SHOWN:
        yield f"{len(partitions) - TOPICS_SHOWN} more partitions have damaged offsets"
    if revived := [name_partition(one) for one in partitions if one.get("may_revive_keys")]:
        yield f"Deleted keys and older values may return in {_name_some(revived)}"
    aborting = {
        name_partition(one): n for one in partitions if (n := one.get("aborted_transactions"))
    }
    if aborting:
        yield (
            f"Transactions that may have lost their markers in {_name_some([*aborting])}: "
            f"{sum(aborting.values())}. They will be aborted there, so consumers with "
            "read_committed will skip their records, even if they were committed"
        )


def _name_some(paths: Sequence[str]) -> str:
    more = f" and {len(paths) - TOPICS_SHOWN} more" if len(paths) > TOPICS_SHOWN else ""
    return ", ".join(paths[:TOPICS_SHOWN]) + more


def _sentence(outlook: Json) -> str:
    on = f"continues on broker {outlook['continues_on']}"
    match outlook["fate"]:
        case "whole":
            return "has a majority"
        case "complete":
            return f"{on}, complete"
        case "incomplete":
            return f"{on}; the newest changes may be missing"
        case _:
            return "lost"


def _topics(partitions: Sequence[Json]) -> Iterator[str]:
    """Yield a table of the topics that may have lost data, the most affected topic first."""
    counts: dict[str, Counter[str]] = {}
    for partition in partitions:
        if partition["fate"] in ("incomplete", "lost"):
            count = counts.setdefault(partition["topic"], Counter())
            count[partition["fate"]] += 1
            count.update(
                kept=partition.get("kept_records") or 0, gone=partition.get("lost_records") or 0
            )
            if partition.get("lost_records") is None:
                count["unknown"] += 1
    if not counts:
        return
    worst = sorted(counts, key=lambda topic: (*(-counts[topic][one] for one in SEVERITY), topic))
    yield ""
    rows = [
        {
            "records_kept": f"{counts[topic]['kept']:,}",
            "records_lost": _describe_loss(counts[topic]),
            "may_lack_records": counts[topic]["incomplete"],
            "lost": counts[topic]["lost"],
            "topic": topic,
        }
        for topic in worst[:TOPICS_SHOWN]
    ]
    yield from output.table(rows)
    if len(worst) > TOPICS_SHOWN:
        yield f"and {len(worst) - TOPICS_SHOWN} more topics"
    total = sum(counts.values(), Counter[str]())
    yield f"Acknowledged records lost: {_describe_loss(total)}. --json lists all offsets"


def _describe_loss(count: Counter[str]) -> str:
    return "unknown" if count["unknown"] and not count["gone"] else f"{count['gone']:,} or more"
