"""A follower that restarts in an idle group must learn that it has caught up. Its broker would
otherwise stay unready until somebody writes."""

import pytest

from quorate_testkit.broker.harnesses.transcript import Cluster

HEARTBEAT = "tick 1 +150; settle"
IDLE = "; ".join([HEARTBEAT] * 30)


def run(cluster, commands):
    for command in commands.split(";"):
        cluster.command(command.split())


def restart_follower(outage):
    """Node 2 restores the commit index of its whole log. Its leader takes it for up to date, as it
    does if a last reply of the old process arrives after the news of the lost connection."""
    cluster = Cluster(quiet=True)
    run(cluster, f"cluster 3; campaign 1; settle; propose 1; {IDLE}")
    cluster.nodes[2].replica.checkpoint(cluster.now_ms)
    run(cluster, f"tick 2 +1; settle; crash 2; {outage}; restart 2")
    follower = cluster.nodes[2]
    assert follower.replica.state.commit_index == follower.log.last_index
    assert not follower.replica.state.is_current
    return cluster, follower.replica.state


@pytest.mark.parametrize("heartbeats", [HEARTBEAT, IDLE], ids=["awake", "quiesced"])
def test_the_heartbeats_of_an_idle_leader_make_a_restarted_follower_current(heartbeats):
    cluster, follower = restart_follower("lost 1 3")
    run(cluster, heartbeats)
    assert follower.is_current


def test_a_heartbeat_does_not_make_a_follower_current_that_lacks_a_committed_entry():
    cluster, follower = restart_follower("propose 1; settle")
    run(cluster, "tick 1 +150; deliver 1>2")
    assert follower.leader_id == 1
    assert not follower.is_current
    run(cluster, IDLE)
    assert follower.is_current
