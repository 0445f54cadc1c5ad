"""The inputs of one reconcile pass over the users of a cluster."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import ClassVar

from quorate_operator import model
from quorate_operator.facts import ESCAPED_PLUS, Credential, DeclaredUser, Secret, User
from quorate_operator.manifests.managed_users import Owners, Record
from quorate_operator.model.status import ListenerStatus
from quorate_operator.model.user import find_group
from quorate_operator.plan.declared import declarations
from quorate_operator.plan.declared.context import DeclaredContext
from quorate_operator.plan.declared.owners import Problem


@dataclasses.dataclass(frozen=True, slots=True)
class Identity:
    """A user's credentials: a password or a certificate."""

    credential: Credential | None = None
    salt_key: str = dataclasses.field(default="", repr=False)
    certificate: str = ""
    key: str = dataclasses.field(default="", repr=False)


@dataclasses.dataclass(frozen=True, slots=True)
class UsersContext(DeclaredContext[DeclaredUser]):
    """The inputs for planning the users of one cluster."""

    KIND: ClassVar[str] = model.USER_KIND
    NOUN: ClassVar[str] = "user"

    users: Mapping[str, User] | None = None
    """The users on the brokers by name, or None if the brokers did not respond."""
    listeners: tuple[ListenerStatus, ...] = ()
    authorities: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The CA certificates that clients must trust, as PEM, by name of the TLS listener."""
    cluster_ca: str = ""
    """The CA certificates that clients of the HTTP ports must trust, as PEM."""
    secrets: tuple[Secret, ...] = ()
    """The Secrets that the operator created for `BrokerUser`s."""
    foreign: frozenset[tuple[str, str]] = frozenset()
    """The namespaces and names of Secrets that the operator did not create."""
    identities: Mapping[str, Identity | Problem] = dataclasses.field(default_factory=dict)
    """The desired credentials, or the reason why they are unknown, by uid of the resource."""
    watched: tuple[str, ...] = ()
    """The namespaces whose resources the operator lists; empty means all namespaces."""
    record: Record = dataclasses.field(default_factory=Record)
    """The contents of the ConfigMap that records which users the operator manages."""
    record_owners: Owners = frozenset()
    """The owners of the record's ConfigMap. Kubernetes keeps the record while any owner exists."""
    marking_id: str = ""
    """The cluster id for the marks of managed users, or "" while there is no leader."""
    is_record_foreign: bool = False
    """Whether an unrelated ConfigMap already has the name of the record's ConfigMap."""
    granted: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """The users that this pass has brought up to date, each with its managing resource."""
    revoked: frozenset[str] = frozenset()
    """Users that this pass has deleted."""
    is_unfinished: bool = False
    """Whether a revocation or a write of the record failed and has to be retried."""

    @property
    def common_labels(self) -> dict[str, str]:
        return self.spec.common_labels if self.spec else {}

    def manages(self, user: DeclaredUser) -> bool:
        """Whether the resource manages its user, according to its status or to the record. The
        record is needed because a resource restored from a backup has no status."""
        return user.is_managed or self.record.holders.get(user.declares) == str(user)

    def is_allowed(self, namespace: str, name: str) -> bool:
        """Whether the namespace may declare the user or the group.

        In the name of a user with a certificate, any `+` is escaped. The escape is removed first,
        because the allowed prefixes in the spec have no escapes.
        """
        if (group := find_group(name)) is not None:
            prefixes = self.allowed(namespace).declared_groups if self.spec else ()
            return group.startswith(prefixes)
        return DeclaredContext.is_allowed(self, namespace, name.replace(ESCAPED_PLUS, "+"))

    def prefixes(self, namespace: str) -> tuple[str, ...]:
        return self.allowed(namespace).users

    def allowed(self, namespace: str) -> declarations.AllowedPrefixes:
        assert self.spec is not None
        return declarations.find_allowed(self.spec, self.key.namespace, namespace)

    @property
    def waits(self) -> bool:
        """Whether the operator has to poll, because it waits for a change that triggers no watch
        event.
        """
        problems = (one for one in self.identities.values() if isinstance(one, Problem))
        return self.is_unfinished or any(one.is_awaited for one in problems)
