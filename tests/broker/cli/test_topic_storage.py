"""The guide to tiered storage, and what commands and metrics show, with a real broker."""

import pathlib
import shutil

import httpx
import pytest

from quorate_operator.clients import brokers
from quorate_testbed import pages
from quorate_testkit.broker import processes
from quorate_testkit.broker.processes import eventually

pytestmark = pytest.mark.process


@pytest.fixture(scope="module")
def store(tmp_path_factory):
    return tmp_path_factory.mktemp("store")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory, store):
    settings = [f"object.store.url={store}", "remote.log.cleanup.interval.ms=200"]
    with processes.cluster(tmp_path_factory.mktemp("cluster"), nodes=1, settings=settings) as made:
        yield made


@pytest.fixture(autouse=True)
def _prepared(quorate, cluster):
    quorate(f"profiles save test --brokers {cluster.bootstrap} --admin {cluster.url(1)}")
    pathlib.Path("record").write_text("hello\n")


def wait_until_remote(quorate, topic):
    def is_remote():
        found = quorate.json(f"topics storage {topic}")["partitions"]
        return [one["local_start_offset"] for one in found] == [1]

    eventually(is_remote, "the record has left the disk")


def test_the_commands_of_the_guide_work(quorate, store):
    lines = (line.partition("quorate ")[2] for line in pages.commands("tiered-storage"))
    create, produce, show, consume, suspend, disable = lines
    assert quorate("topics storage").startswith("No topic uses tiered storage.")
    assert "does not exist" in quorate(show, code=1)
    quorate(create)
    quorate(f"{produce} record")
    wait_until_remote(quorate, "clicks")
    heading, row = (line.split()[:5] for line in quorate(show).splitlines())
    assert heading == ["PARTITION", "START", "LOCAL-START", "REMOTE-END", "END"]
    assert row == ["0", "0", "1", "1", "1"]
    assert quorate("topics storage").splitlines()[1].startswith("clicks ")
    quorate(suspend)
    assert quorate(consume) == "hello\n"
    quorate(disable)
    eventually(lambda: not any(store.glob("tiered/*/*-*")), "the objects are deleted")
    assert quorate(consume) == ""


def test_taking_ownership_needs_a_confirmation(quorate):
    eventually(lambda: "This cluster owns" in quorate("store status"), "the store is claimed")
    before = quorate.json("store status")["store_id"]
    assert "Add --yes to confirm" in quorate("store take-ownership", code=1)
    after = quorate.json("store take-ownership --yes")
    assert (after["state"], after["store_id"]) == ("owner", before)


def test_a_store_that_rejects_writes_is_reported_until_it_works(quorate, cluster, store):
    def metrics():
        return httpx.get(f"{cluster.url(1)}/metrics", timeout=60).text.splitlines()

    def is_reported():
        return "Tiered storage fails on broker 1: views-0: cannot use" in quorate("status")

    def block_writes():
        shutil.rmtree(store / ".uploads", ignore_errors=True)
        (store / ".uploads").touch()
        return (store / ".uploads").is_file()

    eventually(lambda: quorate.json("store status")["state"] == "owner", "the store is claimed")
    eventually(block_writes, "the store cannot create temporary files")
    quorate("topics create views -p 1 --set remote.storage.enable=true --set local.retention.ms=1")
    quorate("produce views record")
    eventually(is_reported, "the status names the error")
    assert "quorate_tiered_failing 1.0" in metrics()
    assert quorate.json("topics storage views")["pending_bytes"] > 0
    (member,) = brokers.parse(cluster.get(1, "/v1/watch")).members
    assert member.tiered_storage_error.startswith("views-0")

    (store / ".uploads").unlink()
    wait_until_remote(quorate, "views")
    eventually(lambda: not is_reported(), "the error is gone")
    size = quorate.json("topics storage views")["remote_bytes"]
    remote = f'quorate_tiered_remote_bytes{{redpanda_topic="views"}} {size}.0'
    assert {"quorate_tiered_failing 0.0", remote} <= set(metrics())
