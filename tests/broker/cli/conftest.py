"""Runs `quorate` in the test's own process, with an empty home directory."""

import json
import pathlib
import shlex
from typing import Any

import pytest

from quorate_broker.cli import main


class Quorate:
    def __init__(self, captured: pytest.CaptureFixture[str]) -> None:
        self._captured = captured

    def __call__(self, line: str, code: int = 0) -> str:
        """Return standard output, or standard error if a failure is expected."""
        try:
            actual = main.run(shlex.split(line))
        except SystemExit as ended:
            actual = ended.code or 0
        out, err = self._captured.readouterr()
        assert actual == code, out + err
        return err if code else out

    def json(self, line: str) -> Any:
        return json.loads(self(f"{line} -o json"))

    def complete(self, line: str) -> list[str]:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("COMP_LINE", f"quorate {line}")
            return self("__complete").splitlines()


@pytest.fixture
def quorate(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Quorate:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("XDG_CONFIG_HOME", "QUORATECLI_PROFILE", "QUORATECLI_PASSWORD"):
        monkeypatch.delenv(name, raising=False)
    return Quorate(capfd)
