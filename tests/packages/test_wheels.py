"""What users install, from a wheel or from a clone, works by itself and holds no test code.

Each package goes into an environment of its own, with nothing but its dependencies: one that the
product imports and does not name is found here.
"""

from __future__ import annotations

import email
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import zipfile

import pytest

from quorate_broker.cli.dev import free_ports, plan
from quorate_testbed import binaries, native, paths

pytestmark = pytest.mark.process
MEMBERS = {"quorate-broker": "broker", "quorate-operator": "operator"}


def run(*command: str | pathlib.Path, folder: pathlib.Path) -> str:
    """Its output; started where no source can be imported by accident."""
    done = subprocess.run(
        [str(word) for word in command],
        cwd=folder,
        env=clean_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout
    return done.stdout


def clean_environment() -> dict[str, str]:
    kept = {name: value for name, value in os.environ.items() if not name.startswith("QUORATE_")}
    kept.pop("PYTHONPATH", None)
    return kept


def install(folder: pathlib.Path, *what: str | pathlib.Path) -> pathlib.Path:
    """The programs of a new environment that has `what`, with its dependencies."""
    uv = binaries.uv()
    run(uv, "venv", "-q", "environment", folder=folder)
    run(uv, "pip", "install", "-q", "--python", "environment", *what, folder=folder)
    return folder / "environment" / "bin"


def build(member: str, folder: pathlib.Path) -> pathlib.Path:
    run(
        binaries.uv(),
        "build",
        "-q",
        "--wheel",
        "-o",
        folder,
        paths.REPOSITORY / member,
        folder=folder,
    )
    (wheel,) = folder.glob(f"*{member.replace('-', '_')}-*.whl")
    return wheel


def check_broker(programs: pathlib.Path, folder: pathlib.Path) -> str:
    """`quorate-broker dev` serves, and ends when it is asked to. Returns its standard error."""
    with free_ports.reserved_options(1) as options:
        return check_broker_on(options, programs, folder)


def check_broker_on(options: plan.Options, programs: pathlib.Path, folder: pathlib.Path) -> str:
    ports = {
        "--port": options.port,
        "--admin-port": options.admin_port,
        "--proxy-port": options.proxy_port,
        "--rpc-port": options.rpc_port,
    }
    words = [str(word) for pair in ports.items() for word in pair]
    process = subprocess.Popen(
        [programs / "quorate-broker", "dev", "--nodes", "1", *words],
        cwd=folder,
        env=clean_environment(),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    with process:
        assert process.stdout is not None
        try:
            line = process.stdout.readline()
            quorate = (programs / "quorate", f"--brokers=127.0.0.1:{options.port}")
            assert "Created" in run(*quorate, "topics", "create", "orders", folder=folder)
            assert not run(*quorate, "consume", "orders", "--until-end", folder=folder)
        finally:
            process.send_signal(signal.SIGTERM)
        printed = process.communicate()[1]
    assert line.startswith(f"ready bootstrap=127.0.0.1:{options.port}"), printed
    assert process.returncode == 0
    return printed


def check_operator(programs: pathlib.Path, folder: pathlib.Path) -> None:
    assert "--kubeconfig" in run(programs / "quorate-operator", "--help", folder=folder)
    assert "status" in run(programs / "kubectl-quorate", "--help", folder=folder)


CHECKS = {"quorate-broker": check_broker, "quorate-operator": check_operator}


@pytest.mark.parametrize("package", MEMBERS)
def test_a_wheel_works_alone_and_holds_only_the_product(
    tmp_path: pathlib.Path, package: str
) -> None:
    wheel = build(MEMBERS[package], tmp_path)
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
        (metadata,) = (name for name in names if name.endswith(".dist-info/METADATA"))
        fields = email.message_from_bytes(archive.read(metadata))
    info = metadata.partition("/")[0]
    assert {name.partition("/")[0] for name in names} == {package.replace("-", "_"), info}
    assert [name for name in names if "test" in name] == []
    assert f"{info}/licenses/LICENSE" in names
    assert ("quorate_broker/features/dashboard/static/main.js" in names) == (
        package == "quorate-broker"
    )
    assert {"Author", "Classifier", "License-Expression", "Project-URL"} <= set(fields)
    CHECKS[package](install(tmp_path, wheel), tmp_path)


def test_the_operator_installs_from_the_git_repository(tmp_path: pathlib.Path) -> None:
    url = f"quorate-operator @ git+{paths.REPOSITORY.as_uri()}#subdirectory=operator"
    check_operator(install(tmp_path, url), tmp_path)


def install_as_the_readme_says(folder: pathlib.Path, source: str, *variables: str) -> pathlib.Path:
    """Run the README's command for a clone or a git URL, with `folder` as the home folder."""
    readme = (paths.REPOSITORY / "README.md").read_text(encoding="utf-8")
    (command,) = re.findall(r"^python3 -m venv .*$", readme, re.MULTILINE)
    if source == "git":
        (from_url,) = re.findall(r'`(pip install "git\+URL.*?)`', readme)
        command = command.partition("pip install")[0] + from_url
        command = command.replace("URL", paths.REPOSITORY.as_uri())
    command = command.replace("python3", sys.executable).replace("~", str(folder))
    run("env", "PIP_COMPILE=0", *variables, "/bin/sh", "-c", command, folder=paths.REPOSITORY)
    return folder / "quorate" / "bin"


def install_dependencies(environment: pathlib.Path) -> None:
    """Installs the broker's dependencies from wheels. pip would read the index for a minute."""
    run(sys.executable, "-m", "venv", "--without-pip", environment, folder=paths.REPOSITORY)
    words = ("install", "-q", "--python", environment, "--only-binary=:all:")
    run(binaries.uv(), "pip", *words, "-r", "broker/pyproject.toml", folder=paths.REPOSITORY)


@pytest.mark.parametrize("source", [pytest.param("clone", marks=pytest.mark.full), "git"])
def test_the_readme_installs_a_working_broker_without_rust(
    tmp_path: pathlib.Path, source: str
) -> None:
    if source == "git":
        install_dependencies(tmp_path / "quorate")
    (path := tmp_path / "path").mkdir()
    (path / "git").symlink_to(shutil.which("git"))
    printed = check_broker(install_as_the_readme_says(tmp_path, source, f"PATH={path}"), tmp_path)
    assert re.search(r"data path: Python \(.* Rust [\d.]+ or newer was not found", printed)
    assert "`pip install ./native`" in printed


@pytest.mark.timeout(1_200)
@pytest.mark.full
@pytest.mark.parametrize("source", ["clone", "git"])
def test_the_readme_installs_the_extension_with_rust(tmp_path: pathlib.Path, source: str) -> None:
    # The test bed has compiled the same dependencies; only our own crate is compiled again.
    compiled = pathlib.Path(native.cargo_variables()["CARGO_TARGET_DIR"]) / "release"
    if compiled.exists():
        ours = shutil.ignore_patterns("*quorate?native*")
        shutil.copytree(compiled, tmp_path / "target" / "release", ignore=ours)
    target = f"CARGO_TARGET_DIR={tmp_path / 'target'}"
    printed = check_broker(install_as_the_readme_says(tmp_path, source, target), tmp_path)
    assert "data path: native" in printed
    assert "pip install" not in printed


@pytest.mark.parametrize(
    ("cargo", "reason"),
    [
        ("echo cargo 1.65.0", "or newer is needed, and cargo 1.65.0 was found"),
        ("echo rustup has no default toolchain >&2; exit 1", "or newer was not found"),
        ("echo cargo 1.100.0", "no C compiler"),
    ],
)
def test_an_extension_that_cannot_be_compiled_reports_what_is_missing(
    tmp_path: pathlib.Path, cargo: str, reason: str
) -> None:
    (tmp_path / "cargo").write_text(f"#!/bin/sh\n{cargo}\n")
    (tmp_path / "cargo").chmod(0o755)
    command = (binaries.uv(), "build", "--wheel", "--python", sys.executable, "-o", tmp_path)
    run("env", f"PATH={tmp_path}", *command, native.SOURCES, folder=tmp_path)
    (wheel,) = tmp_path.glob("quorate_native-*.whl")
    program = "from quorate_broker.shared import native; print(native.describe(True))"
    printed = run("env", f"PYTHONPATH={wheel}", sys.executable, "-c", program, folder=tmp_path)
    assert printed.startswith("Python (")
    assert reason in printed


ASYNC_TESTS = """
import asyncio
import os
import shutil

import aiokafka
import pytest


@pytest.mark.asyncio
@pytest.mark.parametrize("value", [b"one", b"two", b"three", b"four"])
async def test_a_record_survives_a_restart(kafka, value):
    assert os.geteuid() != 0
    assert not [one for one in ("docker", "java", "sudo") if shutil.which(one)]
    servers = kafka.bootstrap_servers
    topic = await asyncio.to_thread(kafka.topic, "orders")
    async with aiokafka.AIOKafkaProducer(bootstrap_servers=servers) as producer:
        await producer.send_and_wait(topic, value)
        await asyncio.to_thread(kafka.restart, 1)
        await producer.send_and_wait(topic, b"last")
    place = aiokafka.TopicPartition(topic, 0)
    async with aiokafka.AIOKafkaConsumer(bootstrap_servers=servers) as consumer:
        consumer.assign([place])
        consumer.seek(place, 0)
        assert [(await consumer.getone()).value for _ in range(2)] == [value, b"last"]
"""
OPTIONS = """
[pytest]
kafka_brokers = 1
asyncio_default_fixture_loop_scope = function
"""


BY_ITSELF = ("env", "PATH=/nowhere")
"""Finds no program of this machine."""
AS_USER = ("unshare", "--user", "--map-user=1000", "--map-group=1000")
WITHOUT_ROOT = () if os.geteuid() else AS_USER
"""Root becomes a user without capabilities, to whom the same files belong."""


def test_the_pytest_plugin_needs_no_root_and_works_beside_xdist_and_asyncio(
    tmp_path: pathlib.Path,
) -> None:
    """Two workers, each with a broker of its own, and tests in an event loop."""
    wheels = [build(member, tmp_path) for member in ("broker", "pytest-quorate")]
    beside = ("pytest-xdist", "pytest-asyncio", "aiokafka")
    programs = install(tmp_path, *wheels, *beside)
    (tmp_path / "test_orders.py").write_text(ASYNC_TESTS)
    (tmp_path / "pytest.ini").write_text(OPTIONS)
    options = ("-n", "2", "-W", "error", "--basetemp", tmp_path / "made")
    command = (*WITHOUT_ROOT, *BY_ITSELF, programs / "pytest", *options, "test_orders.py")
    assert "4 passed" in run(*command, folder=tmp_path)
    assert len(list((tmp_path / "made").glob("popen-gw*/kafka0/node-1/log"))) == 2
