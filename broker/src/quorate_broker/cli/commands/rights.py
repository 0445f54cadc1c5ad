"""`quorate whoami` and `quorate users describe`: a client's groups and effective rights."""

from __future__ import annotations

from argparse import Namespace
from urllib.parse import urlencode

from quorate_broker.cli import output
from quorate_broker.cli.commands import users
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import Json

_SOURCES = {"provider": "from the identity provider", "stored": "stored in the cluster"}


def show_own(session: Session, chosen: Namespace) -> None:
    found = session.admin.identity()
    first = f"The Admin API knows you as {found['principal']}, from {found['host']}."
    output.show(chosen, found, [first, *_describe(found)])


def describe(session: Session, chosen: Namespace) -> None:
    principal = users.read_principal(chosen.name)
    claimed = users.read_groups(chosen.member_of)
    asked = {"principal": principal, "host": chosen.host or "", "member_of": claimed}
    found = session.admin.call("GET", f"/v1/security/rights?{urlencode(asked, doseq=True)}")
    kind, _, name = principal.partition(":")
    known = users.fetch_all(session)
    if kind == "Group":
        found["members"] = [one for one in known if name in known[one].get("groups", ())]
        first = f"{principal} has these stored members: {', '.join(found['members']) or 'none'}."
        output.show(chosen, found, [first, *_describe_rights(found)])
        return
    found["has_password"] = bool(known.get(name, {}).get("credentials"))
    first = f"{principal} has {'a' if found['has_password'] else 'no'} password."
    lines = [first + users.explain_absence(name, known), *_describe(found)]
    hint = [] if claimed else ["Add the groups of the user's token with --member-of."]
    output.show(chosen, found, [*lines, *hint])


def _describe(found: Json) -> list[str]:
    groups = [f"{one['name']} ({_SOURCES[one['source']]})" for one in found["groups"]]
    groups += ["unknown (from the identity provider)"] * found["groups_unknown"]
    return [f"Groups: {', '.join(groups) or 'none'}.", *_describe_rights(found)]


def _describe_rights(found: Json) -> list[str]:
    def spell(constant: str) -> str:
        return constant.lower().replace("_", "-")

    rows = [
        {
            "resource": spell(right["resource_type"]),
            "name": right["resource_name"],
            "pattern": "prefix" if right["pattern_type"] == "PREFIXED" else "literal",
            "allowed": "all" if right["allows_all"] else [*map(spell, right["allowed"])] or None,
            "denied": "all" if right["denies_all"] else [*map(spell, right["denied"])] or None,
            "through": right["principals"],
        }
        for right in found["rights"]
    ]
    return [*output.table(rows), *found["notes"]]
