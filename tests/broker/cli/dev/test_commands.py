"""What the commands print, their exit codes, and output that has nowhere to go."""

from __future__ import annotations

import os
import pathlib
import subprocess

import pytest

from quorate_testkit.broker.processes import broker_python

pytestmark = pytest.mark.process

GOOD = """node.id = 1
[[listeners]]
name = "plain"
host = "127.0.0.1"
port = 9092
authentication = "none"
"""
BAD = GOOD.replace("9092", "0") + "\n[log]\nlevel = 'loud'\n"


def run_broker(
    *arguments: str, stdin: str = "", **environ: str
) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [broker_python(), "-m", "quorate_broker", *arguments],
        capture_output=True,
        text=True,
        input=stdin,
        env=os.environ | environ,
        timeout=60,
        check=False,
    )


def run_shell(script: str) -> subprocess.CompletedProcess[str]:
    """`$broker` is the command."""
    words = f'broker="{broker_python()} -m quorate_broker"; {script}'
    return subprocess.run(
        ["bash", "-c", words], capture_output=True, text=True, timeout=60, check=False
    )


def test_config_check_reports_every_mistake_as_run_does(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "quorate.toml"
    path.write_text(BAD)
    expected = [
        f"quorate-broker: {path}: listeners: [0].port must be from 1 to 65535, not 0",
        f"quorate-broker: {path}: log.level: must be one of debug, info, warning, error, "
        "not 'loud'",
        "quorate-broker: QUORATE_RACKK: unknown variable; did you mean QUORATE_RACK?",
        "quorate-broker: --set: admin.port: must be an integer, not 'x' (allowed: 1 to 65535)",
    ]
    for command, code in (("config check", 1), ("run --config", 2)):
        words = [*command.split(), str(path), "--set", "admin.port=x"]
        done = run_broker(*words, QUORATE_RACKK="a")
        assert (done.returncode, done.stdout) == (code, "")
        assert done.stderr.splitlines() == expected


def test_config_check_has_exit_codes_for_scripts(tmp_path: pathlib.Path) -> None:
    path = tmp_path / "quorate.toml"
    path.write_text(GOOD)
    good = run_broker("config", "check", str(path))
    assert (good.returncode, good.stdout, good.stderr) == (0, f"{path}: no mistakes\n", "")
    tuned = run_broker("config", "check", "-", stdin=f"num.io.threads = 8\n{GOOD}")
    ignored = "-: settings of Kafka that have no effect here and can be removed: num.io.threads"
    assert (tuned.returncode, tuned.stdout) == (0, f"{ignored}\n-: no mistakes\n")
    assert run_broker("config", "check", "-", stdin=BAD).returncode == 1
    missing = run_broker("config", "check", str(tmp_path / "none"))
    assert missing.returncode == 2
    assert missing.stderr == f"quorate-broker: {tmp_path}/none: No such file or directory\n"
    folder = run_broker("config", "check", str(tmp_path))
    assert folder.returncode == 2
    assert "is a directory" in folder.stderr
    assert run_broker("config", "check").returncode == 2


def test_config_prints_the_registry_and_version_the_version() -> None:
    assert run_broker("--version").stdout.startswith("quorate-broker 0.")
    markdown = run_broker("config", "--format", "markdown").stdout
    assert "| `num.partitions` | integer |" in markdown
    assert run_broker("config", "--format", "json").stdout.startswith("[")
    assert "log.segment.bytes = 1073741824" in run_broker("config").stdout


@pytest.mark.parametrize("command", ["config", "config --format json", "completion bash", "--help"])
def test_a_reader_that_leaves_is_no_error(command: str) -> None:
    done = run_shell(f"$broker {command} | head -n 1; exit ${{PIPESTATUS[0]}}")
    assert len(done.stdout.splitlines()) == 1
    assert done.stderr == ""
    assert done.returncode in (0, 141)  # 0: it had written all before


def test_a_full_disk_is_named_and_the_exit_code_says_that_output_is_missing() -> None:
    done = run_shell("$broker config > /dev/full")
    assert done.returncode == 74
    assert done.stderr == ("quorate-broker: the output is incomplete: No space left on device\n")
    assert run_shell("$broker config >&-").stderr == ""


def test_a_terminal_that_cannot_show_a_character_shows_another() -> None:
    done = run_broker("config", PYTHONIOENCODING="ascii")
    assert (done.returncode, done.stderr) == (0, "")
    assert "? 1" in done.stdout  # ≥ 1


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        ("", "Inspect a data directory without changing it."),
        ("dev --nodes x", "argument --nodes: x is not a number from 1 to 99"),
        ("dev --data {folder}/file", "{folder}/file is a file; --data takes a directory"),
        ("dev --host 203.0.113.9", "--host 203.0.113.9: Cannot assign requested address"),
        ("run", "to try things out, start `quorate-broker dev`"),
        ("run --config {folder}", "{folder}: is a directory; give the path of the file instead"),
        ("config --format yaml", "invalid choice: 'yaml' (choose from "),
        ("inspect {folder}/empty", "it is empty: no broker has used it yet"),
        (
            "inspect {folder}/dev",
            "the data directories of `dev` brokers are inside it, such as {folder}/dev/node-1/data",
        ),
    ],
)
def test_common_mistakes_have_helpful_messages(
    tmp_path: pathlib.Path, words: str, sentence: str
) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "empty").mkdir()
    (tmp_path / "dev/node-1/data").mkdir(parents=True)
    done = run_broker(*words.format(folder=tmp_path).split())
    assert done.returncode in (1, 2)
    assert sentence.format(folder=tmp_path) in done.stderr
    assert "Traceback" not in done.stderr
    assert "<" not in done.stderr, "a value as Python shows it"
