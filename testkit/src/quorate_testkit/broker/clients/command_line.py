"""Runs `quorate` in the test's own process, with an empty home directory."""

import json
import pathlib
import shlex
from typing import Any

import pytest

from quorate_broker.cli import main
from quorate_testkit.broker.processes import Cluster


class Quorate:
    def __init__(
        self, home: pathlib.Path, patch: pytest.MonkeyPatch, captured: pytest.CaptureFixture[str]
    ) -> None:
        patch.chdir(home)
        patch.setenv("HOME", str(home))
        for name in ("XDG_CONFIG_HOME", "QUORATECLI_PROFILE", "QUORATECLI_PASSWORD"):
            patch.delenv(name, raising=False)
        self._captured = captured
        self.printed = ""
        """All output of the last command."""

    def __call__(self, line: str, code: int = 0) -> str:
        """Return standard output, or standard error if a failure is expected."""
        try:
            actual = main.run(shlex.split(line))
        except SystemExit as ended:
            actual = int(ended.code or 0)
        out, err = self._captured.readouterr()
        self.printed = out + err
        assert actual == code, out + err
        return err if code else out

    def save_profile(self, name: str, cluster: Cluster) -> None:
        admin = ",".join(f"127.0.0.1:{node.admin_port}" for node in cluster.nodes.values())
        self(f"profiles save {name} --brokers {cluster.bootstrap} --admin {admin}")

    def json(self, line: str) -> Any:
        return json.loads(self(f"{line} -o json"))

    def complete(self, line: str) -> list[str]:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("COMP_LINE", f"quorate {line}")
            return self("__complete").splitlines()
