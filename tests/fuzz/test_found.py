"""Bugs that fuzzing found, one test each."""

from __future__ import annotations

import random
import struct

import msgspec
import pytest
from crc32c import crc32c
from msgspec.structs import replace

from quorate_broker.core.log import checkpoint as checkpoints
from quorate_broker.core.log import record_files, vote_journal
from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.log.errors import CorruptLogError, DataDirError, JournalError
from quorate_broker.core.log.log import Log, LogSettings
from quorate_broker.core.log.segments.index import IndexTail, SparseIndex
from quorate_broker.core.security.plain import PlainServer
from quorate_broker.core.security.sasl import AuthenticationFailed
from quorate_broker.core.wire import batch
from quorate_broker.features.tiering.rules import objects
from quorate_broker.runtime.settings import config_cache
from quorate_broker.shared import config
from quorate_broker.shared.object_store.store import StoreError
from quorate_broker.shared.tcp import x509
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.fuzzing import disks, stores

PATH = "/g"
SETTINGS = LogSettings(segment_bytes=400, index_interval_bytes=100, cache_bytes=0)


def disk_with_a_log() -> SimDisk:
    disk = SimDisk(random.Random(1))
    log = Log.open(disk, PATH, SETTINGS, 0, founding=b"")
    for number in range(9):
        data = batch.build([batch.Record(b"k", b"v" * 60)], timestamp_ms=1)
        batch.stamp(data, number, 1 + number // 3)
        log.append(data)
    log.checkpoint(log.last_index, b"")
    log.close()
    return disk


def reopen(disk: SimDisk) -> Log:
    return Log.open(disk, PATH, SETTINGS, 0)


def index_entry(offset: int, raft_index: int, position: int) -> bytes:
    """An entry of an index file, with a checksum that holds."""
    fields = struct.pack(">qqqqI", offset, raft_index, -1, position, 0)
    return fields + struct.pack(">I", crc32c(fields))


def index_of(*positions: int) -> bytes:
    return b"".join(index_entry(number, number, at) for number, at in enumerate(positions))


def test_an_index_whose_positions_do_not_rise_is_built_again() -> None:
    """A reader that began at a negative position read nothing, for ever."""
    for positions in ((-5,), (0, 0), (7, 3)):
        data = index_of(*positions)
        assert SparseIndex.decode(data, len(positions), 100, IndexTail()) is None
    assert SparseIndex.decode(index_of(0, 7), 2, 100, IndexTail()) is not None


def test_an_index_that_leads_behind_the_segment_is_corruption_and_no_endless_walk() -> None:
    disk = disk_with_a_log()
    count = len(disk.content(f"{PATH}/{0:020d}.qindex")) // 40
    data = index_of(*(5_000 + n for n in range(count)))
    replace_file(disk, PATH, f"{0:020d}.qindex", data)
    log = reopen(disk)
    with pytest.raises(CorruptLogError, match="leads past"):
        list(log.walk(0, 100))
    assert log.corrupt is not None
    log.close()


@pytest.mark.parametrize(("offset", "raft_index"), [(0, -(2**63)), (2**63 - 1, -1), (-5, 0)])
def test_an_index_with_impossible_numbers_is_built_again(offset: int, raft_index: int) -> None:
    """The reader passed the extension an offset that has more than 64 bits."""
    disk = disk_with_a_log()
    name = f"{0:020d}.qindex"
    count = len(disk.content(f"{PATH}/{name}")) // 40
    data = b"".join(index_entry(offset, raft_index, at) for at in range(count))
    replace_file(disk, PATH, name, data)
    log = reopen(disk)
    assert [index for index, _, _ in log.walk(0, 100)] == list(range(9))
    assert log.corrupt is None
    log.close()


@pytest.mark.parametrize(
    "changes",
    [
        {"terms": [(5, 0), (3, 2)]},
        {"internals": [4, 4]},
        {"internals": [1 << 63]},
        {"next_offset": 0},
    ],
)
def test_a_checkpoint_that_contradicts_itself_is_corruption(changes: dict[str, object]) -> None:
    """An assertion error of one replica ended the whole process."""
    disk = disk_with_a_log()
    known = checkpoints.load(disk, PATH, None)
    assert known is not None
    changed = replace(known, **changes)
    replace_file(disk, PATH, checkpoints.NAME, checkpoints.encode(changed))
    log = reopen(disk)
    assert log.corrupt is not None
    assert "checkpoint" in log.corrupt
    log.close()


def test_segments_out_of_order_in_a_checkpoint_are_corruption() -> None:
    disk = disk_with_a_log()
    known = checkpoints.load(disk, PATH, None)
    assert known is not None
    assert len(known.segments) > 1
    changed = replace(known, segments=known.segments[::-1])
    replace_file(disk, PATH, checkpoints.NAME, checkpoints.encode(changed))
    log = reopen(disk)
    assert log.corrupt is not None
    assert "do not follow each other" in log.corrupt
    log.close()


def test_a_journal_with_invalid_utf8_is_refused_as_corrupt() -> None:
    payload = b"\x81\xa1\x92\xc0"  # {"\x92": nil}, which is no UTF-8
    head = struct.pack(">4sQI", b"QVJ1", 0, len(payload))
    block = head + struct.pack(">I", crc32c(payload, crc32c(head))) + payload
    with pytest.raises(JournalError, match="cannot be read"):
        vote_journal.replay(block + block)


def test_a_node_file_of_ten_thousand_brackets_is_refused_with_a_message() -> None:
    disk = SimDisk(random.Random(1))
    disk.mkdirs(PATH)
    replace_file(disk, PATH, "node.json", b"[" * 10_000)
    with pytest.raises(DataDirError, match=r"node\.json cannot be read"):
        record_files.read(disk, PATH)


def test_cached_settings_of_a_hundred_thousand_brackets_are_ignored() -> None:
    disk = SimDisk(random.Random(1))
    disk.mkdirs(PATH)
    replace_file(disk, PATH, config_cache.NAME, b'{"more":' + b"[" * 100_000)
    assert config_cache.read(disk, PATH, "a cluster") == config.ClusterConfig()


def test_a_name_that_saslprep_leaves_empty_is_refused() -> None:
    with pytest.raises(AuthenticationFailed, match="invalid characters"):
        PlainServer().evaluate("\0\N{SOFT HYPHEN}\0password".encode())


def test_an_endless_object_identifier_in_a_certificate_is_refused() -> None:
    """To write one of 90 KB as text took five seconds of the event loop."""

    def der(tag: int, body: bytes) -> bytes:
        return bytes([tag, 0x84]) + len(body).to_bytes(4, "big") + body

    kind, value = der(6, b"\x81" * 90_000 + b"\x01"), der(12, b"a")
    with pytest.raises(ValueError, match="an object identifier of 90001 bytes"):
        x509.read_name(der(0x30, der(0x31, der(0x30, kind + value))))


@pytest.mark.parametrize("number", range(3))
@pytest.mark.parametrize("damage", [{"position": -3}, {"base_offset": 5}, {"base_offset": 99}])
def test_a_rebuilt_partition_reports_an_index_that_misplaces_a_block(
    number: int, damage: dict[str, int]
) -> None:
    batches = [batch.build([batch.Record(b"k", b"v")] * 4, timestamp_ms=1) for _ in range(3)]
    for place, one in enumerate(batches):
        batch.stamp(one, 4 * place, 1)
    pieces, span = objects.pack("name", batches)
    blocks = list(objects.decode_index(span, b"".join(pieces)[span.size :]).blocks)
    blocks[number] = blocks[number]._replace(**damage)
    index = msgspec.msgpack.encode(objects.ObjectIndex(tuple(blocks), ()))
    with pytest.raises(StoreError, match="is damaged"):
        stores.rebuild_and_read(b"".join([*batches, index]))


def test_the_append_journal_has_no_record_beyond_the_largest_file() -> None:
    name = f"orders-0/{0:020}.log".encode()
    disks.append_journal(struct.pack(">HIQ", len(name), 1, 2**63) + name + b"x")
