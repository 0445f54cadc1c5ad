"""Recovers a cluster that has permanently lost a majority of its brokers' disks.

GET reports which data would be lost. POST recovers the partitions from their surviving replicas.
Each request makes one attempt and is idempotent. The client repeats the request until `needed` is
false. `quorate recover` is the client of these routes. Read next:
`core.metadata.membership.quorum_loss`.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from typing import Annotated, TypedDict

import msgspec
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import JSONResponse, Response

from quorate_broker.core.metadata.membership.quorum_loss import (
    Findings,
    GroupAssessment,
    Partition,
    Recoverability,
)
from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.admin.http import requests
from quorate_broker.interfaces.admin.http.openapi import Endpoint, Query

NodeId = Annotated[int, msgspec.Meta(ge=1, le=99)]


class Recovery(msgspec.Struct, forbid_unknown_fields=True):
    """`begin_empty` names the partitions that may restart empty: `topic`, `topic/0` or `*`."""

    lost: Annotated[list[NodeId], msgspec.Meta(max_length=99)] = []
    begin_empty: Annotated[list[str], msgspec.Meta(max_length=1_000)] = []


class SurvivingReplica(TypedDict):
    node_id: int
    term: int
    start_offset: int
    end_offset: int
    damaged: bool


class RecoveryOutcome(TypedDict):
    """`continues_on` is the broker whose replica is kept. `left` lists the surviving replicas."""

    fate: str
    continues_on: int | None
    left: list[SurvivingReplica]


class PartitionRecovery(RecoveryOutcome):
    """A `tiered` partition also gets back the records that are in the object store.

    `kept_records` and `lost_records` count offsets. `lost_records` is a lower limit, and null if no
    broker remembers a leader's offsets. `from_retired` means that a log in retired/ is used.
    `salvaged` means that the intact batches of a damaged log are used. `lost_offsets` then has the
    first ranges that are lost between them, each as its first and its last offset.
    `aborted_transactions` counts the transactions that are aborted because their markers may have
    been there. `may_revive_keys` means that a compacted topic may have lost tombstones there.
    """

    tiered: bool
    topic: str
    partition: int
    replicas: list[int]
    kept_records: int | None
    lost_records: int | None
    from_retired: bool
    salvaged: bool
    lost_offsets: list[list[int]]
    aborted_transactions: int
    may_revive_keys: bool


class BrokerDisk(TypedDict):
    node_id: int
    disk: str


class RecoveryReport(TypedDict):
    """`with_retired_files` lists the brokers whose folder retired/ is not empty."""

    cluster_id: str
    needed: bool
    refusal: str
    brokers: list[BrokerDisk]
    with_retired_files: list[int]
    metadata: RecoveryOutcome
    summary: dict[str, int]
    partitions: list[PartitionRecovery]


def routes(view: AdminView) -> list[Endpoint]:
    async def find(request: Request) -> RecoveryReport | Response:
        return await _answer(await view.find_losses(_parse_lost_brokers(request)))

    async def recover(request: Request) -> RecoveryReport | Response:
        asked: Recovery = await requests.decode_body(request, Recovery)
        return await _answer(await view.recover(asked.lost, asked.begin_empty))

    return [
        Endpoint(
            "GET /v1/recovery",
            find,
            "Preview a recovery after the loss of a majority of the disks",
            query=[Query("lost", str, "The ids of the lost brokers, separated by commas.")],
        ),
        Endpoint(
            "POST /v1/recovery",
            recover,
            "Recover partitions from their surviving replicas, which may lose data",
            body=Recovery,
        ),
    ]


async def _answer(found: Findings) -> Response:
    """Encode the findings in a thread, since there may be thousands of partitions."""
    return await asyncio.to_thread(lambda: JSONResponse(findings(found)))


def _parse_lost_brokers(request: Request) -> list[int]:
    text = request.query_params.get("lost", "")
    try:
        return msgspec.convert(text.split(",") if text else [], list[NodeId], strict=False)
    except msgspec.ValidationError:
        message = f"lost must be a comma-separated list of broker ids, not {text!r}"
        raise HTTPException(400, message) from None


def findings(found: Findings) -> RecoveryReport:
    """Convert the findings to JSON, with every partition."""
    fates = Counter(one.assessment.recoverability for one in found.partitions)
    return {
        "cluster_id": found.cluster_id,
        "needed": found.is_needed,
        "refusal": found.refusal,
        "brokers": [{"node_id": i, "disk": str(state)} for i, state in found.disks.items()],
        "with_retired_files": sorted(found.with_retired_files),
        "metadata": _encode_assessment(found.metadata),
        "summary": {str(fate): fates[fate] for fate in Recoverability},
        "partitions": [_partition(one) for one in found.partitions],
    }


def _partition(partition: Partition) -> PartitionRecovery:
    salvaged = partition.assessment.salvaged
    return {
        "topic": partition.topic,
        "partition": partition.index,
        "tiered": partition.is_tiered,
        "replicas": list(partition.replicas),
        "kept_records": partition.kept_records,
        "lost_records": partition.lost_records,
        "from_retired": partition.assessment.retired is not None,
        "salvaged": salvaged is not None,
        "lost_offsets": [list(hole) for hole in salvaged.holes] if salvaged else [],
        "aborted_transactions": salvaged.aborted_transactions if salvaged else 0,
        "may_revive_keys": salvaged is not None and salvaged.may_revive_keys,
        **_encode_assessment(partition.assessment),
    }


def _encode_assessment(assessment: GroupAssessment) -> RecoveryOutcome:
    return {
        "fate": str(assessment.recoverability),
        "continues_on": assessment.survivor or None,
        "left": [
            {
                "node_id": node_id,
                "term": held.last_term,
                "start_offset": held.start_offset,
                "end_offset": held.end_offset,
                "damaged": not held.is_readable,
            }
            for node_id, held in sorted(assessment.remaining.items())
        ],
    }
