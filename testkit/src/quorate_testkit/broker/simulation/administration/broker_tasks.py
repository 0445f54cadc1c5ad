"""What the guides say about brokers and disks, and what befalls them. Next: `data_tasks`.

A task may leave the cluster in any state. It destroys a disk only where the guides allow that.
"""

from __future__ import annotations

import asyncio

from quorate_testkit.broker.simulation.administration.administrator import Administrator
from quorate_testkit.broker.simulation.administration.applications import KEYS
from quorate_testkit.broker.simulation.administration.site import (
    DAY_MS,
    DISKS,
    MAX_BROKERS,
    MINUTE_MS,
    RACKS,
    Server,
)
from quorate_testkit.waiting import holds

SLOW_BYTES_PER_S = 20_000
"""With this throttle, the small logs take as long to copy as large ones."""


async def take_down(admin: Administrator, server: Server) -> None:
    server.is_enabled = False
    admin.dice.choice((server.kill, server.power_cut, server.stop))()
    await admin.site.switch_off(server)


async def restart_in_turn(admin: Administrator) -> None:
    for server in admin.site.members[: admin.dice.randint(1, 3)]:
        if not server.is_serving:
            continue
        if uses_maintenance := admin.dice.random() < 0.5:
            await admin.type(f"brokers maintenance {server.node_id}")
        await admin.site.switch_off(server)
        await admin.meanwhile()
        if not await admin.site.switch_on(server, 5):
            return
        if uses_maintenance and admin.dice.random() < 0.8:
            await admin.type(f"brokers resume {server.node_id}")


async def assign_racks(admin: Administrator) -> None:
    """Restarts some or all brokers with racks, which may be too few or uneven."""
    for server in admin.site.members[: admin.dice.choice((2, MAX_BROKERS, MAX_BROKERS))]:
        if server.is_serving and not server.is_hung:
            server.set_rack(admin.dice.choice(RACKS))
            await admin.site.switch_off(server)
            await admin.site.switch_on(server, 5)


async def set_wrong_clock(admin: Administrator) -> None:
    """Only one clock is wrong at a time."""
    if server := admin.pick_running():
        for one in admin.site.servers.values():
            admin.site.set_clock(one)
        admin.site.set_clock(server, admin.dice.choice((-2, 2, 400)) * DAY_MS)
        await asyncio.sleep(1)


async def leave_broker_down(admin: Administrator) -> None:
    if server := admin.pick_running():
        await take_down(admin, server)


async def return_after_days(admin: Administrator) -> None:
    """Keys are deleted and compacted while a broker is away. Its placement may then be restored
    from a saved file, as `kafka-reassign-partitions.sh` offers."""
    site, applications = admin.site, admin.applications
    if not (server := admin.pick_running()):
        return
    saved = {
        f"/v1/partitions/kafka/{name}/{info.index}/replicas": info.replicas
        for name, topic in site.image.topics.items()
        for info in topic.partitions
        if server.node_id in info.replicas and not topic.internal
    }
    await applications.put(
        key := b"%s of broker %d" % (admin.dice.choice(KEYS), server.node_id), deletes=False
    )
    await take_down(admin, server)
    await asyncio.sleep(2.5)
    await site.skip(60 * MINUTE_MS, then_s=4)
    await applications.put(key, deletes=True)
    for _ in range(admin.dice.randint(2, 3)):
        await applications.put(b"tick", deletes=False)
        await site.skip(admin.dice.randint(1, 4) * DAY_MS + MINUTE_MS, then_s=1.5)
        await applications.put(b"tick", deletes=False)
        await site.skip(MINUTE_MS, then_s=1)
    await admin.meanwhile()
    if admin.choices.chance("restores_placement", 0.5):
        if admin.choices.chance("stops_balancer", 0.7):
            await admin.type("settings set balancer.mode=advise")
        for path, replicas in saved.items():
            await admin.send(path, [{"node_id": one} for one in replicas])
    await site.switch_on(server, 5)
    await asyncio.sleep(4)


