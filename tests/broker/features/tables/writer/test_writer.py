"""A real writer beside a real broker, and what `quorate tables verify` says of its tables."""

import asyncio
import contextlib
import json
import subprocess
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import confluent_kafka
import msgspec
import pyarrow as pa
import pytest

from quorate_broker.cli import main
from quorate_broker.features.tables.client import TablesClient
from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.iceberg.built_in import BuiltInCatalog
from quorate_broker.features.tables.iceberg.table import Change, OpenTable, TableName
from quorate_broker.interfaces.web.admin_client import AdminClient
from quorate_testkit.broker import processes, tables
from quorate_testkit.waiting import eventually

pytestmark = pytest.mark.process

PATIENCE_S = 90


class Site:
    def __init__(self, cluster: processes.Cluster, folder: Path) -> None:
        self.cluster = cluster
        self.store = folder / "tables"
        self.store.mkdir()
        self.log = folder / "writer.log"
        self.suspend_file = folder / "suspend"

    def start_writer(self) -> subprocess.Popen:
        command = [processes.broker_python(), "-m", "quorate_broker", "tables"]
        command += ["--bootstrap-servers", self.cluster.bootstrap, "--store", str(self.store)]
        command += ["--admin-urls", self.cluster.url(1), "--suspend-file", str(self.suspend_file)]
        with self.log.open("ab") as log:
            return subprocess.Popen([*command, "--commit-interval-ms", "100"], stderr=log)

    @contextlib.contextmanager
    def suspended(self) -> Iterator[None]:
        count = self.log.read_text().count("Suspended")
        self.suspend_file.write_text("yes")
        eventually(lambda: self.log.read_text().count("Suspended") > count, "idling", PATIENCE_S)
        try:
            yield
        finally:
            self.suspend_file.unlink()

    def quorate(self, line: str) -> int:
        addresses = ["--brokers", self.cluster.bootstrap, "--admin", self.cluster.url(1)]
        return main.run([*line.split(), *addresses])

    def create(self, topic: str, records: int, *settings: str) -> None:
        listed = " ".join(f"--set {setting}" for setting in ("table.enable=true", *settings))
        assert self.quorate(f"topics create {topic} --partitions 2 {listed}") == 0
        self.produce(topic, records)
        self.wait(topic, rows=records)

    def produce(self, topic: str, count: int, partition: int = 0) -> None:
        producer = confluent_kafka.Producer({"bootstrap.servers": self.cluster.bootstrap})
        for number in range(count):
            producer.produce(topic, b"value %d" % number, b"%d" % number, partition)
        assert producer.flush(PATIENCE_S) == 0

    def status(self, topic: str) -> dict:
        return self.cluster.get(1, f"/v1/tables/{topic}") or {}

    def wait(self, topic: str, **expected: object) -> dict:
        def look() -> dict | None:
            status = self.status(topic)
            return status if expected.items() <= status.items() else None

        return eventually(look, f"table {topic} with {expected}", PATIENCE_S)

    def change(self, topic: str, plan: Callable[[OpenTable], Awaitable[Change]]) -> None:
        """Commit to a table as another program."""
        admin = AdminClient("127.0.0.1", self.cluster.nodes[1].admin_port)
        files = tables.open_files(self.store)
        catalog = BuiltInCatalog(TablesClient(lambda: [admin]), files)
        name = TableName(self.status(topic)["topic_id"], topic)

        async def commit() -> None:
            table = await OpenTable.open(catalog, files, name)
            await table.commit(await plan(table))

        asyncio.run(commit())

    def verify(self, topic: str, capsys: pytest.CaptureFixture) -> tuple[int, dict]:
        capsys.readouterr()
        code = self.quorate(f"tables verify {topic} -o json")
        return code, json.loads(capsys.readouterr().out)


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Site]:
    folder = tmp_path_factory.mktemp("writer")
    with processes.cluster(folder, nodes=1) as cluster:
        made = Site(cluster, folder)
        with made.start_writer() as writer:
            try:
                yield made
                writer.terminate()
                assert writer.wait(PATIENCE_S) == 0
            finally:
                writer.kill()
                print(made.log.read_text())
        assert "unexpected" not in made.log.read_text()


def test_only_committed_records_become_rows_also_in_a_new_partition(site: Site, capsys) -> None:
    site.create("Pay.ments", 3)
    assert site.quorate("topics alter Pay.ments --partitions 3") == 0
    settings = {"bootstrap.servers": site.cluster.bootstrap, "transactional.id": "payer"}
    producer = confluent_kafka.Producer(settings)
    producer.init_transactions(PATIENCE_S)
    for end in (producer.abort_transaction, producer.commit_transaction) * 2:
        producer.begin_transaction()
        producer.produce("Pay.ments", end.__name__, partition=2)
        producer.flush(PATIENCE_S)
        end(PATIENCE_S)
    site.wait("Pay.ments", rows=5, lag=0)
    code, verdict = site.verify("Pay.ments", capsys)
    assert (code, verdict["compared"], verdict["differences"]) == (0, 5, {})


