"""`quorate mirror check` between two clusters in virtual time."""

from quorate_broker.core.metadata.mirrors import MirrorSpec, Source
from quorate_broker.core.wire.messages import describe_log_dirs, fetch
from quorate_broker.features.mirroring.migration.check import Check, Report
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site


async def check(source: Site, target: Site, **spec) -> Report:
    return await Check(source.gateway, target.gateway, MirrorSpec(Source(""), **spec), {}).run()


def watch(site: Site, on_response) -> None:
    ask = site.gateway.ask

    async def watched(*arguments, **named):
        on_response(response := await ask(*arguments, **named))
        return response

    site.gateway.ask = watched


@on_two_clusters(source=3, target=3)
async def test_a_check_only_reads_and_counts_each_partition_once(source: Site, target: Site):
    for name in ("orders", "logs"):
        await source.create(name, 2, min_insync_replicas=2)
        await source.write(name, bytes(50_000))
    kinds, before = set(), set(target.image.topics)
    watch(source, lambda response: kinds.add(type(response).__name__))
    report = await check(source, target, exclude_topics=("l*",), replication_factor=2)
    assert all(one.startswith(("Api", "Metadata", "Describe", "List", "Fetch")) for one in kinds)
    assert set(target.image.topics) == before
    assert (report.topics, report.partitions, report.needed_bytes // 10_000) == (1, 2, 10)
    assert [(one.is_problem, one.names) for one in report.findings] == [
        (False, ["logs"]),
        (False, ["orders"]),
    ]


@on_two_clusters(source=1, target=1)
async def test_old_formats_a_small_disk_and_too_few_brokers_are_problems(source, target):
    def change(response) -> None:
        if isinstance(response, fetch.FetchResponse):
            response.responses[0].partitions[0].records = bytes(16) + b"\x01" + bytes(17)
        if isinstance(response, describe_log_dirs.DescribeLogDirsResponse):
            response.results[0].usable_bytes = 10

    await source.create("orders")
    await source.write("orders", b"tea")
    (replicas,) = (await check(source, target, replication_factor=3)).findings
    assert "The source is this cluster" in (await check(source, source)).findings[0].message
    watch(source, change)
    watch(target, change)
    old, full = (await check(source, target, replication_factor=1)).findings
    for one, text in ((replicas, "cannot create"), (old, "format 1"), (full, "too little")):
        assert (one.is_problem, one.names, text in one.message) == (True, ["orders"], True)
