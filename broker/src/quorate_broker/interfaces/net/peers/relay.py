"""Reaches a broker through a third one while the link between the two is broken.

A broken link says nothing about the broker at its other end, which may still lead the cluster or
serve clients. A broker that hears nothing from another one therefore asks its neighbours, one after
another, to pass on a greeting. The first that succeeds becomes the *route*:

    heard directly -- silent in two reviews --> searching -- greeting answered --> routed
          ^                                       |   ^                             |  |
          +------------- heard again -------------+   +------ a parcel is lost -----+  |
          +------------------------------- heard again --------------------------------+

A route carries requests, gossip and the messages of one Raft group, which is the metadata group. It
never carries the replication of partitions, which would load the third broker's links. A parcel is
passed on only once, and nothing is sent while all links work. Read next: `parcels`.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import random
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

import msgspec

from quorate_broker.core.raft import encoding
from quorate_broker.core.raft.messages import Message, Peer
from quorate_broker.interfaces.net.peers import parcels
from quorate_broker.interfaces.net.peers.handshake import Hello, LocalPeer, Welcome
from quorate_broker.interfaces.net.peers.parcels import Call, Greeting, Letter, Letters, Parcel
from quorate_broker.interfaces.net.peers.peer_connections import (
    ALIVE_TIMEOUT_MS,
    CONTROL,
    PeerRegistry,
)
from quorate_broker.interfaces.net.peers.peers import Handler, PeerLost
from quorate_broker.interfaces.net.peers.rpc import Buffer
from quorate_broker.shared.clock import Clock
from quorate_broker.shared.errors import ErrorCode, KafkaError

log = logging.getLogger("quorate_broker.net.peers.relay")

SILENCE_MS = 1_000
"""A broker is heard if it has sent a frame within this time, which is ten of its heartbeats."""
SILENT_REVIEWS = 2
STARTING_REVIEWS = 4
"""A broker that has just started opens no routes, because its connections are still opening."""
GREETING_TIMEOUT_MS = 2_000
PAUSE_PER_NEIGHBOUR_S = 0.25
"""The pause after a search in vain, which limits the requests that a stopped broker causes."""
MAX_QUEUED_BYTES = 32 << 20

Ask = Callable[[int, str, bytes, Sequence[Buffer], int], Awaitable[bytes]]
"""Sends a request on this broker's own connection; see `peers.Peers.request`."""


@dataclass(slots=True)
class _Route:
    peer: Peer
    via: int
    heard_ms: int
    queue: list[tuple[Letter, bytes]] = field(default_factory=list)
    queued_bytes: int = 0
    has_mail: asyncio.Event = field(default_factory=asyncio.Event)


