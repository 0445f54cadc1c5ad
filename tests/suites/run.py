"""Runs the test suites of Kafka clients against Apache Kafka and Quorate (`make test-suites`).

    run.py                                                      all suites against both systems
    run.py --suite kafka-go --system quorate --only TestClient  one test against one system

The brokers and tests run in a separate network namespace, because the suites use fixed ports and
must not reach other machines. Each complete run of a suite replaces that suite's results in the
cache. The page docs/reference/client-suites.md is generated from the cached results.
"""

from __future__ import annotations

import argparse
import contextlib
import dataclasses
import fcntl
import importlib.metadata
import json
import os
import pathlib
import shutil
import socket
import struct
import subprocess
import sys
import tomllib
from collections.abc import Sequence

import brokers
import sources
from suites import SUITES, Suite

from quorate_testbed import paths
from quorate_testkit.broker.kafka import kafka_jars, suite_results
from quorate_testkit.broker.kafka.suite_results import Results

HERE = pathlib.Path(__file__).parent
PAGE = paths.REPOSITORY / "docs/reference/client-suites.md"
ATTEMPTS = 2
SIOCSIFFLAGS, IFF_UP = 0x8914, 0x1
INSIDE = "QUORATE_SUITES_INSIDE"
"""The environment variable that marks the child process inside the network namespace."""


def main() -> int:
    options = parse()
    chosen = [suite for suite in SUITES if suite.name in options.suite]
    if os.environ.get(INSIDE):
        enable_loopback()
        file = result_file(chosen[0], options.system[0])
        earlier = json.loads(file.read_text()) if options.update else {}
        results = earlier | run(chosen[0], options.system[0], options.only)
        if options.update or not options.only:
            file.write_text(json.dumps(results, indent=1, sort_keys=True))
        return 0
    kafka_jars.fetch()
    kafka_jars.fetch(kafka_jars.CONNECT_POM)
    for suite in chosen:
        suite.bring(suite)
        for system in options.system:
            arguments = ["--suite", suite.name, "--system", system]
            arguments += ["--only", *options.only] if options.only else []
            arguments += ["--update"] if options.update else []
            as_root = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
            command = ["unshare", "--net", *as_root, sys.executable, __file__, *arguments]
            subprocess.run(command, env=os.environ | {INSIDE: "1"}, check=True)
    if options.update or not options.only:
        reasons = tomllib.loads((HERE / "reasons.toml").read_text())
        old = PAGE.read_text()
        text = suite_results.page(SUITES, stored(), reasons, find_versions(), old)
        PAGE.write_text(text)
    return 0


def parse() -> argparse.Namespace:
    names = [suite.name for suite in SUITES]
    parser = argparse.ArgumentParser(description="Runs clients' own test suites.")
    parser.add_argument("--suite", nargs="+", choices=names, default=names)
    parser.add_argument("--system", nargs="+", choices=brokers.SYSTEMS, default=[*brokers.SYSTEMS])
    parser.add_argument("--only", nargs="+", default=[], help="names of tests, as printed")
    parser.add_argument(
        "--update", action="store_true", help="with --only, replace these tests' stored results"
    )
    return parser.parse_args()


def enable_loopback() -> None:
    """Brings up the loopback interface, which is down in a new network namespace."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as any_socket:
        fcntl.ioctl(any_socket, SIOCSIFFLAGS, struct.pack("16sH14x", b"lo", IFF_UP))


def run(suite: Suite, system: str, only: Sequence[str]) -> Results:
    """Starts the brokers of one system, and runs one suite against them."""
    logs = sources.folder("logs") / f"{suite.name}-{system}"
    shutil.rmtree(logs, ignore_errors=True)
    logs.mkdir(parents=True)
    print(f"{suite.name} {suite.version} on {system}, logs in {logs}", flush=True)
    with contextlib.ExitStack() as stack:
        if suite.systems:
            broker = suite.systems[system](logs / "broker", suite.settings)
            stack.callback(broker.stop)
            broker.start()
            broker.wait_ready()
        results = run_repeatedly(dataclasses.replace(suite, system=system), logs, only)
    for result in ("passed", "failed", "skipped"):
        print(f"  {result}: {sum(one == result for one in results.values())}")
    return results


def run_repeatedly(suite: Suite, logs: pathlib.Path, only: Sequence[str]) -> Results:
    """Runs the suite, and then runs the failed tests once more.

    Some tests depend on chance, for example on the order of random member IDs. Kafka and Quorate
    get the same number of attempts.
    """
    results: Results = {}
    for attempt in range(1, ATTEMPTS + 1):
        folder = logs / f"attempt-{attempt}"
        folder.mkdir()
        results |= suite.run(suite, suite.bring(suite), folder, only)
        only = sorted(name for name in results if results[name] == "failed")
        print(f"  attempt {attempt}: {len(only)} failed {' '.join(only)}", flush=True)
        if not only:
            break
    return results


def find_versions() -> dict[str, str]:
    return {"kafka": kafka_jars.version(), "quorate": importlib.metadata.version("quorate-broker")}


def result_file(suite: Suite, system: str) -> pathlib.Path:
    """The name includes the system's version, so that the page never shows results of another."""
    return sources.folder(f"{suite.name}-{suite.version}-{system}-{find_versions()[system]}.json")


def stored() -> dict[tuple[str, str], Results]:
    """Returns the results of the most recent complete runs, by suite and system."""
    files = {
        (one.name, system): result_file(one, system) for one in SUITES for system in brokers.SYSTEMS
    }
    return {key: json.loads(file.read_text()) for key, file in files.items() if file.exists()}


if __name__ == "__main__":
    sys.exit(main())
