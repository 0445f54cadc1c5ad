"""Lends a client's connection to the native data path (the Rust extension).

While the connection is *lent*, the data path serves its requests instead of Python. The data path
gets a *grant* with the client's permissions and topic settings. A loan begins and ends as follows:

    producer: Python starts a Produce request -> Python starts no further request
              -> all requests in progress are answered -> the data path takes the connection
    consumer: Python decodes a Fetch request, and checks the permissions
              -> the data path takes the connection, and answers that request
    member:   the same with an OffsetCommit request, if the member commits often
    forward:  a producer sends a transaction request -> the earlier requests are answered
              -> Python serves that request -> the data path sends the response, and goes on
    return:   the data path cannot handle a frame, the grant is revoked, or the client is idle
              -> the data path answers its requests in progress
              -> Python gets the connection back, together with the unhandled bytes

Only one side, either Python or the data path, has requests in progress at any time, so responses
keep their order. `connection` handles all errors, limits and deadlines. Next: `kafka.grants`,
`lent_sockets`.
"""

from __future__ import annotations

import asyncio
import sys
import uuid
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, NamedTuple, Protocol

from quorate_broker.core.partition.backoff import Backoff
from quorate_broker.core.quotas.allowances import Allowance
from quorate_broker.core.raft.progress import NEVER_MS
from quorate_broker.core.wire.apis import ApiKey
from quorate_broker.core.wire.messages.fetch import FetchRequest
from quorate_broker.core.wire.messages.metadata import MetadataRequest
from quorate_broker.core.wire.messages.offset_commit import OffsetCommitRequest
from quorate_broker.core.wire.messages.offset_for_leader_epoch import OffsetForLeaderEpochRequest
from quorate_broker.core.wire.messages.produce import ProduceRequest
from quorate_broker.interfaces.kafka import grants
from quorate_broker.interfaces.kafka.context import Call, Context
from quorate_broker.interfaces.kafka.fetch.fetch_sessions import FIRST_EPOCH
from quorate_broker.interfaces.kafka.fetch.fetch_wait import count_partitions
from quorate_broker.interfaces.kafka.topics import lookup
from quorate_broker.interfaces.net.clients.frequent_commits import FrequentCommits
from quorate_broker.interfaces.net.clients.receive_buffer import ReceiveBuffer
from quorate_broker.interfaces.net.lent_sockets import LentSocket, LentSockets
from quorate_broker.shared.bounded_map import BoundedMap
from quorate_broker.shared.loop_load import Traffic
from quorate_broker.shared.tcp.writing import Buffer

if TYPE_CHECKING:
    from quorate_native import Returned, Session

LEAST_REQUESTS = 8
MOST_REQUESTS = 512
"""A client counts as busy after `LEAST_REQUESTS` requests. This threshold doubles after each short
loan, up to `MOST_REQUESTS`."""
MANY_PARTITIONS = 32
"""For a consumer of so many partitions, the threshold doubles only twice. A Fetch request in Python
then costs about as much as a loan, because both visit each partition."""
SHORT_LOAN_MS = 1_000
PAUSE_MS_PER_REQUEST = 5
"""After a short loan, lending pauses unless the client becomes busy. The pause lasts this long for
each request in the current threshold (see `LEAST_REQUESTS`)."""
REQUEST_BYTES = 32 << 10
"""A Produce request counts once for each batch, and once more for every `REQUEST_BYTES` of its
size. A Fetch request whose offsets have advanced also counts as several requests."""
MAX_REQUEST_BYTES = 8 << 20
"""The data path hands a larger request back, and the way there and back copies it four times."""
MAX_TOPICS = 1_024
MAX_PARTITIONS = 4_096
PARTITION_BYTES = 600
"""What a consumer's loan keeps of each partition. 500 consumers of 100 partitions took 28 MiB."""

Offsets = dict[tuple[int, int], int]
"""The fetch offset in a consumer's last request, by topic id and partition index. The id is an
integer, because hashing a UUID is slow."""
_Ranges = dict[tuple[int, int], range]


class ClientLimits(NamedTuple):
    """The limits of a lent connection. A request that exceeds a limit is returned to Python."""

    expires_ms: int
    """The monotonic time at which the client has to authenticate again."""
    max_frame_bytes: int
    byte_allowance: Allowance | None
    time_allowance: Allowance | None


