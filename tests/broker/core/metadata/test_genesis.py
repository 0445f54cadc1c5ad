"""Empty disks become one cluster, in any order of starting, and never two."""

from __future__ import annotations

import itertools

import msgspec
from hypothesis import given, settings
from hypothesis import strategies as st

from quorate_broker.core.metadata.membership import genesis
from quorate_broker.core.metadata.membership.genesis import Genesis, Phase, SeedState
from quorate_broker.core.metadata.records import Member

SEEDS = (1, 2, 3)


def empty(
    node_id: int, seeds: tuple[int, ...] = SEEDS, incarnation: str | None = None
) -> SeedState:
    return SeedState(node_id, incarnation or f"disk-{node_id}", Phase.EMPTY, None, seeds)


def holding(node_id: int, found: Genesis, phase: Phase = Phase.PREPARED) -> SeedState:
    return SeedState(node_id, f"disk-{node_id}", phase, found, SEEDS)


FOUND = Genesis("c1", tuple(Member(i, f"disk-{i}") for i in SEEDS))


def test_the_lowest_id_proposes_once_all_seeds_have_answered_empty() -> None:
    step = genesis.next_step(empty(1), [empty(2), empty(3)], "")
    assert step == genesis.Propose(FOUND.voters)


def test_no_seed_proposes_while_another_does_not_answer() -> None:
    assert isinstance(genesis.next_step(empty(1), [empty(2)], ""), genesis.Wait)


def test_only_the_lowest_id_proposes() -> None:
    assert isinstance(genesis.next_step(empty(2), [empty(1), empty(3)], ""), genesis.Wait)


def test_a_seed_list_that_differs_stops_the_start() -> None:
    step = genesis.next_step(empty(1), [empty(2, (1, 2)), empty(3)], "")
    assert isinstance(step, genesis.Wait)
    assert "a seed list that differs" in step.reason


def test_an_empty_seed_list_never_forms_a_cluster() -> None:
    assert isinstance(genesis.next_step(empty(1, ()), [], ""), genesis.Wait)


def test_a_single_seed_forms_a_cluster_of_itself() -> None:
    step = genesis.next_step(empty(1, (1,)), [], "")
    assert step == genesis.Propose((Member(1, "disk-1"),))


def test_an_empty_seed_adopts_a_genesis_that_names_its_disk() -> None:
    assert genesis.next_step(empty(3), [holding(1, FOUND)], "") == genesis.Adopt(FOUND)


def test_an_empty_seed_with_another_disk_asks_to_join_once_the_cluster_is_formed() -> None:
    me = empty(3, incarnation="new-disk")
    step = genesis.next_step(me, [holding(1, FOUND)], "")
    assert isinstance(step, genesis.Wait)
    assert "can join after" in step.reason
    formed = holding(1, FOUND, Phase.FORMED)
    assert genesis.next_step(me, [formed, holding(2, FOUND)], "") == genesis.RequestJoin(
        FOUND, (1,)
    )


def test_a_broker_that_is_no_seed_joins_and_never_forms_a_cluster() -> None:
    me = empty(4)
    assert isinstance(genesis.next_step(me, [empty(1), empty(2), empty(3)], ""), genesis.Wait)
    lowest = empty(1, (2, 3))
    assert isinstance(
        genesis.next_step(lowest, [empty(2, (2, 3)), empty(3, (2, 3))], ""), genesis.Wait
    )
    formed = [holding(i, FOUND, Phase.FORMED) for i in (1, 2)]
    assert genesis.next_step(me, formed, "c1") == genesis.RequestJoin(FOUND, (1, 2))
    assert isinstance(genesis.next_step(me, formed, "c2"), genesis.Wait)


def test_an_empty_disk_with_a_configured_cluster_id_only_joins_that_cluster() -> None:
    assert isinstance(genesis.next_step(empty(1), [empty(2), empty(3)], "c1"), genesis.Wait)
    assert genesis.next_step(empty(3), [holding(1, FOUND)], "c1") == genesis.Adopt(FOUND)
    other = genesis.next_step(empty(3), [holding(1, FOUND)], "c2")
    assert isinstance(other, genesis.Wait)
    assert "belong to cluster c1" in other.reason


def test_two_lost_disks_of_three_make_no_second_cluster() -> None:
    survivor = holding(3, FOUND, Phase.FORMED)
    lost = [empty(1, incarnation="new-1"), empty(2, incarnation="new-2")]
    assert genesis.next_step(lost[0], [lost[1], survivor], "") == genesis.RequestJoin(FOUND, (3,))
    assert genesis.next_step(lost[1], [lost[0], survivor], "") == genesis.RequestJoin(FOUND, (3,))


def test_nobody_votes_before_every_seed_has_synced_the_genesis() -> None:
    me = holding(1, FOUND)
    assert isinstance(genesis.next_step(me, [holding(2, FOUND), empty(3)], ""), genesis.Wait)
    assert isinstance(genesis.next_step(me, [holding(2, FOUND)], ""), genesis.Wait)
    assert genesis.next_step(me, [holding(2, FOUND), holding(3, FOUND)], "") == genesis.Form()


