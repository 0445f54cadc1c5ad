"""The producers, the consumer group and the ACLs of a career. They keep the ledger."""

from __future__ import annotations

import asyncio
import itertools
import random

from quorate_broker.core.security.acls import Acl, PatternType, Permission
from quorate_broker.core.security.principal import Operation, ResourceType
from quorate_broker.core.wire.messages import acls, metadata
from quorate_broker.features.mirroring.source import source_topics
from quorate_broker.interfaces.client import offsets, producer
from quorate_broker.interfaces.client.gateway import ANY_BROKER, NotFound, Partition, check
from quorate_broker.interfaces.client.transaction import TransactionalProducer
from quorate_broker.shared.errors import ErrorCode, KafkaError
from quorate_testkit.broker.clients.topic_client import TopicClient
from quorate_testkit.broker.harnesses.virtual_site import until
from quorate_testkit.broker.simulation.careers.ledger import (
    ACCOUNTS,
    ORDERS,
    Contents,
    Ledger,
    Log,
    find_latest,
)
from quorate_testkit.broker.simulation.choices import Choices

MAX_MESSAGE_BYTES = 2_000
GROUP = "billing"
KEYS = [b"key-%d" % number for number in range(4)]
ACLS = [
    Acl(ResourceType.TOPIC, PatternType.LITERAL, topic, user, "*", Operation.READ, Permission.ALLOW)
    for topic, user in ((ORDERS, "User:ann"), (ORDERS, "User:bob"), (ACCOUNTS, "User:ann"))
]
FIRST_ORDERS, BALANCES = Partition(ORDERS, 0), Partition(ACCOUNTS, 0)


