"""CI keeps its time: what `.ci/run` always runs, the order of the other parts, and the deadline."""

import collections
import dataclasses
import itertools
import math
import os
import re
import shutil
import subprocess
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from typer.testing import CliRunner

from quorate_testbed import __main__ as commands
from quorate_testbed import paths, shell
from quorate_testbed.suite import changed, order, parts, runner, slices
from quorate_testbed.suite.deadline import CLEAN_UP_S, Deadline
from quorate_testbed.suite.needs import Need
from quorate_testbed.suite.parts import WIDTHS, Part, Track
from quorate_testbed.suite.tiers import Tier

TEST_ALL = parts.select([], [Tier.ALL])
EVERY_NAME = {part.name for part in TEST_ALL}
PLUGINS = ("--disable-plugin-autoload", "-p", "timeout", "-p", "quorate_testbed.suite.plugin")
START_S = 1_800_000_000
HOUR_S = 3600


def run_script(folder: Path, failing: str = "nothing") -> subprocess.CompletedProcess[str]:
    """Runs a copy of `.ci/run` whose steps only print their names, and take an hour each."""
    (folder / ".ci").mkdir()
    shutil.copy(paths.REPOSITORY / ".ci/run", folder / ".ci")
    (folder / "clock").write_text(str(START_S))
    take_an_hour = f"echo $(($(cat clock) + {HOUR_S})) > clock"
    programs = {
        ".ci/first-minute": f"echo first-minute; {take_an_hour}",
        "make": f'echo make "$@"; {take_an_hour}; [ "$1" != {failing} ]',
        "date": "cat clock",
    }
    for name, script in programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    variables = {**os.environ, "PATH": f"{folder}:{os.environ['PATH']}"}
    command = [folder / ".ci/run"]
    return subprocess.run(command, env=variables, capture_output=True, text=True, check=False)


def test_ci_always_runs_the_newcomers_steps_and_counts_the_deadline_from_its_start(
    tmp_path: Path,
) -> None:
    done = run_script(tmp_path)
    assert done.returncode == 0
    assert done.stdout.splitlines()[:6] == [
        *("first-minute", "make demo", "make demo-down", "make test"),
        f"make test-all DEADLINE={START_S + 55 * 60}",
        f"make test-slice DEADLINE={START_S + 55 * 60}",
    ]


@pytest.mark.parametrize("target", ["demo", "test", "test-all", "test-slice"])
def test_ci_goes_on_after_a_failure_and_fails_at_the_end(target: str, tmp_path: Path) -> None:
    done = run_script(tmp_path, failing=target)
    assert done.returncode == 1
    assert "make test-all" in done.stdout
    assert done.stdout.endswith(f"make {target} failed: see above\n")


def test_make_hands_the_deadline_and_the_order_to_the_runner(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    runs = []

    def record(chosen: list[Part], *, resume: bool, deadline: Deadline) -> bool:
        runs.append((chosen, deadline))
        return True

    monkeypatch.setattr(runner, "run", record)
    monkeypatch.setattr(changed, "files_since", lambda _: ["tests/fuzz/test_fuzz.py"])
    make = ["make", "-sn", "test-all", f"DEADLINE={START_S}", "BASE=HEAD"]
    command = shell.run(make, directory=paths.REPOSITORY).splitlines()[-1]
    assert CliRunner().invoke(commands.app, command.split()[1:]).exit_code == 0
    ((chosen, deadline),) = runs
    assert deadline.last_part_s == START_S
    assert chosen[0].name == "fuzzing"
    assert len(chosen) == len(TEST_ALL)


def test_a_part_that_starts_at_the_deadline_ends_within_25_minutes() -> None:
    deadline = Deadline.at(0)
    assert 0 < deadline.last_test_s < deadline.end_s <= 25 * 60


@pytest.fixture
def make_part(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str, str], Part]:
    monkeypatch.setattr(paths, "TEST_OUTPUT", tmp_path / "out")
    monkeypatch.setenv("QUORATE_PROVIDER", "local")
    monkeypatch.setenv("CI", "true")
    (tmp_path / "pytest.ini").write_text("[pytest]\n")

    def make(name: str, source: str) -> Part:
        file = tmp_path / f"test_{name}.py"
        file.write_text(source)
        return Part(name, Tier.ALL, Track.SERIAL, 60, (*PLUGINS, str(file)))

    return make


