"""The bounded map, and that the broker has no second one."""

import ast
import copy
import pathlib
from collections.abc import Iterator

import pytest

from quorate_broker.shared import bounded_map
from quorate_broker.shared.bounded_map import BoundedMap

SOURCE = pathlib.Path(bounded_map.__file__).parent
OTHER_BOUNDS = {
    "bounded_map.py": "the bounded map itself",
}


def test_assignment_evicts_the_oldest_key() -> None:
    table = BoundedMap(2, [("a", 1), ("b", 2)])
    table["a"] = 3
    table["c"] = 4
    assert list(table.items()) == [("b", 2), ("c", 4)]


def test_put_last_evicts_the_least_recently_written_key_and_returns_its_value() -> None:
    table = BoundedMap(2, [("a", 1), ("b", 2)])
    assert table.put_last("a", 3) is None
    assert table.put_last("c", 4) == 2
    assert list(table) == ["a", "c"]


def test_every_way_to_insert_keeps_the_limit_and_so_do_copies() -> None:
    table = BoundedMap(2, zip("abc", range(3), strict=True))
    for one in (table.copy(), copy.deepcopy(table), table):
        one.update(d=3)
        one.setdefault("e", 4)
        assert list(one) == ["d", "e"]


def test_expired_entries_are_evicted_up_to_the_first_valid_one() -> None:
    table = BoundedMap(9, enumerate([1, 2, 7, 3]))
    table.evict_while(lambda value: value < 5)
    assert list(table.values()) == [7, 3]
    table.evict_while(lambda _: True)
    assert not table


def find_evictions(source: str) -> Iterator[int]:
    """Yield each line that tests the size of a collection and then drops its oldest entries."""
    if not any(call in source for call in ("next(iter(", ".popitem(", ".clear()")):
        return  # parsing every module would take seconds
    for node in ast.walk(ast.parse(source)):
        if not isinstance(node, ast.If | ast.While | ast.IfExp):
            continue
        for compared in ast.walk(node.test):
            match compared:
                case ast.Compare(ast.Call(ast.Name("len"), [sized]), [ast.Gt() | ast.GtE()]):
                    name, text = ast.unparse(sized), ast.unparse(node)
                    drops = (f"next(iter({name}))", f"{name}.popitem(", f"{name}.clear()")
                    if any(drop in text for drop in drops):
                        yield node.lineno


@pytest.mark.parametrize(
    "source",
    [
        "if len(self.seen) >= MAX: del self.seen[next(iter(self.seen))]",
        "while len(seen) > MAX: seen.popitem(last=False)",
        "if key is None and len(seen) >= MAX: seen.clear()",
    ],
)
def test_the_usual_forms_of_a_bounded_map_are_recognized(source: str) -> None:
    assert list(find_evictions(source)) == [1]


def test_the_broker_has_no_second_bounded_map() -> None:
    found = [
        f"{file.relative_to(SOURCE)}:{line}"
        for file in SOURCE.rglob("*.py")
        if file.name not in OTHER_BOUNDS
        for line in find_evictions(file.read_text())
    ]
    assert found == [], "use BoundedMap"
