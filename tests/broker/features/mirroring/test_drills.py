"""Drills and failovers with an administrator's mistakes. Nothing that a drill does outlasts it."""

from unittest import mock

import pytest

from quorate_broker.core.groups.share.deliveries import Type
from quorate_broker.features.mirroring import metrics
from quorate_broker.features.mirroring.copying.throttle import Throttle
from quorate_broker.features.registry.calls import Call, Caller
from quorate_testkit.broker.harnesses.standby_pair import DRILL, FAIL_OVER, FOLLOW, Pair, work
from quorate_testkit.broker.harnesses.two_clusters import World
from quorate_testkit.broker.harnesses.virtual_site import advance
from quorate_testkit.broker.simulation.careers import virtual
from quorate_testkit.broker.simulation.careers.stage import EAST, WEST


def count_drill_topics(pair: Pair) -> float:
    found = metrics.collect(metrics.gather(pair.west.image, (), {}))
    return next(one for one in found if "drill" in one.name).samples[0].value


@pytest.fixture
def pair(monkeypatch):
    monkeypatch.setattr(virtual, "_SETTINGS", (*virtual._SETTINGS, "registry.enable=true"))
    stage = virtual.VirtualStage(World())
    with stage.entered():
        yield Pair(stage)


def test_each_command_may_be_repeated_and_does_nothing_on_the_primary(pair):
    for number in range(2):
        for line in (DRILL, FOLLOW):
            before = pair.east.image.mirrors, pair.east.image.topics
            assert "no topic was changed" in pair.run(EAST, line.replace(EAST, WEST), 1)
            assert "no mirror 'east'" in pair.run(EAST, line, 1)
            assert (pair.east.image.mirrors, pair.east.image.topics) == before
        pair.run(WEST, DRILL)
        pair.run(WEST, DRILL)
        pair.wait(pair.west.write("t", b"test"))
        assert pair.wait(pair.west.bounds("t")) == range(number + 2)
        pair.run(WEST, FOLLOW)
        pair.run(WEST, FOLLOW)
        pair.assert_follows("t")


def test_a_primary_that_was_once_promoted_takes_no_part_in_a_drill(pair):
    pair.run(EAST, "reverse west --yes")
    pair.run(WEST, "promote east --yes")
    assert "only a copy can take part in a drill" in pair.run(WEST, DRILL, 1)


def test_what_test_applications_change_is_undone(pair):
    pair.wait(pair.east.commit("billing", "u", 0))
    pair.wait(pair.east.create("deleted"))
    pair.wait(pair.east.create("grown"))
    pair.wait(advance(2))
    pair.run(WEST, DRILL)
    for group in ("billing", "test"):
        pair.wait(pair.west.commit(group, "u", 1))
    pair.wait(pair.west.configure("u", retention_ms=10**9))
    pair.wait(pair.west.delete("deleted"))
    pair.wait(pair.west.add_partitions("grown", 2))
    pair.wait(pair.west.begin("killed", "t", b"open"))
    pair.stage.skip(1)
    pair.run(WEST, f"{FOLLOW} --timeout 1000")
    pair.wait(advance(6))
    pair.assert_follows("t", "u", "deleted", "grown")
    assert [pair.wait(pair.west.committed(one, "u")) for one in ("billing", "test")] == [0, None]
    assert pair.west.image.topics["u"].config["retention.ms"] == "-1"
    assert len(pair.west.image.topics["grown"].partitions) == 1


def test_the_schemas_of_a_drill_give_way_to_those_of_the_primary(pair):
    def ask(site, method: str, path: str, kind: str = "") -> bytes:
        call = Call(method, tuple(path.split("/")), body=b'{"schema": "\\"%s\\""}' % kind.encode())
        answer = site.call(
            lambda node: node.broker.features.registry.loader.backend.answer(Caller(), call)
        )
        return pair.wait(answer).body

    ask(pair.east, "POST", "subjects/a/versions", "int")
    pair.wait(advance(2))
    pair.run(WEST, DRILL)
    assert b'"id":2' in ask(pair.west, "POST", "subjects/test/versions", "long")
    assert b'"id":2' in ask(pair.east, "POST", "subjects/real/versions", "string")
    pair.run(WEST, FOLLOW)
    pair.wait(advance(2))
    assert b"string" in ask(pair.west, "GET", "schemas/ids/2")
    assert ask(pair.west, "GET", "subjects") == b'["a","real"]'


def test_a_forgotten_drill_is_reported_and_its_end_foresees_the_gap(pair):
    pair.run(WEST, DRILL)
    pair.wait(pair.east.write("t", b"expires"))
    pair.stage.skip(7 * pair.stage.day_s)
    pair.wait(pair.east.trim("t", 2))
    assert count_drill_topics(pair) == 2
    said = pair.run(WEST, "follow east --dry-run")
    assert "topic t: it may stop with records-missed, because the source has deleted" in said
    pair.run(WEST, "follow east --yes --no-wait")
    pair.wait(advance(2))
    pair.run(WEST, "resume east --accept deleted-records --yes")
    pair.assert_follows("u")
    assert pair.wait(pair.west.bounds("t")).stop == 2
    assert count_drill_topics(pair) == 0