class Applications:
    """The methods take a client of the cluster that they use."""

    def __init__(self, ledger: Ledger, dice: random.Random, choices: Choices | None = None) -> None:
        self._ledger, self._dice = ledger, dice
        self._choices = choices or Choices(dice)
        self._numbers = itertools.count()
        self._open: tuple[TransactionalProducer, list[tuple[Partition, int, bytes, bytes]]] | None
        self._open = None

    def _new_value(self) -> bytes:
        return b"value-%d" % next(self._numbers)

    async def create(self, client: TopicClient, topic: str, count: int, **settings: object) -> None:
        await client.create(topic, count, retention_ms=-1, **settings)
        self._ledger.deleted_topics.discard(topic)
        self._ledger.logs |= {Partition(topic, index): {} for index in range(count)}

    async def work(self, client: TopicClient) -> None:
        """Do a little of everything."""
        dice = self._dice
        records: dict[Partition, list[tuple[bytes, bytes | None]]] = {}
        for one in self._ledger.logs:
            for key in dice.sample(KEYS, dice.randint(1, 2)):
                is_deletion = one == BALANCES and self._choices.chance("writes_tombstone", 0.3)
                value = None if is_deletion else self._new_value()
                records.setdefault(one, []).append((key, value))
        await self._write_all(client, records)
        if dice.random() < 0.4:
            await self.begin(client)
            await self.end(client, commits=dice.random() < 0.5)
        if self._choices.chance("commits_offset", 0.7):
            await self._commit(client)
        elif self._choices.chance("deletes_group", 0.4):
            await self._delete_group(client)
        if self._choices.chance("changes_acl", 0.4):
            await self._toggle(client, dice.choice(ACLS))

    async def grant_access(self, client: TopicClient) -> None:
        """Make sure that the group and all ACLs exist."""
        await self._commit(client)
        for acl in ACLS:
            if acl not in self._ledger.acls[-1]:
                await self._toggle(client, acl)

    async def revoke_access(self, client: TopicClient) -> None:
        """Delete the group and all ACLs."""
        await self._delete_group(client)
        for acl in sorted(self._ledger.acls[-1]):
            await self._toggle(client, acl)

    async def _commit(self, client: TopicClient) -> None:
        position = self._dice.choice(list(self._ledger.logs[FIRST_ORDERS])) + 1
        await client.commit(GROUP, ORDERS, position)
        self._ledger.note_commit(position)

    async def _delete_group(self, client: TopicClient) -> None:
        await client.delete_group(GROUP)
        self._ledger.note_commit(None)

    async def _toggle(self, client: TopicClient, acl: Acl) -> None:
        await set_acl(client, acl, acl not in self._ledger.acls[-1])
        self._ledger.acls.append(self._ledger.acls[-1] ^ {acl})

    async def write(
        self, client: TopicClient, place: Partition, key: bytes, value: bytes | None
    ) -> None:
        await self._write_all(client, {place: [(key, value)]})

    async def _write_all(
        self, client: TopicClient, records: dict[Partition, list[tuple[bytes, bytes | None]]]
    ) -> None:
        """There is one writer at a time, so the records begin at the logs' ends."""
        ends = await offsets.find(client.gateway, records, offsets.LATEST)
        writer = await producer.Producer.start(client.gateway)
        await writer.write(
            {one: [client.records(v, key=k)[0] for k, v in own] for one, own in records.items()}
        )
        for one, own in records.items():
            self._ledger.logs[one] |= dict(enumerate(own, ends[one]))

    async def delete_keys(self, client: TopicClient) -> None:
        keys = sorted(find_latest(self._ledger.logs[BALANCES]))
        for key in keys if self._choices.chance("deletes_all_keys", 0.2) else keys[:1]:
            await self.write(client, BALANCES, key, None)

    async def tick(self, client: TopicClient) -> None:
        """Roll the segment of the compacted topic, so that the older records can be compacted."""
        await self.write(client, BALANCES, b"tick", self._new_value())

    async def delete_returned_keys(self, client: TopicClient, found: Contents) -> None:
        wanted = find_latest(self._ledger.logs[BALANCES])
        for key in sorted(find_latest(found.logs[BALANCES]).keys() - wanted.keys()):
            await self.write(client, BALANCES, key, None)

    async def begin(self, client: TopicClient) -> None:
        """Open a transaction on both topics. `end` ends it."""
        writer, written = TransactionalProducer(client.gateway, "shop"), []
        await writer.start()
        for place in (FIRST_ORDERS, BALANCES):
            key, value = self._dice.choice(KEYS), self._new_value()
            written.append((place, await _find_end(client, place), key, value))
            await writer.write({place: client.records(value, key=key)})
        self._open = writer, written

    async def end(self, client: TopicClient, commits: bool) -> None:
        assert self._open is not None
        writer, written = self._open
        await writer.end(commits)
        for place, offset, key, value in written:
            if commits:
                self._ledger.logs[place][offset] = key, value

            async def has_marker(place: Partition = place, offset: int = offset) -> bool:
                return await _find_end(client, place, committed=True) > offset

            await until(has_marker, "the end of a transaction")

    async def abort_without_records(self, client: TopicClient) -> None:
        """A forgotten producer whose record is too large leaves only a marker."""
        end, writer = await _find_end(client, BALANCES), TransactionalProducer(client.gateway, "x")
        await writer.start()
        too_large = client.records(bytes(MAX_MESSAGE_BYTES), key=KEYS[0])
        await writer.write({BALANCES: too_large}, on_refusal=lambda *_: None)
        await writer.end(False)
        while await _find_end(client, BALANCES) == end:  # noqa: ASYNC110 - the broker is remote
            await asyncio.sleep(0.05)

    async def trim(self, client: TopicClient) -> bool:
        """Delete the oldest order that is left, unless it is the only one."""
        ledger = self._ledger
        left = [at for at in ledger.logs[FIRST_ORDERS] if at >= ledger.starts.get(FIRST_ORDERS, 0)]
        if len(left) > 1:
            ledger.starts[FIRST_ORDERS] = min(left) + 1
            await client.trim(ORDERS, min(left) + 1)
        return len(left) > 1

    async def read(self, client: TopicClient) -> Contents:
        client.gateway.expire_metadata()
        places = self._ledger.logs
        starts = await offsets.find(client.gateway, places, offsets.EARLIEST)
        stable = await offsets.find(client.gateway, places, offsets.LATEST, True)
        logs: dict[Partition, Log] = {one: {} for one in places}
        for one in places:
            offset = starts[one]
            while offset < stable[one]:
                records, offset = await client.fetch(one, offset, committed=True)
                logs[one] |= {record.offset: (record.key, record.value) for record in records}
        return Contents(logs, await self.read_ends(client), *await self.read_settings(client))

    async def read_ends(self, client: TopicClient) -> dict[Partition, int]:
        return await offsets.find(client.gateway, self._ledger.logs, offsets.LATEST)

    async def read_settings(self, client: TopicClient) -> tuple[int | None, frozenset[Acl]]:
        """Return the group's offset and the ACLs."""
        return await client.committed(GROUP, ORDERS), await read_acls(client)


