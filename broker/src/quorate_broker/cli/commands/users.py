"""`quorate users`. The Admin API sets the credentials of both SCRAM mechanisms in one step.

A password is never an argument, because other users of the machine can see arguments.
"""

from __future__ import annotations

from argparse import Namespace
from urllib.parse import quote

from quorate_broker.cli import output
from quorate_broker.cli.connection import target
from quorate_broker.cli.connection.session import Session
from quorate_broker.cli.output import CommandError

PATH = "/v1/security/users"


def list_all(session: Session, chosen: Namespace) -> None:
    rows = [{"name": name} for name in sorted(session.admin.call("GET", PATH))]
    output.show(
        chosen,
        rows,
        output.table(rows, "No users found. Create one with `quorate users create NAME`."),
    )


def create(session: Session, chosen: Namespace) -> None:
    session.admin.call("POST", PATH, {"username": chosen.name, "password": _new_password(chosen)})
    text = f"Created user {chosen.name}. Grant permissions with `quorate acls create`."
    output.show(chosen, {"name": chosen.name}, [text])


def set_password(session: Session, chosen: Namespace) -> None:
    session.admin.call("PUT", _find(session, chosen.name), {"password": _new_password(chosen)})
    output.show(chosen, {"name": chosen.name}, [f"Changed the password of user {chosen.name}."])


def delete(session: Session, chosen: Namespace) -> None:
    path = _find(session, chosen.name)
    output.confirm(chosen, f"Delete user {chosen.name} and close the user's connections?")
    session.admin.call("DELETE", path)
    output.show(chosen, {"name": chosen.name, "deleted": True}, [f"Deleted user {chosen.name}."])


def list_groups(session: Session, chosen: Namespace) -> None:
    users = session.admin.call("GET", "/v1/users")
    pairs = sorted((group, one["name"]) for one in users for group in one.get("groups", ()))
    rows = [{"group": group, "user": user} for group, user in pairs]
    empty = "No user has a stored group. Set a user's groups with `quorate users set-groups`."
    output.show(chosen, rows, output.table(rows, empty))


def set_groups(session: Session, chosen: Namespace) -> None:
    if bool(chosen.member_of) == chosen.none:
        raise CommandError("name all groups of the user with --member-of, or use --none")
    change = {"name": chosen.name, "groups": sorted({*chosen.member_of})}
    if errors := session.admin.call("POST", "/v1/users", {"users": [change]})["errors"]:
        raise CommandError(f"cannot set the groups of {chosen.name}: {errors[0]['message']}")
    groups = ", ".join(change["groups"]) or "none"
    output.show(chosen, change, [f"Groups of user {chosen.name}: {groups}."])


def _find(session: Session, name: str) -> str:
    """Return the Admin API path of an existing user."""
    if name not in session.admin.call("GET", PATH):
        raise CommandError(f"there is no user {name!r}; `quorate users` lists the users")
    return f"{PATH}/{quote(name, safe='')}"


def _new_password(chosen: Namespace) -> str:
    if chosen.new_password_file:
        return target.read_secret(chosen.new_password_file)
    password = target.prompt(f"New password of {chosen.name}: ")
    if not password:
        raise CommandError("give the password with --new-password-file (- is standard input)")
    if password != target.prompt("Repeat the password: "):
        raise CommandError("the passwords differ, so nothing was changed")
    return password
