"""The command line: errors are readable, and a node imports little to parse its arguments."""

from __future__ import annotations

import errno
import os
import pathlib
import subprocess
import sys

import pytest

from quorate_broker.__main__ import EXIT_CONFIG, main
from quorate_broker.cli import dev


@pytest.mark.parametrize(
    ("arguments", "sentence"),
    [
        (["dev", "--nodes", "100"], "100 is not a number from 1 to 99"),
        (["run", "--role", "king"], "invalid choice: 'king'"),
        (["run", "--conf", "x"], "unrecognized arguments: --conf\n"),
        ([], "required: COMMAND"),
    ],
)
def test_an_invalid_argument_has_a_message(
    arguments: list[str], sentence: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit) as ended:
        main(arguments)
    assert ended.value.code == EXIT_CONFIG
    assert sentence in capsys.readouterr().err


@pytest.mark.parametrize("command", ["", "run", "dev", "config", "config check", "inspect data"])
@pytest.mark.parametrize("option", ["-Xpass=s3cret", "--password=s3cret", "--password s3cret"])
def test_a_usage_error_does_not_repeat_a_password(command, option, capsys) -> None:
    for line in (f"{command} {option}", f"{option} {command}"):
        with pytest.raises(SystemExit) as ended:
            main(line.split())
        assert ended.value.code == EXIT_CONFIG
        assert "s3cret" not in capsys.readouterr().err


def options_of_dev(monkeypatch: pytest.MonkeyPatch, *arguments: str) -> dev.Options:
    started: list[dev.Options] = []
    monkeypatch.setattr(dev, "main", lambda options, _: started.append(options))
    with pytest.raises(SystemExit):
        main(["dev", "--internal-host=shop", *arguments])
    return started[0]


def test_a_container_advertises_ipv4_and_checks_browsers(monkeypatch: pytest.MonkeyPatch) -> None:
    options = options_of_dev(monkeypatch, "--container", "--set=num.partitions=2")
    assert options.advertise == "127.0.0.1"
    assert options.overrides == ("http.host.check.always=true", "num.partitions=2")


def test_dev_warns_if_it_does_not_use_the_images_volume(
    monkeypatch: pytest.MonkeyPatch, tmp_path: pathlib.Path, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr("quorate_broker.__main__.CONTAINER_DATA", str(tmp_path))
    options_of_dev(monkeypatch)
    monkeypatch.chdir(tmp_path)
    options_of_dev(monkeypatch, "--container")
    assert capsys.readouterr().err == ""
    options_of_dev(monkeypatch)
    assert "add --container" in capsys.readouterr().err


@pytest.mark.parametrize("number", [errno.EACCES, errno.EROFS])
def test_dev_names_the_user_that_cannot_write_its_data(
    number: int, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def refuse(_: pathlib.Path) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr(dev.directory, "lock", refuse)
    assert dev.main(dev.Options(nodes=1, data=pathlib.Path("/volume")), None) == 1
    assert f"let user {os.getuid()} write to /volume" in capsys.readouterr().err


def test_a_broker_may_open_as_many_files_as_the_system_lets_it() -> None:
    """Each partition keeps one open, and some runtimes of containers begin at 1,024."""
    looks = """
import resource
from quorate_broker import __main__, node

async def run(*_, **options):
    print(resource.getrlimit(resource.RLIMIT_NOFILE) == (hard, hard))
    return 0

node.run = run
hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
resource.setrlimit(resource.RLIMIT_NOFILE, (64, hard))
listener = 'listeners=[{name="plain", host="127.0.0.1", port=1, authentication="none"}]'
settings = ("node.id=1", "data.dir=/nowhere", "seeds=1@here:1", listener)
__main__.main(["run", *(f"--set={one}" for one in settings)])
"""
    done = subprocess.run([sys.executable, "-c", looks], capture_output=True, text=True, check=True)
    assert done.stdout.strip() == "True"


def test_a_shell_completes_commands(capsys: pytest.CaptureFixture[str]) -> None:
    main(["completion", "bash"])
    script = capsys.readouterr().out
    asks = "COMP_WORDS=(quorate-broker ins); COMP_CWORD=1; _shtab_quorate_broker"
    done = subprocess.run(
        ["bash", "-c", f'{script}\n{asks} quorate-broker ins; echo "${{COMPREPLY[@]}}"'],
        capture_output=True,
        text=True,
        check=True,
    )
    assert done.stdout.split() == ["inspect"]
