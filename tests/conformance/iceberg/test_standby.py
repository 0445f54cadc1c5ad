"""A real writer keeps a table through a drill, and leaves it alone in a copy of the volumes."""

import contextlib
import shutil

import confluent_kafka
import httpx
import pytest
from pyiceberg.catalog.rest import RestCatalog
from pyiceberg.exceptions import NoSuchTableError

from quorate_broker.cli import main
from quorate_broker.features.tables.columns import layout
from quorate_broker.features.tables.upkeep import ownership
from quorate_testkit.broker import processes
from quorate_testkit.broker.harnesses import typed_tools
from quorate_testkit.broker.iceberg import programs, readers
from quorate_testkit.waiting import eventually

pytestmark = [pytest.mark.process, pytest.mark.full, pytest.mark.timeout(900)]


def quorate(cluster: processes.Cluster, line: str) -> None:
    assert main.run([*line.split(), "--brokers", cluster.bootstrap, "--admin", cluster.url(1)]) == 0


def produce(cluster: processes.Cluster, *values: bytes) -> None:
    with confluent_kafka.Producer({"bootstrap.servers": cluster.bootstrap}) as producer:
        for value in values:
            producer.produce("orders", value)
        assert producer.flush(programs.PATIENCE_S) == 0


def expect(catalog: readers.Catalog, *values: bytes) -> None:
    def has_values() -> bool:
        rows = readers.read_with_pyiceberg(catalog, "orders")
        return sorted(row[layout.VALUE] for row in rows) == sorted(values)

    eventually(
        has_values,
        f"the rows {values}",
        programs.PATIENCE_S,
        every_s=0.5,
        retried=(NoSuchTableError,),
    )


@pytest.mark.parametrize("is_external", [False, True])
def test_an_archive_loses_only_the_rows_of_a_drill(tmp_path, is_external: bool) -> None:
    def ask(method: str, path: str, **body: object) -> dict:
        url = f"{west.url(1)}/v1/{path}"
        response = httpx.request(method, url, json=body or None, timeout=programs.PATIENCE_S)
        assert response.is_success, response.text
        return response.json()

    def has_trimmed() -> bool:
        with confluent_kafka.Consumer(
            {"bootstrap.servers": west.bootstrap, "group.id": "g"}
        ) as log:
            return log.get_watermark_offsets(confluent_kafka.TopicPartition("orders", 0))[0] == 1

    with contextlib.ExitStack() as stack:
        east = stack.enter_context(processes.cluster(tmp_path / "east", nodes=1))
        west = stack.enter_context(typed_tools.broker(tmp_path / "west"))
        url = programs.catalog_url(west)
        external = []
        if is_external:
            url = stack.enter_context(programs.external_catalog(tmp_path))
            external = ["--catalog", url]
        catalog = readers.Catalog(url)
        options = *programs.folder_options(tmp_path / "tables"), "--commit-interval-ms", "200"
        stack.enter_context(programs.running_writer(west, tmp_path / "log", *options, *external))
        trims = {"mirror.trimmed.topics": "orders", "mirror.log.start.delay.ms": "0"}
        ask("PUT", "cluster_config", upsert=trims)
        archive = "--set table.enable=true --set table.retention.ms=-1"
        quorate(east, f"topics create orders --partitions 1 {archive}")
        produce(east, b"archived", b"mirrored")
        ask("PUT", "mirrors/east", source={"bootstrap_servers": east.bootstrap})
        expect(catalog, b"archived", b"mirrored")
        quorate(east, "topics trim orders --partition 0 --to 1 --yes")
        eventually(has_trimmed, "the trim", programs.PATIENCE_S, every_s=0.5)

        ask("POST", "mirrors/east/promote", drill=True)
        produce(west, b"drill")
        expect(catalog, b"archived", b"mirrored", b"drill")
        produce(east, b"later")
        ask("POST", "mirrors/east/follow", accept=["local-records", "active-writers"])
        expect(catalog, b"archived", b"mirrored", b"later")
        code, verdict = programs.verify(west, "orders", *external)
        assert (code, verdict["compared"], verdict["differences"]) == (0, 2, {})


def test_a_copy_of_the_volumes_does_not_write_to_an_external_catalog(tmp_path) -> None:
    def start() -> None:
        cluster.start(1)
        cluster.wait_ready()

    def is_refused() -> bool:
        return "copied or restored" in str(cluster.get(1, "/v1/tables/orders"))

    with typed_tools.broker(tmp_path / "a") as cluster, programs.external_catalog(tmp_path) as url:
        catalog = readers.Catalog(url)
        options = *programs.folder_options(tmp_path / "tables"), "--catalog", url
        options += "--commit-interval-ms", "200", "--session-timeout-ms", "6000"
        data = cluster.nodes[1].directory / "data"
        quorate(cluster, "topics create orders --partitions 1 --set table.enable=true")
        produce(cluster, b"shared")
        cluster.kill(1)
        shutil.copytree(data, tmp_path / "copy")
        start()
        with programs.running_writer(cluster, tmp_path / "original.log", *options):
            expect(catalog, b"shared")
        cluster.kill(1)
        shutil.rmtree(data)
        (tmp_path / "copy").rename(data)
        start()
        produce(cluster, b"of the copy")
        with programs.running_writer(cluster, tmp_path / "copy.log", *options):
            eventually(is_refused, "the refusal", programs.PATIENCE_S, every_s=0.5)
            expect(catalog, b"shared")
            with RestCatalog("user", uri=url) as user:
                user.load_table("topics.orders").transaction().remove_properties(
                    ownership.TOKEN
                ).commit_transaction()
            expect(catalog, b"shared", b"of the copy")
