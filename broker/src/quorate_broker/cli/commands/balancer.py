"""`quorate balancer` and `quorate topics traffic`, which use the Admin API."""

from __future__ import annotations

from argparse import Namespace

from quorate_broker.cli import output
from quorate_broker.cli.commands import diagnosis
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError

STATUS_PATH = "/v1/cluster/partition_balancer/status"


def status(session: Session, chosen: Namespace) -> None:
    found = session.admin.call("GET", STATUS_PATH)
    lines = diagnosis.describe_balancer(found)
    brokers = [one | {"load": _rate(one["load"])} for one in found["brokers"]]
    output.show(chosen, found, [*lines, "", *output.table(brokers)])


def traffic(session: Session, chosen: Namespace) -> None:
    found = session.admin.call("GET", f"/v1/cluster/traffic?limit={chosen.limit}")
    for node_id in found["missing_brokers"]:
        output.note(f"Broker {node_id} did not answer, so its traffic is missing.")
    busiest = found["partitions" if chosen.by_partition else "topics"]
    if found["missing_brokers"] and not busiest:
        raise CommandError("the traffic is not known; check the brokers with `quorate status`")
    rows = [
        {
            **{
                name: partition[name]
                for name in ("topic", "partition", "leader")
                if name in partition
            },
            "produced": _rate(partition["bytes_in_per_second"]),
            "consumed": _rate(partition["bytes_out_per_second"]),
            "batches": f"{partition['batches_per_second']:.1f}/s",
        }
        for partition in busiest
    ]
    idle = "No client has written or read records recently."
    output.show(chosen, busiest, output.table(rows, idle))


def _rate(bytes_per_second: int) -> str:
    return f"{output.size(bytes_per_second)}/s"
