"""What a mirror and the cluster's status say while the source is dead or cut off."""

from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site, advance, until


async def read_lag(target: Site) -> tuple[int | None, list[float]]:
    """Returns the lag of the only topic in the status, and in the metrics."""
    (mirror,) = (await target.admin("GET", "/v1/mirrors"))["mirrors"]
    families = (one for each in target.machines for one in each.node.features.mirroring.metrics())
    lags = (one for one in families if one.name == "quorate_mirror_lag_records")
    return mirror["topics"][0]["lag_records"], [one.value for lag in lags for one in lag.samples]


def count_warning_brokers(target: Site) -> int:
    findings = (one for each in target.machines for one in each.node._view.overview().findings)
    return sum(one.kind == "mirror_source_lost" for one in findings)


@on_two_clusters()
async def test_the_lag_is_unknown_and_every_broker_warns_until_the_source_is_not_needed(
    source: Site, target: Site
):
    await source.create("t")
    await source.write("t", b"copied")
    link = await Link(source, target).create()
    await link.catch_up("t")
    assert await read_lag(target) == (0, [0])

    target.cut_off(source)
    await advance(3)
    assert await read_lag(target) == (None, [])
    await until(lambda: count_warning_brokers(target) == len(target.machines), within_s=120)
    target.reconnect(source)
    await until(lambda: count_warning_brokers(target) == 0, within_s=120)
    await link.catch_up("t")
    assert await read_lag(target) == (0, [0])

    source.kill()
    await until(lambda: count_warning_brokers(target) == len(target.machines), within_s=120)
    await link.promote("t", force=True)
    await until(lambda: count_warning_brokers(target) == 0, within_s=120)


@on_two_clusters(target=3)
async def test_every_broker_changes_a_mirror_whose_source_is_dead(source: Site, target: Site):
    """The operator stores its revision in this way after a forced promotion."""
    link = await Link(source, target).create()
    source.kill()
    for node_id in (1, 2, 3):
        response = await target.request("PATCH", link.path, {"revision": str(node_id)}, node_id)
        assert response.is_success, response.text
        assert response.json()["revision"] == str(node_id)
