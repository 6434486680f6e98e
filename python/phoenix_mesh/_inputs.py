"""Digests what a step's function works on, so that the gateway can tell when two calls have changed places."""

import contextlib
import dataclasses
import functools
import hashlib
import itertools
from collections.abc import Iterator, Sized
from datetime import date
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

from ._closures import Closure
from ._data import is_model
from ._subclasses import state_of

_MAX_VALUES = 256
_MAX_ITEMS = 16
_MAX_DEPTH = 3
_END_CHARS = 512


def digest_of_inputs(closure: Closure) -> str | None:
    """It covers the data in the function's arguments, variables and defaults, and is equal in every process."""
    with contextlib.suppress(Exception):
        function, args = closure.bound()
        # Outside the arguments, a plain object is more likely a client, whose state differs between attempts.
        args = tuple(_members_of(one) or one for one in args)
        texts = (text for value in (*args, *_inputs_of(function)) for text in _texts_of(value, _MAX_DEPTH))
        if joined := "\0".join(itertools.islice(texts, _MAX_VALUES)):
            return hashlib.sha256(joined.encode(errors="replace")).hexdigest()[:32]
    return None


def _inputs_of(function: Any) -> Iterator[Any]:
    if isinstance(function, functools.partial):
        yield from (*function.args, *function.keywords.values())
    yield getattr(function, "__self__", None)
    yield from getattr(function, "__defaults__", None) or ()
    for cell in getattr(function, "__closure__", None) or ():
        # A variable may have no value yet.
        with contextlib.suppress(ValueError):
            yield cell.cell_contents


def _members_of(value: Any) -> dict[str, Any]:
    """An object's attributes, also those in slots. No code of its class runs."""
    is_object = type(value).__module__ != "builtins" and not isinstance(value, type | Enum | PurePath | UUID | Sized)
    return state_of(value) if is_object or dataclasses.is_dataclass(value) or is_model(type(value)) else {}


def _texts_of(value: Any, depth: int) -> Iterator[str]:
    if isinstance(value, str | bytes):
        yield f"{len(value)} {value[:_END_CHARS]!r} {value[-_END_CHARS:]!r}"
    elif isinstance(value, int | float | date | Decimal | UUID | PurePath | Enum):
        yield str(value)
    elif depth > 0:
        members = _members_of(value) if is_model(type(value)) or dataclasses.is_dataclass(value) else value
        items = members.values() if isinstance(members, dict) else members if isinstance(members, list | tuple) else ()
        for item in itertools.islice(items, _MAX_ITEMS):
            yield from _texts_of(item, depth - 1)