def test_no_part_starts_after_the_deadline_and_none_of_those_counts_as_passed(
    make_part: Callable[[str, str], Part],
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(time, "time", lambda: START_S - 1)
    slow = Need(lambda: monkeypatch.setattr(time, "time", lambda: START_S))
    first = dataclasses.replace(make_part("first", "def test_it(): ..."), needs=(slow,))
    second = make_part("second", "def test_it(): assert False")
    assert runner.run([first, second], deadline=Deadline.at(START_S))
    printed = capsys.readouterr().out
    assert re.search(r"second +not run", printed)
    assert printed.splitlines()[-2:] == [
        "not run: second: the time was up before its turn",
        "total: 1 passed, 0 failed; parts not run: second",
    ]


def test_successive_slices_reach_every_long_part_and_start_all_their_parts_at_once() -> None:
    long = parts.select([], [Tier.FULL])
    chosen = [slices.choose(long, turn) for turn in range(100, 100 + len(long))]
    assert {part.label for group in chosen for part in group} == {part.label for part in long}
    assert all(first != second for first, second in itertools.pairwise(chosen))
    for group in chosen:
        tracks = collections.Counter(part.track for part in group)
        assert len(tracks.keys() - {Track.BACKGROUND}) == 1
        assert all(count <= WIDTHS[track] for track, count in tracks.items())


def test_each_turn_begins_a_part_at_another_test(make_part: Callable[[str, str], Part]) -> None:
    part = make_part("long", "".join(f"def test_{number}(): ...\n" for number in range(50)))
    first_tests = set()
    for turn in range(3):
        turned = dataclasses.replace(part, options=(*part.options, f"--turn={turn}"))
        assert runner.run([turned], deadline=Deadline(math.inf, time.time(), math.inf))
        _, only = (paths.TEST_OUTPUT / part.tier / "long.tsv").read_text().splitlines()
        first_tests.add(only.rpartition("::")[2])
    assert len(first_tests) == 3


@pytest.mark.parametrize("late_s", [-HOUR_S, 0, 19 * 60, HOUR_S])
def test_a_slice_is_short_and_ends_within_the_time_of_ci(
    late_s: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    runs = []
    monkeypatch.setattr(runner, "run", lambda chosen, deadline: runs.append((chosen, deadline)))
    monkeypatch.setattr(time, "time", lambda: START_S + late_s)
    make = ["make", "-sn", "test-slice", f"DEADLINE={START_S}", "TURN=7"]
    command = shell.run(make, directory=paths.REPOSITORY).splitlines()[-1]
    CliRunner().invoke(commands.app, command.split()[1:])
    ((chosen, deadline),) = runs
    assert {(part.tier, part.options[-1]) for part in chosen} == {(Tier.FULL, "--turn=7")}
    assert deadline.end_s <= min(Deadline.at(START_S).end_s, START_S + late_s + 11 * 60)


def test_a_part_that_runs_too_long_stops_after_its_current_test(
    make_part: Callable[[str, str], Part], capsys: pytest.CaptureFixture[str]
) -> None:
    part = make_part("long", "def test_first(): ...\ndef test_second(): assert False")
    assert runner.run([part], deadline=Deadline(math.inf, time.time(), math.inf))
    assert capsys.readouterr().out.splitlines()[-2:] == [
        "not run: long: the part ended before 1 of 2 tests",
        "total: 1 passed, 0 failed; parts stopped early: long",
    ]


@pytest.mark.parametrize(
    ("first_passes", "verdict"),
    [(True, "parts stopped early: long"), (False, "failed parts: long")],
)
def test_a_test_that_still_runs_at_the_end_cleans_up_and_hides_no_failure(
    first_passes: bool,
    verdict: str,
    make_part: Callable[[str, str], Part],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    started, cleaned = tmp_path / "started", tmp_path / "cleaned"
    source = (
        f"import os, signal\ndef test_first(): assert {first_passes}\n"
        f"def test_second(request): request.addfinalizer(lambda: os.mkdir('{cleaned}'));"
        f" os.mkdir('{started}'); signal.pause()"
    )
    deadline = Deadline.at(START_S)
    monkeypatch.setattr(time, "time", lambda: deadline.end_s if started.exists() else START_S - 1)
    assert runner.run([make_part("long", source)], deadline=deadline) == first_passes
    assert capsys.readouterr().out.endswith(f"; {verdict}\n")
    assert cleaned.exists()


@pytest.mark.parametrize(
    ("handler", "wait_s"),
    [("signal.SIG_IGN", CLEAN_UP_S), ("lambda *_: os._exit(1)", 0)],
    ids=["it is killed", "pytest crashes"],
)
def test_an_interrupted_test_does_not_fail_the_run_however_it_ends(
    handler: str,
    wait_s: int,
    make_part: Callable[[str, str], Part],
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    started = tmp_path / "started"
    source = (
        f"import os, signal\ndef test_it(): signal.signal(signal.SIGINT, {handler});"
        f" os.mkdir('{started}'); signal.pause()"
    )
    deadline = Deadline.at(START_S)
    late_s = deadline.end_s + wait_s
    monkeypatch.setattr(time, "time", lambda: late_s if started.exists() else START_S - 1)
    assert runner.run([make_part("long", source)], deadline=deadline)


@pytest.mark.parametrize(
    ("files", "names"),
    [
        (["broker/src/quorate_broker/__main__.py"], EVERY_NAME),
        (["a-new-folder/file"], EVERY_NAME),
        (["operator/src/a.jinja"], EVERY_NAME - {"chaos", "fuzzing", "processes-here"}),
        (["CHANGELOG.md"], {"charts", "packages", "tooling"}),
        (
            ["tests/kube/test_failover.py", "tests/conformance/Load.java"],
            {"kubernetes", "conformance"},
        ),
        (["tests/broker/processes/test_failover.py"], {"processes", "processes-here"}),
        ([], set()),
    ],
)
def test_the_changed_files_decide_which_parts_are_affected(
    files: list[str], names: set[str]
) -> None:
    is_affected = order.can_affect(files, changed.read_sources())
    assert {part.name for part in TEST_ALL if is_affected(part)} == names


def test_the_table_of_unaffected_parts_names_only_parts_and_paths_that_exist() -> None:
    assert set().union(*order.UNAFFECTED.values()) <= EVERY_NAME
    assert [start for start in order.UNAFFECTED if not (paths.REPOSITORY / start).exists()] == []


def list_queues(track: Track, affected: set[str]) -> list[list[str]]:
    """Returns the queue of a track for each of many consecutive commits."""
    runs = [order.arrange(TEST_ALL, lambda part: part.name in affected, turn) for turn in range(20)]
    return [[part.label for part in run if part.track is track] for run in runs]


@pytest.mark.parametrize(
    ("track", "name"), [(Track.PROCESSES, "packages"), (Track.BACKGROUND, "tooling")]
)
def test_affected_parts_start_first_and_the_others_take_turns_at_being_last(
    track: Track, name: str
) -> None:
    labels = {part.label for part in TEST_ALL if part.track is track}
    queues = list_queues(track, {name})
    assert all(sorted(queue) == sorted(labels) for queue in queues)
    assert {queue[0] for queue in queues} == {name}
    assert {queue[-1] for queue in queues} == labels - {name, "kubernetes-1"}


def test_the_parts_that_share_a_cluster_start_one_after_the_other() -> None:
    for queue in list_queues(Track.PROCESSES, set()):
        assert queue.index("kubernetes-2") == queue.index("kubernetes-1") + 1


def test_of_the_affected_parts_the_long_ones_start_first_and_the_short_ones_take_turns() -> None:
    queues = list_queues(Track.PROCESSES, EVERY_NAME)[::2]
    long = ("kubernetes-1", "kubernetes-2", "conformance", "processes-1")
    assert {tuple(queue[:4]) for queue in queues} == {long}
    assert {queue[-1] for queue in queues} == set(queues[0]) - set(long)


def test_kubernetes_comes_after_the_other_affected_parts_at_every_second_turn() -> None:
    queues = list_queues(Track.PROCESSES, EVERY_NAME)[1::2]
    ends = ("conformance", "processes-1", "kubernetes-1", "kubernetes-2")
    assert {(*queue[:2], *queue[-2:]) for queue in queues} == {ends}


@pytest.mark.parametrize(("cores", "awaited"), [(2, {"kubernetes-1", "kubernetes-2"}), (8, set())])
def test_only_a_large_machine_runs_kubernetes_beside_other_brokers(cores, awaited) -> None:
    (conformance,) = parts.select(["conformance"], [Tier.ALL])
    assert {one.label for one in TEST_ALL if conformance.waits_for(one, cores)} == awaited
    assert {one.label for one in TEST_ALL if one.waits_for(conformance, cores)} == awaited


@pytest.mark.parametrize(("cores", "waits"), [(2, True), (8, False)])
def test_the_long_tests_also_keep_kubernetes_apart_on_a_small_machine(cores, waits) -> None:
    guides, conformance = parts.select(["guides", "conformance"], [Tier.FULL])
    assert conformance.waits_for(guides, cores) == waits


class Repository:
    """A git repository that stands in for the project's."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.git("init", "-q")

    def git(self, *words: str, **variables: str) -> str:
        command = ["git", "-c", "user.name=a", "-c", "user.email=a@example.org", *words]
        return shell.run(
            command, environment=os.environ | variables, directory=self._folder
        ).strip()

    def commit(self, hour: int) -> str:
        date = f"{START_S + hour * HOUR_S} +0000"
        self.git(
            "commit", "-q", "--no-gpg-sign", "--allow-empty", "-m", "a", GIT_COMMITTER_DATE=date
        )
        return self.git("rev-parse", "HEAD")

    def push(self) -> None:
        self.git("update-ref", "refs/remotes/origin/main", "HEAD")


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Repository:
    monkeypatch.setattr(paths, "REPOSITORY", tmp_path)
    return Repository(tmp_path)


def test_the_change_starts_at_the_base_at_the_fork_or_before_the_recent_commits(
    repository: Repository,
) -> None:
    oldest = repository.commit(hour=0)
    yesterday = repository.commit(hour=1)
    repository.commit(hour=24)
    pushed = repository.commit(hour=25)
    repository.push()
    assert order.find_base("") == yesterday
    repository.commit(hour=26)
    assert order.find_base("") == pushed
    assert order.find_base(oldest) == oldest


@pytest.mark.parametrize("base", ["", "0" * 40])
def test_an_unknown_change_affects_every_part_and_each_commit_is_a_new_turn(
    base: str, repository: Repository, capsys: pytest.CaptureFixture[str]
) -> None:
    for count in (1, 2):
        repository.commit(hour=count)
        repository.push()
        assert order.for_change(TEST_ALL, base) == order.arrange(TEST_ALL, lambda _: True, count)
    assert "every part counts as affected" in capsys.readouterr().out


def read_lines_about_checks() -> list[str]:
    """Returns the lines of the files that describe or start the checks."""
    names = ["*.md", "Makefile", ".ci", ".github", "testbed/src", ":!CHANGELOG.md"]
    command = ["git", "grep", "-hE", "minutes?|MINUTES", "--", *names]
    return shell.run(command, directory=paths.REPOSITORY).splitlines()


@pytest.mark.parametrize("target", ["demo", "test", "test-all"])
def test_the_duration_of_a_target_is_stated_once_and_the_target_prints_it(target: str) -> None:
    about = re.compile(rf"`make {target}`.* minutes|^{target}:.* minutes")
    (statement,) = filter(about.search, read_lines_about_checks())
    recipe = shell.run(["make", "-sn", target], directory=paths.REPOSITORY).splitlines()
    (say,) = (line for line in recipe if line.startswith("grep"))
    assert shell.run(["sh", "-c", say], directory=paths.REPOSITORY) == f"{statement}\n"


def test_the_deadline_of_ci_is_stated_once() -> None:
    about = re.compile(r"after 55 minutes|minutes=55|\.ci/run.*\d minutes|budget of \d")
    assert list(filter(about.search, read_lines_about_checks())) == ["last_part_minutes=55"]


def test_a_slow_test_may_move_to_the_long_run_if_a_faster_one_guards_its_rule() -> None:
    page = (paths.REPOSITORY / "tests/README.md").read_text(encoding="utf-8")
    assert re.search(r"A slow test may get the marker `full` if a faster test .* same rule", page)
