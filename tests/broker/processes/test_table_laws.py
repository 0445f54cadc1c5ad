"""A real writer follows erasures, trims, deletions and restores, in a folder and in a bucket.

The quick forms are in tests/broker/features/tables.
"""

from __future__ import annotations

import contextlib
import io
import json
import pathlib
import shutil
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import botocore.session
import confluent_kafka
import httpx
import msgspec
import pyarrow.parquet as pq
import pytest
from pyiceberg.exceptions import NoSuchTableError

from quorate_broker.features.registry.schemas import framing
from quorate_testbed import binaries
from quorate_testkit.broker import processes, s3_server, traces
from quorate_testkit.broker.clients.command_line import Quorate
from quorate_testkit.broker.harnesses import typed_tools
from quorate_testkit.broker.iceberg import programs, readers
from quorate_testkit.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(900)]

SECRET = b"12 Example Street"
QUICK_TABLE = "--set max.compaction.lag.ms=20s --set table.enable=true"
COMPACTED = f"--set cleanup.policy=compact {QUICK_TABLE}"


class Lake:
    """A broker, and the store of its tables."""

    def __init__(self, cluster: processes.Cluster, quorate: Quorate, folder: pathlib.Path) -> None:
        self.cluster = cluster
        self.quorate = quorate
        self.folder = folder
        self.options = programs.folder_options(folder / "tables")
        self.catalog = readers.Catalog(programs.catalog_url(cluster))
        self.read_files: Callable[[], Iterable[tuple[str, bytes]]] = self._read_folder

    def use_versioned_bucket(self, server: s3_server.S3Server) -> None:
        key_id, secret = s3_server.KEYS.values()
        s3 = botocore.session.Session().create_client(
            "s3",
            region_name="us-east-1",
            endpoint_url=server.endpoint,
            aws_access_key_id=key_id,
            aws_secret_access_key=secret,
        )
        bucket = {"Bucket": s3_server.BUCKET}
        s3.put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})

        def read_versions() -> Iterator[tuple[str, bytes]]:
            for one in s3.list_object_versions(**bucket, Prefix="tables/").get("Versions", ()):
                with contextlib.suppress(s3.exceptions.ClientError):  # swept meanwhile
                    found = s3.get_object(**bucket, Key=one["Key"], VersionId=one["VersionId"])
                    yield one["Key"], found["Body"].read()

        self.options = programs.s3_options(server)
        self.catalog = readers.Catalog(self.catalog.url, server.endpoint)
        self.read_files = read_versions

    def _read_folder(self) -> Iterator[tuple[str, bytes]]:
        for path in (self.folder / "tables").glob("[!.]*/**/*.*"):
            with contextlib.suppress(FileNotFoundError):
                yield path.name, path.read_bytes()

    def writer(self) -> contextlib.AbstractContextManager[object]:
        options = *self.options, "--commit-interval-ms", "200", "--session-timeout-ms", "6000"
        return programs.running_writer(self.cluster, self.folder / "writer.log", *options)

    def produce(self, topic: str, *records: tuple[bytes, bytes]) -> None:
        with confluent_kafka.Producer({"bootstrap.servers": self.cluster.bootstrap}) as producer:
            for key, value in records:
                producer.produce(topic, value, key, partition=0)
            assert producer.flush(programs.PATIENCE_S) == 0

    def expect(self, topic: str, values: list[bytes] | None) -> None:
        """Waits until pyiceberg reads these values, or finds no table."""

        def read() -> list[bytes] | None:
            try:
                rows = readers.read_with_pyiceberg(self.catalog, topic)
            except NoSuchTableError:
                return None
            return sorted(row["_value"] for row in rows)

        wait(lambda: read() == values, f"{values} in {topic}")

    def has_secret(self) -> bool:
        return any(
            SECRET.decode() in str(pq.ParquetFile(io.BytesIO(content)).read().to_pylist())
            if name.endswith(".parquet")
            else SECRET in content
            for name, content in self.read_files()
        )

    def read_catalog(self) -> bytes:
        """Returns all records of `_tables`, with the metadata that they hold in compressed form."""
        settings = {"bootstrap.servers": self.cluster.bootstrap, "group.id": "test"}
        contents = []
        with confluent_kafka.Consumer(settings | {"enable.partition.eof": True}) as consumer:
            consumer.assign([confluent_kafka.TopicPartition("_tables", 0, 0)])
            while not (record := consumer.poll(programs.PATIENCE_S)).error():
                contents += record.key(), record.value()
                if packed := msgspec.msgpack.decode(record.value()).get("packed"):
                    contents.append(zlib.decompress(packed))
        assert record.error().code() == confluent_kafka.KafkaError._PARTITION_EOF
        return b"".join(contents)

    def check(self, words: str) -> list[Any]:
        """Returns the states of the tables."""
        with contextlib.suppress(AssertionError):  # the exit code is 1 unless all is clean
            self.quorate(f"erase {words} --check --no-mirrors -o json")
        places = json.JSONDecoder().raw_decode(self.quorate.printed)[0]["places"]
        return [place["state"] for place in places if place["kind"] == "tables"]


