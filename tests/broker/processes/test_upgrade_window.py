"""Real brokers meet a cluster below the lowest serving feature level, which a release has run."""

from __future__ import annotations

import pathlib
import signal
from collections.abc import Callable, Iterator
from typing import Any

import httpx
import pytest

from quorate_broker.core.metadata.records import LOWEST_SERVING_LEVEL as LOWEST
from quorate_testkit.broker import repository
from quorate_testkit.broker.processes import Cluster, eventually, feature_of

pytestmark = [pytest.mark.process, pytest.mark.timeout(600)]

TIMEOUT_S = 90
PIN = "feature.level.raise=asked"
PREVIOUS = repository.PREVIOUS_RELEASE.version
OUTSIDE_THE_WINDOW = [
    pytest.param("0.1.0", (), id="0.1.0", marks=pytest.mark.full),
    pytest.param("0.6.0", (), id="0.6.0"),
    pytest.param(PREVIOUS, (PIN,), id="previous-pinned"),
]
Start = Callable[..., Cluster]


@pytest.fixture
def start(tmp_path: pathlib.Path) -> Iterator[Start]:
    """Starts three brokers, of which the `released` ones run that version."""
    cluster = Cluster(tmp_path / "cluster")

    def start(version: str, *settings: str, released: tuple[int, ...] = (1, 2, 3)) -> Cluster:
        source = repository.source_of(repository.RELEASES[version].commit, tmp_path / "released")
        cluster.settings = settings
        cluster.sources = dict.fromkeys(released, source)
        cluster.start()
        cluster.wait_ready()
        return cluster

    yield start
    cluster.stop()


def read_level(cluster: Cluster, node_id: int) -> int:
    return int(cluster.get(node_id, "/v1/features")["cluster_version"])


def read_files(folder: pathlib.Path) -> dict[pathlib.Path, tuple[int, int, int]]:
    stats = {path: path.stat() for path in (folder, *folder.rglob("*"))}
    return {path: (one.st_ino, one.st_size, one.st_mtime_ns) for path, one in stats.items()}


def stop(cluster: Cluster, node_id: int) -> None:
    cluster.signal(node_id, signal.SIGTERM)
    assert cluster.wait_ended(node_id) == 0


def wait_for_log(cluster: Cluster, node_id: int, text: str) -> None:
    eventually(lambda: text in cluster.log(node_id), f"{text!r} in the log", TIMEOUT_S)


def is_ready(cluster: Cluster, node_id: int) -> bool:
    return bool(cluster.get(node_id, "/v1/status/ready") == {"status": "ready"})


def list_findings(cluster: Cluster, node_id: int) -> list[dict[str, Any]]:
    return list(cluster.get(node_id, "/v1/cluster/findings")["findings"])


def request_level(cluster: Cluster, node_id: int) -> None:
    url = f"{cluster.url(node_id)}/v1/features/{feature_of(LOWEST)}"
    httpx.put(url, json={"state": "active"}, timeout=TIMEOUT_S, trust_env=False).raise_for_status()


@pytest.mark.parametrize(("version", "settings"), OUTSIDE_THE_WINDOW)
def test_a_broker_that_meets_older_running_brokers_changes_nothing_and_names_the_step(
    start: Start, version: str, settings: tuple[str, ...]
) -> None:
    cluster = start(version, *settings)
    level = read_level(cluster, 1)
    data = cluster.nodes[3].directory / "data"
    stop(cluster, 3)
    files = read_files(data)
    released = cluster.sources.pop(3)
    cluster.start(3)
    assert cluster.wait_ended(3) == 1
    assert "an older version is running on brokers 1, 2" in cluster.log(3)
    assert "or stop all brokers and then start them with this version" in cluster.log(3)
    assert read_files(data) == files
    cluster.sources[3] = released
    cluster.start(3)
    cluster.wait_ready(3)
    assert read_level(cluster, 3) == level < LOWEST