def test_the_end_of_a_drill_spares_a_topic_that_has_really_moved(pair):
    pair.run(EAST, "reverse west --topic u --yes")
    pair.run(WEST, "promote east --topic u --yes --accept writable-source")
    pair.wait(pair.west.write("u", b"moved"))
    pair.run(WEST, DRILL)
    assert "topic u: nothing changes" in pair.run(WEST, FOLLOW)
    pair.wait(pair.west.write_once("u", b"still writable"))


def test_a_failover_needs_a_second_risk_only_while_the_primary_answers(pair):
    line = "promote east --accept missing-records --yes"
    assert "add --accept writable-source" in pair.run(WEST, line, 1)
    pair.stage.kill(EAST)
    pair.run(WEST, line)
    pair.wait(pair.west.write("t", b"after the failover"))
    pair.wait(pair.west.commit("billing", "t", 2))
    pair.stage.start(EAST)
    pair.wait(advance(2))
    assert "add --accept active-writers" in pair.run(WEST, FOLLOW, 1)
    pair.run(EAST, "reverse west --yes")
    pair.wait(advance(3))
    assert pair.wait(pair.east.committed("billing", "t")) == 2


def end_drill(pair: Pair, line: str) -> str:
    """A failover comes after the loss of the primary."""
    if line == FAIL_OVER:
        pair.stage.kill(EAST)
    said = pair.run(WEST, line)
    pair.wait(advance(2))
    pair.west.gateway.expire_metadata()
    assert pair.west.image.mirrors["east"].drill is None
    return said


@pytest.mark.parametrize("line", [FOLLOW, FAIL_OVER])
def test_both_ends_discard_all_that_a_drill_has_done(pair, line):
    east, west, wait = pair.east, pair.west, pair.wait
    names = "t", "u", "deleted", "grown", "keys", "emptied"
    for name in ("deleted", "grown", "emptied"):
        wait(east.create(name))
    wait(east.create("keys", cleanup_policy="compact", segment_ms=100, min_cleanable_dirty_ratio=0))
    for name in names:
        wait(east.write(name, b"a", b"b", b"c", key=b"key" if name == "keys" else None))
    wait(east.commit("billing", "t", 1))
    wait(east.commit("billing", "u", 1))
    wait(east.commit("dropped", "deleted", 2))
    wait(east.configure_group("billing", consumer_session_timeout_ms=50_000))
    wait(advance(6))
    expected = {name: wait(east.read(name)) for name in names}
    settings = {name: west.image.topics[name].config for name in names}
    pair.run(WEST, DRILL)

    wait(west.write("t", b"test"))
    wait(west.write("keys", None, key=b"key"))
    wait(west.trim("u", 3))
    assert wait(west.bounds("u")) == range(3, 4)
    wait(west.configure("emptied", retention_ms=1, segment_ms=1))
    wait(west.configure("keys", delete_retention_ms=0))
    wait(west.delete_group("dropped"))
    for name in ("deleted", "grown"):
        wait(west.delete(name) if name == "deleted" else west.add_partitions(name, 2))
    for name in ("deleted", "new"):
        wait(west.create(name))
    for group in ("billing", "test"):
        wait(west.configure_group(group, consumer_session_timeout_ms=55_000))
        for name in "tu":
            wait(west.commit(group, name, 4))
    wait(east.commit("billing", "u", 2))  # production goes on
    wait(east.write("u", b"uncopied"))
    wait(advance(2))
    for _ in range(3):  # retention, compaction and the purge of deleted topics have their turns
        pair.stage.skip(3_600)
        wait(west.write("keys", b"test", key=b"other"))
        wait(advance(1))

    said = end_drill(pair, line)
    assert "topic u: it lacks " + ("at least " * (line == FAIL_OVER)) + "1 offset" in said
    if line == FOLLOW:
        expected["u"] = wait(east.read("u"))
    assert {name: wait(west.read(name)) for name in names} == expected
    topics = {name: one for name, one in west.image.topics.items() if not one.internal}
    assert {name: one.config for name, one in topics.items()} == settings
    assert {(len(one.partitions), one.is_writable) for one in topics.values()} == {
        (1, line == FAIL_OVER)
    }
    places = (
        ("billing", "t"),
        ("billing", "u"),
        ("dropped", "deleted"),
        ("test", "t"),
        ("test", "u"),
    )
    assert [wait(west.committed(*one)) for one in places] == [1, 2, 2, None, None]
    assert west.image.group_configs == {"billing": {"consumer.session.timeout.ms": "50000"}}
    if line == FOLLOW:
        pair.assert_follows("t", "u", "deleted", "grown")
    else:
        assert wait(west.write_once("t", b"production")) == 4


