"""Defines how each client's test suite is downloaded and run.

The suites are configured to generate a load that a small machine can handle. Kafka and Quorate get
the same load.
"""

from __future__ import annotations

import os
import pathlib
import re
import subprocess
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

import brokers
import five_brokers
import request_tests
import sources
import tools

from quorate_testbed import golang
from quorate_testbed.shell import run
from quorate_testkit.broker.kafka import kafka_jars
from quorate_testkit.broker.kafka.suite_results import Results, read_events, read_junit

TEST_S = 120
"""The timeout of one test, in seconds."""


@dataclass(frozen=True)
class Suite:
    """The test suite of one client."""

    name: str
    version: str
    bring: Callable[[Suite], pathlib.Path]
    run: Callable[[Suite, pathlib.Path, pathlib.Path, Sequence[str]], Results]
    """Runs the suite. The arguments are the suite, its directory, a directory for logs, and the
    names of the tests to run. An empty list of names selects all tests."""
    module: str = ""
    checksum: str = ""
    packages: tuple[str, ...] = ()
    tags: str = ""
    files: str = ""
    """A glob pattern. If it is set, only the tests in the matching files run."""
    own_brokers: tuple[str, ...] = ()
    """Test files that are skipped, because they start their own Apache Kafka brokers."""
    environment: dict[str, str] = field(default_factory=dict)
    settings: dict[str, str] = field(default_factory=dict)
    """The broker settings that the suite's own test environment uses."""
    systems: Mapping[str, Callable[[pathlib.Path, Mapping[str, str]], brokers.Broker]] = field(
        default_factory=lambda: brokers.SYSTEMS
    )
    """For each system, a function that creates its brokers from a directory and `settings`. It is
    empty if each test starts its own brokers."""
    system: str = ""
    """The system under test, during a run."""


def run_go(suite: Suite, folder: pathlib.Path, logs: pathlib.Path, only: Sequence[str]) -> Results:
    """Runs the test binary of each Go package. If a test panics and terminates the binary, the
    binary is started again for the remaining tests."""
    found: Results = {}
    for package in suite.packages:
        program = folder / "programs" / sources.program_name(package)
        left = [
            name
            for name in list_tests(suite, folder / package, program)
            if name in only or not only
        ]
        while left:
            log = logs / f"{program.name}-{len(left)}.json"
            command = [str(golang.compiler()), "tool", "test2json", "-t", str(program)]
            command += ["-test.v=test2json", f"-test.run=^({'|'.join(left)})$", "-test.timeout=20m"]
            execute(command, folder / package, suite, log)
            ended = read_events(log.read_text(errors="replace").splitlines())
            found |= ended or dict.fromkeys(left, "failed")
            left = [name for name in left if name not in found]
    return found


def list_tests(suite: Suite, package: pathlib.Path, program: pathlib.Path) -> list[str]:
    """Returns the names of the tests in a Go package.

    Some test binaries need running brokers even to list their tests. Such a suite sets `files`, and
    the names are read from these source files instead.
    """
    if not suite.files:
        return run([program, "-test.list", "^Test"], directory=package).split()
    text = "".join(file.read_text() for file in sorted(package.glob(suite.files)))
    return re.findall(r"^func (Test\w+)\(", text, re.MULTILINE)


def run_python(
    suite: Suite, folder: pathlib.Path, logs: pathlib.Path, only: Sequence[str]
) -> Results:
    """Runs the integration tests of a Python client with pytest."""
    report = logs / "report.xml"
    chosen = [f"test/integration/{name.replace('::', '.py::', 1)}" for name in only]
    command = [str(folder / "venv/bin/python"), "-m", "pytest", *(chosen or ["test/integration"])]
    command += ["-q", f"--junitxml={report}", "-p", "no:cacheprovider"]
    command += [f"--timeout={TEST_S}", "--timeout-method=signal"]
    command += [f"--ignore=test/integration/{name}" for name in suite.own_brokers]
    execute(command, folder / "source", suite, logs / "output")
    return read_junit(report.read_text())


