"""Takes an instance of a plain type's subclass apart into content and attributes, and puts it together again.

Neither direction calls a method of the subclass, which may change or hide the content.
"""

import collections
import contextlib
import functools
import types
from collections.abc import Callable
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID


def _fields(base: Any, names: str) -> Callable[[Any], dict[str, Any]]:
    return lambda value: {name: getattr(base, name).__get__(value) for name in names.split()}


# The arguments with which these classes create a copy.
_TIMES = {
    datetime: _fields(datetime, "year month day hour minute second microsecond tzinfo fold"),
    date: _fields(date, "year month day"),
    time: _fields(time, "hour minute second microsecond tzinfo fold"),
    timedelta: _fields(timedelta, "days seconds microseconds"),
}
_CONTENTS: dict[Any, Callable[[Any], Any]] = {
    str: str.__str__,
    int: int.__int__,
    float: float.__float__,
    bytes: lambda value: bytes.__getitem__(value, slice(None)),
    bytearray: bytearray.copy,
    Decimal: Decimal,
    UUID: lambda value: UUID(int=value.int),
    list: list.copy,
    tuple: lambda value: tuple(tuple.__iter__(value)),
    set: lambda value: set(set.__iter__(value)),
    frozenset: lambda value: frozenset(frozenset.__iter__(value)),
    collections.deque: lambda value: collections.deque(collections.deque.__iter__(value), value.maxlen),
    dict: lambda value: dict(dict.items(value)),
    collections.OrderedDict: lambda value: collections.OrderedDict(collections.OrderedDict.items(value)),
    collections.defaultdict: lambda value: collections.defaultdict(value.default_factory, dict.items(value)),
    **{base: lambda value, base=base: base(**_TIMES[base](value)) for base in _TIMES},  # type: ignore[misc]
}
_FILLED = (bytearray, list, set, dict)
_HEAP_TYPE = 1 << 9


@functools.lru_cache(maxsize=256)
def base_of(kind: type) -> Any:
    """The plain type that the class extends. None if a class between them is written in C, and so may hide state."""
    base = next((one for one in kind.__mro__ if one in _CONTENTS), None)
    if base is None or base is kind:
        return None
    for one in kind.__mro__:
        is_native = isinstance(vars(one).get("__new__"), types.BuiltinFunctionType) or not one.__flags__ & _HEAP_TYPE
        if is_native and one not in base.__mro__:
            return None
    return base


def content_of(value: Any) -> Any:
    """The instance as its plain type."""
    kind: type = type(value)
    return _CONTENTS[base_of(kind)](value)


def create(kind: type, content: Any) -> Any:
    base = base_of(kind)
    if base in _TIMES:
        return base.__new__(kind, **_TIMES[base](content))
    if base is UUID:
        # Its number is in a slot, and so part of the state.
        return object.__new__(kind)
    if not issubclass(base, (*_FILLED, collections.deque)):
        return base.__new__(kind, content)
    instance = base.__new__(kind)
    if base is collections.OrderedDict:
        for key, one in content.items():
            base.__setitem__(instance, key, one)
    elif base is collections.defaultdict:
        base.__init__(instance, content.default_factory, content)
    else:
        base.__init__(instance, content, *([content.maxlen] if base is collections.deque else []))
    return instance


@functools.lru_cache(maxsize=256)
def _slots_of(kind: type) -> dict[str, Any]:
    owners = (one for one in reversed(kind.__mro__) if "__slots__" in vars(one))
    members = ((name, one) for owner in owners for name, one in vars(owner).items())
    return {
        name: one for name, one in members if isinstance(one, types.MemberDescriptorType) and not name.startswith("__")
    }


def _dict_of(instance: Any) -> Any:
    """A class may answer every unknown attribute with an item, or with a KeyError."""
    try:
        return object.__getattribute__(instance, "__dict__")
    except AttributeError:
        return {}


def state_of(instance: Any) -> Any:
    """The attributes in the instance's `__dict__` and slots."""
    kind: type = type(instance)
    own = _dict_of(instance)
    if own is instance:
        return own
    # An instance of `Generic[T]` remembers its type arguments.
    state = {name: one for name, one in own.items() if name != "__orig_class__"}
    for name, slot in _slots_of(kind).items():
        with contextlib.suppress(AttributeError):
            state[name] = slot.__get__(instance)
    return state


def set_state(instance: Any, state: dict[str, Any]) -> None:
    kind: type = type(instance)
    slots = _slots_of(kind)
    for name, value in state.items():
        if name in slots:
            slots[name].__set__(instance, value)
        else:
            _dict_of(instance)[name] = value
