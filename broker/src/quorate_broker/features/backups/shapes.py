"""What a broker reports about backups and restores. `routes` and `metrics` serve it."""

from __future__ import annotations

from typing import Literal, NamedTuple, TypedDict


class Backup(TypedDict):
    """`cut_at` is the moment that the backup restores. `error` is the reason for a failure, or for
    a delay of a running backup. `uploaded_bytes` excludes the records of earlier backups. An
    incomplete backup counts as failed, but is in the store, and `missing` says what it lacks."""

    cluster_name: str
    verified: bool
    missing: str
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


class DeletedBackup(TypedDict):
    """The unknown objects belong to no backup, and are still kept."""

    removed_objects: int
    removed_bytes: int
    warning: str
    unknown_objects: int
    unknown_bytes: int


class Candidate(TypedDict):
    backup: str
    cluster_id: str
    cluster_name: str
    cut_at: str
    topics: int
    size_bytes: int


class Difference(TypedDict):
    """`kind` is the key of a kind of state in the reference "What a copy contains"."""

    kind: str
    text: str


class Plan(TypedDict):
    """How the new cluster differs from the old one, and what keeps the restore from going on."""

    differences: list[Difference]
    blockers: list[str]


class Restore(TypedDict):
    """The restore of one broker's replicas. While `error` is not empty, the broker keeps trying.
    With a `reason`, an administrator has to choose one of the `candidates`."""

    state: Literal["none", "preparing", "downloading", "waiting", "completed"]
    backup: str
    cut_at: str | None
    total_bytes: int
    restored_bytes: int
    error: str
    warning: str
    reason: Literal["", "ambiguous", "stale"]
    candidates: list[Candidate]
    plan: Plan


class Expiring(TypedDict):
    topic: str
    records: int
    bytes: int


class RetentionHold(TypedDict):
    retention_held_until: str | None
    expiring: list[Expiring]


class RestoreStatus(Restore, RetentionHold):
    """The restore of one broker's replicas. `expiring` is what retention will delete at the end of
    its hold, in the partitions that this broker leads."""


class _StartFields(TypedDict, total=False):
    missing: str


class TopicRestore(_StartFields):
    """The restore of one topic. It is completed when all partitions have leaders. While `error` is
    not empty, the brokers keep trying. The bytes are those of all replicas. The response that
    starts the restore has `missing`, which says what an incomplete backup lacks of the topic."""

    name: str
    state: Literal["running", "completed"]
    error: str
    backup: str
    cut_at: str
    total_bytes: int
    restored_bytes: int
    retention_held_until: str
    expiring_records: int


def no_restore() -> Restore:
    return Restore(
        state="none",
        backup="",
        cut_at=None,
        total_bytes=0,
        restored_bytes=0,
        error="",
        warning="",
        reason="",
        candidates=[],
        plan=Plan(differences=[], blockers=[]),
    )


class BackupReport(NamedTuple):
    """The cluster's newest complete backup. Without one, the time is 0 and the age is infinite."""

    timestamp_seconds: float
    age_seconds: float
