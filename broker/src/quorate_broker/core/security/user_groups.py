"""Groups of users, which ACLs name as `Group:payments`. They are unrelated to consumer groups.

A client belongs to the groups that its token names, and to those that the cluster stores for its
user. An ACL can deny something to a group, so a list of groups is never shortened: a list that is
invalid or incomplete is refused as a whole. Read next: `acl_index`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

PREFIX = "Group:"
MAX_GROUPS = 256
"""The maximum number of groups in one token, and of the stored groups of one user."""
MAX_NAME = 256


def find_problem(groups: Collection[object]) -> str:
    """Why these cannot be the groups of a user; empty if they can."""
    if len(groups) > MAX_GROUPS:
        return f"a user can have at most {MAX_GROUPS} groups, not {len(groups)}"
    for name in groups:
        if not isinstance(name, str) or not 1 <= len(name) <= MAX_NAME or not name.isprintable():
            shown = repr(name)[:MAX_NAME]
            return f"a group's name must have 1 to {MAX_NAME} printable characters, unlike {shown}"
        if name == "*" or name.startswith(PREFIX):
            return f"a group's name cannot be * or begin with {PREFIX!r}, as {name!r} does"
    return ""


def find_claim(claims: Mapping[str, Any], name: str) -> Any:
    """Return the claim of this name, or else the one at a path such as `realm_access.roles`."""
    if name in claims:
        return claims[name]
    found: Any = claims
    for part in name.split("."):
        found = found.get(part) if isinstance(found, Mapping) else None
    return found


def read_claim(claims: Mapping[str, Any], name: str) -> frozenset[str]:
    """Return the groups in a claim, which has one name or a list. Raises ValueError."""
    value = find_claim(claims, name)
    if value is None:
        # Microsoft Entra ID replaces a long list with a reference (OpenID Connect Core, 5.6.2).
        elsewhere = claims.get("_claim_names")
        if (isinstance(elsewhere, dict) and name in elsewhere) or claims.get(f"has{name}"):
            raise ValueError("the issuer has left out the groups, so make it send fewer of them")
        return frozenset()
    names = value if isinstance(value, list) else [value]
    if problem := find_problem(names):
        raise ValueError(problem)
    return frozenset(names)