def test_a_compacted_topic_keeps_its_records_if_the_primary_fails_just_after_a_long_drill(pair):
    pair.wait(pair.east.create("keys", cleanup_policy="compact", delete_retention_ms=60_000))
    pair.wait(pair.east.write("keys", b"real", key=b"key"))
    pair.wait(advance(3))
    pair.run(WEST, DRILL)
    pair.wait(pair.west.write("keys", b"test", key=b"key"))
    pair.stage.skip(120)
    with mock.patch.object(Throttle, "may_send", return_value=False):
        pair.run(WEST, f"{FOLLOW} --no-wait")
        pair.wait(advance(3))
        end_drill(pair, FAIL_OVER)
    assert [one.value for one in pair.wait(pair.west.read("keys"))] == [b"real"]


def test_a_rebuilt_copy_notices_the_tombstones_that_it_has_missed(pair):
    east, west, wait = pair.east, pair.west, pair.wait
    eager = {"delete_retention_ms": 60_000, "segment_ms": 100, "min_cleanable_dirty_ratio": 0}
    wait(east.create("keys", cleanup_policy="compact", **eager))
    wait(east.write("keys", b"real", key=b"key"))
    wait(advance(3))
    pair.run(WEST, DRILL)
    wait(west.write("keys", b"test", key=b"key"))
    wait(east.write("keys", None, key=b"key"))
    while any(one.key == b"key" for one in wait(east.read("keys"))):
        pair.stage.skip(120)
        wait(east.write("keys", b"later", key=b"other"))
        wait(advance(1))
    assert "may stop with records-missed" in pair.run(WEST, f"{FOLLOW} --no-wait")
    wait(advance(3))
    west.gateway.expire_metadata()
    assert west.image.topics["keys"].mirror.reason == "records-missed"
    assert [one.value for one in wait(west.read("keys"))] == [b"real"]


def test_the_end_of_a_drill_names_the_changes_that_stay(pair):
    def change(line: str) -> None:
        done = pair.stage.command(WEST, line)
        assert done.code == 0, done.text

    change("quotas set producer_byte_rate=1MB --principal before")
    pair.run(WEST, DRILL)
    assert "and stays" not in pair.run(WEST, f"{FOLLOW} --dry-run")
    change("settings set group.max.size=7")
    change("acls create --principal test --operation read --topic other")
    assert "states acls, cluster-settings: it has changed here" in pair.run(WEST, FOLLOW)


@pytest.mark.parametrize("writes", [False, True])
def test_a_failover_undoes_the_acknowledgements_of_a_drill(pair, writes):
    east, west, wait = pair.east, pair.west, pair.wait
    wait(
        east.configure_group("g", share_auto_offset_reset="earliest", share_retry_backoff_ms=60_000)
    )
    wait(east.write("t", b"fails", b"done"))
    wait(work(east, "g", "t", {1: Type.RELEASE}))
    wait(east.write("t", b"done during the drill", b"open"))
    wait(advance(6))
    pair.run(WEST, DRILL)
    pair.stage.skip(61)
    if writes:
        wait(west.write("t", b"test"))
    assert {1, 3, 4} <= wait(work(west, "g", "t", Type.ACCEPT)).keys()
    wait(east.write("t", b"not copied, but done"))
    wait(work(east, "g", "t", {1: Type.RELEASE, 4: Type.RELEASE}))
    wait(advance(2))
    end_drill(pair, FAIL_OVER)
    wait(west.write("t", b"production"))
    assert wait(work(west, "g", "t", Type.ACCEPT)) == {5: 1}
    pair.stage.skip(121)
    assert wait(work(west, "g", "t", Type.ACCEPT)) == {1: 3, 4: 2}


def test_a_failover_asks_about_running_clients_and_can_keep_their_work(pair):
    pair.run(WEST, DRILL)
    pair.stage.kill(EAST)
    pair.wait(pair.west.write("t", b"production has moved already"))
    pair.wait(pair.west.commit("billing", "t", 2))
    line = "promote east --accept missing-records --yes"
    said = pair.run(WEST, line, 1)
    assert "add --accept active-writers --accept local-records" in said
    assert "add --keep-drill" in said
    pair.run(WEST, f"{line} --keep-drill")
    assert pair.wait(pair.west.bounds("t")) == range(2)
    assert pair.wait(pair.west.committed("billing", "t")) == 2


def test_a_drill_survives_the_deletion_of_its_mirror_and_a_failover_overtakes_follow(pair):
    pair.wait(pair.east.commit("billing", "t", 0))
    pair.wait(advance(2))
    pair.run(WEST, DRILL)
    pair.wait(pair.west.write("t", b"test"))
    pair.wait(pair.west.commit("billing", "t", 2))
    pair.run(WEST, "delete east --yes")
    pair.stage.skip(120)
    pair.run(WEST, f"create east --source {pair.stage.address(EAST)}")
    pair.run(WEST, f"{FOLLOW} --no-wait")
    end_drill(pair, FAIL_OVER)
    assert pair.wait(pair.west.committed("billing", "t")) == 0
    assert pair.wait(pair.west.write_once("t", b"production")) == 1
