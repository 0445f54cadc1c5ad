"""Every form of the status warns of a broker with too many replicas."""

import types

from quorate_broker.cli import parsing
from quorate_broker.cli.commands import balancer
from quorate_broker.cli.commands import cluster as cluster_commands
from quorate_broker.core.metadata import commands
from quorate_broker.interfaces.admin import shapes
from quorate_broker.interfaces.admin.brokers import replica_limit
from quorate_operator.clients import brokers
from quorate_testbed import paths
from quorate_testkit.broker.fakes import virtual_time
from quorate_testkit.broker.harnesses.in_process_cluster import running_cluster


def test_only_the_broker_above_the_limit_is_named_and_the_cluster_stays_healthy(
    monkeypatch, capsys
):
    async def scenario():
        async with running_cluster(3) as cluster:
            node = cluster.nodes[1]
            topics = commands.NewTopic("everywhere", 4, 3), commands.NewTopic("single", 1, 1)
            await node.context.controller(commands.CreateTopics(topics))
            await virtual_time.advance(5)
            return node._view.overview(), *cluster.replicas("single")

    monkeypatch.setattr(replica_limit, "MAX_REPLICAS", 4)
    overview, node_id = virtual_time.run(scenario())
    found = shapes.health_overview(overview, [], [])
    (warning,) = found["too_many_replicas"]
    assert found["is_healthy"]
    assert warning["message"].startswith(f"Broker {node_id} has 5 partition replicas.")
    assert warning["message"] in [one.message for one in overview.findings]
    assert brokers.parse(shapes.watch(overview)).exceeded_replica_limits == {node_id: 4}

    answers = {
        "/v1/cluster/findings": shapes.watch(overview),
        "/v1/brokers?all_disks=true": [shapes.broker(one) for one in overview.members],
        balancer.STATUS_PATH: {"mode": "off", "moves": []},
    }
    admin = types.SimpleNamespace(health=lambda: found, call=lambda _, at: answers[at])
    _, chosen = parsing.parse(["status", "--check"])
    cluster_commands.status(types.SimpleNamespace(admin=admin), chosen)
    assert f"Warning: Broker {node_id} has 5" in capsys.readouterr().out


def test_the_sizing_page_states_the_limit():
    text = (paths.REPOSITORY / "docs/reference/sizing.md").read_text()
    assert f"at most {replica_limit.MAX_REPLICAS:,} partition replicas" in text
