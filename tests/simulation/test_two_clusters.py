"""Two clusters on one simulated network are separate, and can reach each other."""

import pytest

from quorate_broker.core.security.sasl import CheckPassword
from quorate_broker.interfaces.client import address, connection
from quorate_broker.interfaces.client.network import Dialer
from quorate_broker.shared.errors import KafkaError
from quorate_testkit.broker.harnesses.two_clusters import on_two_clusters
from quorate_testkit.broker.harnesses.virtual_site import Site
from quorate_testkit.broker.simulation.checkers import ViolationError


@on_two_clusters(3, 1, native=True)
async def test_each_cluster_keeps_its_own_records(source: Site, target: Site) -> None:
    await source.create("t")
    await source.add_partitions("t", 2)
    await source.write("t", b"trimmed", b"kept")
    await (await source.begin("x", "t", b"aborted")).end(commit=False)
    await source.trim("t", 1)
    await source.commit("g", "t", 2)
    source.kill(source.leader("t"))
    await source.start()
    assert [one.value for one in await source.read("t")] == [b"kept", b"aborted"]
    assert [one.offset for one in await source.read("t", committed=True)] == [1]
    assert await source.committed("g", "t") == 2
    assert source.image.cluster_id != target.image.cluster_id
    assert "t" not in target.image.topics


@on_two_clusters()
async def test_a_broker_signs_in_at_the_other_cluster(source: Site, target: Site) -> None:
    user = {"username": "u", "password": "long enough", "algorithm": "SCRAM-SHA-512"}
    await source.admin("POST", "/v1/security/users", user)
    (there,) = address.parse_list(source.sasl_bootstrap)
    dialer = Dialer(
        bootstrap=[there],
        connect=lambda to: connection.connect(to, None, "test"),
        source=target.cluster.dice,
        credential=lambda: CheckPassword("u", b"long enough"),
    )
    assert (await target.call(lambda _: dialer.open(there))).is_open
    target.cut_off(source)
    with pytest.raises(KafkaError, match="no connection"):
        await target.call(lambda _: dialer.open(there))


def test_a_bug_that_a_broker_survives_and_logs_fails_the_run() -> None:
    async def fail_replica(site: Site) -> None:
        site.replicas("t")[1].fail(KeyError("a bug"))

    @on_two_clusters()
    async def story(source: Site, target: Site) -> None:
        await source.create("t")
        await source.call(lambda _: fail_replica(source))

    with pytest.raises(ViolationError, match=r"(?s)t-0: internal error.*KeyError: 'a bug'"):
        story()
