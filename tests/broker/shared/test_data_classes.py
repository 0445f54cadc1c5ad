"""Each test of behaviour also runs with the standard decorator, which is the reference."""

import copy
import dataclasses
import importlib
import inspect
import pickle
import sys
import weakref

import msgspec
import pytest

from quorate_broker.shared import config, data_classes


@pytest.fixture(params=[dataclasses.dataclass, data_classes.dataclass], ids=["standard", "own"])
def dataclass(request):
    return request.param


@pytest.mark.parametrize("slots", [False, True])
@pytest.mark.parametrize("frozen", [False, True])
def test_fields_get_their_arguments_defaults_and_factories(dataclass, frozen, slots):
    @dataclass(frozen=frozen, slots=slots)
    class Order:
        item: str
        note: str = dataclasses.field(kw_only=True, default="")
        count: int = 1
        tags: list[str] = dataclasses.field(default_factory=list)
        tries: int = dataclasses.field(default=0, init=False)
        log: list[str] = dataclasses.field(default_factory=list, init=False)
        twice: int = dataclasses.field(init=False)

        def __post_init__(self):
            object.__setattr__(self, "twice", 2 * self.count)

    assert list(inspect.signature(Order).parameters) == ["item", "count", "tags", "note"]
    assert Order.__match_args__ == ("item", "count", "tags")
    assert dataclasses.astuple(Order("tea")) == ("tea", "", 1, [], 0, [], 2)
    full = Order("tea", 2, ["hot"], note="now")
    assert dataclasses.astuple(full) == ("tea", "now", 2, ["hot"], 0, [], 4)
    assert Order("tea").tags is not Order("tea").tags
    assert dataclasses.replace(full, count=3).twice == 6
    assert copy.deepcopy(full) == full
    with pytest.raises(TypeError, match=r"Order\.__init__\(\) missing 1 required"):
        Order()


def test_frozen_instances_are_values(dataclass):
    @dataclass(frozen=True, slots=True, order=True)
    class Login:
        user: str
        port: int
        password: str = dataclasses.field(default="", repr=False, compare=False)

    login = Login("ann", 2, "secret")
    assert repr(login) == f"{Login.__qualname__}(user='ann', port=2)"
    assert hash(login) == hash(("ann", 2))
    assert login == Login("ann", 2)
    assert login not in (Login("ann", 3), Login("bob", 2), ("ann", 2))
    assert Login("ann", 1) < login <= Login("ann", 2) < Login("bob", 0)
    assert Login("bob", 0) > login >= Login("ann", 2)
    assert msgspec.json.decode(msgspec.json.encode(login), type=Login).password == "secret"
    with pytest.raises(dataclasses.FrozenInstanceError):
        login.port = 3
    with pytest.raises(dataclasses.FrozenInstanceError):
        del login.port


def test_a_mutable_instance_has_a_hash_only_if_it_is_compared_by_identity(dataclass):
    @dataclass(slots=True)
    class Counter:
        count: int = 0

    @dataclass(slots=True, weakref_slot=True, eq=False)
    class Waiter:
        count: int = 0

    waiter = Waiter()
    assert len({waiter, Waiter()}) == 2
    assert weakref.ref(waiter)() is waiter
    with pytest.raises(TypeError, match="unhashable"):
        hash(Counter())


def test_subclasses_inherit_fields_and_own_methods_are_kept(dataclass):
    @dataclass(frozen=True, slots=True)
    class Base:
        name: str

    class Plain(Base):
        pass

    @dataclass(frozen=True, slots=True)
    class Child(Base):
        age: int

        def __repr__(self):
            return "a child"

    assert Plain("ann").name == "ann"
    assert Plain("ann") != Base("ann")
    assert Child("ann", 1) != Child("bob", 1)
    assert repr(Child("ann", 1)) == "a child"


def test_a_frozen_instance_can_be_pickled():
    address = config.Address("localhost", 1)
    assert pickle.loads(pickle.dumps(address)) == address


def test_a_method_is_compiled_only_at_its_first_use():
    @data_classes.dataclass(frozen=True)
    class Point:
        x: int

    def list_compiled():
        names = ("__init__", "__eq__", "__hash__")
        return [name for name in names if inspect.isfunction(vars(Point)[name])]

    assert list_compiled() == []
    point = Point(1)
    assert list_compiled() == ["__init__"]
    assert point in {Point(1)}
    assert list_compiled() == ["__init__", "__eq__", "__hash__"]


def test_fields_are_there_before_the_first_instance(dataclass):
    def declare():
        @dataclass(frozen=True, slots=True)
        class Point:
            x: int
            y: int = 2

        return Point

    assert declare().__match_args__ == ("x", "y")
    assert [field.name for field in dataclasses.fields(declare())] == ["x", "y"]
    assert msgspec.to_builtins(msgspec.json.decode(b'{"x": 1}', type=declare())) == {"x": 1, "y": 2}
    assert not hasattr(declare()(1), "__dict__")


def test_the_methods_of_all_classes_of_a_broker_can_be_compiled():
    """The standard decorator would refuse a mistake, such as a mutable default, at the import."""
    importlib.import_module("quorate_broker.node")
    own = [module for name, module in sys.modules.items() if name.startswith("quorate_broker.")]
    values = (value for module in own for value in vars(module).values())
    classes = {cls for cls in values if isinstance(cls, type) and dataclasses.is_dataclass(cls)}
    assert len(classes) > 200
    assert all(inspect.isfunction(cls.__init__) for cls in classes)
