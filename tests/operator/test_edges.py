"""The operator's settings, health endpoints, authentication, API client and quantities."""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import gc
import pathlib
import re

import aiohttp.test_utils
import kopf
import pytest
from kubernetes.aio import client

from quorate_operator.__main__ import main
from quorate_operator.clients import access
from quorate_operator.clients.kube import Conflict, Kube, KubeError, Preconditions
from quorate_operator.exception_groups import first_exception
from quorate_operator.names import Key
from quorate_operator.plan import quantity
from quorate_operator.runtime import health
from quorate_operator.runtime.leadership.lease import LeaseLost
from quorate_operator.runtime.watches import handlers, watch_events
from quorate_operator.runtime.watches.resource_index import INDEXED
from quorate_operator.settings import SettingsError, load
from quorate_testkit.operator.fake_kubernetes import FakeKubernetes
from quorate_testkit.operator.scene import ManualClock

NOW = datetime.datetime(2026, 1, 2, tzinfo=datetime.UTC)


def test_the_settings_have_defaults():
    settings = load({})
    assert settings.namespaces == ()
    assert (settings.image.repository, settings.http_port) == ("quorate-broker", 8080)


def test_namespaces_are_a_comma_separated_list():
    assert load({"QUORATE_OPERATOR_NAMESPACES": "a, b,"}).namespaces == ("a", "b")


@pytest.mark.parametrize(
    "environ",
    [
        {"QUORATE_OPERATOR_HTTP_PORT": "x"},
        {"QUORATE_OPERATOR_LOG_LEVEL": "loud"},
        {"QUORATE_OPERATOR_ROLLOUTS": "0"},
    ],
)
def test_an_invalid_setting_is_reported_by_name(environ):
    with pytest.raises(SettingsError, match=next(iter(environ))):
        load(environ)


def test_readiness_depends_on_the_api_server_and_liveness_only_on_the_process():
    async def story():
        clock = ManualClock(NOW)
        health_monitor = health.HealthMonitor(clock)
        async with (
            aiohttp.test_utils.TestServer(health.build(health_monitor)) as server,
            aiohttp.test_utils.TestClient(server) as http,
        ):

            async def states() -> tuple[int, int]:
                live, ready = await http.get("/livez"), await http.get("/readyz")
                return live.status, ready.status

            assert await states() == (200, 503)
            health_monitor.record_success()
            assert await states() == (200, 200)
            clock.at = 400
            health_monitor.record_attempt()
            assert await states() == (503, 503), "the loop has not turned"
            health_monitor.beat()
            assert await states() == (200, 503)
            clock.at = 800
            health_monitor.beat()
            assert await states() == (503, 503)
            health_monitor.standby = True
            assert await states() == (200, 200), "the standby has nothing to resync"
            health_monitor.describe = lambda: ["standby: pod-1 is active"]
            ready = await http.get("/readyz")
            assert await ready.text() == "ok\nstandby: pod-1 is active\n"
            metrics = await (await http.get("/metrics")).text()
            assert "quorate_operator_writes_total" in metrics

    asyncio.run(story())


def test_kopf_authenticates_with_the_current_token():
    found = client.Configuration(host="https://api")
    found.ssl_ca_cert = "/ca"
    tokens = iter(["one", "two"])

    def refresh(configuration: client.Configuration) -> None:
        configuration.api_key["BearerToken"] = f"bearer {next(tokens)}"

    found.refresh_api_key_hook = refresh
    first = access.connection(found, NOW)
    second = access.connection(found, NOW)
    assert (first.token, second.token) == ("one", "two")
    assert (first.scheme, first.server, first.ca_path) == ("Bearer", "https://api", "/ca")
    assert first.expiration == NOW + access.TOKEN_LIFE


def event_filter() -> watch_events.WatchEventFilter:
    return watch_events.WatchEventFilter(health.HealthMonitor(ManualClock(NOW)), lambda _: None)


def test_kopf_has_only_watch_handlers():
    registry = handlers.registry(event_filter(), lambda: None)
    declared = set(watch_events.DECLARED) - set(INDEXED)  # the index has watches of its own
    every = 1 + len(declared) + len(watch_events.WATCHED)
    assert len(list(registry._watching.get_all_handlers())) == every
    for other in (registry._changing, registry._spawning, registry._indexing, registry._webhooks):
        assert list(other.get_all_handlers()) == []


def test_the_reason_to_exit_is_found_in_nested_exception_groups():
    inner = ExceptionGroup("of a task", [LeaseLost("pod-2 is active")])
    assert str(first_exception(ExceptionGroup("of all", [inner]))) == "pod-2 is active"


def test_imported_objects_are_excluded_from_garbage_collection(monkeypatch):
    frozen: list[int] = []

    def run(story) -> None:
        story.close()
        frozen.append(gc.get_freeze_count())

    monkeypatch.setattr(asyncio, "run", run)
    monkeypatch.setattr("sys.argv", ["quorate-operator"])
    gc.unfreeze()  # the test run has frozen its own objects
    try:
        main()
    finally:
        gc.freeze()
    assert frozen[0] > 10_000


def test_idle_tasks_of_kopf_end_after_a_second():
    assert handlers.settings().queueing.idle_timeout == 1


def test_the_operator_uses_only_names_that_kopf_exports():
    files = pathlib.Path(handlers.__file__).parents[2].rglob("*.py")
    source = "\n".join(one.read_text(encoding="utf-8") for one in files)
    used = set(re.findall(r"\bkopf\.(\w+)", source))
    assert "operator" in used
    assert used <= set(kopf.__all__)
    assert "from kopf" not in source


