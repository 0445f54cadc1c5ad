"""`quorate topics storage`, which uses the Admin API."""

from __future__ import annotations

from argparse import Namespace
from urllib.parse import quote

from quorate_broker.cli import output
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import Json
from quorate_broker.text import counted

_PATH = "/v1/tiered_storage"
_OFFSETS = ("start", "local_start", "remote_end", "end")
_NO_TOPICS = (
    "No topic uses tiered storage. Enable it with "
    "`quorate topics alter NAME --set remote.storage.enable=true`."
)


def show(session: Session, chosen: Namespace) -> None:
    if chosen.topic:
        found = session.admin.call("GET", f"{_PATH}/{quote(chosen.topic, safe='')}")
        topics = [found]
        lines = output.table([_offsets(one) | _sizes(one) for one in found["partitions"]])
    else:
        found = topics = session.admin.call("GET", _PATH)
        lines = output.table([{"topic": one["topic"]} | _sizes(one) for one in topics], _NO_TOPICS)
    if missing := sum(len(one["unavailable_partitions"]) for one in topics):
        lines.append(f"This leaves out {counted(missing, 'partition')} without a reachable leader.")
    output.show(chosen, found, lines)


def _offsets(one: Json) -> Json:
    return {"partition": one["partition"]} | {name: one[f"{name}_offset"] for name in _OFFSETS}


def _sizes(one: Json) -> Json:
    sizes = {name: output.size(one[f"{name}_bytes"]) for name in ("local", "remote", "pending")}
    return sizes | {"objects": one["objects"]}
