"""Tracks the client connections that the native extension serves instead of Python.

Such a connection is *lent* to the extension until Python revokes the *loan* or the extension
returns the connection. A log can be lent too, which means that the extension appends to it.

When a consumer's connection is lent, the extension gets a copy of each partition's state. If
that state changes, this module revokes the loan in the same event loop iteration. The state
consists of the leader, the start offsets, the removed segments and the current loan of the log. If
the log is not lent, the state also includes the high watermark and the last stable offset. A leader
also revokes the loan when a follower in the consumer's rack becomes able to serve it.
`leaving_partitions` has the exception for a leadership transfer.
Next: `net.clients.connection_loan`, `kafka.grants`.
"""

from __future__ import annotations

import asyncio
import uuid
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

from quorate_broker.core.partition.loan_spec import LeaderHint
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.quotas.allowances import Allowance
from quorate_broker.core.wire.messages import fetch, produce
from quorate_broker.interfaces.kafka import grants
from quorate_broker.interfaces.kafka.context import is_remote
from quorate_broker.interfaces.kafka.current_leaders import CurrentLeaders
from quorate_broker.interfaces.kafka.fetch import fetch_sessions, replica_selection
from quorate_broker.interfaces.net.clients.connection_loan import (
    MAX_PARTITIONS,
    ConnectionLoan,
    Offsets,
)
from quorate_broker.interfaces.net.file_budget import FileBudget
from quorate_broker.interfaces.net.lent_sockets import LentSockets
from quorate_broker.runtime.context import NodeContext
from quorate_broker.runtime.data_path.leaving_partitions import LeavingPartitions
from quorate_broker.runtime.data_path.offset_lending import OffsetLending
from quorate_broker.runtime.data_path.python_requests import TRAFFIC, Reason, find_reason
from quorate_broker.shared import native
from quorate_broker.shared.loop_load import Traffic
from quorate_broker.shared.tcp.tls import TlsConnection

if TYPE_CHECKING:
    from quorate_native import Session

MAX_ABORTED = 1_000
"""If a `read_committed` consumer has more than `MAX_ABORTED` aborted transactions ahead of it in
one partition, Python serves that consumer instead of the native extension."""


@dataclass(slots=True)
class _State:
    """The part of a partition's state whose change revokes the loans of its consumers."""

    is_leader: bool
    term: int
    start_offset: int
    local_start_offset: int
    removed_segments: int
    """The extension has its own descriptors, which keep the records of a deleted file readable."""
    end: int | tuple[int, int]
    """The id of the log's loan, or else the high watermark and the last stable offset."""


class _Consumer(NamedTuple):
    subscription: grants.Subscription
    partitions: list[Partition]
    files: int
    """The number of segment files that the extension opens for this consumer."""


