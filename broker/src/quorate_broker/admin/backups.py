"""Starts backups, and reports the progress of backups and of a restore.

The client chooses the name of a backup, so it can repeat its request after a lost response.
Read next: `node.backups.service`.
"""

from __future__ import annotations

from typing import Literal, Protocol, TypedDict

from starlette.requests import Request

from quorate_broker.admin import requests
from quorate_broker.admin.openapi import Endpoint, Query


class Backup(TypedDict):
    """`cut_at` is the moment that the backup restores. `error` is the reason for a failure, or for
    a delay of a running backup. `uploaded_bytes` excludes the records of earlier backups."""

    name: str
    state: Literal["running", "completed", "failed"]
    error: str
    cluster_id: str
    started_at: str
    cut_at: str | None
    completed_at: str | None
    topics: int
    partitions: int
    size_bytes: int
    uploaded_bytes: int


class Restore(TypedDict):
    """The restore of one broker's replicas. While `error` is not empty, the broker keeps trying."""

    state: Literal["none", "preparing", "downloading", "waiting", "completed"]
    backup: str
    cut_at: str | None
    total_bytes: int
    restored_bytes: int
    error: str


def no_restore() -> Restore:
    return Restore(state="none", backup="", cut_at=None, total_bytes=0, restored_bytes=0, error="")


class Backups(Protocol):
    """The backups of the cluster. Both methods raise KafkaError."""

    async def start(self, name: str, is_full: bool) -> Backup:
        """Start a backup, unless a backup with this name is running or completed."""
        ...

    async def describe(self, name: str) -> Backup: ...


class View(Protocol):
    """What these routes need from the broker."""

    restore: Restore

    def require_backups(self) -> Backups:
        """Return the backups. Raises KafkaError if the broker has no store, or is not ready."""
        ...


def routes(view: View) -> list[Endpoint]:
    async def start_backup(request: Request) -> Backup:
        is_full = requests.flag(request, "full", False)
        return await view.require_backups().start(request.path_params["name"], is_full)

    async def describe_backup(request: Request) -> Backup:
        return await view.require_backups().describe(request.path_params["name"])

    async def describe_restore(request: Request) -> Restore:
        return view.restore

    return [
        Endpoint(
            "PUT /v1/backups/{name}",
            start_backup,
            "Start a backup",
            query=[Query("full", bool, "Upload all records, and reuse no earlier backup.")],
            status=202,
        ),
        Endpoint("GET /v1/backups/{name}", describe_backup, "Get the state of a backup"),
        Endpoint("GET /v1/restore", describe_restore, "Get the progress of this broker's restore"),
    ]
