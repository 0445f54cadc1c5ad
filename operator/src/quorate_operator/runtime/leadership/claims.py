"""Decides which of several operators manages a cluster, and records the decision in
`status.operator`.

    status.operator     what this operator does
    absent              writes its own name before anything else
    its own name        reconciles the cluster
    another name        writes its own name to `status.operatorCandidate`, and does not reconcile
                        the cluster. If the other operator is running, it removes that field
                        within seconds. If the field stays for a minute, the other operator
                        counts as gone, and the candidate takes over.

An operator's name is the name of its lease (`lease.py`), so all pods of one Helm release count as
one operator, and an upgrade does not change the name. If only one operator watches a cluster, that
operator writes its name once, and the protocol needs no further writes. The protocol needs no
permission other than to write the cluster's status.

A remark may follow the name, after a space. It is not part of the name.

Read next: `reconcile.py`, which reconciles the clusters that this operator manages; `workers.py`.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import enum
import logging
from collections.abc import AsyncIterator
from typing import Final

from quorate_operator import model
from quorate_operator.clients import kube
from quorate_operator.clients.kube import KubeError
from quorate_operator.clock import Clock, stamp
from quorate_operator.facts import Json
from quorate_operator.metrics import MANAGED_ELSEWHERE
from quorate_operator.names import Key
from quorate_operator.runtime.budget import Budget
from quorate_operator.runtime.cluster.reconcile import Result
from quorate_operator.runtime.cluster.subjects import POLL_S

LOGGER: Final = logging.getLogger(__name__)
MANAGER: Final = "quorate-operator-claim"
RESPONSE_TIMEOUT_S: Final = 60.0
"""How long a candidate waits for the current operator to respond."""
CHECK_S: Final = 15.0
"""The interval at which a long reconcile pass checks for a candidate."""
ASK_INTERVAL_S: Final = 300.0
"""The interval at which a rejected candidate checks again whether the other operator is gone."""
TAKEOVER_MESSAGE: Final = "this operator manages the cluster from now on"


class Step(enum.Enum):
    """What an operator does about a cluster that another operator manages."""

    WAIT = "wait"
    ASK = "ask"
    TAKE = "take"


@dataclasses.dataclass(frozen=True, slots=True)
class ObservedClaim:
    """The operator that manages a cluster, the candidate, and when both were first observed."""

    operator: str
    candidate: str
    since_s: float

    def is_same(self, other: ObservedClaim | None) -> bool:
        return other is not None and (self.operator, self.candidate) == (
            other.operator,
            other.candidate,
        )


def choose(seen: ObservedClaim | None, found: ObservedClaim) -> Step:
    """Chooses the next step. `seen` is the earlier observation, `found` is the current one."""
    if found.candidate:
        is_over = found.is_same(seen) and found.since_s - _since(seen) >= RESPONSE_TIMEOUT_S
        return Step.TAKE if is_over else Step.WAIT
    if seen is None or seen.operator != found.operator:
        return Step.ASK
    is_due = not seen.candidate and found.since_s - seen.since_s >= ASK_INTERVAL_S
    return Step.ASK if is_due else Step.WAIT


def _since(seen: ObservedClaim | None) -> float:
    return seen.since_s if seen else 0.0


class Claims:
    """Claims the clusters that no other operator manages."""

    def __init__(self, client: kube.KubeClient, me: str, clock: Clock, budget: Budget) -> None:
        self._kube = client
        self._me = me
        self._clock = clock
        self._budget = budget
        self._others: dict[Key, ObservedClaim] = {}

    def describe(self) -> list[str]:
        """Describes which clusters another operator manages."""
        return [
            f"{key} is managed by the operator {one.operator}" for key, one in self._others.items()
        ]

    @contextlib.asynccontextmanager
    async def hold(self, key: Key) -> AsyncIterator[Result | None]:
        """Keeps the claim during a pass. If another operator manages the cluster, this yields the
        result with which the pass ends instead."""
        if not await self._try_claim(key):
            self._budget.release(key)
            poll_s = POLL_S if self._others[key].candidate else None
            yield Result(exists=True, poll_s=poll_s, due_in_s=ASK_INTERVAL_S, outcome="elsewhere")
            return
        async with asyncio.TaskGroup() as group:
            checking = group.create_task(self._check(key))
            try:
                yield None
            finally:
                checking.cancel()

    async def _check(self, key: Key) -> None:
        """Responds to candidates during a long reconcile pass. Otherwise, a candidate would
        consider this operator gone, and take over the cluster.
        """
        while True:
            await asyncio.sleep(CHECK_S)
            with contextlib.suppress(KubeError):
                if not await self._try_claim(key):
                    break
        raise KubeError(0, f"the operator {self._others[key].operator} manages the cluster now")

    async def _try_claim(self, key: Key) -> bool:
        """Whether this operator manages the cluster; also true if the cluster no longer exists."""
        found = await self._kube.get(model.KIND, key.namespace, key.name)
        status = (found or {}).get("status") or {}
        operator = status.get("operator", "")
        candidate = status.get("operatorCandidate", "")
        is_mine = operator.partition(" ")[0] == self._me
        if found is None or (is_mine and not candidate):
            return self._record_other_operator(key, None)
        if is_mine or not operator:
            await self._write(key, found, operator or self._me)
            return self._record_other_operator(key, None)
        return await self._handle_other_operator(
            key, found, ObservedClaim(operator, candidate, self._now_s)
        )

    async def _handle_other_operator(self, key: Key, cluster: Json, found: ObservedClaim) -> bool:
        seen = self._others.get(key)
        match choose(seen, found):
            case Step.TAKE:
                LOGGER.warning(
                    "%s: the operator %s did not respond, so %s",
                    key,
                    found.operator,
                    TAKEOVER_MESSAGE,
                )
                await self._write(key, cluster, self._me)
                return self._record_other_operator(key, None)
            case Step.ASK:
                asks = f"{self._me} {stamp(self._clock.now())}"
                await self._write(key, cluster, found.operator, asks)
                return self._record_other_operator(key, dataclasses.replace(found, candidate=asks))
            case Step.WAIT:
                return self._record_other_operator(
                    key, seen if seen and found.is_same(seen) else found
                )

    @property
    def _now_s(self) -> float:
        return self._clock.monotonic()

    def _record_other_operator(self, key: Key, other: ObservedClaim | None) -> bool:
        """Records which other operator manages the cluster. Returns True if there is none."""
        before = self._others.pop(key, None)
        if other is not None:
            self._others[key] = other
            if before is None or before.operator != other.operator:
                LOGGER.warning(
                    "%s: managed by the operator %s; this operator, %s, leaves it unchanged",
                    *(key, other.operator, self._me),
                )
        MANAGED_ELSEWHERE.set(len(self._others))
        return other is None

    async def _write(self, key: Key, found: Json, operator: str, candidate: str = "") -> None:
        """Writes `status.operator` and the candidate. The write is conditional on the resource
        version, so if two operators write at the same time, one of them fails and retries."""
        version, _ = kube.KINDS[model.KIND]
        status = {"operator": operator} | ({"operatorCandidate": candidate} if candidate else {})
        manifest = {
            "apiVersion": version,
            "kind": model.KIND,
            "metadata": {
                "name": key.name,
                "namespace": key.namespace,
                "resourceVersion": found["metadata"]["resourceVersion"],
            },
            "status": status,
        }
        await self._kube.apply(manifest, MANAGER, force=True, part="/status")