def test_an_event_triggers_a_reconciliation_of_its_cluster_unless_it_is_known():
    woken: list[Key] = []
    registry = handlers.registry(
        watch_events.WatchEventFilter(health.HealthMonitor(ManualClock(NOW)), woken.append),
        lambda: None,
    )
    by_id = {handler.id: handler for handler in registry._watching.get_all_handlers()}

    def deliver(plural: str, kind: str | None, name: str, version: str, cluster: str = "") -> int:
        labels = {"quorate.dev/cluster": cluster} if cluster else {}
        metadata = {"namespace": "shop", "name": name, "labels": labels, "resourceVersion": version}
        handler = by_id[plural]
        event = {"type": kind, "object": {"metadata": metadata}}
        asyncio.run(handler.fn(event=event, param=handler.param, namespace="shop", name=name))
        return len(woken)

    assert deliver("brokerclusters", None, "orders", "7") == 1
    assert deliver("pods", "MODIFIED", "orders-broker-0", "8", cluster="orders") == 2
    assert deliver("pods", None, "orders-broker-0", "8", cluster="orders") == 2, "no news"
    assert deliver("pods", "DELETED", "orders-broker-0", "9", cluster="orders") == 3
    assert deliver("services", "ADDED", "x", "10", cluster="others") == 4
    assert woken == [Key("shop", "orders")] * 3 + [Key("shop", "others")]


def test_conflicts_refusals_and_unanswered_requests_are_distinguished():
    async def story():
        fake = FakeKubernetes()
        manifest = {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "x", "namespace": "shop"},
            "spec": {"a": 1},
        }
        async with fake.serve() as configuration:
            kube = Kube(configuration)
            await kube.apply(manifest, "me", force=False)
            fake.own("services", "shop", "x", ("spec", "a"), 2)
            with pytest.raises(Conflict) as conflict:
                await kube.apply(manifest, "me", force=False)
            assert [str(owner) for owner in conflict.value.owners] == [".spec.a (set by somebody)"]
            fake.refuse["apply services/x"] = (422, "spec.a: too odd")
            with pytest.raises(KubeError, match="too odd") as refused:
                await kube.apply(manifest, "me", force=False)
            assert refused.value.final
            assert await kube.get("Service", "shop", "y") is None
            await kube.aclose()
        nobody = Kube(client.Configuration(host=configuration.host))
        with pytest.raises(KubeError, match="no answer") as unanswered:
            await nobody.all("Service", "shop")
        assert not unanswered.value.final
        await nobody.aclose()

    asyncio.run(story())


@pytest.mark.parametrize(
    ("one", "other", "same"),
    [
        ("1Gi", "1024Mi", True),
        ("1", "1000m", True),
        ("1G", "1Gi", False),
        ("0.5", "500m", True),
        ("1e3", "1k", True),
        ("x", "x", False),
        ("", "", False),
        ("NaN", "NaN", False),
        ("Infinity", "Infinity", False),
        ("-1Gi", "-1Gi", False),
    ],
)
def test_quantities_are_compared_by_value(one, other, same):
    assert quantity.are_equal(one, other) is same


def test_a_delete_requires_the_observed_uid_and_resource_version():
    async def story():
        fake = FakeKubernetes()
        pod = fake.put("pods", {"metadata": {"name": "x", "namespace": "shop"}})["metadata"]
        seen = Preconditions(pod["uid"], pod["resourceVersion"])
        async with fake.connect(over_http=True) as kube:
            for other in ({"uid": "another"}, {"version": "1000"}):
                with pytest.raises(KubeError) as refused:
                    await kube.delete("Pod", "shop", "x", only=dataclasses.replace(seen, **other))
                assert refused.value.status == 409
            await kube.delete("Pod", "shop", "x", only=seen)
            assert fake.objects == {}

    asyncio.run(story())


def test_a_standby_operator_can_read_but_not_write():
    async def story():
        fake = FakeKubernetes()
        async with fake.serve() as configuration:
            kube = Kube(configuration, may_write=lambda: False)
            assert await kube.all("Pod", "shop") == []
            with pytest.raises(KubeError, match="not the active one"):
                await kube.merge("Pod", "shop", "x", {"metadata": {}})
            assert fake.writes == []
            await kube.aclose()

    asyncio.run(story())


def test_a_stalled_watch_is_detected_by_comparison_with_lists():
    clock = ManualClock(NOW)
    health_monitor = health.HealthMonitor(clock)
    pod = health.ObjectRef("pods", "shop", "orders-broker-0", "orders")

    def at(now: float, listed: str, watched: str = "") -> str:
        clock.at = now
        health_monitor.beat()
        health_monitor.record_attempt()
        if watched:
            health_monitor.record_event(pod, watched)
        health_monitor.record_list("pods", {pod: listed})
        return health_monitor.trouble

    assert at(0, "1", watched="1") == ""
    assert at(60, "2") == ""
    assert at(120, "3", watched="2") == "", "late, but it comes"
    assert at(180, "4") == ""
    assert at(240, "5") == ""
    assert at(300, "5") == "the watch of pods has missed changes that a list request shows"
    assert at(301, "5", watched="5") == ""
    clock.at = 600
    health_monitor.beat()
    health_monitor.record_attempt()
    health_monitor.record_list("pods", {pod: "6"})
    clock.at = 900
    health_monitor.beat()
    health_monitor.record_attempt()
    assert health_monitor.trouble == "", "one list alone may have been older than the news"
    health_monitor.record_list("pods", {pod: "6"})
    assert (
        health_monitor.trouble == "the watch of pods has missed changes that a list request shows"
    )
    health_monitor.record_list("pods", {})
    assert health_monitor.trouble == "", "a deleted object has no more events"
