"""Finds the functions that a value holds. It follows the garbage collector's references, and so runs no user code."""

import asyncio
import gc
import logging
import threading
from collections.abc import Iterator
from concurrent import futures
from itertools import islice
from types import CellType, FrameType, FunctionType, ModuleType, TracebackType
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


def functions_within(values: list[Any]) -> Iterator[FunctionType]:
    """A breadth-first search that is bounded in width and size. A generator or coroutine counts as its function."""
    seen: set[int] = set()
    for value in values:
        if id(value) in seen:
            continue
        seen.add(id(value))
        if type(value) is FunctionType:
            yield value
        if len(values) < _MAX_OBJECTS:
            values += islice(filter(gc.is_tracked, _parts_of(value)), _MAX_PARTS)


def _parts_of(value: Any) -> list[Any]:
    kind = type(value)
    if kind in (list, tuple, set, frozenset):
        return list(islice(value, _MAX_ITEMS))
    if kind is dict:
        is_module = "__builtins__" in value or "__spec__" in value
        return [] if is_module else list(islice(value.values(), _MAX_ITEMS))
    if kind is FunctionType:
        return [*(value.__closure__ or ()), *(value.__defaults__ or ()), value.__kwdefaults__, value.__dict__ or None]
    if issubclass(kind, type):
        # Only a class within a function has methods that read that function's variables.
        return gc.get_referents(value) if "<locals>" in type.__repr__(value) else []
    if issubclass(kind, _CLOSED) or type.__repr__(kind).startswith(f"<class '{PACKAGE}"):
        return []
    parts = gc.get_referents(value)[:_MAX_ITEMS]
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
