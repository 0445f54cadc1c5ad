"""A broker that refuses the cluster's feature level leaves the metadata as it is."""

import msgspec

from quorate_broker.core.metadata import snapshot
from quorate_broker.core.metadata.image import Image
from quorate_broker.runtime.metadata.metadata_snapshots import MetadataSnapshots
from quorate_testkit.broker.harnesses.two_clusters import World
from quorate_testkit.broker.harnesses.virtual_site import until
from quorate_testkit.broker.simulation.whole.versions import TOO_OLD


def test_a_refused_rollback_takes_no_snapshot_of_the_metadata_that_it_cannot_read(monkeypatch):
    snapshot_if_due = MetadataSnapshots.snapshot_if_due

    def snapshot_at_once(snapshots: MetadataSnapshots, next_offset: int) -> None:
        snapshots.every_bytes = 1
        snapshot_if_due(snapshots, next_offset)

    async def story() -> None:
        (machine,) = site.machines
        await site.create("orders")
        machine.stop()
        await until(lambda: not machine.is_up)
        with monkeypatch.context() as patch:
            patch.setattr(MetadataSnapshots, "snapshot_if_due", snapshot_at_once)
            machine.next_version = TOO_OLD
            machine.start()
            await until(lambda: not machine.is_up)
        await site.start()
        assert "orders" in site.image.topics

    world = World()
    site = world.add_site("site", 1)
    world.run(story)


def test_a_snapshot_that_version_0_6_wrote_during_a_refused_rollback_is_copied_again(monkeypatch):
    """That version takes the snapshot although it has skipped records, and does not mark it."""
    encode = Image.encode_in_steps

    def encode_without_topics(image: Image):
        state = snapshot.decode((yield from encode(image)))
        unmarked = msgspec.structs.replace(state, topics=(), is_whole=msgspec.UNSET)
        return msgspec.msgpack.encode(unmarked)

    async def story() -> None:
        await site.create("orders")
        machine = site.machines[0]
        controller = machine.node.parts.controller
        await until(lambda: "orders" in controller.image.topics)
        snapshots = controller._snapshots
        monkeypatch.setattr(snapshots, "_encode", lambda: encode_without_topics(controller.image))
        monkeypatch.setattr(snapshots, "_move_log_start", lambda _: None)
        snapshots.every_bytes = 1
        await site.create("payments")
        await until(lambda: controller.partition.log.state is not None)
        machine.stop()
        await until(lambda: not machine.is_up)
        machine.start()
        await until(lambda: machine.is_serving)
        assert {"orders", "payments"} <= machine.node.parts.controller.image.topics.keys()

    world = World()
    site = world.add_site("site", 3)
    world.run(story)
