"""An erased value leaves every file of real brokers, although nobody writes any more."""

from __future__ import annotations

import contextlib
import json
import pathlib
import subprocess
import sys
import time

import confluent_kafka
import pytest

from quorate_broker.core.log.disk import supports_append_journal
from quorate_testbed import pages
from quorate_testkit.broker import processes
from quorate_testkit.broker.processes import Cluster, eventually

pytestmark = pytest.mark.process

KEY, VALUE, EXPIRING, KEPT = (
    b"key-to-erase",
    b"value-to-erase",
    b"value-to-expire",
    b"value-to-keep",
)
SETTINGS = ("log.preallocate.bytes=0", "log.retention.check.interval.ms=1000")


def quorate(cluster: Cluster, line: str) -> str:
    program = pathlib.Path(sys.executable).with_name("quorate")
    command = [program, "--brokers", cluster.bootstrap, *line.split()]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def find_holders(folder: pathlib.Path, text: bytes) -> set[str]:
    """The folders of all files that contain the text."""
    while True:
        with contextlib.suppress(FileNotFoundError):  # a broker has renamed or deleted a file
            files = [one for one in folder.rglob("*") if one.is_file()]
            return {one.parent.name for one in files if text in one.read_bytes()}


def find_compacted_ms(cluster: Cluster) -> int:
    (partition,) = json.loads(quorate(cluster, "topics describe customers -o json"))["partitions"]
    return partition["compacted_until_ms"] or 0


@pytest.mark.parametrize("is_native", [True, False], ids=["native", "python"])
def test_no_file_keeps_an_erased_or_expired_record(tmp_path: pathlib.Path, is_native: bool) -> None:
    settings = (*SETTINGS, f"native.enable={str(is_native).lower()}")
    with processes.cluster(tmp_path, settings=settings) as cluster:
        create, describe = (one.removeprefix("quorate ") for one in pages.commands("erase-data"))
        quorate(cluster, f"{create} -p 1 -r 3")
        assert "COMPACTED-UNTIL" in quorate(cluster, describe)
        quorate(cluster, "topics create visits -p 1 -r 3")
        producer = confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap})

        def write(topic: str, key: bytes, value: bytes | None) -> None:
            producer.produce(topic, value, key)
            assert producer.flush(60) == 0

        def write_until_journaled(topic: str, key: bytes, value: bytes) -> None:
            def attempt() -> bool:
                for _ in range(20):
                    write(topic, key, value)
                return not has_journal or "appends" in find_holders(tmp_path, value)

            eventually(attempt, "the value in the append journal")

        has_journal = is_native and supports_append_journal(str(tmp_path))
        write("customers", b"other", KEPT)
        write_until_journaled("customers", KEY, VALUE)
        write("customers", KEY, None)
        erased_ms = int(time.time() * 1000)
        assert find_compacted_ms(cluster) < erased_ms

        deadline = "--set max.compaction.lag.ms=2000 --set delete.retention.ms=1000"
        quorate(cluster, f"topics alter customers {deadline}")
        for text in (VALUE, KEY):
            eventually(lambda text=text: not find_holders(tmp_path, text), repr(text), every_s=1)
        eventually(lambda: find_compacted_ms(cluster) > erased_ms, "the time", every_s=1)

        write_until_journaled("visits", b"visitor", EXPIRING)
        quorate(cluster, "topics alter visits --set retention.ms=1000")
        eventually(lambda: not find_holders(tmp_path, EXPIRING), "retention", every_s=1)

        cluster.kill(3)
        assert find_compacted_ms(cluster) == 0, "nothing is known about an absent replica"
        assert len(find_holders(tmp_path, KEPT)) == 1