def wait(condition: Callable[[], object], what: str) -> None:
    eventually(condition, what, programs.PATIENCE_S, every_s=0.5)


@pytest.fixture(scope="module")
def weed() -> str:
    """It is found before `lake` changes the home folder."""
    return binaries.program("weed")


@pytest.fixture
def lake(tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capfd) -> Iterator[Lake]:
    quorate = Quorate(tmp_path, monkeypatch, capfd)
    with typed_tools.broker(tmp_path / "cluster") as cluster:
        quorate.save_profile("here", cluster)
        quorate("profiles use here")
        yield Lake(cluster, quorate, tmp_path)


@pytest.mark.parametrize("store", ["folder", "bucket"])
def test_an_erased_value_leaves_the_table_and_only_then_is_it_clean(
    lake: Lake, weed: str, store: str
) -> None:
    schema_id = typed_tools.register(lake.cluster, "people-key", {"schema": '"string"'})
    lake.quorate(f"topics create people {COMPACTED}")
    lake.produce("people", (framing.join(schema_id, b"\x08jane"), SECRET), (b"joe", b"first"))
    assert lake.check("people jane") == ["unknown", "unknown"]
    with contextlib.ExitStack() as stack:
        if store == "bucket":
            server = stack.enter_context(s3_server.running(weed, lake.folder))
            lake.use_versioned_bucket(server)
        stack.enter_context(lake.writer())
        lake.expect("people", [SECRET, b"first"])
        lake.produce("people", (b"joe", b"second"))
        lake.expect("people", [SECRET, b"second"])
        assert lake.has_secret()
        assert lake.check("people jane") == ["found"]
        lake.quorate("erase people jane --yes --wait")
        assert not lake.has_secret()
        assert not traces.in_files(lake.folder / "cluster", SECRET)
        lake.expect("people", [b"second"])
        wait(lambda: lake.check("people jane") == ["clean"], "the end of the tombstone's file")
        lake.quorate("topics alter people --set table.enable=false")
        wait(lambda: not lake.quorate.json("tables list"), "the removal")
        assert list(lake.read_files()) == []


def test_an_erasure_reaches_an_archive_and_the_catalog_never_has_a_value(lake: Lake) -> None:
    """A backup has the bytes of `_tables`, and no erasure changes it."""

    def count_rows() -> int:
        with contextlib.suppress(NoSuchTableError):
            return len(readers.read_with_pyiceberg(lake.catalog, "people"))
        return 0

    fields = {"street": {"type": "string"}, "age": {"type": "integer"}}
    schema = {"schemaType": "JSON", "schema": json.dumps({"properties": fields})}
    typed_tools.register(lake.cluster, "people-value", schema)
    schema_id = typed_tools.register(lake.cluster, "people-key", {"schema": '"string"'})
    archive = "--set cleanup.policy=compact,delete --set table.retention.ms=-1"
    lake.quorate(f"topics create people {QUICK_TABLE} {archive}")
    lake.produce(
        "people",
        (framing.join(schema_id, b"\x08jane"), b'{"street": "%b", "%b": 1}' % (SECRET, SECRET)),
        (b"jane", b'{"age": "%b"}' % SECRET),
        (b"joe", b'{"age": 1}'),
    )
    with lake.writer():
        wait(lambda: count_rows() == 3, "the rows")
        lake.quorate("topics trim people --partition 0 --to 3 --yes")
        assert lake.has_secret()
        assert lake.check("people jane") == ["found"]
        lake.quorate("erase people jane --yes --wait")
        assert not lake.has_secret()
        lake.produce("people", (b"ann", b'{"age": 2}'))
        wait(lambda: count_rows() == 2, "the next row")
        assert lake.check("people jane") == ["clean"]
    catalog = lake.read_catalog()
    assert b'"street"' in catalog
    assert not [text for text in (SECRET, b"jane") if text in catalog]


