"""Commands on several topics or groups, by names and by patterns, on a simulated broker."""

import csv
import io
from collections.abc import Awaitable, Callable

import pytest

from quorate_broker.cli import output, planned, selection
from quorate_broker.cli.parsing import parse
from quorate_broker.shared.plans import Plan
from quorate_testkit.broker.harnesses.two_clusters import WITHOUT_FAULTS, World
from quorate_testkit.broker.harnesses.virtual_site import Site
from quorate_testkit.broker.harnesses.virtual_terminal import Result, quorate


def on_cluster(story: Callable[[Site], Awaitable[None]]) -> Callable[[], None]:
    def test() -> None:
        world = World(WITHOUT_FAULTS)
        site = world.add_site("site", 1, ("offsets.topic.num.partitions=1",))
        world.run(lambda: story(site))

    return test


async def run(site: Site, line: str, code: int = 0, **more) -> Result:
    result = await quorate(site, *line.split(), "--timeout", 3, **more)
    assert result.code == code, result
    return result


async def list_names(site: Site, line: str) -> list[str]:
    return [one["name"] for one in (await run(site, f"{line} -o json")).json]


@on_cluster
async def test_no_topic_changes_unless_the_change_is_valid_for_all(site: Site) -> None:
    assert await list_names(site, "topics create a b a -p 2") == ["a", "b"]
    assert "topic 'b'" in (await run(site, "topics create c b", 1)).err
    assert "'d.e' differs" in (await run(site, "topics create c d.e d_e", 1)).err
    await run(site, "topics create c -p 4 -c retention.bytes=100MiB")
    assert site.image.topics["c"].config == {"retention.bytes": "104857600"}
    await run(site, "topics alter a c -p 3", 1)
    await run(site, "topics delete a missing --yes", 1)
    assert len((await run(site, "topics describe a -o json")).json["partitions"]) == 2
    await run(site, "topics alter a b -p 3 -r 1")
    described = await run(site, "topics describe --match [ab] -o csv")
    rows = [
        (one["topic"], one["partition"], one["replicas"])
        for one in csv.DictReader(io.StringIO(described.out))
    ]
    assert rows == [(topic, number, "[1]") for topic in "ab" for number in "012"]
    assert await list_names(site, "topics describe --match a") == ["a"]
    assert await list_names(site, "topics list a c") == ["a", "c"]


@on_cluster
async def test_a_pattern_deletes_exactly_the_topics_of_its_preview(site: Site) -> None:
    async def replace() -> None:
        await site.delete("test-2")
        await site.create("test-2")

    await run(site, "topics create test-1 test-2 kept")
    await site.commit("g", "kept", 0)
    everything = await list_names(site, "topics delete --match * --dry-run")
    assert everything == ["kept", "test-1", "test-2"], "and no internal topic"
    line = "topics delete --match test-*"
    assert "nothing was changed" in (await run(site, line, 1, before_yes=replace)).err
    assert await list_names(site, "topics list") == everything
    done = await run(site, line, before_yes=lambda: site.create("test-3"))
    assert "Topic test-2 will be deleted" in done.err
    assert "Delete these 2 topics?" in done.err
    assert await list_names(site, "topics list") == ["kept", "test-3"]
    assert "not a regular expression" in (await run(site, "topics delete --match k.* -y", 1)).err


@on_cluster
async def test_a_pattern_deletes_exactly_the_groups_of_its_preview(site: Site) -> None:
    await site.create("a")
    for group in ("test-1", "test-2", "kept"):
        await site.commit(group, "a", 1)
    assert "needs --match" in (await run(site, "groups delete test-* --yes", 1)).err
    line = "groups delete --match test-*"
    used = await run(site, line, 1, before_yes=lambda: site.commit("test-2", "a", 2))
    assert "nothing was changed" in used.err
    assert await list_names(site, "groups describe test-1 test-2") == ["test-1", "test-2"]
    await run(site, line, before_yes=lambda: site.commit("test-3", "a", 1))
    assert await list_names(site, "groups list") == ["kept", "test-3"]
    assert await list_names(site, "groups list k* --state EMPTY") == ["kept"]
    assert await list_names(site, "groups list --state stable") == []


def test_a_failure_halfway_names_what_was_done_and_what_was_not(capsys) -> None:
    def to_step(name: str) -> planned.Step:
        async def carry_out() -> str:
            if name == "b":
                raise output.CommandError("the broker is gone")
            return f"Deleted {name}."

        async def plan(_) -> Plan:
            return Plan([], carry_out)

        return planned.Step(name, plan, planned.run_blocking)

    with pytest.raises(output.CommandError, match="the broker is gone"):
        planned.run_all(parse(["topics", "delete", "a"])[1], [*map(to_step, "abcd")])
    assert capsys.readouterr().err == "Deleted a.\nThe command stopped at b, before c, d.\n"


def test_the_number_of_names_is_limited() -> None:
    with pytest.raises(output.CommandError, match="choose at most 10,000"):
        selection.choose("topic", [], ["*"], lambda: map(str, range(selection.MAX_NAMES + 1)))
