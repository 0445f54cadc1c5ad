"""Builds grants, which list the requests that the Rust extension may serve on one connection.

In Python, `kafka.produce.produce` and `kafka.fetch.fetch` check permissions, quotas and topic
settings for every request. A grant contains the results of these checks, so that the extension (the
native data path) can serve requests without calling Python. A grant covers only checks that are
simple comparisons. Python handles the requests that need any other check. Next:
`net.clients.connection_loan`, which revokes a grant when it is out of date.
"""

from __future__ import annotations

import uuid
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from quorate_broker.core.groups.commands import OffsetCommit
from quorate_broker.core.log.lending import Cursor
from quorate_broker.core.metadata.image import Topic
from quorate_broker.core.metadata.topics.append_rules import AppendRules
from quorate_broker.core.partition import admission
from quorate_broker.core.partition.transaction_table import AbortedTransaction
from quorate_broker.core.quotas.allowances import ClientQuota
from quorate_broker.core.quotas.quotas import (
    CONSUMER_BYTE_RATE,
    PRODUCER_BYTE_RATE,
    REQUEST_PERCENTAGE,
)
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.messages.offset_commit import OffsetCommitRequest
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.groups import offset_commit
from quorate_broker.interfaces.kafka.produce.record_check import describe_client
from quorate_broker.shared.config.settings import RACK_AWARE

if TYPE_CHECKING:
    from quorate_native import GroupOffsets, SchemaCheck

FAST_DISK_BYTES_PER_S = 400_000_000
"""A disk that reads more slowly than this counts as slow. When a second consumer reads the same
records from a slow disk, the extension keeps them in the page cache for later consumers."""

ClientQuotas = tuple[ClientQuota | None, ClientQuota | None]
"""A client's byte rate quota and its request time quota."""


class WritableTopic(NamedTuple):
    """A topic that the client may write to."""

    name: str
    id: bytes
    codec: int | None
    """The codec that the topic's `compression.type` requires, or None if it accepts any codec."""
    rules: AppendRules
    may_recompress: bool = False
    """Whether the extension may convert a batch to `codec`. It knows only the default levels."""
    check: SchemaCheck | None = None
    """The schemas that the records must fit. Python changes them without revoking the grant."""


class ReadableTopic(NamedTuple):
    """A topic that the client may read."""

    name: str
    id: bytes


class SessionPartition(NamedTuple):
    """One partition of a fetch session, with the consumer's latest fetch parameters."""

    topic: int
    """The topic's index in the grant."""
    partition: int
    leader_epoch: int
    offset: int
    max_bytes: int
    high_watermark: int
    """The high watermark that was last sent to the consumer."""
    start_offset: int
    """The log start offset that was last sent to the consumer."""


class Session(NamedTuple):
    """A fetch session (KIP-227)."""

    id: int
    epoch: int
    """The epoch that the next request must have."""
    partitions: list[SessionPartition]


class Grant(NamedTuple):
    """Describes the Produce requests that the native extension may accept on one connection."""

    client_id: str | None
    topics: list[WritableTopic]
    transactional_id: str | None = None
    client: str = ""
    """Describes the client in the examples of records that fail a `check`."""


class ReadGrant(NamedTuple):
    """Describes the Fetch requests that the native extension may answer on one connection."""

    topics: list[ReadableTopic]
    max_bytes: int
    ignores_racks: bool
    fast_disk_bytes_per_s: int | None
    """The value of `FAST_DISK_BYTES_PER_S`, or None if direct I/O is disabled."""
    has_write_caching: bool
    """Whether a truncation may remove records that the consumer has read. The extension then avoids
    `sendfile`, because the truncation would also change the bytes that the socket still holds."""


class Source(NamedTuple):
    """The state of one partition that the consumer reads from this leader or follower."""

    topic: int
    """The topic's index in the grant."""
    partition: int
    leader_epoch: int
    start_offset: int
    high_watermark: int
    stable_offset: int
    aborted_since: int
    aborted: list[AbortedTransaction] | None
    """The aborted transactions that end at or after the offset `aborted_since`, or None if there
    are too many."""
    loan: int | None
    """The id of the log's current loan, or None if Python writes the log. A loan is a period in
    which the extension writes the log instead of Python. During a loan, the extension uses its own
    high watermark and last stable offset, which are newer than the values here."""
    cursor: Cursor | None


