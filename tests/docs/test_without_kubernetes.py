"""The guide "Without Kubernetes", followed from its first command to its last.

On machines of their own with a real systemd: one for the first half, three for the cluster. Package
registries are reached over the test's own network; everything else stays between the machines.
"""

from __future__ import annotations

import json
import pathlib
import re
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from quorate_testbed import debian, pages, paths
from quorate_testkit.broker.linux_machine import CLONE, Machine, connect, machine
from quorate_testkit.broker.processes import eventually

pytestmark = pytest.mark.process

PAGE = pages.path("without-kubernetes")
PACKAGES = {
    "systemd": "systemd-analyze",
    "curl": "curl",
    "python3-venv": "/usr/share/doc/python3-venv",
    **debian.NETWORK,
}
EXAMPLES = paths.REPOSITORY / "examples"
SUDO = "printf '#!/bin/sh\\nexec \"$@\"\\n' > /usr/local/bin/sudo; chmod +x /usr/local/bin/sudo"
HOSTS = "".join(f"10.78.0.{number} broker-{number}\\n" for number in (1, 2, 3))


@pytest.fixture(autouse=True, scope="module")
def packages() -> None:
    debian.install(PACKAGES)


def blocks(section: str) -> list[tuple[str, str]]:
    """(language, text) of the code under a heading, in reading order; drawings left out."""
    text = PAGE.read_text(encoding="utf-8")
    parts = re.split(r"^#+ (.+)$", text, flags=re.MULTILINE)
    under = dict(zip(parts[1::2], parts[2::2], strict=True))[section]
    found = re.findall(r"^```(\w+)\n(.*?)^```$", under, re.MULTILINE | re.DOTALL)
    return [(language, code) for language, code in found if language != "mermaid"]


class Reader:
    """Types the guide's commands, and runs servers in terminals of their own."""

    def __init__(self, where: Machine) -> None:
        self.machine = where
        where.run(SUDO, check=True)
        where.run("ip link set lo up", check=True)

    def follow(self, section: str) -> str:
        """Type all commands of a section; the output of the last one."""
        said = ""
        for language, code in blocks(section):
            if language == "python":
                said = self.type(f"~/quorate/bin/python -c {shlex.quote(code)}")
                continue
            assert language == "bash"
            for line in code.splitlines():
                said = self.type(line)
        return said

    def type(self, line: str) -> str:
        script = f"cd {CLONE}; {line}"
        return self.machine.run(script, outside="pip install" in line, check=True)


@contextmanager
def dev(reader: Reader, line: str) -> Iterator[str]:
    """`quorate-broker dev` in another terminal; its first line."""
    command = reader.machine.command(f"exec {line}")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout is not None
        try:
            yield process.stdout.readline()
        finally:
            reader.type("kill -INT $(cat ~/quorate-dev/lock)")  # Ctrl-C
            assert process.wait(60) == 0


@pytest.mark.full
def test_every_command_of_the_guide_works_in_reading_order(tmp_path: pathlib.Path) -> None:
    with ExitStack() as stack:
        solo = Reader(stack.enter_context(machine("solo")))
        solo.follow("Run without Kubernetes")
        (_, server), (language, _) = blocks("Start a local cluster")
        assert language == "python"
        with dev(solo, server.strip()) as ready:
            assert ready.startswith("ready bootstrap=127.0.0.1:9092,127.0.0.1:9093,")
            (code,) = [code for kind, code in blocks("Start a local cluster") if kind == "python"]
            assert solo.type(f"~/quorate/bin/python -c {shlex.quote(code)}") == "b'one'\n"
        solo.follow("Install a systemd service")
        disk = tmp_path / "disk.tar"
        kept = "opt/quorate etc/passwd etc/group etc/shadow etc/systemd/system usr/local/bin"
        with disk.open("wb") as file:
            subprocess.run(solo.machine.command(f"tar -C / -c {kept}"), stdout=file, check=True)
        assert solo.follow("Run one broker") == '{"status":"ready"}'
        solo.follow("Check a broker")
        owner = "stat -c '%U %a' /var/lib/quorate; ps -o user= -C quorate-broker"
        assert solo.type(owner) == "quorate 750\nquorate\n"
        solo.machine.stop()

        names = ("broker-1", "broker-2", "broker-3")
        three = [Reader(stack.enter_context(machine(name, disk))) for name in names]
        connect({f"10.78.0.{at}": one.machine for at, one in enumerate(three, start=1)})
        ((_, code),) = blocks("Run three brokers on three machines")
        *steps, last = code.splitlines()
        for number, reader in enumerate(three, start=1):
            reader.type(f"printf '{HOSTS}' >> /etc/hosts")
            for line in steps:
                reader.type(line.replace("NODE_ID=1", f"NODE_ID={number}"))
        for reader in three:
            assert reader.type(last) == '{"status":"ready"}'

        def is_whole() -> bool:
            ask = "curl --fail http://127.0.0.1:9644/v1/cluster/health_overview"
            health = json.loads(three[2].type(ask))
            return bool(health["is_healthy"]) and health["all_nodes"] == [1, 2, 3]

        eventually(is_whole, "a cluster of three")
        three[0].follow("Upgrade the brokers")
        eventually(is_whole, "a cluster of three again")


def test_the_unit_is_one_that_systemd_accepts(tmp_path: pathlib.Path) -> None:
    """The program has to exist where the guide installs it, or else the unit is refused as well."""
    unit = tmp_path / "quorate-broker.service"
    text = (EXAMPLES / unit.name).read_text(encoding="utf-8")
    assert "/opt/quorate/bin/quorate-broker run" in text
    unit.write_text(text.replace("/opt/quorate/bin/quorate-broker", "/bin/true"))
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True, check=False
    )
    ours = [line for line in done.stderr.splitlines() if unit.name in line]
    assert (done.returncode, ours) == (0, [])
