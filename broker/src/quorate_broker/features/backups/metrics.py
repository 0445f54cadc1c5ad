"""The metrics of backups."""

from __future__ import annotations

from collections.abc import Iterator

from prometheus_client.core import Metric

from quorate_broker.features.backups.shapes import BackupReport
from quorate_broker.interfaces.admin.metrics.metrics import gauge


def collect(report: BackupReport) -> Iterator[Metric]:
    doc = "Time of the cluster's newest complete backup, or 0 if none is known"
    yield gauge("quorate_backup_last_success_timestamp_seconds", doc, report.timestamp_seconds)
    doc = "Age of the cluster's newest complete backup, or +Inf if none is known"
    yield gauge("quorate_backup_age_seconds", doc, report.age_seconds)