async def _find_end(client: TopicClient, place: Partition, committed: bool = False) -> int:
    return (await offsets.find(client.gateway, [place], offsets.LATEST, committed))[place]


async def trim_all(client: TopicClient) -> None:
    """A forgotten job deletes all orders of one partition."""
    await client.trim(ORDERS, await _find_end(client, FIRST_ORDERS, committed=True))


async def read_acls(client: TopicClient) -> frozenset[Acl]:
    gateway = client.gateway
    return frozenset(await gateway.retry(lambda: source_topics.read_acls(gateway)) or ())


async def set_acl(client: TopicClient, acl: Acl, exists: bool) -> None:
    """Create or delete an ACL, and wait until that has taken effect."""
    common = {"operation": acl.operation, "permission_type": acl.permission}
    request: object = acls.DeleteAclsRequest(
        filters=[
            acls.DeleteAclsFilter(
                resource_type_filter=acl.resource,
                resource_name_filter=acl.name,
                pattern_type_filter=acl.pattern,
                principal_filter=acl.principal,
                host_filter=acl.host,
                **common,
            )
        ]
    )
    if exists:
        creation = acls.AclCreation(
            resource_type=acl.resource,
            resource_name=acl.name,
            resource_pattern_type=acl.pattern,
            principal=acl.principal,
            host=acl.host,
            **common,
        )
        request = acls.CreateAclsRequest(creations=[creation])

    async def attempt() -> None:
        await client.gateway.ask(ANY_BROKER, request)
        if (acl in await read_acls(client)) != exists:
            check(ErrorCode.REQUEST_TIMED_OUT, "an ACL")

    await client.gateway.retry(attempt)


async def list_topics(client: TopicClient, asks_for: str = "") -> set[str]:
    """A client that `asks_for` a missing topic may cause its creation."""
    gateway = client.gateway
    if asks_for:
        topics = [metadata.MetadataRequestTopic(name=asks_for)]
        request = metadata.MetadataRequest(topics=topics, allow_auto_topic_creation=True)
        await gateway.retry(lambda: gateway.ask(ANY_BROKER, request))
    return {one.name or "" for one in (await gateway.retry(lambda: gateway.metadata(None))).topics}


async def is_writable(client: TopicClient, topic: str) -> bool:
    """Send a batch that is too short. A read-only topic refuses it before it looks at the batch."""

    async def attempt() -> bool:
        try:
            await producer.append(client.gateway, Partition(topic, 0), bytearray(61), 1_000)
        except KafkaError as error:
            if error.code in (ErrorCode.CORRUPT_MESSAGE, ErrorCode.INVALID_RECORD):
                return True
            if "read-only" not in (error.message or ""):
                raise
        return False

    try:
        return await client.gateway.retry(attempt)
    except NotFound:
        return False
