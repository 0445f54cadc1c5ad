"""Converts users to and from the JSON of the Admin API (`/v1/users`).

This module does no I/O. Read next: `admin.py`, which sends the requests.
"""

from __future__ import annotations

import base64

from quorate_operator.clients import scram
from quorate_operator.facts import Acl, Credential, Json, Salt, User, UserChange


def read_users(found: list[Json]) -> dict[str, User]:
    """Parses the users of a response, by name.

    Raises KeyError, TypeError and ValueError if the response is invalid.
    """
    return {str(one["name"]): _read_user(one) for one in found}


def _read_user(found: Json) -> User:
    return User(
        credentials={str(one["algorithm"]): _read_salt(one) for one in found["credentials"]},
        acls=frozenset(map(_read_acl, found["acls"])),
        quotas={str(name): float(value) for name, value in found["quotas"].items()},
        managed_by=str(found.get("managed_by", "")),
        groups=frozenset(map(str, found.get("groups", ()))),
    )


def _read_salt(found: Json) -> Salt:
    return Salt(base64.b64decode(found["salt"]), int(found["iterations"]))


def _read_acl(found: Json) -> Acl:
    return Acl(
        resource=str(found["resource_type"]),
        name=str(found["resource_name"]),
        pattern=str(found["pattern_type"]),
        operation=str(found["operation"]),
        host=str(found["host"]),
        permission=str(found["permission"]),
    )


def write_change(change: UserChange) -> Json:
    """Returns one element of `users` in the body of a POST. This takes a few milliseconds if the
    change has a password."""
    found: Json = {"name": change.name}
    if change.credentials is not None:
        found["credentials"] = list(map(_write_verifier, change.credentials))
    if change.acls is not None:
        found["acls"] = list(map(_write_acl, sorted(change.acls)))
    if change.quotas is not None:
        found["quotas"] = dict(change.quotas)
    if change.managed_by is not None:
        found["managed_by"] = change.managed_by
    if change.groups is not None:
        found["groups"] = sorted(change.groups)
    return found


def _write_acl(acl: Acl) -> Json:
    return {
        "resource_type": acl.resource,
        "resource_name": acl.name,
        "pattern_type": acl.pattern,
        "operation": acl.operation,
        "host": acl.host,
        "permission": acl.permission,
    }


def _write_verifier(one: Credential) -> Json:
    keys = {"salt": one.salt.salt, **scram.derive_keys(one)._asdict()}
    encoded = {name: base64.b64encode(value).decode() for name, value in keys.items()}
    return {"algorithm": one.mechanism, "iterations": one.salt.iterations, **encoded}