def run_tools(
    _suite: Suite, folder: pathlib.Path, logs: pathlib.Path, only: Sequence[str]
) -> Results:
    return tools.run(folder, brokers.BOOTSTRAP, logs, only, TEST_S)


def run_requests(
    suite: Suite, folder: pathlib.Path, logs: pathlib.Path, only: Sequence[str]
) -> Results:
    return request_tests.run(folder, suite.system, logs, only)


def execute(command: list[str], directory: pathlib.Path, suite: Suite, log: pathlib.Path) -> None:
    """Runs a test program. The exit code is ignored, because the results come from its report."""
    with log.open("wb") as file:
        subprocess.run(
            command,
            cwd=directory,
            env=environment(suite),
            stdout=file,
            stderr=subprocess.STDOUT,
            check=False,
        )


def environment(suite: Suite) -> dict[str, str]:
    """Returns the suite's environment variables. Proxy variables are removed, because the suites
    connect only to addresses in their own network namespace."""
    kept = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()}
    return kept | {"KAFKA_VERSION": kafka_jars.version()} | suite.environment


def bring_go(suite: Suite) -> pathlib.Path:
    return sources.go_module(
        suite.module, suite.version, suite.checksum, suite.packages, suite.tags
    )


def bring_sarama(suite: Suite) -> pathlib.Path:
    sources.toxiproxy()
    return bring_go(suite)


def bring_tools(suite: Suite) -> pathlib.Path:
    return tools.bring(sources.folder(f"{suite.name}-{suite.version}"))


def bring_requests(_suite: Suite) -> pathlib.Path:
    return request_tests.bring()


def bring_python(suite: Suite) -> pathlib.Path:
    return sources.python_package(suite.name, suite.version)


SUITES = (
    Suite("kafka-tools", kafka_jars.version(), bring_tools, run_tools),
    Suite("kafka-requests", kafka_jars.version(), bring_requests, run_requests, systems={}),
    Suite(
        "kafka-python",
        "3.0.12",
        bring_python,
        run_python,
        own_brokers=("test_sasl_integration.py", "test_ssl_integration.py"),
        environment={
            "KAFKA_URI": f"kafka://{brokers.BOOTSTRAP}",
            "KAFKA_ROOT": ".",  # the suite requires an existing directory, but does not use it
        },
        settings={"num.partitions": "4", "group.min.session.timeout.ms": "1000"},
    ),
    Suite(
        "kafka-go",
        "v0.4.51",
        bring_go,
        run_go,
        module="github.com/segmentio/kafka-go",
        checksum="h1:JgDPPG75tC1rWIS2Me6MwcvXJ6f49UQ4HjAOef71Hno=",
        packages=(".", "./sasl", "./topics"),
        environment={"KAFKA_SKIP_NETTEST": "1"},
    ),
    Suite(
        "franz-go",
        "v1.22.4",
        bring_go,
        run_go,
        module="github.com/twmb/franz-go",
        checksum="h1:S2jKmbOv9JLHJ3OUhECdj7p1KJp1Q31q3IT4rmnY4ow=",
        packages=("./pkg/kgo",),
        environment={
            "KGO_SEEDS": brokers.BOOTSTRAP,
            "KGO_TEST_RF": "1",
            "KGO_TEST_RECORDS": "5000",
            "KGO_TEST_MAX_TOPIC_PARTS": "7",
            "KGO_TEST_SCRAM": "adminscram256:admin-secret-256",
            "KGO_TEST_SCRAM_SEEDS": f"localhost:{brokers.SASL_PORT}",
        },
    ),
    Suite(
        "sarama",
        "v1.62.0",
        bring_sarama,
        run_go,
        module="github.com/IBM/sarama",
        checksum="h1:1kYGkjjPiMksLxF6H2dvt5dtjRU9mKnHEZOkwT4RvTc=",
        packages=(".",),
        tags="functional",
        files="functional_*_test.go",
        systems=five_brokers.SYSTEMS,
    ),
)
