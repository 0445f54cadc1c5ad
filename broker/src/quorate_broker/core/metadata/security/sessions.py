"""The sessions of users who have signed in to the dashboard with OpenID Connect.

Sessions are part of the metadata, so every broker accepts a session, and a sign-out ends it on
every broker. Both commands may be retried. Read next: `features.dashboard.sign_on`.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate_broker.core.metadata import commands, records

MAX_SESSIONS = 1_000
MAX_SESSIONS_PER_USER = 20

Sessions = Mapping[bytes, records.Session]


def change(present: Sessions, command: commands.SessionCommand) -> list[records.MetadataRecord]:
    """A new session also removes the expired ones and, at a limit, the oldest one."""
    if isinstance(command, commands.EndSession):
        return [records.SessionsChanged((command.digest,))] if command.digest in present else []
    new = command.session
    if new.digest in present:
        return []
    live = [one for one in present.values() if one.expires_ms > command.now_ms]
    ended = [one for one in present.values() if one.expires_ms <= command.now_ms]
    own = [one for one in live if one.user == new.user]
    if len(own) >= MAX_SESSIONS_PER_USER:
        ended.append(own[0])
    elif len(live) >= MAX_SESSIONS:
        ended.append(live[0])
    return [records.SessionsChanged(tuple(one.digest for one in ended), new)]


def end_all(present: Sessions, user: str) -> list[records.MetadataRecord]:
    ended = tuple(one.digest for one in present.values() if one.user == user)
    return [records.SessionsChanged(ended)] if ended else []


def apply(present: Sessions, record: records.SessionsChanged) -> Sessions:
    after = dict(present)
    for digest in record.ended:
        after.pop(digest, None)
    if record.opened is not None:
        after[record.opened.digest] = record.opened
    return after
