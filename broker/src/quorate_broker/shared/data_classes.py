"""`dataclasses.dataclass`, with methods that are compiled when they are first used.

The standard decorator compiles up to six methods for each class while its module is imported. A
broker has hundreds of such classes, so that would take a third of its start, although most of the
methods are never called. `_Uncompiled` therefore takes the place of each method. A class with slots
and without inherited fields also postpones the creation of its `Field` objects: see `_add_slots`.

The classes are ordinary dataclasses for `field`, `fields`, `replace` and msgspec. A standard frozen
dataclass cannot inherit from them, and `ClassVar`, `InitVar` and `KW_ONLY` are not supported.
"""

from __future__ import annotations

import dataclasses
import functools
import reprlib
from collections.abc import Callable, Iterator
from dataclasses import MISSING
from typing import Any, NoReturn, TypeVar, dataclass_transform

T = TypeVar("T")
Namespace = dict[str, Any]

_ABOUT_FIELDS = ("__dataclass_fields__", "__dataclass_params__", "__match_args__")
_NOT_WITH_SLOTS = ("__dict__", "__weakref__")
_ORDER = {"__lt__": "<", "__le__": "<=", "__gt__": ">", "__ge__": ">="}
_FROM_FACTORY = object()
"""The default of a parameter whose field has a `default_factory`."""


@dataclass_transform(field_specifiers=(dataclasses.field, dataclasses.Field))
def dataclass(  # noqa: PLR0913 - the options of the standard decorator
    *,
    eq: bool = True,
    order: bool = False,
    frozen: bool = False,
    kw_only: bool = False,
    slots: bool = False,
    weakref_slot: bool = False,
) -> Callable[[type[T]], type[T]]:
    """Declares a dataclass. A method that the class defines itself is not replaced."""
    collect_fields = functools.partial(
        dataclasses.dataclass, init=False, repr=False, eq=False, kw_only=kw_only
    )

    def decorate(cls: type[T]) -> type[T]:
        cls.__doc__ = cls.__doc__ or cls.__name__  # `dataclasses` would slowly derive a signature
        if slots and not (weakref_slot or dataclasses.is_dataclass(cls)):
            made = _add_slots(cls, collect_fields)
        else:
            made = collect_fields(cls, slots=slots, weakref_slot=weakref_slot)
        methods: Namespace = {"__init__": _Uncompiled(made, _compile_init), "__repr__": _describe}
        if eq:
            methods["__eq__"] = _Uncompiled(made, _compile_eq)
            methods["__hash__"] = _Uncompiled(made, _compile_hash) if frozen else None
        if order:
            for name in _ORDER:
                methods[name] = _Uncompiled(made, functools.partial(_compile_order, name))
        if frozen:
            methods |= {"__setattr__": _refuse, "__delattr__": _refuse, "__setstate__": _restore}
        for name, method in methods.items():
            if vars(made).get(name) is None:
                setattr(made, name, method)
        return made

    return decorate


def _add_slots(cls: type[T], collect_fields: Callable[[type], type]) -> type[T]:
    """Returns a copy of `cls` with a slot for each annotation. `cls` must not inherit fields.

    Python cannot add slots to an existing class. The copy calls `collect_fields` only when one of
    the attributes in `_ABOUT_FIELDS` is first read.
    """
    annotations = vars(cls).get("__annotations__", {})
    body = {name: value for name, value in vars(cls).items() if name not in _NOT_WITH_SLOTS}
    declared = {name: body.pop(name) for name in annotations if name in body}
    body |= {"__slots__": tuple(annotations), "__qualname__": cls.__qualname__}
    metaclass: Any = type(cls)
    made: type[T] = metaclass(cls.__name__, cls.__bases__, body)

    def collect() -> None:
        """Collects the fields on a temporary class, and copies the results to `made`.

        The standard decorator changes the class that it is given. With a temporary class for each
        call, two threads can run this function at the same time without a lock.
        """
        about = {"__annotations__": annotations, "__module__": made.__module__, "__doc__": "-"}
        collected = collect_fields(type(made.__name__, (), declared | about))
        assert len(dataclasses.fields(collected)) == len(annotations), f"{made} has a pseudo-field"
        for name in _ABOUT_FIELDS:
            setattr(made, name, getattr(collected, name))

    for name in _ABOUT_FIELDS:
        setattr(made, name, _Uncollected(name, collect))
    return made


class _Uncollected:
    """A placeholder for an attribute in `_ABOUT_FIELDS`. Reading it sets all those attributes."""

    __slots__ = ("_collect", "_name")

    def __init__(self, name: str, collect: Callable[[], None]) -> None:
        self._name = name
        self._collect = collect

    def __get__(self, instance: object, owner: type) -> Any:
        self._collect()
        return getattr(owner, self._name)


