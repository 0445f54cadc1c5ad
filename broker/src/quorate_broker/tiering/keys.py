"""Names the objects of tiered storage: `tiered/CLUSTER/TOPIC/PARTITION/OFFSET-RANDOM.KIND`.

A name is never reused, so a former leader cannot overwrite an object of its successor.
"""

from __future__ import annotations

import random
import uuid

ROOT = "tiered/"


def cluster_folder(cluster_id: str) -> str:
    return f"{ROOT}{cluster_id}/"


def topic_folder(cluster_id: str, topic_id: uuid.UUID) -> str:
    return f"{cluster_folder(cluster_id)}{topic_id}/"


def partition_folder(cluster_id: str, topic_id: uuid.UUID, index: int) -> str:
    return f"{topic_folder(cluster_id, topic_id)}{index}/"


def new_data_name(base_offset: int, source: random.Random) -> str:
    return f"{_new_stem(base_offset, source)}.batches"


def new_list_name(base_offset: int, source: random.Random) -> str:
    return f"{_new_stem(base_offset, source)}.list"


def _new_stem(base_offset: int, source: random.Random) -> str:
    return f"{base_offset:020d}-{source.getrandbits(64):016x}"
