"""This module finds what a table's files hold of a key. Any program may have written them."""

from __future__ import annotations

import io
from collections.abc import Iterator
from typing import Any

import fastavro
import pyarrow as pa
import pyarrow.parquet as pq

from quorate_broker.features.erasure.rules.matching import Matcher, Sighting
from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.iceberg import parquet
from quorate_broker.features.tables.upkeep.rules.history import MARKER, name_of

STEP_ROWS = 2_000
"""The rows of a step become Python objects, which take far more memory than their columns."""
COLUMNS = (layout.PARTITION, layout.OFFSET, layout.KEY, layout.HEADERS, *layout.TOMBSTONE_COLUMNS)
_BOUNDED_IDS = {layout.BASE.find_field(name).field_id for name in parquet.BOUNDED}


class Undecodable(Exception):
    """The message quotes nothing of the file."""


def is_plain(key: str) -> bool:
    """A plain file has no place for values. A metadata file has schemas, counts and positions."""
    return key.endswith(".metadata.json") or name_of(key) == MARKER


def find_keys(content: bytes, matcher: Matcher) -> Iterator[dict[int, list[Sighting]]]:
    """Each step has the sightings in some rows, by partition. A bad file raises Undecodable."""
    try:
        file = pq.ParquetFile(pa.BufferReader(content))
        if not set(COLUMNS).issubset(file.schema_arrow.names):
            raise Undecodable("it lacks the columns of a table")
        for group in range(file.num_row_groups):
            for batch in file.iter_batches(STEP_ROWS, [group], COLUMNS, use_threads=False):
                yield judge(pa.Table.from_batches([batch]), matcher)
    except pa.ArrowException, OSError:
        raise Undecodable("it is no valid Parquet file") from None


def judge(rows: pa.Table, matcher: Matcher) -> dict[int, list[Sighting]]:
    found: dict[int, list[Sighting]] = {}
    columns = (rows[name].to_pylist() for name in COLUMNS[:4])
    tombstones = layout.find_tombstones(rows).to_pylist()
    for partition, offset, key, listed, is_tombstone in zip(*columns, tombstones, strict=True):
        headers = tuple((header["key"], header["value"]) for header in listed or ())
        if sighting := matcher.judge(key, headers, not is_tombstone, offset, -1):
            found.setdefault(partition, []).append(sighting)
    return found


def list_quoted(content: bytes) -> set[str]:
    """A manifest quotes a data file if it has its values, as bounds or as a partition. The writer
    stores none. Anything but a manifest or a list of manifests raises Undecodable."""
    quoted = set()
    try:
        entries: Iterator[Any] = fastavro.reader(io.BytesIO(content))
        for entry in entries:
            if "manifest_path" in entry and not entry.get("partitions"):
                continue
            file = entry["data_file"]
            bounds = [*(file.get("lower_bounds") or ()), *(file.get("upper_bounds") or ())]
            if file["partition"] or any(bound["key"] not in _BOUNDED_IDS for bound in bounds):
                quoted.add(name_of(file["file_path"]))
    except Exception:  # noqa: BLE001 - the decoder raises many types for damaged bytes
        raise Undecodable("it is no manifest of a table without partitions") from None
    return quoted
