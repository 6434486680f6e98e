"""Keeps a handler from reading one thing in a step's exception, and another in its copy without credentials.

A credential within a text is masked in the original too. A whole value that is not stored, such as a cookie, stays in
the original and is `Unavailable` in the copy.
"""

import contextlib
import functools
import operator
from collections import abc
from typing import Any

from ._responses import at, describe_part, restore_part
from ._secrets import MASK, is_secret_name, masked
from ._unavailable import SECRET, Unavailable

MAX_DEPTH = 32

# A credential beyond this is only in the original.
_MAX_VALUES = 2**14
# Where a response or a request of httpx and requests has its texts.
_STORED_MEMBERS = frozenset({"url", "request", "_request", "_content", "_text"})
# On a restored response, request or headers: its description.
_PART = "__mesh_part__"
_READERS = ("__getitem__", "get", "get_all", "get_list", "items", "multi_items", "values")
_UNSTORED = Unavailable("a detail of a response")


def without_credentials(value: Any, name: object = "", seen: dict[int, Any] | None = None, depth: int = 0) -> Any:
    """The value itself if none of its texts has a credential. It is never changed, because the program may share it."""
    seen = {} if seen is None else seen
    if is_secret_name(name) or depth > MAX_DEPTH or len(seen) > _MAX_VALUES:
        return value
    if id(value) not in seen:
        seen[id(value)] = value
        with contextlib.suppress(Exception):
            seen[id(value)] = _masked(value, name, lambda one, key="": without_credentials(one, key, seen, depth + 1))
    return seen[id(value)]


def _masked(value: Any, name: object, mask: abc.Callable[..., Any]) -> Any:
    kind: Any = type(value)
    if kind in (str, bytes):
        return value if (text := masked(value)) == value else text
    if kind.__name__ == "URL" and kind.__module__.partition(".")[0] in ("httpx", "httpx2", "yarl"):
        return value if (url := masked(str(value))) == str(value) else kind(url)
    if kind is dict and len(value) <= _MAX_VALUES:
        items = {mask(key): mask(one, key) for key, one in value.items()}
        is_same = all(one is value.get(key, items) for key, one in items.items())
        return value if is_same or len(items) < len(value) else items
    if (kind in (list, tuple) or (isinstance(value, tuple) and hasattr(kind, "_make"))) and len(value) <= _MAX_VALUES:
        members = [mask(one, key) for key, one in named_items(value, name)]
        return value if all(map(operator.is_, members, value)) else getattr(kind, "_make", kind)(members)
    if kind.__module__ == "builtins" or not describe_part(value, 0):
        return value
    own = vars(value)
    changed = {key: one for key in own.keys() & _STORED_MEMBERS if (one := mask(own[key])) is not own[key]}
    if not changed:
        return value
    copy = object.__new__(kind)
    vars(copy).update(own | changed)
    return copy


def named_items(items: Any, name: Any) -> abc.Iterable[tuple[Any, Any]]:
    """The first text of a pair, such as a header, names the second item."""
    return zip(
        [name, items[0]] if len(items) == 2 and type(items[0]) is str else [name] * len(items), items, strict=True
    )


def described_part(value: Any, max_chars: int) -> dict[str, Any] | None:
    """All that is stored of a response, a request or headers. Returns None for any other value."""
    if isinstance(known := at(value, _PART), dict):
        return known
    part = describe_part(value, max_chars, is_whole=True)
    return part and part | {"redirected": True} if isinstance(old := at(value, "history"), list) and old else part


def restored_part(part: dict[str, Any]) -> Any:
    restored = restore_part(part)
    headers = part.get("headers", {})
    if any(MASK in one for one in headers.values()):
        owner = restored.headers if "library" in part else restored
        kind: Any = type(owner)
        owner.__class__ = _hiding(kind)
    if "body" in part:
        has_cookies = any(name.lower() == "set-cookie" for name in headers)
        names = ["elapsed", "raw", *(("cookies", "_cookies") if has_cookies else ())]
        vars(restored).update(dict.fromkeys([*names, *(["history"] if part.get("redirected") else [])], _UNSTORED))
    vars(restored)[_PART] = part
    return restored


@functools.lru_cache(maxsize=16)
def _hiding(kind: type) -> type:
    """A class of headers that has a stand-in for each masked value."""

    def hidden(value: Any) -> Any:
        if isinstance(value, str):
            return Unavailable(SECRET) if MASK in value else value
        if isinstance(value, tuple):
            return tuple(map(hidden, value))
        return list(map(hidden, value)) if isinstance(value, list | abc.ItemsView | abc.ValuesView) else value

    def reader(read: Any) -> Any:
        return lambda *args, **options: hidden(read(*args, **options))

    readers = {name: reader(getattr(kind, name)) for name in _READERS if hasattr(kind, name)}
    return type(kind.__name__, (kind,), {"__module__": kind.__module__, **readers})
