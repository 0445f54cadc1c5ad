"""Mishaps with whole machines and their volumes. None of them may cost a record. Next: `run`."""

from __future__ import annotations

import asyncio

from quorate_broker.core.wire.messages import create_topics
from quorate_testkit.broker.fakes.simdisk import SimDisk
from quorate_testkit.broker.simulation.administration.administrator import Administrator
from quorate_testkit.broker.simulation.administration.broker_tasks import take_down
from quorate_testkit.broker.simulation.administration.ledger import PLAIN
from quorate_testkit.broker.simulation.administration.site import LARGE, RESERVE_BYTES, Server


async def create_single(admin: Administrator, server: Server) -> str:
    """Creates a topic whose only replica is on this broker, and writes to it."""
    site = admin.site
    name = f"single-{len(site.image.topics)}"
    place = create_topics.CreatableReplicaAssignment(partition_index=0, broker_ids=[server.node_id])
    topic = create_topics.CreatableTopic(
        name=name, num_partitions=-1, replication_factor=-1, assignments=[place]
    )
    request = create_topics.CreateTopicsRequest(topics=[topic], timeout_ms=4_000)
    await site._change(request, 4, lambda response: response.topics[0])
    await site.wait_for(name, 1)
    await admin.run(f"topics alter {name} -c retention.ms=-1 -c min.insync.replicas=1")
    await admin.applications.write(name, count=1, batches=2)
    return name


async def _pick_in_healthy(admin: Administrator) -> Server:
    await admin.follower.follow()
    server = admin.pick_running()
    assert server is not None, "a cluster without findings has running brokers"
    return server


async def fail_writes(admin: Administrator) -> None:
    """The folder of a topic fails for a moment, or until someone repairs the disk."""
    server = await _pick_in_healthy(admin)
    name = await create_single(admin, server) if admin.dice.random() < 0.6 else PLAIN
    server.failing_path = str(admin.site.image.topics[name].id)
    await admin.applications.write(name)
    if admin.dice.random() < 0.5 or not server.has_fenced:
        server.failing_path = ""
    await asyncio.sleep(1)


async def boot_without_volume(admin: Administrator) -> None:
    """A machine boots with an empty mount point. The volume is too small for two copies of its
    data, and comes back at the next boot, or when a finding asks for it."""
    site, server = admin.site, await _pick_in_healthy(admin)
    has_single = admin.dice.random() < 0.6 and await create_single(admin, server)
    await take_down(admin, server)
    volume = server.disk
    tight = max(server.used_bytes * 3 // 2, server.used_bytes + 5 * RESERVE_BYTES)
    volume.capacity = min(volume.capacity, tight)
    server.insert(SimDisk(admin.dice, LARGE))
    await site.switch_on(server, 5)
    await admin.applications.work()
    if has_single:
        server.unmounted = volume
    else:
        await site.switch_off(server)
        server.insert(volume)
        await site.switch_on(server, 5)
    await asyncio.sleep(3)
    await admin.follower.follow(has_old_logs=True)
