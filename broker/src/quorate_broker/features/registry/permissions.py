"""Checks a client's permissions on subjects. `security.acls` describes the ACLs of a subject."""

from __future__ import annotations

from dataclasses import dataclass

from quorate_broker.core.security.acls import SUBJECT_PREFIX
from quorate_broker.core.security.principal import (
    CLUSTER_NAME,
    Authorizer,
    Client,
    Operation,
    ResourceType,
)
from quorate_broker.features.registry.errors import Code, RegistryError


@dataclass(frozen=True, slots=True)
class Permissions:
    authorizer: Authorizer
    client: Client

    def sees(self, subject: str) -> bool:
        """Whether lists include the subject. A denial is not logged."""
        name = SUBJECT_PREFIX + subject
        return self.authorizer.shows(self.client, Operation.DESCRIBE, ResourceType.TOPIC, name)

    def require(self, operation: Operation, subject: str, described_as: str = "") -> None:
        """Raise RegistryError unless the operation is allowed. `described_as` replaces the subject
        in the message, if the client has not named the subject itself."""
        name = SUBJECT_PREFIX + subject
        if not self.authorizer.allows(self.client, operation, ResourceType.TOPIC, name):
            raise self._refusal(operation, described_as or f"the subject '{subject}'")

    def require_administrator(self) -> None:
        operation = Operation.ALTER_CONFIGS
        if not self.authorizer.allows(self.client, operation, ResourceType.CLUSTER, CLUSTER_NAME):
            raise self._refusal(operation, "the cluster")

    def _refusal(self, operation: Operation, resource: str) -> RegistryError:
        problem = f"{self.client.principal} needs the permission {operation.name} on {resource}"
        return RegistryError(Code.FORBIDDEN, problem)