class Relay:
    """A broker's routes, and its part in the routes of others. It is idle until `enable`."""

    def __init__(  # noqa: PLR0913 - one argument per dependency
        self,
        local: LocalPeer,
        registry: PeerRegistry,
        handler: Handler,
        ask: Ask,
        clock: Clock,
        source: random.Random,
    ) -> None:
        self._local = local
        self._registry = registry
        self._handler = handler
        self._ask = ask
        self._clock = clock
        self._random = source
        self._group = ""
        self._on_change: Callable[[int], None] = lambda _: None
        self._reviews = 0
        self._silent: Counter[int] = Counter()
        self._tasks: dict[int, asyncio.Task[None]] = {}
        """For each silent broker, the task that searches a route and then sends on it."""
        self._routes: dict[int, _Route] = {}
        self._welcomed: dict[int, tuple[Peer, str]] = {}
        """The silent brokers whose greeting was accepted, each with its `boot`."""

    def enable(self, group: str, on_change: Callable[[int], None]) -> None:
        """See `peers.Peers.route_around`."""
        self._group = group
        self._on_change = on_change

    # -- the routes

    def has_route(self, node_id: int) -> bool:
        return node_id in self._routes

    def find_peer(self, node_id: int) -> Peer | None:
        """Return the broker at the end of a route, if it has been heard recently."""
        route = self._routes.get(node_id)
        if route is None or self._clock.monotonic_ms() - route.heard_ms >= ALIVE_TIMEOUT_MS:
            return None
        return route.peer

    def list_detoured(self) -> list[int]:
        return sorted(filter(self.find_peer, self._routes))

    def review(self, tasks: asyncio.TaskGroup) -> None:
        """Begin and end searches and routes. Call it twice a second."""
        if self._group:
            self._reviews += 1
        if self._reviews < STARTING_REVIEWS:
            return
        heard = self._list_heard()
        silent = sorted((self._registry.remotes.keys() | self._welcomed.keys()) - set(heard))
        self._silent = Counter({one: self._silent[one] + 1 for one in silent})
        for node_id in tuple(self._tasks):
            route = self._routes.get(node_id)
            is_sound = route is None or (
                self._silent[route.via] < SILENT_REVIEWS and self._may_trust(route.peer)
            )
            if node_id not in self._silent or not is_sound:
                self._close(node_id)
        for node_id in silent:
            if self._silent[node_id] >= SILENT_REVIEWS and node_id not in self._tasks:
                work = self._search_and_send(node_id)
                self._tasks[node_id] = tasks.create_task(work, name=f"route to {node_id}")

    def stop(self) -> None:
        self._group = ""
        self._reviews = 0
        self._routes.clear()

    def _list_heard(self) -> list[int]:
        since_ms = self._clock.monotonic_ms() - SILENCE_MS
        remotes = self._registry.remotes
        frames_ms = self._registry.find_last_frames_ms()
        return sorted(one for one, ms in frames_ms.items() if ms > since_ms and remotes[one].bulk)

    def _close(self, node_id: int) -> None:
        self._tasks.pop(node_id).cancel()
        self._drop_route(node_id)

    def _drop_route(self, node_id: int) -> None:
        if (route := self._routes.pop(node_id, None)) is not None:
            log.info("Broker %d is no longer reached through broker %d", node_id, route.via)
            self._on_change(node_id)

    async def _search_and_send(self, node_id: int) -> None:
        while True:
            neighbours = [one for one in self._list_heard() if one != node_id]
            self._random.shuffle(neighbours)
            for via in neighbours:
                with contextlib.suppress(PeerLost, TimeoutError, KafkaError, msgspec.MsgspecError):
                    await self._send_letters(await self._open_route(node_id, via))
                if node_id in self._routes:
                    self._drop_route(node_id)
                    break
            else:
                if node_id not in self._registry.remotes:
                    self._welcomed.pop(node_id, None)
            await asyncio.sleep(PAUSE_PER_NEIGHBOUR_S * max(1, len(neighbours)))

    async def _open_route(self, node_id: int, via: int) -> _Route:
        greeting = Greeting(self._local.hello(CONTROL, node_id))
        answer = await self._post(via, node_id, greeting, (), GREETING_TIMEOUT_MS)
        welcome = msgspec.msgpack.decode(answer, type=Welcome)
        peer = Peer(node_id, welcome.incarnation)
        may_differ = self._local.is_forked(welcome) or self._local.must_compare(welcome)
        if welcome.refused or may_differ or not self._may_trust(peer):
            raise PeerLost(welcome.refused)
        last_start = self._local.find_last_start(welcome)
        if last_start and not self._handler.on_last_start(last_start):
            raise PeerLost("it knows a later state of this broker, with another data directory")
        log.warning(
            "Broker %d runs, but the link to it is broken. Metadata and requests go through "
            "broker %d, and records are not replicated over that link: check the network",
            node_id,
            via,
        )
        route = self._routes[node_id] = _Route(peer, via, self._clock.monotonic_ms())
        self._on_change(node_id)
        return route

    def _may_trust(self, peer: Peer) -> bool:
        """A route must not lead to a broker that this one would not connect to."""
        is_other = self._registry.incarnation(peer.node_id) not in (None, peer.incarnation)
        return not (is_other or peer in self._local.retired or peer.node_id in self._local.forked)

    # -- sending

    def send(self, to: Peer, group: str, message: Message) -> bool:
        """Queue a Raft message. Returns False if it has to take the direct connection."""
        route = self._routes.get(to.node_id)
        if route is None or group != self._group or route.peer != to:
            return False
        head, buffers = encoding.encode(message)
        bulk = b"".join(buffers)
        self._enqueue(route, Letter(group, head, len(bulk)), bulk)
        return True

    def broadcast(self, body: bytes) -> None:
        for route in self._routes.values():
            self._enqueue(route, Letter("", body), b"")

    def _enqueue(self, route: _Route, letter: Letter, bulk: bytes) -> None:
        route.queued_bytes += len(letter.head) + len(bulk)
        if route.queued_bytes <= MAX_QUEUED_BYTES:
            route.queue.append((letter, bulk))
        route.has_mail.set()

    async def _send_letters(self, route: _Route) -> None:
        """Send one parcel at a time, which keeps the order. Returns or raises if a letter is lost.

        A parcel may take any time, because the connections end by themselves when they are silent.
        """
        while await route.has_mail.wait() and route.queued_bytes <= MAX_QUEUED_BYTES:
            batch = route.queue[: parcels.MAX_LETTERS]
            del route.queue[: len(batch)]
            route.queued_bytes -= sum(len(letter.head) + len(bulk) for letter, bulk in batch)
            if not route.queue:
                route.has_mail.clear()
            letters = Letters(tuple(letter for letter, _ in batch))
            entries = [bulk for _, bulk in batch if bulk]
            target = route.peer.node_id
            await self._post(route.via, target, letters, entries, parcels.MAX_TIMEOUT_MS)
            route.heard_ms = self._clock.monotonic_ms()

    async def request(
        self, node_id: int, call: Call, bulk: Sequence[Buffer], timeout_ms: int
    ) -> bytes:
        """Like `peers.Peers.request`, for a broker that `has_route`."""
        timeout_ms = min(timeout_ms, parcels.MAX_TIMEOUT_MS)
        return await self._post(self._routes[node_id].via, node_id, call, bulk, timeout_ms)

    async def _post(
        self,
        via: int,
        target: int,
        content: parcels.Content,
        bulk: Sequence[Buffer],
        timeout_ms: int,
    ) -> bytes:
        parcel = Parcel(self._local.me, self._local.boot, target, timeout_ms, content)
        body = msgspec.msgpack.encode(parcel)
        response = await self._ask(via, parcels.FORWARD, body, bulk, timeout_ms)
        answer: bytes | None = msgspec.msgpack.decode(response, type=bytes | None)
        if answer is None:
            raise PeerLost(f"broker {target} is not connected, and broker {via} does not reach it")
        return answer

    # -- serving

    async def on_request(self, sender: Peer, method: str, body: bytes, bulk: memoryview) -> bytes:
        """Serve a request with a parcel, and pass any other request to the broker's handler."""
        if method not in (parcels.FORWARD, parcels.DELIVER):
            return await self._handler.on_request(sender, method, body, bulk)
        try:
            parcel = msgspec.msgpack.decode(body, type=Parcel)
            if method == parcels.FORWARD:
                return await self._forward(sender, parcel, body, bulk)
            return msgspec.msgpack.encode(await self._deliver(parcel, bulk))
        except (msgspec.MsgspecError, ValueError) as error:
            raise KafkaError(ErrorCode.INVALID_REQUEST, f"unreadable parcel: {error}") from error

    async def _forward(self, sender: Peer, parcel: Parcel, body: bytes, bulk: memoryview) -> bytes:
        is_heard = not isinstance(parcel.content, Greeting) or parcel.target in self._list_heard()
        if self._group and is_heard and parcel.origin == sender:
            with contextlib.suppress(PeerLost):
                entries = [bulk] if bulk else []
                return await self._ask(
                    parcel.target, parcels.DELIVER, body, entries, parcel.timeout_ms
                )
        return msgspec.msgpack.encode(None)

    async def _deliver(self, parcel: Parcel, bulk: memoryview) -> bytes | None:
        origin = parcel.origin
        content = parcel.content
        if self._reviews < STARTING_REVIEWS or parcel.target != self._local.me.node_id:
            return None
        if not self._may_trust(origin):
            return None
        if isinstance(content, Greeting):
            return self._welcome(origin, content.hello)
        if self._welcomed.get(origin.node_id) != (origin, parcel.boot):
            return None
        if (route := self._routes.get(origin.node_id)) is not None and route.peer == origin:
            route.heard_ms = self._clock.monotonic_ms()
        if isinstance(content, Call):
            return await self._handler.on_request(origin, content.method, content.body, bulk)
        for letter, entries in content.unpack(bulk):
            if letter.group == self._group:
                self._handler.on_raft(origin, letter.group, encoding.decode(letter.head, entries))
            elif not letter.group:
                self._handler.on_soft(origin, memoryview(letter.head))
        return b""

    def _welcome(self, origin: Peer, hello: Hello) -> bytes | None:
        named = Peer(hello.node_id, hello.incarnation), hello.cluster_id
        if named != (origin, self._local.cluster_id):
            return None
        if self._registry.find_rival(origin, hello.boot):
            return None
        welcome = self._local.welcome(hello)
        if welcome.refused is None:
            self._welcomed[origin.node_id] = origin, hello.boot
        return msgspec.msgpack.encode(welcome)
