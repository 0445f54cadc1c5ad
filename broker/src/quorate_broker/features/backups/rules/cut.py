"""The rules of the *cut*: the end offsets at which all partitions form one consistent state.

The leaders of the partitions cannot be stopped at the same instant, so the order of `STEPS` makes
the cut consistent. Each step must have succeeded on all leaders before the next step begins. If a
step fails, the backup discards this attempt and starts a new attempt. This module performs no I/O.
Read next: `extents`, and `backups.service.attempt`, which runs the steps.
"""

from __future__ import annotations

import enum
import uuid
from typing import NamedTuple

import msgspec

from quorate_broker.core.metadata.image import Image
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC as SCHEMAS_TOPIC
from quorate_broker.core.transactions.records import TOPIC as TRANSACTIONS_TOPIC
from quorate_broker.features.backups.rules.formats import BackupError

OFFSETS_TOPIC = "__consumer_offsets"

PartitionId = tuple[uuid.UUID, int]


class Action(enum.StrEnum):
    """What the leader of a partition does in one step."""

    PIN = "pin"
    """Suspend retention and compaction, and remember the log start offset and the term."""
    HOLD = "hold"
    """Delay new commits of transactions."""
    DRAIN = "drain"
    """Wait until all markers of the committed transactions are written."""
    MARK = "mark"
    """Report the high watermark, after the records below it are committed."""
    RELEASE = "release"
    """Let commits continue, and confirm that no transaction was committed since HOLD."""


class Subject(enum.Flag):
    """The kinds of partitions."""

    TRANSACTIONS = enum.auto()
    GROUPS = enum.auto()
    RECORDS = enum.auto()
    SCHEMAS = enum.auto()
    ALL = TRANSACTIONS | GROUPS | RECORDS | SCHEMAS


class Step(NamedTuple):
    action: Action
    subject: Subject


STEPS = (
    # The PIN step also verifies that all leaders respond, before HOLD delays any client.
    Step(Action.PIN, Subject.ALL),
    # After these two steps, each transaction has all its commit markers or none.
    Step(Action.HOLD, Subject.TRANSACTIONS),
    Step(Action.DRAIN, Subject.TRANSACTIONS),
    # Committed offsets refer to records, and records refer to schemas. A record or schema always
    # exists before the reference to it. The referenced partitions are therefore marked later, so
    # that the backup includes everything that is referenced.
    Step(Action.MARK, Subject.GROUPS),
    Step(Action.MARK, Subject.RECORDS),
    Step(Action.MARK, Subject.SCHEMAS),
    Step(Action.RELEASE, Subject.TRANSACTIONS),
)

_SUBJECTS = {
    TRANSACTIONS_TOPIC: Subject.TRANSACTIONS,
    OFFSETS_TOPIC: Subject.GROUPS,
    SCHEMAS_TOPIC: Subject.SCHEMAS,
}


class Mark(msgspec.Struct, frozen=True):
    """The offsets of one partition that belong to the backup."""

    partition: PartitionId
    start_offset: int
    end_offset: int
    leader_epoch: int
    is_compacted: bool
    local_start_offset: int = 0
    sequence_resets: int = 0
    reset_offset: int = 0


def subjects(image: Image) -> dict[PartitionId, Subject]:
    """Return all partitions of the cluster, each with its kind."""
    return {
        (topic.id, info.index): _SUBJECTS.get(topic.name, Subject.RECORDS)
        for topic in image.topics.values()
        for info in topic.partitions
    }


def check_partitions(covered: dict[PartitionId, Subject], image: Image) -> None:
    """Raise BackupError unless the steps have covered exactly the partitions in `image`.

    `image` must include all metadata changes that were committed before the last step.
    """
    if covered != subjects(image):
        raise BackupError("partitions were created or deleted during the attempt")