class ClientLending:
    """The lent client connections of a broker. Implements
    `net.clients.connection_loan.ClientLending`."""

    def __init__(
        self,
        context: NodeContext,
        sockets: LentSockets,
        files: FileBudget,
        has_loans: Callable[[], bool],
        on_lent: Callable[[], None],
    ) -> None:
        self.sockets = sockets
        self.python_requests: Counter[tuple[int, Reason]] = Counter()
        """The number of requests that Python has served, by API key and reason."""
        self._context = context
        self._files = files
        self._has_loans = has_loans
        self._on_lent = on_lent
        self._lent: dict[ConnectionLoan, None] = {}
        self._consumers: dict[ConnectionLoan, _Consumer] = {}
        self._committers: dict[ConnectionLoan, tuple[OffsetLending, str]] = {}
        """The coordinator and the group id of each member's connection."""
        self._readers: dict[Partition, dict[ConnectionLoan, _State]] = {}
        """The lent consumer connections of each partition, with the partition's state at the start
        of each loan."""
        self.leaving = LeavingPartitions(context, self.review_partition)

    def __len__(self) -> int:
        return len(self._lent)

    @property
    def has_loans(self) -> bool:
        return self._has_loans()

    def lend_offsets(
        self,
        loan: ConnectionLoan,
        grant: grants.CommitGrant,
        partitions: Iterable[tuple[uuid.UUID, int]],
    ) -> grants.Committer | None:
        lending = OffsetLending.of(self._context.groups.find_host(grant.member.group_id))
        if lending is None or (committer := lending.add(loan, grant, partitions)) is None:
            return None
        self._committers[loan] = lending, grant.member.group_id
        return committer

    def lend_quotas(self, loan: ConnectionLoan) -> list[Allowance | None]:
        quotas = self._context.quota_manager
        now_ms = self._context.clock.monotonic_ms()
        create = native.extension.Allowance
        return [applied and quotas.lend(applied, create, now_ms) for applied in loan.quotas]

    def count_python_request(
        self, loan: ConnectionLoan, api_key: int, request: object, transport: asyncio.Transport
    ) -> Traffic | None:
        if not isinstance(request, produce.ProduceRequest | fetch.FetchRequest):
            reason = Reason.API
        elif isinstance(transport, TlsConnection) and not transport.is_native:
            reason = Reason.TLS
        else:
            lacks_files = not self._files.allows(1, is_busy=False)
            reason = find_reason(self._context, loan, request, lacks_files)
        self.python_requests[api_key, reason] += 1
        return TRAFFIC.get(reason)

    def add(self, loan: ConnectionLoan) -> None:
        self._lent[loan] = None
        if loan in self._consumers:
            self._files.record_opened(self._consumers[loan].files)
        self._on_lent()

    def remove(self, loan: ConnectionLoan, session: Session | None) -> None:
        if loan in self._committers:
            lending, group_id = self._committers.pop(loan)
            lending.remove(loan, group_id)
        self._lent.pop(loan, None)
        for applied in filter(None, loan.quotas):
            self._context.quota_manager.take_back(applied, self._context.clock.monotonic_ms())
        consumer = self._consumers.pop(loan, None)
        if consumer is None:
            return
        for partition in consumer.partitions:
            del self._readers[partition][loan]
            if not self._readers[partition]:
                del self._readers[partition]
        if session is not None:
            self._restore_session(consumer.subscription, session)
        if consumer.subscription.session is not None:
            self._context.fetch_sessions.release_unused(consumer.subscription.session.id)

    def review(self) -> None:
        """Takes back each connection whose permissions, quotas or topic settings have changed."""
        for loan in self._lent:
            loan.review()
        for loan, consumer in self._consumers.items():
            if consumer.subscription.rack and not all(
                self._keeps(loan, partition) for partition in consumer.partitions
            ):
                loan.revoke()

    def _keeps(self, loan: ConnectionLoan, partition: Partition) -> bool:
        rack = self._consumers[loan].subscription.rack or ""
        return replica_selection.keeps_consumer(self._context, loan.call, partition, rack)

    def review_partition(self, partition: Partition) -> None:
        """Takes back the connections of this partition's consumers if the partition's state has
        changed."""
        if (readers := self._readers.get(partition)) and not self.leaving.is_unchanged(partition):
            state = _read_state(partition)
            for loan, lent_state in readers.items():
                if lent_state != state or not self._keeps(loan, partition):
                    loan.revoke()
                    if not (partition.is_leader or self._keeps(loan, partition)):
                        loan.record_move()

    def find_leader(self, topic_id: uuid.UUID, index: int, socket_id: int) -> LeaderHint | None:
        """Returns a partition's leader, with the address that the client on `socket_id` must
        use."""
        loan = self.sockets.find_owner(socket_id)
        topic = self._context.image.topics_by_id.get(topic_id)
        if topic is None or not isinstance(loan, ConnectionLoan):
            return None
        leaders = CurrentLeaders(self._context, loan.call.listener)
        if (found := leaders.find(topic, index)) is None:
            return None
        ((broker, endpoint),) = leaders.endpoints()
        return LeaderHint(broker.node_id, found.epoch, endpoint.host, endpoint.port, broker.rack)

    def subscribe(
        self,
        loan: ConnectionLoan,
        grant: grants.ReadGrant,
        offsets: Offsets,
        request: fetch.FetchRequest,
    ) -> grants.Subscription | None:
        """Describes the consumer's partitions and fetch session for the extension. Returns None if
        Python has to answer `request`."""
        if self._context.fetch_sessions.count_partitions(request.session_id) > MAX_PARTITIONS:
            return None
        rack = replica_selection.rack_of(self._context, request)
        found = list(self._find_sources(loan, grant, offsets, rack))
        partitions = [one[0] for one in found]
        sources = [one[1] for one in found]
        loan.sources = {(one.topic, one.partition): one for one in sources}
        files = sum(source.cursor is not None for source in sources)
        if not sources or not self._files.allows(files, loan.is_busy):
            return None
        session = None
        is_first = request.session_epoch == fetch_sessions.FIRST_EPOCH
        if is_first:
            session = self._reserve_session(request, loan.call.version)
        elif request.session_epoch > 0:
            session = self._describe_session(request.session_id, grant)
            if session is None:
                return None
        client = (loan.call.client_id, loan.call.version)
        is_declined = is_first and session is None
        limits = grant.max_bytes, None if grant.ignores_racks else rack
        reads = grant.fast_disk_bytes_per_s, grant.has_write_caching
        subscription = grants.Subscription(
            grant.topics, *limits, *reads, *client, sources, session, is_declined
        )
        self._consumers[loan] = _Consumer(subscription, partitions, files)
        for partition, _, state in found:
            self._readers.setdefault(partition, {})[loan] = state
        return subscription

    def _find_sources(
        self, loan: ConnectionLoan, grant: grants.ReadGrant, offsets: Offsets, rack: str
    ) -> Iterator[tuple[Partition, grants.Source, _State]]:
        """The extension returns a request to Python if it names a partition without a source."""
        context = self._context
        numbers = {int.from_bytes(topic_id): at for at, (_, topic_id) in enumerate(grant.topics)}
        topic_ids = [uuid.UUID(bytes=topic_id) for _, topic_id in grant.topics]
        for (topic_id, index), offset in offsets.items():
            if (number := numbers.get(topic_id)) is None:
                continue
            partition = context.partition(topic_ids[number], index, refresh=False)
            if partition is None or not (rack or partition.is_leader):
                continue
            source = loan.sources.get((number, index))
            state = _read_state(partition)
            if source is None or not _is_current(source, state, offset):
                partition.refresh()
                source = None
                state = _read_state(partition)
            is_kept = replica_selection.keeps_consumer(context, loan.call, partition, rack)
            if is_kept and not is_remote(partition.state, offset):
                yield partition, source or _make_source(partition, number, index, offset), state

    def _reserve_session(self, request: fetch.FetchRequest, version: int) -> grants.Session | None:
        """Creates a fetch session without partitions. The extension adds the request's
        partitions."""
        slots = self._context.settings.max_incremental_fetch_session_cache_slots
        now_ms = self._context.clock.monotonic_ms()
        session_id = self._context.fetch_sessions.reserve(request, version, slots, now_ms)
        return grants.Session(session_id, fetch_sessions.FIRST_EPOCH, []) if session_id else None

    def _describe_session(self, session_id: int, grant: grants.ReadGrant) -> grants.Session | None:
        topics: dict[str | uuid.UUID, int] = {}
        for number, (name, topic_id) in enumerate(grant.topics):
            topics[name] = topics[uuid.UUID(bytes=topic_id)] = number
        epoch, partitions = self._context.fetch_sessions.describe(session_id) or (0, [])
        if not partitions or any(topic not in topics for (topic, _), *_ in partitions):
            return None
        members = []
        for (topic, index), partition, high_watermark, start_offset in partitions:
            wanted = (
                partition.current_leader_epoch,
                partition.fetch_offset,
                partition.partition_max_bytes,
            )
            members.append(
                grants.SessionPartition(topics[topic], index, *wanted, high_watermark, start_offset)
            )
        return grants.Session(session_id, epoch, members)

    def _restore_session(self, lent: grants.Subscription, session: Session) -> None:
        assert lent.session is not None, "only Python creates sessions"
        by_id = lent.version >= fetch_sessions.TOPIC_IDS_SINCE_VERSION
        topics = [uuid.UUID(bytes=topic_id) if by_id else name for name, topic_id in lent.topics]
        partitions: list[fetch_sessions.Described] = []
        for partition in session.partitions:
            wanted = fetch.FetchPartition(
                partition=partition.partition,
                current_leader_epoch=partition.leader_epoch,
                fetch_offset=partition.offset,
                partition_max_bytes=partition.max_bytes,
            )
            key = (topics[partition.topic], partition.partition)
            partitions.append((key, wanted, partition.high_watermark, partition.start_offset))
        epochs = (lent.session.epoch, session.epoch)
        now_ms = self._context.clock.monotonic_ms()
        self._context.fetch_sessions.restore(session.id, epochs, partitions, now_ms)


def _make_source(partition: Partition, topic: int, index: int, offset: int) -> grants.Source:
    loan = partition.state.loan
    high_watermark = partition.state.high_watermark
    has_more = loan is not None or offset < high_watermark
    aborted = partition.state.list_aborted_since(offset, MAX_ABORTED)
    return grants.Source(
        topic,
        index,
        partition.state.term,
        partition.state.start_offset,
        high_watermark,
        partition.state.last_stable_offset,
        offset,
        aborted,
        None if loan is None else loan.id,
        partition.log.find_cursor(offset) if has_more else None,
    )


def _is_current(source: grants.Source, state: _State, offset: int) -> bool:
    """Whether the consumer is still at the same place of the same lent segment."""
    if source.cursor is None or source.cursor.end is not None:
        return False
    known = source.loan, source.aborted_since, source.start_offset
    return known == (state.end, offset, state.start_offset)


def _read_state(partition: Partition) -> _State:
    state = partition.state
    loan = state.loan
    end = (state.high_watermark, state.last_stable_offset) if loan is None else loan.id
    starts = state.start_offset, state.local_start_offset
    return _State(partition.is_leader, state.term, *starts, partition.log.removed_segments, end)
