"""The requests about retired/, and their responses, in the Admin API and between brokers."""

from __future__ import annotations

from typing import Annotated

import msgspec

from quorate_broker.interfaces.admin.http.responses import NonNegative
from quorate_broker.interfaces.net.peers.calls import Method

TIMEOUT_MS = 25_000
"""A list measures every file of a replaced disk. This is shorter than the CLI's timeout."""

Cursor = Annotated[list[NonNegative], msgspec.Meta(min_length=3, max_length=3)]


class RetiredItem(msgspec.Struct, frozen=True):
    """A folder or a file in retired/. `version` changes with its content.

    `partitions` names its logs as TOPIC/PARTITION, with the topic's ID if the topic is unknown.
    `refusal` tells why it cannot be deleted now, and is otherwise empty. `last_copies` are the
    partitions whose records here are known to be in no topic. The others may have such records too.
    """

    node_id: int
    name: str
    reason: str
    size_bytes: int
    modified_ms: int
    version: str
    partitions: list[str]
    refusal: str
    last_copies: list[str] = []


class UnlistedBroker(msgspec.Struct, frozen=True):
    node_id: int
    error: str


class RetiredItems(msgspec.Struct, frozen=True):
    """All `brokers` were asked. Those in `unlisted` have not answered, and may have items too."""

    brokers: list[int]
    items: list[RetiredItem]
    unlisted: list[UnlistedBroker]


class RetiredLog(msgspec.Struct, frozen=True):
    """A damaged log may lack some of its offsets. They are null if `error` is not empty."""

    topic: str
    partition: int
    start_offset: int | None
    end_offset: int | None
    error: str = ""


class RetiredLogs(msgspec.Struct, frozen=True):
    logs: list[RetiredLog]


class RetiredRead(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """`cursor` comes from the previous response, and saves a search for `offset`."""

    topic: str
    partition: NonNegative
    offset: NonNegative = 0
    cursor: Cursor | None = None


class RetiredBatches(msgspec.Struct, frozen=True):
    """The next intact record batches in Kafka's format. They are empty at the end of the log."""

    batches: bytes
    next_offset: int
    cursor: list[int] | None


class ListItems(msgspec.Struct, frozen=True, tag=True):
    pass


class ListLogs(msgspec.Struct, frozen=True, tag=True):
    name: str


class ReadLog(msgspec.Struct, frozen=True, tag=True):
    name: str
    read: RetiredRead


class DeleteItem(msgspec.Struct, frozen=True, tag=True):
    name: str
    version: str


PeerRequest = ListItems | ListLogs | ReadLog | DeleteItem


REQUESTS = Method[PeerRequest, object]("retired-files")
"""The call as a broker serves it. The following methods give each request its type of response."""
LIST_ITEMS = Method[ListItems, list[RetiredItem]](REQUESTS.name, TIMEOUT_MS)
LIST_LOGS = Method[ListLogs, RetiredLogs](REQUESTS.name, TIMEOUT_MS)
READ_LOG = Method[ReadLog, RetiredBatches](REQUESTS.name, TIMEOUT_MS)
DELETE_ITEM = Method[DeleteItem, bool](REQUESTS.name, TIMEOUT_MS)
