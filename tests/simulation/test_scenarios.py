"""Every mutation has a scenario, and only a failed check counts as catching it."""

import importlib
import inspect
import pkgutil
import runpy
from pathlib import Path

import pytest

from quorate_testkit.broker import simulation
from quorate_testkit.broker.simulation.checkers import must
from quorate_testkit.operator import simulation as operator_simulation
from quorate_testkit.scenarios import Mutation, caught

pytestmark = pytest.mark.quick


def list_mutations() -> set[Mutation]:
    """The public functions that take only a `patch`, in the simulators of broker and operator."""
    found = set()
    for package in (simulation, operator_simulation):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            members = inspect.getmembers(importlib.import_module(module.name), inspect.isfunction)
            found |= {one for name, one in members if name[0] != "_" and takes_only_patch(one)}
    return found


def takes_only_patch(function) -> bool:
    return list(inspect.signature(function).parameters) == ["patch"]


def list_caught() -> set[Mutation]:
    paths = (one for one in Path(__file__).parents[1].rglob("test_*.py") if one != Path(__file__))
    modules = (runpy.run_path(str(one)) for one in paths if "\n@catches(" in one.read_text())
    tests = (one for module in modules for name, one in module.items() if name.startswith("test_"))
    return {mutation for test in tests for mutation in getattr(test, "mutations", ())}


def test_every_mutation_has_a_scenario() -> None:
    mutations = list_mutations()
    assert mutations
    assert sorted(f"{one.__module__}.{one.__name__}" for one in mutations - list_caught()) == []


def nothing_changes(patch: pytest.MonkeyPatch) -> None:
    pass


def test_a_failed_check_with_the_words_catches_a_mutation() -> None:
    with caught(nothing_changes, "is lost"):
        must(False, "A: a record is lost")


def test_a_scenario_that_passes_with_its_mutation_fails() -> None:
    with (
        pytest.raises(pytest.fail.Exception, match="passes although nothing_changes"),
        caught(nothing_changes, "is lost"),
    ):
        pass


@pytest.mark.parametrize(
    "error",
    [
        AssertionError("another check has failed"),
        TypeError("the argument is lost"),
        KeyError("the key is lost"),
        AssertionError("a record is lost, and node 1 has logged AttributeError: no such method"),
    ],
)
def test_no_other_failure_catches_a_mutation(error: Exception) -> None:
    with pytest.raises(type(error)), caught(nothing_changes, "is lost"):
        raise error
