"""Runs `quorate` in the test's own process, with an empty home directory."""

import pathlib

import pytest

from quorate_testkit.broker.clients.command_line import Quorate


@pytest.fixture
def quorate(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> Quorate:
    return Quorate(tmp_path, monkeypatch, capfd)