@pytest.mark.parametrize(("version", "settings"), OUTSIDE_THE_WINDOW[1:])
def test_an_empty_disk_replaces_no_member_of_an_older_cluster(
    start: Start, version: str, settings: tuple[str, ...]
) -> None:
    cluster = start(version, *settings)
    data = cluster.nodes[3].directory / "data"
    stop(cluster, 3)
    original = data.rename(data.with_name("original"))
    released = cluster.sources.pop(3)
    cluster.start(3)
    wait_for_log(cluster, 3, "so this version does not join it. Either upgrade")
    stop(cluster, 3)
    data.rename(data.with_name("empty"))
    original.rename(data)
    cluster.sources[3] = released
    cluster.start(3)
    cluster.wait_ready(3)
    assert not (data / "retired").exists(), "the original disk is still the member"


def test_a_waiting_broker_exits_when_an_older_one_starts_late(start: Start) -> None:
    cluster = start("0.6.0")
    cluster.stop()
    released = cluster.sources.pop(1)
    del cluster.sources[2]
    cluster.start(1, 2)
    wait_for_log(cluster, 1, "Start broker 3 with this version")
    cluster.start(3)
    assert cluster.wait_ended(1) == 1
    assert "an older version is running on broker 3" in cluster.log(1)
    cluster.stop()
    cluster.sources = dict.fromkeys(cluster.brokers, released)
    cluster.start()
    cluster.wait_ready()
    assert read_level(cluster, 1) < LOWEST


def test_a_majority_goes_on_by_request_if_a_member_never_returns(start: Start) -> None:
    cluster = start("0.6.0")
    cluster.stop()
    cluster.sources = {}
    cluster.start(1)
    wait_for_log(cluster, 1, "The metadata has no leader. Start all brokers")
    cluster.start(2)
    wait_for_log(cluster, 1, "Start broker 3 with this version")
    assert f"PUT /v1/features/{feature_of(LOWEST)}" in cluster.log(1)
    assert not is_ready(cluster, 1)
    request_level(cluster, 1)
    cluster.wait_ready(1, 2)
    assert read_level(cluster, 2) == LOWEST


@pytest.mark.parametrize("is_unpinned", [False, True], ids=["request", "restart"])
def test_a_pinned_level_keeps_the_way_back_until_it_is_raised(start: Start, is_unpinned: bool):
    cluster = start(PREVIOUS, PIN)
    cluster.change(1, "/v1/topics", {"create": [{"name": "t", "partitions": 1}]})
    cluster.stop()
    groups = cluster.nodes[1].directory / "data" / "groups"
    (_, *replicas) = sorted(groups.iterdir())
    files = [read_files(one) for one in replicas]
    cluster.sources = {}
    cluster.start()
    wait_for_log(cluster, 1, f"The setting {PIN} pins the level")
    assert not is_ready(cluster, 1)
    assert [read_files(one) for one in replicas] == files != []
    (finding,) = list_findings(cluster, 1)
    assert finding["kind"] == "feature_level_too_low"
    assert f"The setting {PIN} pins the level" in finding["message"]
    assert [step["action"] for step in finding["steps"]] == ["read_log"]
    if is_unpinned:
        cluster.stop()
        cluster.settings = ()
        cluster.start()
    else:
        request_level(cluster, 1)
    cluster.wait_ready()
    assert read_level(cluster, 1) >= LOWEST
    assert "feature_level_too_low" not in [one["kind"] for one in list_findings(cluster, 1)]


@pytest.mark.parametrize("released", [(1, 2), (3,)], ids=str)
def test_a_new_cluster_of_two_versions_reaches_the_level_although_it_is_pinned(
    start: Start, released: tuple[int, ...]
) -> None:
    cluster = start(PREVIOUS, PIN, released=released)
    current = min({*cluster.brokers} - {*released})
    assert read_level(cluster, current) == LOWEST
