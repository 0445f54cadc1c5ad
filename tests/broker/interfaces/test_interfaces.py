"""The interfaces inside the broker stay typed.

The type checker verifies that code keeps to its declarations. These tests verify the declarations.
"""

from __future__ import annotations

import ast
import functools
import inspect
import pathlib
import re
import typing

import pytest

import quorate_broker
from quorate_broker.core.groups import commands as group_commands
from quorate_broker.core.metadata import commands
from quorate_broker.interfaces.admin.context import AdminView
from quorate_broker.interfaces.kafka.broker_context import BrokerContext
from quorate_broker.shared.errors import ErrorCode
from quorate_testkit.broker.replies import check_reply, reply_type

SOURCE = pathlib.Path(quorate_broker.__file__).parent

Function = ast.FunctionDef | ast.AsyncFunctionDef


@functools.cache
def functions(pattern: str) -> list[tuple[pathlib.Path, Function]]:
    return [
        (file, node)
        for file in sorted(SOURCE.glob(pattern))
        for node in ast.walk(ast.parse(file.read_text()))
        if isinstance(node, Function)
    ]


def members(protocol: type) -> list[str]:
    return [name for name in dir(protocol) if not name.startswith("_")]


def test_no_handler_returns_an_untyped_result() -> None:
    untyped = [
        f"{file.name}:{function.lineno}"
        for file, function in functions("interfaces/kafka/**/*.py")
        if function.name in ("handle", "failed") or function.name.startswith("coordinate")
        if function.returns is None or re.search(r"\bAny\b", ast.unparse(function.returns))
    ]
    assert untyped == []


@pytest.mark.parametrize("union", [BrokerContext, AdminView])
def test_no_method_of_a_context_takes_or_returns_an_untyped_value(union: type) -> None:
    untyped = []
    for name in members(union):
        member = getattr(union, name)
        signature = inspect.signature(getattr(member, "fget", member))
        if re.search(r"\b(Any|object)\b", str(signature)):
            untyped.append(name)
    assert untyped == []


def test_brokers_can_decode_every_metadata_command_and_its_reply() -> None:
    declared = set(commands.Command.__subclasses__())
    assert declared == set(typing.get_args(commands.AnyCommand))
    replies = {reply_type(command) for command in declared}
    assert replies | {commands.Refused} == set(typing.get_args(commands.Reply))


@pytest.mark.parametrize(
    ("command", "right", "wrong"),
    [
        (commands.Rebalance(), commands.Done(), commands.TopicResults(())),
        (group_commands.DeleteGroup("g"), None, ()),
        (group_commands.LeaveGroup("g", ()), (ErrorCode.NONE,), ("none",)),
    ],
)
def test_the_test_benches_reject_a_reply_that_the_command_does_not_declare(
    command: object, right: object, wrong: object
) -> None:
    check_reply(command, right)
    with pytest.raises(AssertionError, match="declares the reply"):
        check_reply(command, wrong)


def test_the_broker_passes_dependencies_to_constructors_and_assigns_none_afterwards() -> None:
    assigned = [
        ast.unparse(node)
        for pattern in ("node/broker.py", "node/local_replicas.py")
        for _, function in functions(pattern)
        if function.name in ("open", "__init__")
        for node in ast.walk(function)
        if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
    ]
    assert "self._peers" in assigned
    assert [target for target in assigned if not re.fullmatch(r"self\.\w+", target)] == []
