"""Lists open transactions, with the paths and fields of Redpanda's Admin API.

Any broker can respond, because it asks the transaction coordinators or the partition's leader.
Read next: `runtime.coordinators.open_transactions`.
"""

from __future__ import annotations

from starlette.exceptions import HTTPException
from starlette.requests import Request

from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.admin.http.openapi import Endpoint
from quorate_broker.interfaces.admin.http.responses import (
    OpenTransaction,
    PartitionTransactions,
)


def routes(view: AdminView) -> list[Endpoint]:
    async def of_cluster(request: Request) -> list[OpenTransaction]:
        return await view.list_transactions()

    async def of_partition(request: Request) -> PartitionTransactions:
        ns, topic, index = (request.path_params[name] for name in ("ns", "topic", "p"))
        if ns != "kafka":
            raise HTTPException(404, f"only the namespace kafka has transactions, not {ns!r}")
        return {"active_transactions": await view.partition_transactions(topic, index)}

    return [
        Endpoint("GET /v1/transactions", of_cluster, "List the open transactions, oldest first"),
        Endpoint(
            "GET /v1/partitions/{ns}/{topic}/{p:int}/transactions",
            of_partition,
            "List the open transactions that have written to a partition",
        ),
    ]
