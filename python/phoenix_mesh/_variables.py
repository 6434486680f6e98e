"""Classifies the variables of a closure by the way in which the function around it assigns them."""

import enum
import inspect
from collections.abc import Iterable
from types import CodeType, FunctionType
from typing import Any, NamedTuple

from ._bytecode import cached_by_code, flow_of, inner_codes, is_comprehension, names_of

# The code around each known inner function, by id. Python keeps no such link.
_outer: dict[int, CodeType] = {}
_known: dict[int, CodeType] = {}
_searched: dict[int, CodeType] = {}


class Kind(enum.Enum):
    SHARED = enum.auto()
    """It is not assigned again, or inner functions assign it on purpose."""
    ITEM = enum.auto()
    """A loop gives it a new value for each step."""
    REBOUND = enum.auto()
    """Other code assigns it again."""


class Use(NamedTuple):
    """How a variable is assigned, as seen from one place in the function that owns it."""

    kind: Kind
    is_result: bool = False
    """It gets the value that belongs to this place only afterwards, as in `seat = job.step(…)`."""


class Owner(NamedTuple):
    name: str
    code: CodeType
    creation: int
    """The offset at which it makes the closure, or the function around that."""
    runs_ahead: bool
    """Its loop begins the next round without awaiting anything."""


def learn(code: CodeType) -> None:
    """Makes the functions within this code known."""
    if id(code) not in _known:
        for inner in inner_codes(code):
            learn(inner)
            _outer[id(inner)] = code
        _known[id(code)] = code


def owners_of(function: FunctionType, running: Iterable[CodeType]) -> tuple[Owner | None, ...]:
    """For each cell of the function, the code whose variable it is, unless that is unknown or the variable shared."""
    code = function.__code__
    if id(code) not in _searched:
        for one in (*running, *_codes_in(function.__globals__.copy().values())):
            if one.co_filename == code.co_filename:
                learn(one)
        _searched[id(code)] = code
    return _owners_of(code)


def _codes_in(values: Iterable[Any], is_class: bool = False) -> Iterable[CodeType]:
    for value in values:
        # isinstance() would evaluate a lazy object, such as Django's settings.
        if issubclass(type(value), type) and not is_class:
            yield from _codes_in(tuple(vars(value).values()), is_class=True)
        elif type(value) in (FunctionType, staticmethod, classmethod):
            yield from (one.__code__ for one in (value, inspect.unwrap(value)) if type(one) is FunctionType)


@cached_by_code
def _owners_of(code: CodeType) -> tuple[Owner | None, ...]:
    return tuple(_owner_of(code, name) for name in code.co_freevars)


def _owner_of(code: CodeType, name: str) -> Owner | None:
    inner, outer = code, _outer.get(id(code))
    while outer is not None and name not in outer.co_cellvars:
        inner, outer = outer, _outer.get(id(outer))
    if outer is None or not all(map(is_comprehension, writers := _writers(outer, name))):
        return None
    flow = flow_of(outer)
    stores = flow.places("STORE_DEREF", "DELETE_DEREF", name=name)
    if not stores and not writers:
        return None
    creation = flow.creation_of(inner)
    place, rounds = flow.place_of(creation), flow.places("FOR_ITER")
    may_stop = flow.reached_from(place, rounds, by_errors=False) & (flow.awaits | flow.returns)
    ahead = flow.reached_from(place, flow.awaits) & stores
    runs_ahead = not may_stop and any(place in flow.reached_from(store, flow.awaits) for store in ahead)
    return Owner(name, outer, creation, runs_ahead)


def _writers(code: CodeType, name: str) -> list[CodeType]:
    """The inner functions that assign the variable."""
    users = [inner for inner in inner_codes(code) if name in inner.co_freevars]
    own = [inner for inner in users if flow_of(inner).places("STORE_DEREF", "DELETE_DEREF", name=name)]
    return own + [writer for inner in users for writer in _writers(inner, name)]


@cached_by_code
def use_of(code: CodeType, name: str, offset: int, opname: str = "STORE_DEREF") -> Use:
    # Before Python 3.12, and in a generator expression, `:=` assigns a variable of the function around it.
    if _writers(code, name):
        return Use(Kind.ITEM)
    flow = flow_of(code)
    place, stores = flow.place_of(offset), flow.places(opname, name=name)
    ahead = flow.reached_from(place) & (stores | flow.places("DELETE_DEREF", name=name))
    if not ahead:
        return Use(Kind.SHARED)
    in_loop = [store for store in ahead & stores if place in flow.reached_from(store)]
    # A variable that a round assigns both before and after the step may be a signal to that step.
    sides = {flow.line_of(store) > flow.line_of(place) for store in in_loop}
    args, varargs, keywords = inspect.getargs(code)
    is_set = name in (*args, varargs, keywords) or bool(flow.reached_from(0, {place}) & stores)
    return Use(Kind.ITEM if len(sides) == 1 else Kind.REBOUND, not is_set or flow.statement_end(place) in stores)


@cached_by_code
def looped_globals(code: CodeType, offset: int) -> tuple[str, ...]:
    """The module's variables that a loop around this offset assigns."""
    names = names_of(code, "STORE_GLOBAL")
    return tuple(name for name in names if use_of(code, name, offset, "STORE_GLOBAL").kind is Kind.ITEM)


@cached_by_code
def is_in_loop(code: CodeType, offset: int, creation: int) -> bool:
    flow = flow_of(code)
    here, there = flow.place_of(offset), flow.place_of(creation)
    return there in flow.reached_from(here) and here in flow.reached_from(there)
