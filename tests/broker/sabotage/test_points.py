"""Every durable step has crash points, and none of them works in a production start."""

from __future__ import annotations

import errno
import inspect
import os
import pathlib
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate_broker.core.log.batched_sync import replace_file
from quorate_broker.core.log.disk import Disk, OsDisk
from quorate_testkit.broker import sabotage

GROUP = "groups/00000000-0000-0000-0000-000000000001-0"


def disk_of(root: pathlib.Path, **environ: str) -> sabotage.SabotagedDisk:
    return sabotage.SabotagedDisk(sabotage.Saboteur(environ), str(root))


def test_every_call_of_the_disk_is_a_step_or_a_mere_look() -> None:
    calls = {name for name, _ in inspect.getmembers(Disk, inspect.isfunction) if name[0] != "_"}
    made_of_steps = {"sync_all"}
    only_native = {"sync_file_system"}  # a sabotaged disk has no append journal
    known = {*sabotage.OPERATIONS, *sabotage.LOOKS, *made_of_steps, *only_native}
    assert calls == known - {"create"}
    watched = {name for name in vars(sabotage.SabotagedDisk) if name[0] != "_"}
    assert set(sabotage.OPERATIONS) - {"create"} <= watched, "each step is watched"


@pytest.mark.parametrize(
    ("path", "kind"),
    [
        ("", "."),
        ("LOCK", "LOCK"),
        ("node.json.tmp", "node.json.tmp"),
        (f"{GROUP}/00000000000000000000.log", "groups/*-*/*.log"),
        (f"{GROUP}/00000000000000000123.7-90.0badcafe.cut", "groups/*-*/*.*-*.*.cut"),
        ("groups/deadbeef-feed-face-cafe-abcdefabcdef-12/checkpoint", "groups/*-*/checkpoint"),
        ("retired/node-2.0b5c.1/node.json", "retired/node-*.*.*/node.json"),
    ],
)
def test_a_kind_of_file_is_the_same_in_every_run(path: str, kind: str) -> None:
    assert sabotage.kind_of(f"/data/1/{path}".rstrip("/"), "/data/1") == kind


@pytest.mark.parametrize(
    "text",
    ["after sync", "soon sync segment", "during sync segment", "after sync segment x"],
)
def test_what_is_no_point_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="is no crash point"):
        sabotage.Point.parse(text)


DIE = """
import os, sys
from quorate_testkit.broker import sabotage
disk = sabotage.SabotagedDisk(sabotage.Saboteur(os.environ), sys.argv[1])
handle = disk.open(sys.argv[1] + "/" + sys.argv[2], create=True)
for number in range(3):
    disk.pwrite(handle, [b"ab", b"cd"], 4 * number)
"""


def die(root: pathlib.Path, file: str, **environ: str) -> int:
    command = [sys.executable, "-c", DIE, str(root), file]
    done = subprocess.run(command, env={**os.environ, **environ}, capture_output=True, check=False)
    return done.returncode


@pytest.mark.parametrize(
    ("point", "written"),
    [
        ("before pwrite node.json 2", b"abcd"),
        ("during pwrite node.json 2", b"abcdab"),
        ("after pwrite node.json 2", b"abcdabcd"),
    ],
)
def test_a_process_ends_at_its_point_and_nowhere_else(
    tmp_path: pathlib.Path, point: str, written: bytes
) -> None:
    code = die(tmp_path, "node.json", QUORATE_CRASH_POINT=point)
    assert code == sabotage.EXIT_CRASHED
    assert (tmp_path / "node.json").read_bytes() == written


def test_a_new_kind_of_file_has_crash_points_without_being_listed(tmp_path: pathlib.Path) -> None:
    assert die(tmp_path, "notes.7.txt", QUORATE_CRASH_SEEN=str(tmp_path / "seen")) == 0
    last = (tmp_path / "seen").read_text().splitlines()[-1]
    assert last == "after pwrite notes.*.txt"
    assert die(tmp_path, "notes.8.txt", QUORATE_CRASH_POINT=last) == sabotage.EXIT_CRASHED


def test_each_point_that_is_passed_is_noted_once(tmp_path: pathlib.Path) -> None:
    disk = disk_of(tmp_path, QUORATE_CRASH_SEEN=str(tmp_path / "seen"))
    for _ in range(2):
        replace_file(disk, str(tmp_path), "node.json", b"{}")
    noted = (tmp_path / "seen").read_text().splitlines()
    assert len(noted) == len(set(noted)) == 13
    assert "after rename node.json" in noted


def test_an_operation_fails_for_as_long_as_the_file_says_so(tmp_path: pathlib.Path) -> None:
    trouble = tmp_path / "trouble"
    disk = disk_of(tmp_path, QUORATE_SABOTAGE=str(trouble))
    handle = disk.open(str(tmp_path / "node.json"), create=True)
    disk.sync(handle)
    sabotage.Trouble(fails=("sync",)).write(trouble)
    with pytest.raises(OSError, match="as the test wishes") as failed:
        disk.sync(handle)
    assert failed.value.errno == errno.EIO
    disk.pwrite(handle, [b"x"], 0)
    trouble.unlink()
    disk.sync(handle)
    disk.close(handle)
    assert OsDisk().exists(str(tmp_path / "node.json"))


def test_the_wall_clock_is_off_by_what_the_file_says(tmp_path: pathlib.Path) -> None:
    trouble = tmp_path / "trouble"
    clock = sabotage.SabotagedClock(sabotage.Saboteur({"QUORATE_SABOTAGE": str(trouble)}))
    before = clock.wall_ms()
    sabotage.Trouble(wall_ms=-3_600_000).write(trouble)
    assert clock.wall_ms() < before - 3_500_000
    monotonic = clock.monotonic_ms()
    trouble.unlink()
    assert clock.wall_ms() >= before
    assert clock.monotonic_ms() >= monotonic


def test_a_broker_reads_whole_faults_while_a_test_changes_them(tmp_path: pathlib.Path) -> None:
    file, slow = tmp_path / "trouble", sabotage.Trouble(sync_s=1)
    saboteur = sabotage.Saboteur({sabotage.TROUBLE: str(file)})

    def change() -> None:
        for _ in range(500):
            slow.write(file)
            file.unlink()

    with ThreadPoolExecutor() as threads:
        changing = threads.submit(change)
        while not changing.done():
            assert saboteur.trouble in (slow, sabotage.Trouble())
        changing.result()


def test_a_production_start_refuses_a_crash_point_with_a_message(tmp_path: pathlib.Path) -> None:
    command = [sys.executable, "-m", "quorate_broker", "run", "--set", "node.id=1"]
    environ = {**os.environ, "QUORATE_CRASH_POINT": "after sync journal"}
    done = subprocess.run(command, env=environ, capture_output=True, text=True, check=False)
    assert done.returncode == 2
    assert "QUORATE_CRASH_POINT: injects faults and is only for tests; unset it" in done.stderr