async def move_to_new_disks(admin: Administrator) -> None:
    """Stops each broker, copies its files, starts it, and waits only until it is ready."""
    if admin.choices.chance("throttles", 0.7):
        await admin.type(f"settings set leader.replication.throttled.rate={SLOW_BYTES_PER_S}")
    for server in admin.site.members[: admin.choices.pick("moved_brokers", (1, 3, MAX_BROKERS))]:
        if not server.is_serving or server.is_hung:
            continue
        await admin.site.switch_off(server)
        former, copy = server.disk, server.disk.copy()
        copy.capacity = max(copy.capacity, admin.dice.choice(DISKS))
        server.insert(copy)
        if admin.dice.random() < 0.5:
            await admin.applications.work()
        if not await admin.site.switch_on(server, 8):
            server.unmounted = former
            return
        await asyncio.sleep(admin.choices.pick("pause_s", (0, 1)))


async def restore_old_copy(admin: Administrator) -> None:
    """Restores one broker from a file backup, although the guide prefers an empty disk."""
    if not (server := admin.pick_running()):
        return
    await admin.site.switch_off(server)
    backup = server.disk.copy()
    backup.capacity *= 2
    await admin.site.switch_on(server, 5)
    await admin.meanwhile()
    await admin.follower.follow()
    if server in admin.site.members:
        await take_down(admin, server)
        server.insert(backup)
        await admin.site.switch_on(server, 5)
        await admin.applications.work()


async def lose_disk(admin: Administrator) -> None:
    """A cluster without any finding must survive the loss of any disk or machine."""
    await admin.follower.follow()
    if server := admin.pick_running():
        await take_down(admin, server)
        server.has_lost_disk, server.is_gone = True, admin.dice.random() < 0.4
        if admin.dice.random() < 0.5:
            await asyncio.sleep(2.5)
            await admin.site.skip(DAY_MS)


async def lose_most_disks(admin: Administrator) -> None:
    await admin.settle()
    members = admin.site.members
    await destroy_disks(admin, admin.dice.sample(members, len(members) // 2 + 1))


async def destroy_disks(admin: Administrator, servers: list[Server]) -> None:
    if admin.auditor is not None:
        await admin.auditor.begin(deletes=False, is_healthy=True)
    admin.follower.has_destroyed_majority = True
    for server in servers:
        server.is_enabled, server.has_lost_disk = False, True
        server.power_cut()
    await asyncio.sleep(2)
    await admin.settle()


async def hang_disk(admin: Administrator) -> None:
    if server := admin.pick_running():
        server.hang()
        await admin.applications.work()
        await asyncio.sleep(4)
        await admin.site.skip(admin.dice.choice((MINUTE_MS, DAY_MS)))


async def fill_disk(admin: Administrator) -> None:
    """Another program fills a disk. With `drop-oldest`, the guide says that this costs records."""
    if not admin.drops_oldest and (server := admin.pick_running()):
        server.disk.fill(admin.dice.choice((0, 10_000, server.disk.capacity // 8)))
        await asyncio.sleep(1)


async def add_broker(admin: Administrator) -> None:
    if len(admin.site.servers) < MAX_BROKERS - 1:
        await admin.site.switch_on(admin.site.add(admin.dice.choice(DISKS)), 5)
        await asyncio.sleep(admin.dice.choice((0, 5)))


async def remove_broker(admin: Administrator) -> None:
    site = admin.site
    server = admin.dice.choice(site.members)
    await admin.type(f"brokers decommission {server.node_id} --yes")
    await admin.meanwhile()
    if admin.dice.random() < 0.4 and not server.is_gone:
        has_left = server not in site.members
        is_back = await admin.type(f"brokers recommission {server.node_id}")
        if is_back and server.is_up and (has_left or await holds(lambda: not server.is_serving, 1)):
            await site.switch_off(server)
            await site.switch_on(server, 5)


async def let_days_pass(admin: Administrator) -> None:
    await admin.site.skip(admin.dice.randint(1, 9) * DAY_MS)