class ClientLending(Protocol):
    """The data path of the broker; implemented by `runtime.data_path.client_lending`."""

    @property
    def sockets(self) -> LentSockets: ...

    @property
    def has_loans(self) -> bool:
        """Whether the data path currently appends to any log. If not, it would return a producer's
        connection immediately."""
        ...

    def subscribe(
        self, loan: ConnectionLoan, grant: grants.ReadGrant, offsets: Offsets, request: FetchRequest
    ) -> grants.Subscription | None:
        """Describe the consumer's partitions for the data path. Returns None if the data path
        cannot answer `request`."""
        ...

    def lend_offsets(
        self,
        loan: ConnectionLoan,
        grant: grants.CommitGrant,
        partitions: Iterable[tuple[uuid.UUID, int]],
    ) -> grants.Committer | None:
        """Lend a member's offsets. Returns None if the data path cannot answer its commits."""
        ...

    def lend_quotas(self, loan: ConnectionLoan) -> list[Allowance | None]:
        """Return one allowance for each element of `loan.quotas`.

        With an allowance, the data path throttles the client without asking Python. The
        allowances are valid until `remove` is called.
        """
        ...

    def count_python_request(
        self, loan: ConnectionLoan, api_key: int, request: object, transport: asyncio.Transport
    ) -> Traffic | None:
        """Count a request that Python serves. Call this after `ConnectionLoan.count`. Returns the
        kind of traffic, if the request's API alone does not tell it."""
        ...

    def add(self, loan: ConnectionLoan) -> None: ...

    def remove(self, loan: ConnectionLoan, session: Session | None) -> None:
        """Unregister a loan whose connection was returned, was closed, or could not be lent."""
        ...


