"""Tells data from the attributes of an object that its copy may not need.

Nothing proves that an attribute is a cache. So these tests only choose between a refusal and a warning.
"""

import dis
import functools
import inspect
import re
import time
from datetime import date, datetime
from enum import Enum
from typing import Any

from ._logs import log

_CACHE = re.compile(r"_*(\w+_)?cache|_*cached_\w+")
_DAY_SECONDS = 86_400
_PROVIDERS = ("openai", "anthropic", "langchain_core", "litellm")


def is_live(value: Any) -> bool:
    """Whether the value is a tool instead of data, as a lock, a client, a function or a compiled pattern is."""
    if value is None or isinstance(value, Enum) or hasattr(type(value), "__dataclass_fields__"):
        return False
    kind: Any = type(value)
    return callable(value) or kind is re.Pattern or kind.__eq__ is object.__eq__


def is_reply(kind: type) -> bool:
    """A provider's client builds its replies without validation, and keeps its own records in their attributes."""
    return kind.__module__.partition(".")[0] in _PROVIDERS


def is_clock_reading(value: Any) -> bool:
    """Whether this is about the current time or date. Two readings of a coarse clock would pass for a constant."""
    now = time.time()
    if type(value) in (int, float):
        return any(abs(value / unit - now) < _DAY_SECONDS for unit in (1, 1000))
    if isinstance(value, date | str):
        days = (datetime.fromtimestamp(now + offset).date().isoformat() for offset in (-_DAY_SECONDS, 0, _DAY_SECONDS))
        return str(value).startswith(tuple(days))
    return False


@functools.lru_cache(maxsize=1024)
def is_cache(kind: type, name: str) -> bool:
    """Whether the attribute is named as a cache, or a property without a setter fills it."""
    getters = (one.fget for one in _members_of(kind) if isinstance(one, property) and not one.fset)
    return bool(_CACHE.fullmatch(name)) or any("STORE_ATTR" in _uses(one, name) for one in getters)


@functools.lru_cache(maxsize=1024)
def is_lazy(kind: type, name: str) -> bool:
    """Whether a method reads and assigns the attribute, as one does that creates a client at its first use."""
    functions = (one.fget if isinstance(one, property) else one for one in _members_of(kind))
    return any(_uses(one, name) >= {"LOAD_ATTR", "STORE_ATTR"} for one in functions)


def is_cached_property(kind: type, name: str) -> bool:
    return isinstance(inspect.getattr_static(kind, name, None), functools.cached_property)


def warn_of_change(path: str, problem: str) -> None:
    """Logs once for all items of a list."""
    _warn_once(re.sub(r"\[[^]]*]", "[…]", path), problem)


@functools.lru_cache(maxsize=1024)
def _warn_once(path: str, problem: str) -> None:
    log.warning("A value arrives changed: %s %s.", path, problem)


def _members_of(kind: type) -> list[Any]:
    constructors = ("__init__", "__post_init__", "model_post_init")
    return [one for owner in kind.__mro__ for name, one in vars(owner).items() if name not in constructors]


def _uses(function: Any, name: str) -> set[str]:
    code = getattr(inspect.unwrap(function), "__code__", None) if inspect.isfunction(function) else None
    if code is None or name not in code.co_names:
        return set()
    return {one.opname for one in dis.get_instructions(code) if one.argval == name}
