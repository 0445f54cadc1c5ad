"""Stores a cluster's users as its brokers do, and responds as the Admin API does.

It is used by the fake Admin API (`fake_admin.py`) and by the simulation.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable, Iterable, Mapping

from quorate_operator.facts import ChangeError, User, UserChange
from quorate_operator.plan.access.changes import remove


class UserStore:
    """A cluster's users. A user without credentials, ACLs and quotas is removed."""

    def __init__(self) -> None:
        self._users: dict[str, User] = {}
        self.refused: dict[str, ChangeError] = {}
        """Users that cannot be changed, each with the error."""
        self.passwords: dict[str, set[str]] = {}
        """The passwords that were last set for each user, which real brokers do not know."""
        self.version = 0
        self.changing: Callable[[UserChange], None] = lambda change: None
        """Called before the operator changes a user."""

    def users(self) -> dict[str, User]:
        return dict(self._users)

    def put(self, name: str, user: User) -> None:
        """Creates or changes a user, as another client would."""
        self.version += 1
        self._users[name] = user
        if user == User():
            del self._users[name]

    def change(self, changes: Iterable[UserChange]) -> Mapping[str, ChangeError]:
        errors = {}
        for one in changes:
            if one.name in self.refused:
                errors[one.name] = self.refused[one.name]
                continue
            self.changing(one)
            found = self._users.get(one.name, User())
            if one.credentials is not None:
                salts = {each.mechanism: each.salt for each in one.credentials}
                found = dataclasses.replace(found, credentials=salts)
                self.passwords[one.name] = {each.password for each in one.credentials}
            if one.acls is not None:
                found = dataclasses.replace(found, acls=one.acls)
            if one.quotas is not None:
                found = dataclasses.replace(found, quotas=dict(one.quotas))
            if one.managed_by is not None or one == remove(one.name):
                found = dataclasses.replace(found, managed_by=one.managed_by or "")
            if one.groups is not None or one == remove(one.name):
                found = dataclasses.replace(found, groups=one.groups or frozenset())
            self.put(one.name, found)
        return errors