@pytest.mark.full
def test_a_record_with_millions_of_headers_is_an_error_row(site: Site, capsys) -> None:
    site.create("headers", 1, "max.message.bytes=8000000")
    settings = {"bootstrap.servers": site.cluster.bootstrap, "message.max.bytes": 8_000_000}
    producer = confluent_kafka.Producer(settings)
    producer.produce("headers", b"value", b"key", 0, headers=[("", None)] * 2_100_000)
    assert producer.flush(PATIENCE_S) == 0
    site.produce("headers", 1)
    site.wait("headers", rows=3, error_rows=1, lag=0)
    code, verdict = site.verify("headers", capsys)
    assert (code, verdict["compared"], verdict["differences"]) == (0, 3, {})


def test_a_table_reports_the_records_that_were_deleted_first_and_continues(
    site: Site, capsys
) -> None:
    site.create("gap", 2)
    with site.suspended():
        site.produce("gap", 5)
        assert site.quorate("topics trim gap --partition 0 --to 6 --yes") == 0
    eventually(lambda: "deleted 4 offsets" in str(site.status("gap")), "a gap", PATIENCE_S)
    site.wait("gap", state="ok", lag=0)
    code, verdict = site.verify("gap", capsys)
    assert (code, verdict["compared"], verdict["not_compared"]["offsets_skipped"]) == (0, 1, 4)


def test_tables_that_are_ahead_of_their_logs_stop_and_the_others_go_on(site: Site) -> None:
    ahead = {
        "shorter-log": {"offsets": {0: 9, 1: 0}, "epochs": {}},
        "other-epoch": {"offsets": {0: 2, 1: 0}, "epochs": {0: 99}},
    }
    for topic in (*ahead, "healthy"):
        site.create(topic, 2)
    with site.suspended():
        for topic, position in ahead.items():

            async def move(table: OpenTable, position: dict = position) -> Change:
                return Change(position=msgspec.structs.replace(table.position, **position))

            site.change(topic, move)
            site.produce(topic, 1)
    for topic in ahead:
        status = site.wait(topic, state="failing")
        assert "has lost records" in status["message"]
        assert status["rows"] == 2
    site.produce("healthy", 3, partition=1)
    site.wait("healthy", rows=5, state="ok")


def test_verify_finds_each_kind_of_difference_and_what_it_cannot_read(site: Site, capsys) -> None:
    site.create("wrong", 4)

    async def damage(table: OpenTable) -> Change:
        files = await table.data_files()
        rows = await tables.read_rows(table)
        changed = rows[2] | {layout.VALUE: b"other"}
        kept = [rows[1], rows[1], changed, rows[3], rows[3] | {layout.OFFSET: 7}]
        added = await table.write(pa.Table.from_pylist(kept, layout.to_arrow(layout.BASE)))
        return Change(added=[added], removed=files)

    with site.suspended():
        site.change("wrong", damage)
        site.produce("wrong", 1, partition=1)
        code, verdict = site.verify("wrong", capsys)
        assert code == 1
        found = {(one["difference"], one["offset"], one["column"]) for one in verdict["examples"]}
        assert found == {
            ("missing", 0, ""),
            ("repeated", 1, ""),
            ("changed", 2, layout.VALUE),
            ("extra", 7, ""),
        }
        assert verdict["not_compared"] == {"offsets_after_table": 1}

        folder = Path(site.status("wrong")["location"].removeprefix("file://"))
        for spoil in (lambda path: path.write_bytes(b"no Parquet"), Path.unlink):
            for path in folder.glob("data/*"):
                spoil(path)
            assert site.quorate("tables verify wrong") == 1
            printed = capsys.readouterr()
            assert printed.out == ""
            assert "cannot compare table wrong" in printed.err


def test_a_table_follows_the_id_of_its_topic(site: Site, capsys) -> None:
    site.create("reused", 3, "cleanup.policy=compact")
    assert site.quorate("topics delete reused --yes") == 0
    site.create("reused", 1)
    assert site.quorate("topics undelete reused --as restored") == 0
    site.produce("restored", 5)  # three of these keys have a value already
    site.wait("restored", rows=5, lag=0)
    for topic, count in {"reused": 1, "restored": 5}.items():
        code, verdict = site.verify(topic, capsys)
        assert (code, verdict["compared"], verdict["differences"]) == (0, count, {})


def test_verify_knows_until_where_a_topic_was_compacted(site: Site, capsys) -> None:
    site.create("ended", 3, "cleanup.policy=compact", "min.compaction.lag.ms=1d")
    site.produce("ended", 4)
    site.wait("ended", rows=4, lag=0)
    with site.suspended():
        assert site.quorate("topics alter ended --set cleanup.policy=delete") == 0
        site.produce("ended", 2)
    site.wait("ended", rows=6, lag=0)
    code, verdict = site.verify("ended", capsys)
    assert (code, verdict["compared"], verdict["differences"]) == (0, 6, {})