class Subscription(NamedTuple):
    """A `ReadGrant` together with the consumer's fetch offsets and fetch session."""

    topics: list[ReadableTopic]
    max_bytes: int
    rack: str | None
    """The rack that each request must name, or None if the broker ignores racks."""
    fast_disk_bytes_per_s: int | None
    has_write_caching: bool
    client_id: str | None
    version: int
    sources: list[Source]
    session: Session | None
    declines_sessions: bool
    """Whether the consumer asked for a fetch session while the session cache was full."""


class CommitGrant(NamedTuple):
    """The OffsetCommit requests that the extension may accept on one connection."""

    client_id: str | None
    version: int
    member: OffsetCommit
    """The group, member and generation that each request must name."""
    topics: list[ReadableTopic]


class Committer(NamedTuple):
    """A `CommitGrant`, together with the coordinator's lent log and the group's lent offsets."""

    client_id: str | None
    version: int
    member: OffsetCommit
    topics: list[ReadableTopic]
    loan: int
    offsets: GroupOffsets


def grant_writes(
    context: Context, call: Call, wanted: Iterable[uuid.UUID], transactional_id: str | None
) -> Grant:
    """Build the grant for the topics that the client may write to."""
    if transactional_id is not None and not _may_use(context, call, transactional_id):
        return Grant(call.client_id, [])
    topics = []
    for topic in _list_granted(context, call, Operation.WRITE, wanted):
        if not topic.is_writable:
            continue
        rules = context.batch_appender.rules_of(context.settings, topic)
        if rules.max_record_bytes is not None:  # only Python checks the size of each record
            continue
        check = context.batch_appender.lend_check(topic, rules)
        if rules.schemas is not None and check is None:
            continue
        codec = admission.required_codec(rules)
        is_default = admission.has_default_level(rules)
        topics.append(WritableTopic(topic.name, topic.id.bytes, codec, rules, is_default, check))
    return Grant(call.client_id, topics, transactional_id, describe_client(call))


def _may_use(context: Context, call: Call, transactional_id: str) -> bool:
    return context.authorizer.grants(
        call.client, Operation.WRITE, ResourceType.TRANSACTIONAL_ID, transactional_id
    )


def grant_reads(context: Context, call: Call, wanted: Iterable[uuid.UUID]) -> ReadGrant:
    """Build the grant for the topics that the client may read."""
    granted = list(_list_granted(context, call, Operation.READ, wanted))
    settings = context.settings
    topics = [ReadableTopic(topic.name, topic.id.bytes) for topic in granted]
    ignores_racks = settings.replica_selector_class != RACK_AWARE
    max_bytes = settings.fetch_max_bytes
    byte_rate, _ = find_quotas(context, call, is_producer=False)
    if byte_rate is not None:  # as `net.clients.throttling` does
        max_bytes = int(min(max_bytes, max(1, byte_rate.burst)))
    fast = FAST_DISK_BYTES_PER_S if settings.log_direct_io_enable else None
    has_caching = any(topic.effective_config(settings).write_caching for topic in granted)
    return ReadGrant(topics, max_bytes, ignores_racks, fast, has_caching)


def grant_commits(
    context: Context, call: Call, request: OffsetCommitRequest, wanted: Iterable[uuid.UUID]
) -> CommitGrant:
    """Build the grant for the topics whose offsets the sender of `request` may commit."""
    if not context.authorizer.grants(
        call.client, Operation.READ, ResourceType.GROUP, request.group_id
    ):
        wanted = ()
    granted = _list_granted(context, call, Operation.READ, wanted)
    topics = [ReadableTopic(topic.name, topic.id.bytes) for topic in granted]
    member = offset_commit.make_command(call, request)
    return CommitGrant(call.client_id, call.version, member, topics)


def find_quotas(context: Context, call: Call, is_producer: bool) -> ClientQuotas:
    """Returns the byte rate quota and the request time quota that apply to the client."""
    client = (call.client.principal.name, call.client_id or "")
    find = context.quota_manager.find_client_quota
    rate = PRODUCER_BYTE_RATE if is_producer else CONSUMER_BYTE_RATE
    return find(rate, *client), find(REQUEST_PERCENTAGE, *client)


def _list_granted(
    context: Context, call: Call, operation: Operation, wanted: Iterable[uuid.UUID]
) -> Iterator[Topic]:
    for topic_id in wanted:
        topic = context.image.topics_by_id.get(topic_id)
        if topic is None or topic.internal:
            continue
        # With `authorizer.log.only`, the method `authorizer.allows` returns True even if the client
        # lacks the permission. `authorizer.grants` returns False in that case, so Python handles
        # the client's requests and logs each denial.
        if context.authorizer.grants(call.client, operation, ResourceType.TOPIC, topic.name):
            yield topic
