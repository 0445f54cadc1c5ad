"""Each command has one implementation, and the broker and the operator share no copied code."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorate_broker import __main__ as node_commands
from quorate_broker.cli.grammar import index
from quorate_testbed import paths

BROKER = paths.REPOSITORY / "broker/src/quorate_broker"
OPERATOR = paths.REPOSITORY / "operator/src/quorate_operator"
PLUGIN_ROUTES = {
    "app.py": {"/v1/partitions", "/v1/partitions/rebalance", "/v1/raft/0/transfer_leadership"},
    "dashboard_tunnel.py": {"/v1/status/ready"},
    "in_pod.py": {"/v1/cluster/health_overview"},
    "recover.py": {"/v1/cluster/uuid"},
    "retired.py": {"/v1/retired"},
}
"""What the plugin asks itself: requests that no command of `quorate` sends, and those that choose
a pod. `bundle.py` stores responses without reading them."""
SHORTEST_COPY = 400
"""The characters of code from which two equal functions are no coincidence."""


def read_sources(*places: Path) -> dict[Path, str]:
    files = [one for place in places for one in (place, *place.rglob("*")) if one.suffix == ".py"]
    return {one: one.read_text(encoding="utf-8") for one in files}


def find_routes(source: str) -> set[str]:
    return set(re.findall(r"/v1/[\w/]+", source))


def test_quorate_broker_defines_no_command_of_quorate() -> None:
    own = {name.split()[0] for name in node_commands.COMMANDS}
    assert own & {name.split()[0] for name in index.COMMANDS} == {"completion", "tables"}


@pytest.mark.parametrize("route", ["/v1/recovery", "/v1/deleted_topics", "/v1/groups/"])
def test_one_module_of_the_commands_calls_a_route(route: str) -> None:
    sources = read_sources(BROKER / "__main__.py", BROKER / "cli", OPERATOR / "cli")
    (caller,) = (path for path, source in sources.items() if route in find_routes(source))
    assert caller.parent == BROKER / "cli/commands"


def test_the_plugin_sends_no_request_of_a_command_of_quorate() -> None:
    found = {path.name: find_routes(text) for path, text in read_sources(OPERATOR / "cli").items()}
    del found["bundle.py"]
    assert {name: routes for name, routes in found.items() if routes} == PLUGIN_ROUTES
    of_quorate = find_routes("".join(read_sources(BROKER / "cli/commands").values()))
    assert PLUGIN_ROUTES["app.py"] & of_quorate == set()


def test_the_commands_open_no_http_connection_of_their_own() -> None:
    sources = read_sources(BROKER / "__main__.py", BROKER / "cli", OPERATOR / "cli")
    clients = re.compile(r"http\.client|urllib\.request|httpx|ClientSession")
    assert [path for path, source in sources.items() if clients.search(source)] == []


@pytest.mark.parametrize("package", [BROKER, OPERATOR], ids=lambda path: path.name)
def test_one_module_of_a_package_drives_kubectl_port_forward(package: Path) -> None:
    drivers = [path for path, text in read_sources(package).items() if "Forwarding from" in text]
    assert len(drivers) == 1


def list_long_functions(package: Path) -> Iterator[str]:
    """Yield the code of each long function, without its name, docstring and comments."""
    for source in read_sources(package).values():
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                statements = node.body[1:] if ast.get_docstring(node) else node.body
                code = "\n".join(map(ast.unparse, statements))
                if len(code) >= SHORTEST_COPY:
                    yield code


def test_no_file_or_function_is_copied_between_the_broker_and_the_operator() -> None:
    files = [set(read_sources(package).values()) for package in (BROKER, OPERATOR)]
    assert files[0] & files[1] <= {""}
    assert set(list_long_functions(BROKER)) & set(list_long_functions(OPERATOR)) == set()