def test_a_table_follows_a_trim_a_deletion_an_undelete_and_a_purge(lake: Lake) -> None:
    lake.quorate("topics create orders --set table.enable=true")
    lake.produce("orders", (b"jane", b"1"), (b"joe", b"2"))
    with lake.writer():
        lake.expect("orders", [b"1", b"2"])
        lake.quorate("topics trim orders --partition 0 --to 1 --yes")
        lake.expect("orders", [b"2"])
        assert lake.check("orders jane") == ["found"]  # for running queries
        lake.quorate("topics delete orders --yes")
        lake.expect("orders", None)
        assert lake.check("orders joe --deleted") == ["found"]
        lake.quorate("topics undelete orders --as sales")
        lake.produce("sales", (b"joe", b"3"))
        lake.expect("sales", [b"2", b"3"])
        topic_id = lake.quorate.json("tables describe sales")["topic_id"]
        lake.quorate("topics delete sales --yes")
        httpx.delete(f"{lake.cluster.url(1)}/v1/deleted_topics/{topic_id}").raise_for_status()
        wait(lambda: not lake.quorate.json("tables list"), "the removal")
        assert list(lake.read_files()) == []
        assert lake.check("sales joe --deleted") == ["clean"]


def test_a_batch_that_takes_many_polls_becomes_rows_that_verify_accepts(lake: Lake) -> None:
    values = [b"%04d" % number + bytes(20_000) for number in range(2_000)]
    lake.quorate("topics create orders --set table.enable=true")
    settings = {"bootstrap.servers": lake.cluster.bootstrap, "compression.type": "zstd"}
    one_batch = {"linger.ms": 60_000, "batch.size": 1 << 26, "message.max.bytes": 1 << 26}
    with confluent_kafka.Producer(settings | one_batch) as producer:
        producer.list_topics("orders", programs.PATIENCE_S)
        for value in values:
            producer.produce("orders", value, partition=0)
        assert producer.flush(programs.PATIENCE_S) == 0
    lake.produce("orders", (b"joe", b"after"))
    with lake.writer():
        lake.expect("orders", [*values, b"after"])
    code, report = programs.verify(lake.cluster, "orders")
    assert code == 0, report


def test_a_value_leaves_although_the_writer_never_saw_its_tombstone(lake: Lake) -> None:
    lake.quorate(f"topics create people {COMPACTED} --set delete.retention.ms=1s")
    lake.produce("people", (b"jane", SECRET), (b"joe", b"kept"))
    with lake.writer():
        lake.expect("people", [SECRET, b"kept"])
    lake.quorate("erase people jane --yes")
    wait(lambda: "jane" not in lake.quorate("consume people -e -o json"), "the tombstone's end")
    with lake.writer():
        lake.expect("people", [b"kept"])
        wait(lambda: not lake.has_secret(), "the sweep")


def test_a_copy_of_the_volumes_waits_and_a_restored_cluster_builds_its_own_table(
    lake: Lake,
) -> None:
    def restart() -> None:
        cluster.start(1)
        cluster.wait_ready()

    def owns_store() -> bool:
        with contextlib.suppress(AssertionError):
            lake.quorate("store status")
            return True
        return False

    cluster, backups = lake.cluster, lake.folder / "backups"
    cluster.kill(1)
    cluster.own_settings[1] = [f"object.store.url={backups}"]
    restart()
    wait(owns_store, "the claim")
    lake.quorate(f"topics create people {COMPACTED}")
    lake.produce("people", (b"jane", SECRET))
    with lake.writer():
        lake.expect("people", [SECRET])
    lake.quorate("backup create first")

    cluster.kill(1)
    data = cluster.nodes[1].directory / "data"
    shutil.copytree(data.rename(data.with_name("original")), data)
    restart()
    lake.produce("people", (b"joe", b"after the backup"))
    before = dict(lake.read_files())
    with lake.writer():
        wait(lambda: "may be a copy" in (lake.folder / "writer.log").read_text(), "the refusal")
        assert dict(lake.read_files()) == before
        lake.quorate("store take-ownership --yes")
        lake.expect("people", [SECRET, b"after the backup"])
    cluster.kill(1)

    settings = (*cluster.settings, f"restore.store.url={backups}")
    lake.cluster = cluster = processes.Cluster(lake.folder / "restored", 1, settings=settings)
    try:
        restart()
        lake.catalog = readers.Catalog(programs.catalog_url(cluster))
        lake.quorate.save_profile("here", cluster)
        lake.quorate("topics create other")
        assert lake.check("other joe") == ["unknown"]
        with lake.writer():
            lake.expect("people", [SECRET])
            assert lake.check("people joe") == ["found"]
            assert "No table of this cluster owns this folder" in lake.quorate.printed
    finally:
        cluster.stop()
