"""The jobs that have to look at single records do not wait for the disk on the event loop."""

import contextlib
from collections.abc import Iterator
from unittest import mock

from quorate_broker.core.log.segments.openfiles import OpenFiles
from quorate_broker.core.log.segments.prefetch import Prefetch
from quorate_broker.core.metadata.topics.topic_names import SCHEMAS_TOPIC
from quorate_broker.core.partition.hosted import Host
from quorate_broker.core.partition.partition import Partition
from quorate_broker.core.raft.state_machine import Outcome
from quorate_broker.features.registry.store import Position
from quorate_broker.features.registry.topic.log_leader import LogLeader
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.harnesses.mirror_link import Link
from quorate_testkit.broker.harnesses.registry import Registry, on_brokers
from quorate_testkit.broker.harnesses.store_site import Site, on_site, until
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters


@contextlib.contextmanager
def read_by_threads(partition: Partition) -> Iterator[None]:
    """Empties the log's cache, and fails unless the block reads the log, and only in threads."""
    log = partition.log
    log.drop_cached(log.last_index)
    with (
        mock.patch.object(OpenFiles, "read", autospec=True, side_effect=OpenFiles.read) as on_loop,
        mock.patch.object(Prefetch, "run", autospec=True, side_effect=Prefetch.run) as in_thread,
    ):
        yield
    assert not [call for call in on_loop.call_args_list if call.args[0] is log._files]
    assert log.path in {call.args[0].path for call in in_thread.call_args_list}


@on_site
async def test_a_coordinator_loads(site: Site):
    async with site.serving(1):
        leader, machine = await site.create("t"), mock.Mock(["replay", "start_leading"])
        machine.start_leading.return_value = Outcome()
        for _ in range(40):
            await site.write(leader, *[bytes(2_000)] * 10)
        with read_by_threads(leader):
            host = Host(leader, lambda: machine, ErrorCode.NOT_COORDINATOR, site.clock)
            await until(lambda: host.machine)
        assert [call.args[2] for call in machine.replay.call_args_list] == list(range(400))
        host.close()


@on_brokers()
async def test_the_registry_reads_its_topic(r: Registry) -> None:
    await r.register("s", '"int"')
    leader = LogLeader(r.broker.parts.controller, r.broker.parts.replica_manager)
    with read_by_threads(r.cluster.replicas(SCHEMAS_TOPIC)[1]):
        chunk = await leader._read(Position())
    assert chunk.position.offset == chunk.end_offset > 0


@on_two_clusters(settings=["mirror.log.start.delay.ms=0"])
async def test_a_mirror_checks_a_deletion(source, target):
    await source.create("t")
    await source.write("t", b"a", b"b")
    link = await Link(source, target).create(topics=["t"])
    await link.catch_up("t")
    with read_by_threads(target.replicas("t")[1]):
        await source.trim("t", 1)
        await link.reach("t", "failed", "source-trimmed")