class ConnectionLoan:
    """Decides when to lend one connection to the data path, and tracks the loan."""

    call: Call
    """The client id, principal, listener and API version of the last request that counted."""

    def __init__(
        self,
        context: Context,
        lending: ClientLending | None,
        on_return: Callable[[Returned], None],
        on_forward: Callable[[bytes], None],
    ) -> None:
        self._context = context
        self._lending = lending
        self._on_return = on_return
        self._on_forward = on_forward
        self._api_key = -1
        self._requests = 0
        """The weighted number of consecutive requests of the API `_api_key`."""
        self._needed = Backoff(LEAST_REQUESTS, MOST_REQUESTS)
        self._is_due = False
        self._lent_ms = self._moved_ms = self._paused_until_ms = NEVER_MS
        self._waited_ms = 0
        """How long a request had waited in the data path before it was returned unanswered."""
        self._topics: BoundedMap[uuid.UUID, None] = BoundedMap(MAX_TOPICS)
        self._offsets: Offsets = BoundedMap(MAX_PARTITIONS)
        self._readable: _Ranges = {}
        """The offsets that the last loan could read from its segment files."""
        self.sources: dict[tuple[int, int], grants.Source] = {}
        """The partitions of the last loan, by topic number and index. The next loan reuses them."""
        self._requests_before_return: int | None = None
        """The number of requests that the data path answered during the last loan, if that loan
        ended with an unhandled request. The next call of `count` resets it to None."""
        self.has_new_topic = False
        """Whether the last Produce request was this connection's first one for some topic."""
        self._declines_sessions = False
        self._transactional_id: str | None = None
        self._commits = FrequentCommits()
        self._commit: OffsetCommitRequest | None = None
        """The request with which a member's connection is lent."""
        self._grant: grants.Grant | grants.ReadGrant | grants.CommitGrant | None = None
        self.quotas: grants.ClientQuotas = (None, None)
        self.socket: LentSocket | None = None
        """The lent socket, or None while Python serves the connection."""
        self.owes_response = False
        """Whether the data path has forwarded a request, and waits for `respond`."""

    # -- while Python serves the connection

    def count(self, call: Call, request: object, size: int) -> bool:
        """Count a decoded request of `size` bytes. Returns True for a request that should be
        passed to `lend`."""
        if self._lending is None:
            return False
        answered = self._requests_before_return
        self._requests_before_return = None
        if type(request) is ProduceRequest:
            self._transactional_id = request.transactional_id
            known = len(self._topics)
            for data in request.topic_data:
                self._find_topic(data.name, data.topic_id)
            self.has_new_topic = len(self._topics) > known
            if self.has_new_topic:  # the last loan may have ended just to add this topic
                self._end_backoff()
            batches = sum(len(data.partition_data) for data in request.topic_data)
            self._add(ApiKey.PRODUCE, call, batches + size // REQUEST_BYTES)
        elif type(request) is FetchRequest and self._count_fetch(call, request, answered):
            return self._is_due
        elif type(request) is OffsetCommitRequest:
            now_ms = self._context.clock.monotonic_ms()
            if self._commits.count(request, self._context.image, now_ms):
                self._api_key = ApiKey.OFFSET_COMMIT
                self.call = call
                self._commit = request
                return True
        elif type(request) is OffsetForLeaderEpochRequest:
            self.record_move()
        elif type(request) is MetadataRequest:
            self._end_backoff()
            was_lent_producer = answered is not None and self._api_key == ApiKey.PRODUCE
            self._is_due |= was_lent_producer and self._may_lend_quiet()
        return False

    @property
    def estimated_bytes(self) -> int:
        """The memory of the consumer's partitions, which stays between two loans."""
        return len(self._offsets) * PARTITION_BYTES

    def forget_client(self) -> None:
        """Lend only after the next request, because a renewed token may name other groups."""
        self._api_key = -1
        self._is_due = False

    def record_move(self) -> None:
        """Excuse the short loans around this moment, because a change of leaders causes them."""
        self._moved_ms = self._context.clock.monotonic_ms()
        self._end_backoff()

    def _count_fetch(self, call: Call, request: FetchRequest, answered: int | None) -> bool:
        """Count a Fetch request, and return whether a new loan could answer it.

        If the data path has just returned this request unanswered, a new loan helps only if the
        request adds a partition, reaches another segment, or opens a fetch session. If the new loan
        returns the request too, Python answers it.
        """
        if is_too_wide(request):
            return False
        known = len(self._offsets)
        moved = self._record_offsets(request)
        ranges = self._readable
        self._readable = {}
        has_left = any(self._offsets.get(place, -1) not in it for place, it in ranges.items())
        needs_file = has_left or len(self._offsets) > known
        if needs_file and answered:  # the last loan ended just to add a file
            self._end_backoff()
        self._add(ApiKey.FETCH, call, 2 * moved)
        if answered is None:
            return True
        request.max_wait_ms = max(0, request.max_wait_ms - self._waited_ms)
        opens_session = request.session_epoch == FIRST_EPOCH and not self._declines_sessions
        return answered > 0 and (needs_file or opens_session)

    def _end_backoff(self) -> None:
        self._paused_until_ms = NEVER_MS
        self._needed.reset()

    def _add(self, api_key: int, call: Call, weight: int) -> None:
        before = self._requests if api_key == self._api_key else 0
        self._api_key = api_key
        self.call = call
        self._requests = before + min(weight, LEAST_REQUESTS)
        self._is_due = self.is_busy or self._may_lend_quiet()

    @property
    def is_busy(self) -> bool:
        return self._requests >= self._needed.value

    def _may_lend_quiet(self) -> bool:
        """Whether the connection may be lent although its client is not busy."""
        return self._context.clock.monotonic_ms() >= self._paused_until_ms

    def _find_topic(self, name: str, topic_id: uuid.UUID) -> uuid.UUID | None:
        topic = lookup.find_topic(self._context.image, name, topic_id)
        if topic is None:
            return None
        self._topics[topic.id] = None
        return topic.id

    def _record_offsets(self, request: FetchRequest) -> int:
        """Record the fetch offsets, and return how many have advanced since the last request."""
        moved = 0
        for wanted in request.topics:
            if (topic_id := self._find_topic(wanted.topic, wanted.topic_id)) is not None:
                for partition in wanted.partitions:
                    place = (topic_id.int, partition.partition)
                    offset = partition.fetch_offset
                    if offset > self._offsets.get(place, offset):
                        moved += 1
                    self._offsets[place] = offset
        return moved

    def is_due(self, api_key: int, size: int) -> bool:
        """Whether the next request is a Produce request that the data path should handle."""
        lending = self._lending
        if not (self._is_due and api_key == self._api_key == ApiKey.PRODUCE) or lending is None:
            return False
        return lending.has_loans and size <= MAX_REQUEST_BYTES

    def lend(
        self,
        transport: asyncio.Transport,
        received: ReceiveBuffer,
        expires_ms: int,
        request: object,
    ) -> bool:
        """Try to lend the connection. On success, the data path takes the bytes in `received`.

        Call this only if `is_due` or `count` has returned True, and no request is in progress. For
        a consumer, `request` is the first request in `received`.
        """
        lending = self._lending
        assert lending is not None, "a loan requires the native data path"
        self._lent_ms = self._context.clock.monotonic_ms()
        self._grant = grant = self._make_grant()
        self.quotas = self._find_quotas()
        path = lending.sockets.path
        unread = received.copy_unread()
        limits = ClientLimits(expires_ms, received.max_frame, *lending.lend_quotas(self))
        if grant.topics and isinstance(grant, grants.Grant):
            self.socket = lending.sockets.lend(
                self, transport, unread, lambda it: path.adopt_producer(it, limits, grant)
            )
        elif isinstance(grant, grants.ReadGrant) and type(request) is FetchRequest:
            wanted = lending.subscribe(self, grant, self._offsets, request)
            self._declines_sessions = wanted is not None and wanted.declines_sessions
            self._readable = {} if wanted is None else _list_readable(wanted)
            self.socket = wanted and lending.sockets.lend(
                self, transport, unread, lambda it: path.adopt_consumer(it, limits, wanted)
            )
        elif grant.topics and isinstance(grant, grants.CommitGrant):
            member = lending.lend_offsets(self, grant, self._commits.partitions)
            self.socket = member and lending.sockets.lend(
                self, transport, unread, lambda it: path.adopt_committer(it, limits, member)
            )
        if self.socket is None:
            self._end(0, None)
            return False
        self.socket.is_client = True
        self.socket.on_frame = self._take_forwarded
        lending.add(self)
        received.clear()
        return True

    def _make_grant(self) -> grants.Grant | grants.ReadGrant | grants.CommitGrant:
        if self._api_key == ApiKey.OFFSET_COMMIT and self._commit is not None:
            topics = dict.fromkeys(topic_id for topic_id, _ in self._commits.partitions)
            return grants.grant_commits(self._context, self.call, self._commit, topics)
        if self._api_key == ApiKey.FETCH:
            return grants.grant_reads(self._context, self.call, self._topics)
        return grants.grant_writes(self._context, self.call, self._topics, self._transactional_id)

    def _find_quotas(self) -> grants.ClientQuotas:
        quotas = grants.find_quotas(self._context, self.call, self._api_key == ApiKey.PRODUCE)
        return (None, quotas[1]) if self._api_key == ApiKey.OFFSET_COMMIT else quotas

    # -- while the connection is lent

    def review(self) -> None:
        """Revoke the loan if the client's permissions, quotas or topic settings have changed."""
        if self._make_grant() != self._grant or self._find_quotas() != self.quotas:
            self.revoke()

    def revoke(self) -> None:
        """Stop the data path from accepting further requests on this connection."""
        if self.socket is not None:
            self.socket.path.revoke(self.socket.id)

    def _take_forwarded(self, frame: bytes) -> None:
        self.owes_response = True
        self._on_forward(frame)

    def respond(self, buffers: Iterable[Buffer]) -> None:
        """Send the response to the forwarded request."""
        assert self.socket is not None, "the end of a loan also ends its forwarded request"
        self.owes_response = False
        self.socket.path.answer_forwarded(self.socket.id, b"".join(buffers))

    def returned(self, returned: Returned) -> None:
        """Takes the connection back from the data path. Implements `lent_sockets.Owner`."""
        self._end(returned.requests, returned.session)
        self._waited_ms = returned.idle_ms
        is_refused = returned.unread and self._api_key != ApiKey.OFFSET_COMMIT
        self._requests_before_return = returned.requests if is_refused else None
        if returned.session is not None and self._grant is not None:
            topic_ids = [int.from_bytes(topic.id) for topic in self._grant.topics]
            for partition in returned.session.partitions:
                if (
                    self._offsets.get(place := (topic_ids[partition.topic], partition.partition))
                    != partition.offset
                ):
                    self._offsets[place] = partition.offset
        self._on_return(returned)

    def close(self) -> None:
        """End the loan, because the connection is closed."""
        if self.socket is not None:
            self.socket.sockets.close(self.socket)
            self._end(0, None)

    def _end(self, taken: int, session: Session | None) -> None:
        assert self._lending is not None, "a loan requires the native data path"
        self._lending.remove(self, session)
        now_ms = self._context.clock.monotonic_ms()
        self.socket = None
        self._requests = 0
        self._is_due = False
        self.owes_response = False
        if self._api_key == ApiKey.OFFSET_COMMIT:
            self._commits.end_loan(taken, now_ms)
            return
        is_brief = now_ms - self._lent_ms < SHORT_LOAN_MS <= now_ms - self._moved_ms
        is_short = is_brief and taken < min(self._needed.value, 4 * LEAST_REQUESTS)
        self._needed.most = (
            MOST_REQUESTS if len(self._offsets) < MANY_PARTITIONS else 4 * LEAST_REQUESTS
        )
        self._needed.end_loan(is_short)
        pause_ms = self._needed.value * PAUSE_MS_PER_REQUEST if is_short else 0
        self._paused_until_ms = now_ms + pause_ms


def _list_readable(wanted: grants.Subscription) -> _Ranges:
    topic_ids = [int.from_bytes(topic.id) for topic in wanted.topics]
    return {
        (topic_ids[source.topic], source.partition): range(
            cursor.offset, cursor.next_segment_offset or sys.maxsize
        )
        for source in wanted.sources
        if (cursor := source.cursor) is not None
    }


def is_too_wide(request: FetchRequest) -> bool:
    """Whether the request has more partitions than the native data path serves."""
    return len(request.topics) > MAX_PARTITIONS or count_partitions(request) > MAX_PARTITIONS