class _Uncompiled:
    """A placeholder for a method. Reading it compiles the method, which then replaces it."""

    __slots__ = ("_cls", "_compile")

    def __init__(self, cls: type, compile_method: Callable[[type], Any]) -> None:
        self._cls = cls
        self._compile = compile_method

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        method = self._compile(self._cls)
        setattr(self._cls, method.__name__, method)
        return method.__get__(instance, owner)


def _compile_init(cls: type) -> Any:
    fields = dataclasses.fields(cls)
    namespace: Namespace = {"_FROM_FACTORY": _FROM_FACTORY, "_set": object.__setattr__}
    for field in fields:
        namespace[f"_default_{field.name}"] = field.default
        namespace[f"_factory_{field.name}"] = field.default_factory
    parameters = [_write_parameter(field) for field in fields if field.init and not field.kw_only]
    if keywords := [_write_parameter(field) for field in fields if field.init and field.kw_only]:
        parameters += ["*", *keywords]
    return _compile(cls, "__init__", parameters, [*_write_init(cls), "return None"], namespace)


def _write_parameter(field: dataclasses.Field[Any]) -> str:
    if field.default_factory is not MISSING:
        return f"{field.name}=_FROM_FACTORY"
    return field.name if field.default is MISSING else f"{field.name}=_default_{field.name}"


def _write_init(cls: type) -> Iterator[str]:
    is_frozen = vars(cls).get("__setattr__") is _refuse
    for field in dataclasses.fields(cls):
        if value := _write_value(field):
            name = field.name
            yield f"_set(self, {name!r}, {value})" if is_frozen else f"self.{name} = {value}"
    if hasattr(cls, "__post_init__"):
        yield "self.__post_init__()"


def _write_value(field: dataclasses.Field[Any]) -> str:
    """Returns the expression of a field's first value, or "" if `__post_init__` sets the field."""
    name = field.name
    if field.default_factory is not MISSING:
        made = f"_factory_{name}()"
        return f"{made} if {name} is _FROM_FACTORY else {name}" if field.init else made
    if field.init:
        return name
    return "" if field.default is MISSING else f"_default_{name}"


def _compile_eq(cls: type) -> Any:
    equal = " and ".join(f"self.{name} == other.{name}" for name in _list_compared(cls))
    return _compile_comparison(cls, "__eq__", f"self is other or ({equal or True})")


def _compile_order(name: str, cls: type) -> Any:
    test = f"{_write_tuple(cls, 'self')} {_ORDER[name]} {_write_tuple(cls, 'other')}"
    return _compile_comparison(cls, name, test)


def _compile_comparison(cls: type, name: str, test: str) -> Any:
    body = [f"return ({test}) if other.__class__ is self.__class__ else NotImplemented"]
    return _compile(cls, name, ["other"], body, {})


def _compile_hash(cls: type) -> Any:
    return _compile(cls, "__hash__", [], [f"return hash({_write_tuple(cls, 'self')})"], {})


def _write_tuple(cls: type, instance: str) -> str:
    return "(" + "".join(f"{instance}.{name}, " for name in _list_compared(cls)) + ")"


def _list_compared(cls: type) -> list[str]:
    return [field.name for field in dataclasses.fields(cls) if field.compare]


def _compile(
    cls: type, name: str, parameters: list[str], body: list[str], namespace: Namespace
) -> Any:
    head = f"def {name}({', '.join(['self', *parameters])}):"
    exec("\n    ".join([head, *body]), namespace)
    method = namespace[name]
    method.__module__ = cls.__module__
    method.__qualname__ = f"{cls.__qualname__}.{name}"
    return method


@reprlib.recursive_repr()
def _describe(self: Any) -> str:
    shown = (field.name for field in dataclasses.fields(self) if field.repr)
    values = ", ".join(f"{name}={getattr(self, name)!r}" for name in shown)
    return f"{type(self).__qualname__}({values})"


def _refuse(self: object, name: str, _value: object = None) -> NoReturn:
    raise dataclasses.FrozenInstanceError(f"cannot change field {name!r} of {type(self).__name__}")


def _restore(self: object, state: Namespace | tuple[Namespace | None, Namespace]) -> None:
    """The `__setstate__` of frozen classes, with which `copy` and `pickle` fill a new instance.

    If the class has slots, `state` is a pair: the `__dict__` or None, and the values of the slots.
    """
    for values in state if isinstance(state, tuple) else (state,):
        for name, value in (values or {}).items():
            object.__setattr__(self, name, value)
