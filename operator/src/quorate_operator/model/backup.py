"""The `BrokerBackup` resource, which requests one backup of a cluster.

A backup contains all records and users, so only users with access to the cluster's namespace may
request one. The resource must therefore be in that namespace. It has no finalizer: deleting it
deletes nothing in the store. Read next: `plan/backups/requests.py`.
"""

from __future__ import annotations

from typing import Final

from pydantic import Field

from quorate_operator.model.backup_fields import Time
from quorate_operator.model.base import Model, rule
from quorate_operator.model.status import DeclaredStatus, Text


class LocalClusterRef(Model):
    """BrokerCluster to back up. It must be in the same namespace, and have an `objectStore`."""

    name: str = Field(
        max_length=40,
        pattern=r"^[a-z]([-a-z0-9]*[a-z0-9])?$",
        description="Name of the BrokerCluster.",
    )


class BrokerBackupSpec(Model):
    """Specification of the backup. Cannot be changed."""

    cluster_ref: LocalClusterRef
    full: bool = Field(
        default=False,
        description=(
            "Whether to upload all records, even those that an earlier backup has stored. Use this"
            " after a verification has found damage. Defaults to false."
        ),
    )
    verify: bool = Field(
        default=False,
        description=(
            "Whether the brokers read the backup back from the store before it counts as completed."
            " Defaults to false."
        ),
    )


SPEC_RULE: Final = rule(
    "self.spec == oldSelf.spec", "spec cannot be changed: create another BrokerBackup"
)


class BrokerBackupStatus(DeclaredStatus):
    """Most recently observed status of the backup."""

    backup_name: Text | None = Field(
        default=None,
        description="Name of the backup in the store, for `spec.bootstrap.recovery.backup`.",
    )
    cluster_id: Text | None = Field(default=None, description="ID of the cluster.")
    backup_time: Time | None = Field(
        default=None, description="Point in time of the backed-up data."
    )
    completion_time: Time | None = Field(
        default=None, description="Time at which the upload was complete."
    )
    topics: int | None = Field(default=None, description="Number of topics in the backup.")
    size_bytes: int | None = Field(default=None, description="Size of all records in the backup.")
    uploaded_bytes: int | None = Field(
        default=None,
        description="Bytes uploaded so far. Records from earlier backups are not uploaded again.",
    )
    verified: bool | None = Field(
        default=None, description="Set if the brokers have read the backup back from the store."
    )
    attempts: int | None = Field(
        default=None, description="Number of times that the backup was started. The limit is 3."
    )
