"""The Admin API shows a change to the very next request, although its overview is built later."""

from quorate_testkit.broker.harnesses.two_clusters import World

CONFIG = "/v1/cluster_config"


def test_each_broker_shows_a_changed_setting_at_once():
    world = World()
    site = world.add_site("site", 3)

    async def story():
        for node_id in (1, 2, 3):
            await site.admin("PUT", CONFIG, {"upsert": {"log.retention.bytes": node_id}})
            found = await site.request("GET", f"{CONFIG}?key=log.retention.bytes", None, node_id)
            assert found.json() == {"log.retention.bytes": node_id}

    world.run(story)


def test_a_setting_that_was_just_changed_can_be_reset():
    """A null is ignored if the setting is already empty."""
    name = "dashboard.cluster.name"
    world = World()
    site = world.add_site("site", 1)

    async def story():
        await site.admin("PUT", CONFIG, {"upsert": {name: "blue"}})
        await site.admin("PUT", CONFIG, {"upsert": {name: None}})
        assert name not in site.image.settings.get(0, {})

    world.run(story)
