"""The copy of the cluster's settings on a broker's disk."""

import random

from quorate_broker.runtime.settings import config_cache
from quorate_broker.shared import config
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.harnesses.single_node import DATA


def test_a_cached_config_that_is_damaged_or_of_another_cluster_is_ignored() -> None:
    disk = SimDisk(random.Random(1))
    disk.mkdirs(DATA)
    said = config.ClusterConfig(3, {"num.partitions": "7"}, {})
    config_cache.write(disk, DATA, config_cache.encode(said, "c1"))
    assert config_cache.read(disk, DATA, "c1") == said
    assert config_cache.read(disk, DATA, "c2").version == 0
    assert config_cache.read(disk, DATA, "").version == 0
    content = config_cache.encode(said, "c1").replace(b'"7"', b'"8"')
    config_cache.write(disk, DATA, content)
    assert config_cache.read(disk, DATA, "c1").version == 0
    config_cache.write(disk, DATA, b"{")
    assert config_cache.read(disk, DATA, "c1").version == 0
