"""Reconciles the `BrokerTopic`s of a cluster through the brokers' Admin API.

Read next: `declared_pass.py`, for the reconcile pass; `plan/topics/`, which plans the changes.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import ClassVar, Final

from quorate_operator import model
from quorate_operator.clients.admin import Admin, AdminError
from quorate_operator.clients.kube import NAME_FIELD, KubeClient
from quorate_operator.clock import Clock
from quorate_operator.facts import ChangeError, DeclaredTopic, Json, TopicChange
from quorate_operator.manifests import declared
from quorate_operator.metrics import BROKER_CALLS
from quorate_operator.model.status import DeclaredStatus
from quorate_operator.model.topic import BrokerTopicStatus
from quorate_operator.names import Key
from quorate_operator.plan.status.events import Event
from quorate_operator.plan.topics import status as status_plan
from quorate_operator.plan.topics.assessment import TopicAssessment, assess
from quorate_operator.plan.topics.context import TopicsContext
from quorate_operator.runtime.cluster.reconcile import ManagedCluster
from quorate_operator.runtime.topics_and_users import batches
from quorate_operator.runtime.topics_and_users.declared_pass import DeclaredReconciler

LOGGER: Final = logging.getLogger(__name__)
BATCH_PARTITIONS: Final = 1000
"""The maximum number of partitions in a batch. The brokers' own limit is ten times as high."""


class TopicReconciler(DeclaredReconciler[DeclaredTopic, TopicsContext, TopicAssessment]):
    """Reconciles `BrokerTopic`s."""

    KIND: ClassVar[str] = model.TOPIC_KIND
    FINALIZER: ClassVar[str] = TopicAssessment.FINALIZER

    def __init__(
        self, kube_client: KubeClient, admin: Admin, namespaces: Sequence[str], clock: Clock
    ) -> None:
        super().__init__(kube_client, namespaces, clock)
        self._admin = admin

    def _parse(self, raw: Json) -> DeclaredTopic:
        return declared.declared_topic(raw)

    def _build_selectors(self, resource: DeclaredTopic) -> Iterable[tuple[str, str]]:
        return [(NAME_FIELD, resource.declares), (model.TOPIC_NAME_FIELD, resource.declares)]

    async def _observe(
        self,
        key: Key,
        cluster: ManagedCluster | None,
        found: tuple[DeclaredTopic, ...],
        unseen: frozenset[str],
    ) -> TopicsContext:
        spec = cluster.spec if cluster else None
        context = TopicsContext(key, spec, found, self._clock.now(), unseen=unseen)
        if cluster is None:
            return context
        context = dataclasses.replace(context, brokers=cluster.brokers, claims=cluster.topic_claims)
        return await self._with_topics(context, cluster.leader)

    async def _with_topics(self, context: TopicsContext, leader: str) -> TopicsContext:
        if not leader:
            return dataclasses.replace(context, unanswered="The cluster has no leader.")
        try:
            return dataclasses.replace(context, topics=await self._admin.topics(leader))
        except AdminError as error:
            LOGGER.warning("%s: cannot read the topics: %s", context.key, error)
            return dataclasses.replace(context, topics=None)

    def _is_unanswered(self, context: TopicsContext) -> bool:
        return context.topics is None

    def _assess(
        self, context: TopicsContext, owners: Mapping[str, DeclaredTopic], resource: DeclaredTopic
    ) -> TopicAssessment:
        return assess(context, owners, resource)

    async def _change(
        self, context: TopicsContext, leader: str, several: Sequence[TopicAssessment]
    ) -> TopicsContext:
        changes = [change for one in several for change in one.changes]
        errors: dict[str, ChangeError] = {}
        for batch in batches.split(changes, _count_partitions, BATCH_PARTITIONS):
            BROKER_CALLS.labels("ChangeTopics").inc()
            try:
                errors |= await self._admin.change_topics(leader, batch)
            except AdminError as error:
                errors |= {one.name: ChangeError(str(error), retriable=True) for one in batch}
        for name, why in errors.items():
            LOGGER.warning("%s: cannot change topic %s: %s", context.key, name, why.message)
        changed = frozenset(one.name for one in changes) - errors.keys()
        LOGGER.info("%s: changed %d topics", context.key, len(changed))
        context = await self._with_topics(context, leader)
        return dataclasses.replace(context, changed=changed, errors=errors)

    def _build_status(self, context: TopicsContext, assessment: TopicAssessment) -> DeclaredStatus:
        return status_plan.build_status(context, assessment)

    def _find_events(
        self,
        context: TopicsContext,
        before: TopicAssessment | None,
        assessment: TopicAssessment,
        after: DeclaredStatus,
    ) -> Iterable[Event]:
        assert isinstance(after, BrokerTopicStatus)
        is_done = before is not None and assessment.declared.declares in context.changed
        done = before.changes if before and is_done else ()
        return status_plan.find_events(assessment.declared.status, after, done)


def _count_partitions(change: TopicChange) -> int:
    return int(change.fields.get("partitions", 1))
