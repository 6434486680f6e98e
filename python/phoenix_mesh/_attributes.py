"""Judges the parts of an object that its copy does not get, such as a private attribute.

Nothing tells a cache from data that the program needs. A part counts as lost only if its class cannot make it again.
Every other difference is logged.
"""

import dataclasses
import dis
import functools
import inspect
import re
from collections import abc
from enum import Enum
from typing import Any

from ._logs import log

_PROVIDERS = ("openai", "anthropic", "langchain_core", "litellm")
_CONSTRUCTORS = ("__init__", "__post_init__", "model_post_init")


def is_live(value: Any) -> bool:
    """Whether the value is a tool instead of data, as a lock, a client, a function or a compiled pattern is."""
    if value is None or isinstance(value, Enum) or hasattr(type(value), "__dataclass_fields__"):
        return False
    kind: Any = type(value)
    return callable(value) or kind is re.Pattern or kind.__eq__ is object.__eq__


def is_reply(kind: type) -> bool:
    """A provider's client builds its replies without validation, and keeps its own records in their attributes."""
    return kind.__module__.partition(".")[0] in _PROVIDERS


@functools.lru_cache(maxsize=1024)
def final_default(kind: type, name: str) -> Any:
    """The attribute's default if that is constant data which no method replaces, and otherwise MISSING."""
    declared = getattr(kind, "__private_attributes__", {}) | getattr(kind, "__dataclass_fields__", {})
    default = declared[name].default if name in declared else inspect.getattr_static(kind, name, dataclasses.MISSING)
    # The markers for a missing default, and descriptors such as slots, are live objects.
    is_constant = isinstance(default, abc.Hashable) and not is_live(default)
    members = (one for owner in kind.__mro__ for key, one in vars(owner).items() if key not in _CONSTRUCTORS)
    is_final = is_constant and not is_reply(kind) and not any(_assigns(one, name) for one in members)
    return default if is_final else dataclasses.MISSING


def _assigns(member: Any, name: str) -> bool:
    """A frozen class passes the name to `object.__setattr__()`."""
    function = member.fget if isinstance(member, property) else member
    code = getattr(inspect.unwrap(function), "__code__", None) if inspect.isfunction(function) else None
    if code is None or name not in (*code.co_names, *code.co_consts):
        return False
    opnames = ("STORE_ATTR", "LOAD_CONST") if "__setattr__" in code.co_names else ("STORE_ATTR",)
    return any(one.argval == name and one.opname in opnames for one in dis.get_instructions(code))


def is_cached_property(kind: type, name: str) -> bool:
    return isinstance(inspect.getattr_static(kind, name, None), functools.cached_property)


def warn_of_change(path: str, problem: str) -> None:
    """Logs once for all items of a list."""
    _warn_once(re.sub(r"\[[^]]*]", "[…]", path), problem)


@functools.lru_cache(maxsize=1024)
def _warn_once(path: str, problem: str) -> None:
    log.warning("A value arrives changed: %s %s.", path, problem)