def test_one_formed_seed_proves_that_all_seeds_have_synced_the_genesis() -> None:
    step = genesis.next_step(holding(1, FOUND), [holding(2, FOUND, Phase.FORMED)], "")
    assert step == genesis.Form()


def _formed(*node_ids: int) -> list[SeedState]:
    return [holding(node_id, FOUND, Phase.FORMED) for node_id in node_ids]


def test_no_cluster_is_formed_while_a_seed_is_called_or_has_just_begun_to_listen() -> None:
    seeds = [empty(1), empty(2), empty(3)]
    assert isinstance(genesis.next_step(seeds[0], seeds[1:], ""), genesis.Propose)
    for index in range(3):
        for change, reason in ({"called_by": "c"}, "calling"), ({"is_listening": True}, "listen"):
            changed = [*seeds]
            changed[index] = msgspec.structs.replace(seeds[index], **change)
            step = genesis.next_step(changed[0], changed[1:], "")
            assert isinstance(step, genesis.Wait)
            assert reason in step.reason


def test_the_only_seed_joins_the_cluster_that_calls_it() -> None:
    me = SeedState(1, "new disk", Phase.EMPTY, None, (1,), called_by=FOUND.cluster_id)
    assert genesis.next_step(me, _formed(2), "") == genesis.RequestJoin(FOUND, (2,))


def test_an_empty_disk_between_two_clusters_joins_only_the_configured_one() -> None:
    me = SeedState(1, "new disk", Phase.EMPTY, None, (1, 2, 3))
    others = [holding(2, genesis.Genesis("another", ()), Phase.FORMED), *_formed(3)]
    assert isinstance(genesis.next_step(me, others, ""), genesis.Wait)
    assert genesis.next_step(me, others, FOUND.cluster_id) == genesis.RequestJoin(FOUND, (3,))


def test_a_copy_of_the_only_seed_asks_the_members_that_it_remembers() -> None:
    me = SeedState(1, "disk-1", Phase.COPIED, FOUND, (1,))
    assert isinstance(genesis.next_step(me, [], "", (1, 2, 3)), genesis.Wait)
    assert genesis.next_step(me, _formed(2), "", (1, 2, 3)) == genesis.Resume()


def test_a_copy_waits_while_its_original_runs() -> None:
    me = holding(1, FOUND, Phase.COPIED)
    (other,) = _formed(2)
    other = msgspec.structs.replace(other, connected=(Member(1, me.incarnation),))
    step = genesis.next_step(me, [other], "")
    assert isinstance(step, genesis.Wait)
    assert "still runs with the original" in step.reason


def test_a_copy_resumes_where_the_others_are_a_majority() -> None:
    me = holding(1, FOUND, Phase.COPIED)
    assert genesis.next_step(me, _formed(2), "") == genesis.Resume()
    alone = genesis.next_step(me, [], "")
    assert isinstance(alone, genesis.Wait)
    assert "one of brokers [2, 3]" in alone.reason


def test_a_copy_takes_over_where_no_other_broker_can_refute_it() -> None:
    me = holding(1, FOUND, Phase.COPIED)
    assert genesis.next_step(me, [holding(2, FOUND, Phase.COPIED)], "") == genesis.TakeOver()
    for seeds in ((1,), (1, 2)):
        few = SeedState(1, "disk-1", Phase.COPIED, FOUND, seeds)
        assert genesis.next_step(few, [], "") == genesis.TakeOver()
    earlier = [msgspec.structs.replace(each, resumed=True) for each in _formed(2, 3)]
    assert genesis.next_step(me, earlier, "") == genesis.TakeOver()
    other = Genesis("c2", FOUND.voters)
    stranger = genesis.next_step(me, [holding(2, other, Phase.COPIED)], "")
    assert isinstance(stranger, genesis.Wait)


@settings(max_examples=200)
@given(st.data())
def test_any_schedule_of_steps_and_timeouts_forms_at_most_one_cluster(data: st.DataObject) -> None:
    nodes = {i: empty(i) for i in SEEDS}
    clusters = itertools.count()
    made: set[str] = set()

    def take(node_id: int, reached: set[int]) -> None:
        me = nodes[node_id]
        match genesis.next_step(me, [nodes[i] for i in sorted(reached - {node_id})], ""):
            case genesis.Propose(voters):
                found = Genesis(f"c{next(clusters)}", voters)
                made.add(found.cluster_id)
                nodes[node_id] = _with(me, Phase.PREPARED, found)
            case genesis.Adopt(found):
                nodes[node_id] = _with(me, Phase.PREPARED, found)
            case genesis.Form():
                nodes[node_id] = _with(me, Phase.FORMED, me.genesis)
                assert all(other.genesis is not None for other in nodes.values())

    for _ in range(data.draw(st.integers(0, 12))):
        take(data.draw(st.sampled_from(SEEDS)), data.draw(st.sets(st.sampled_from(SEEDS))))
    for node_id in SEEDS * 4:
        take(node_id, set(SEEDS))
    assert {node.phase for node in nodes.values()} == {Phase.FORMED}
    assert len(made) == 1
    assert len({node.genesis for node in nodes.values()}) == 1


def _with(me: SeedState, phase: Phase, found: Genesis | None) -> SeedState:
    return SeedState(me.node_id, me.incarnation, phase, found, me.seeds)
