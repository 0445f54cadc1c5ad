"""Reads and writes the ConfigMap that records which users of a cluster the operator manages.

Read next: `manifests/managed_users.py`; `users.py`, which calls this module.
"""

from __future__ import annotations

import dataclasses
import logging
from collections.abc import Mapping
from typing import Final

from quorate_operator.clients import kube
from quorate_operator.clients.kube import KubeClient, KubeError
from quorate_operator.manifests import common_labels, managed_users, ownership
from quorate_operator.manifests.managed_users import Owners, Record
from quorate_operator.metrics import WRITES
from quorate_operator.names import MANAGER, Names
from quorate_operator.plan.access.context import UsersContext

LOGGER: Final = logging.getLogger(__name__)


class UserRecord:
    """Reads and writes the records of all clusters. It holds no state."""

    def __init__(self, kube_client: KubeClient) -> None:
        self._kube = kube_client

    async def read(self, context: UsersContext) -> UsersContext:
        """Returns the context with the record. Raises KubeError."""
        key = context.key
        found = await self._kube.all("ConfigMap", key.namespace, name=Names(key).managed_users)
        if not found:
            return context
        if not ownership.is_ours(found[0], key):
            return dataclasses.replace(context, is_record_foreign=True)
        return dataclasses.replace(context, record=managed_users.read(found[0]))

    async def write(self, context: UsersContext, holders: Mapping[str, str]) -> UsersContext:
        """Returns the context with the new record. Raises KubeError."""
        before = context.record
        owners = context.record_owners if holders else before.owners
        is_labelled = not before.resource_version or before.common_labels == context.common_labels
        if is_labelled and (holders, owners) == (before.holders, before.owners):
            return context
        if context.is_record_foreign:
            raise KubeError(422, "a ConfigMap of that name does not belong to the cluster")
        try:
            after = await self._apply(context, holders, owners)
        except KubeError as error:
            if error.status != 403 or not before.resource_version or owners == before.owners:
                raise
            # On OpenShift, changing the owners requires the permission to delete the object.
            LOGGER.warning(
                "%s: cannot update the owner references of the record of users: %s",
                context.key,
                error,
            )
            after = await self._apply(context, holders, before.owners)
        return dataclasses.replace(context, record=after)

    async def _apply(
        self, context: UsersContext, holders: Mapping[str, str], owners: Owners
    ) -> Record:
        manifest = managed_users.build(context.key, holders, owners)
        common_labels.add(manifest, context.common_labels)
        manifest["metadata"]["resourceVersion"] = (
            context.record.resource_version or kube.CREATE_ONLY_VERSION
        )
        WRITES.labels("child").inc()
        return managed_users.read(await self._kube.apply(manifest, MANAGER, force=True))
