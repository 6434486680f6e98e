"""Classifies the variables of a closure by the way in which the function around it assigns them."""

import enum
import inspect
from collections.abc import Iterable
from types import CodeType, FrameType, FunctionType
from typing import Any, NamedTuple

from ._bytecode import cached_by_code, flow_of, inner_codes, is_comprehension, names_of
from ._rounds import Rounds, rounds_of_function

# The code around each known inner function, by id. Python keeps no such link.
_outer: dict[int, CodeType] = {}
_known: dict[int, CodeType] = {}
_searched: dict[int, CodeType] = {}
_handlers: dict[int, CodeType] = {}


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
    inner: CodeType
    """The closure, or the function around it that this code makes."""
    creation: int
    """The offset at which it does so."""
    rounds: Rounds
    is_outside: bool
    """The variable belongs to the code around a handler, and so to no job."""


def learn(code: CodeType) -> None:
    """Makes a handler known."""
    _handlers[id(code)] = code
    _learn(code)


def _learn(code: CodeType) -> None:
    if id(code) not in _known:
        for inner in inner_codes(code):
            _learn(inner)
            _outer[id(inner)] = code
        _known[id(code)] = code


def owners_of(code: CodeType, module: dict[str, Any], stack: Iterable[FrameType]) -> tuple[Owner | None, ...]:
    """For each free variable, the code whose variable it is, unless that is unknown or the variable shared."""
    if id(code) not in _searched:
        for one in (*(at.f_code for at in stack), *_codes_in(module.copy().values())):
            if one.co_filename == code.co_filename:
                _learn(one)
        _searched[id(code)] = code
    return _owners_of(code)


def is_part_of(code: CodeType, outer: CodeType) -> bool:
    """Whether it is that code, or a function within it."""
    return code is outer or (id(code) in _outer and is_part_of(_outer[id(code)], outer))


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
    inner, outer, is_outside = code, _outer.get(id(code)), id(code) in _handlers
    while outer is not None and name not in outer.co_cellvars:
        inner, outer, is_outside = outer, _outer.get(id(outer)), is_outside or id(outer) in _handlers
    if outer is None or not all(map(is_comprehension, writers := _writers(outer, name))):
        return None
    flow = flow_of(outer)
    if not writers and not flow.places("STORE_DEREF", "DELETE_DEREF", name=name):
        return None
    return Owner(name, outer, inner, flow.creation_of(inner), rounds_of_function(outer, name, inner), is_outside)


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
def readers_of_items(code: CodeType, offset: int) -> tuple[tuple[CodeType, str], ...]:
    """The inner functions that read an item of a loop around this offset, each with that variable."""
    items = {name for name in code.co_cellvars if use_of(code, name, offset).kind is Kind.ITEM}
    return tuple((inner, name) for inner in inner_codes(code) for name in inner.co_freevars if name in items)


@cached_by_code
def reads_between(code: CodeType, name: str, start: int, end: int) -> bool:
    """Whether the code may read the variable on its way from one offset to the other."""
    flow = flow_of(code)
    first, last = flow.place_of(start), flow.place_of(end)
    reads = flow.loads(name) & (flow.reached_from(first, {last}) | {first})
    return any(last in flow.reached_from(read) for read in reads)
