"""Finds the functions that a value holds. It follows the garbage collector's references, and so runs no user code."""

import asyncio
import gc
import logging
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent import futures
from itertools import islice
from types import CellType, CodeType, FrameType, FunctionType, ModuleType, TracebackType
from typing import Any

from ._stacks import PACKAGE, SUSPENDED

_MAX_OBJECTS = 512
_MAX_PARTS = 128
_MAX_ITEMS = 1024
# These lead to the whole process, or to functions that run by themselves and not as a part of the step.
_CLOSED = (
    *(ModuleType, FrameType, TracebackType, logging.Logger, threading.Thread, futures.Future, futures.Executor),
    *(asyncio.Future, asyncio.AbstractEventLoop, asyncio.Handle),
)
UNSET: Any = object()


def content_of(cell: CellType) -> Any:
    try:
        return cell.cell_contents
    except ValueError:
        return UNSET


def functions_within(values: list[Any], is_complete: bool) -> Iterator[FunctionType]:
    """A breadth-first search, bounded unless it is complete. A generator or coroutine counts as its function."""
    seen: set[int] = set()
    for value in values:
        if id(value) in seen:
            continue
        seen.add(id(value))
        if type(value) is FunctionType:
            yield value
        if is_complete:
            values += filter(gc.is_tracked, _parts_of(value))
        elif len(values) < _MAX_OBJECTS:
            values += islice(filter(gc.is_tracked, _parts_of(value, _MAX_ITEMS)), _MAX_PARTS)


def has_siblings(codes: tuple[CodeType, ...], name: str, value: Any, generator: CodeType | None) -> bool:
    """Whether two live functions or two suspended calls with one of these codes share a variable with this value.

    A variable does not count while a generator with the code `generator` can still assign it.
    """
    counts: Counter[tuple[int, int, bool]] = Counter()
    assignable: set[int] = set()
    for holder in gc.get_referrers(*codes, generator or codes[0]):
        is_call = type(holder) in SUSPENDED
        if is_call and _code_of(holder) is generator:
            assignable.update(map(id, _parts_of(holder)))
            continue
        own = [_code_of(holder)] if is_call else codes
        functions = (one for one in (_parts_of(holder) if is_call else [holder]) if type(one) is FunctionType)
        function = next((one for one in functions if any(one.__code__ is code for code in own)), None)
        if function is not None and name in (names := function.__code__.co_freevars):
            cell = (function.__closure__ or ())[names.index(name)]
            counts[id(cell), id(function.__code__), is_call] += content_of(cell) is value
    return any(count > 1 and cell not in assignable for (cell, _, _), count in counts.items())


def _parts_of(value: Any, limit: int | None = None) -> list[Any]:
    kind = type(value)
    if kind in (list, tuple, set, frozenset):
        return list(islice(value, limit))
    if kind is dict:
        is_module = "__builtins__" in value or "__spec__" in value
        return [] if is_module else list(islice(value.values(), limit))
    if kind is FunctionType:
        return [*(value.__closure__ or ()), *(value.__defaults__ or ()), value.__kwdefaults__, value.__dict__ or None]
    if issubclass(kind, type):
        # Only a class within a function has methods that read that function's variables.
        return gc.get_referents(value) if "<locals>" in type.__repr__(value) else []
    if issubclass(kind, _CLOSED) or type.__repr__(kind).startswith(f"<class '{PACKAGE}"):
        return []
    parts = gc.get_referents(value)[:limit]
    if kind in SUSPENDED and not any(type(part) is FunctionType and part.__code__ is _code_of(value) for part in parts):
        parts += _parts_of_frame(getattr(value, SUSPENDED[kind][0]))
    return parts


def _code_of(suspended: Any) -> Any:
    return getattr(suspended, SUSPENDED[type(suspended)][0].replace("frame", "code"))


def _parts_of_frame(frame: FrameType | None) -> list[Any]:
    """In Python 3.10, a generator does not keep its function. The cells of that function are the last of its frame."""
    if frame is None:
        return []
    parts, count = gc.get_referents(frame), len(frame.f_code.co_freevars)
    cells = [part for part in parts if type(part) is CellType]
    if 0 < count <= len(cells):
        parts.append(FunctionType(frame.f_code, frame.f_globals, closure=tuple(cells[-count:])))
    return parts
