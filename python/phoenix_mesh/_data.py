"""Converts the data that other languages read: a job's data, result and progress, and notifications."""

import contextlib
import dataclasses
import functools
import inspect
import json
import math
import re
import sys
import typing
from collections import abc
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from typing import Any
from uuid import UUID

from ._annotations import is_any, is_record, is_union, member_type, members_of, unwrapped
from .errors import MeshError

MAX_SAFE_INTEGER = 2**53 - 1
SURROGATE = re.compile("[\ud800-\udfff]")

# A node takes 128 levels, and the request may wrap the value.
_MAX_DEPTH = 120
_SEQUENCES: dict[Any, type] = {
    **dict.fromkeys((list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
    frozenset: frozenset,
    tuple: tuple,
}


def is_model(kind: type) -> bool:
    """Whether this is a Pydantic model. It does not import Pydantic."""
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return base is not None and hasattr(base, "model_dump") and issubclass(kind, base)


def path_to(path: str, key: object) -> str:
    return f"{path}.{key}" if isinstance(key, str) and key.isidentifier() else f"{path}[{key!r}]"


def to_plain(value: object, path: str = "value") -> Any:
    """The value as plain JSON. Raises ERR_UNREPRESENTABLE, with a path that starts with `path`."""
    with contextlib.suppress(RecursionError):
        plain = _plain(value, path, ())
        if not is_too_deep(plain):
            return plain
    raise _unrepresentable(path, "is nested too deeply")


def is_too_deep(data: Any) -> bool:
    level = [data]
    for _ in range(_MAX_DEPTH):
        members = (one.values() if isinstance(one, dict) else one for one in level if isinstance(one, dict | list))
        level = [one for each in members for one in each if isinstance(one, dict | list)]
        if not level:
            return False
    return True


def _plain(value: Any, path: str, parents: tuple[int, ...]) -> Any:
    if isinstance(value, Enum):
        return _plain(value.value, path, parents)
    if value is None or isinstance(value, bool):
        return value
    if isinstance(value, str):
        if not value.isascii() and SURROGATE.search(value):
            raise _unrepresentable(path, "has a lone surrogate, which is not valid Unicode")
        return str.__str__(value)
    if isinstance(value, int):
        if abs(value) > MAX_SAFE_INTEGER:
            raise _unrepresentable(path, "is an integer that JavaScript would round. Pass it as a string")
        return int(value)
    if isinstance(value, float):
        if not math.isfinite(value):
            raise _unrepresentable(path, f"is {value}. Pass None or a string")
        return float(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, UUID | Decimal | PurePath):
        return _plain(str(value), path, parents)
    if id(value) in parents:
        raise _unrepresentable(path, "contains itself")
    parents = (*parents, id(value))
    if is_model(type(value)):
        return _plain(_dump(value, path), path, parents)
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        value = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
    if isinstance(value, abc.Mapping):
        members = {_key(key, path): _plain(one, path_to(path, key), parents) for key, one in value.items()}
        if len(members) < len(value):
            raise _unrepresentable(path, "has two keys with the same text")
        return members
    if isinstance(value, bytes | bytearray | memoryview):
        raise _unrepresentable(path, "is bytes. Encode it as text, such as base64")
    if isinstance(value, abc.Sequence | abc.Set):
        items = [_plain(one, f"{path}[{index}]", parents) for index, one in enumerate(value)]
        return _sorted(items) if isinstance(value, set | frozenset) else items
    advice = "Await it first" if inspect.isawaitable(value) else "Pass JSON data, a dataclass or a Pydantic model"
    raise _unrepresentable(path, f"is of the type {type(value).__qualname__}. {advice}")


def _key(key: object, path: str) -> str:
    plain = _plain(key, f"A key of {path}", ())
    if isinstance(plain, list | dict):
        raise _unrepresentable(path, f"has the key {key!r}. Use strings as keys")
    return plain if isinstance(plain, str) else json.dumps(plain)


def _sorted(items: list[Any]) -> list[Any]:
    """The order of a set differs between processes, and a repeated id must come with equal data."""
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=json.dumps)


def _dump(model: Any, path: str) -> Any:
    try:
        plain = model.model_dump(mode="json", by_alias=True, warnings=False)
    except Exception as error:
        raise _unrepresentable(path, f"is a {type(model).__name__} that Pydantic cannot serialize: {error}") from error
    try:
        return _mend(plain, model.model_dump(by_alias=True, warnings=False))
    except TypeError:
        # Pydantic cannot dump a set of models as Python data.
        return plain


def _mend(plain: Any, original: Any) -> Any:
    """Sorts the sets in a model's JSON, and puts back each NaN that Pydantic has turned into null."""
    if isinstance(plain, dict) and isinstance(original, dict) and len(plain) == len(original):
        return {key: _mend(one, other) for (key, one), other in zip(plain.items(), original.values(), strict=True)}
    if isinstance(plain, list) and isinstance(original, set | frozenset):
        return _sorted(plain)
    if isinstance(plain, list) and isinstance(original, list | tuple) and len(plain) == len(original):
        return list(map(_mend, plain, original))
    return original if plain is None and isinstance(original, float) and not math.isfinite(original) else plain


def _unrepresentable(path: str, problem: str) -> MeshError:
    return MeshError("ERR_UNREPRESENTABLE", f"Cannot send the value as JSON: {path} {problem}.")


def from_plain(data: Any, annotation: Any, path: str = "data") -> Any:
    """Builds what the annotation says, and never takes a class from the data. Raises ERR_VALIDATION."""
    if is_any(annotation):
        return data
    adapter = adapter_for(annotation)
    if adapter is None:
        return _build(data, annotation, path)
    try:
        # A strict model takes a date or a tuple from JSON text, but not from the parsed data.
        return adapter.validate_python(data) if isinstance(data, bytes) else adapter.validate_json(json.dumps(data))
    except sys.modules["pydantic"].ValidationError as error:
        problems = [f"{functools.reduce(path_to, one['loc'], path)}: {one['msg']}" for one in error.errors()[:10]]
        raise MeshError("ERR_VALIDATION", f"{'; '.join(problems)}.") from error


def adapter_for(annotation: Any) -> Any:
    """Pydantic's TypeAdapter, or None if the program has not imported Pydantic or it does not know the type."""
    if not hasattr(sys.modules.get("pydantic"), "TypeAdapter"):
        return None
    try:
        # Unions that differ in their order are equal, but not their text.
        return _adapter(annotation, repr(annotation))
    except TypeError:
        return _adapter.__wrapped__(annotation, "")


@functools.lru_cache(maxsize=256)
def _adapter(annotation: Any, _text: str) -> Any:
    pydantic = sys.modules["pydantic"]
    try:
        adapter = pydantic.TypeAdapter(annotation)
    except (pydantic.PydanticUserError, NameError):
        return None
    # It is incomplete if an annotation has an undefined name. A model may still be rebuilt.
    is_usable = getattr(adapter, "pydantic_complete", True) or (isinstance(annotation, type) and is_model(annotation))
    return adapter if is_usable else None


def _build(data: Any, annotation: Any, path: str) -> Any:
    if (inner := unwrapped(annotation)) is not annotation:
        return from_plain(data, inner, path)
    kind, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if is_union(annotation):
        return _build_union(data, arguments, path)
    if kind is typing.Literal:
        for one in arguments:
            if (plain := to_plain(one)) == data and type(plain) is type(data):
                return one
        raise _invalid(path, f"one of {', '.join(map(repr, arguments))}")
    if not isinstance(kind, type) or is_model(kind):
        advice = "Define every name in its annotations" if isinstance(kind, type) else "Use a class or Any"
        raise MeshError("ERR_CONFIG", f"Cannot build {path} from the annotation {annotation!r}. {advice}.")
    if is_record(kind):
        return _build_record(data, kind, path)
    if kind in _SEQUENCES:
        is_fixed = kind is tuple and arguments and arguments[-1] is not ...
        if not isinstance(data, list) or (is_fixed and len(data) != len(arguments)):
            raise _invalid(path, f"a list of {len(arguments)} items" if is_fixed else "a list")
        kinds = arguments if is_fixed else (arguments[:1] or (Any,)) * len(data)
        items = [from_plain(one, kinds[index], f"{path}[{index}]") for index, one in enumerate(data)]
        return _construct(lambda: _SEQUENCES[kind](items), kind, path)
    if kind in (dict, abc.Mapping, abc.MutableMapping):
        if not isinstance(data, dict):
            raise _invalid(path, "an object")
        keys, values = arguments or (Any, Any)
        return {_build_key(key, keys, path): from_plain(one, values, path_to(path, key)) for key, one in data.items()}
    return _build_scalar(data, kind, path)


def _build_union(data: Any, members: tuple[Any, ...], path: str) -> Any:
    if type(data) in members:
        return data
    problems = []
    for member in members:
        try:
            return from_plain(data, member, path)
        except MeshError as error:
            if error.code != "ERR_VALIDATION":
                raise
            problems += [] if member is type(None) else [error.message.rstrip(".")]
    raise MeshError("ERR_VALIDATION", f"{', or '.join(problems)}.")


def _build_key(key: str, annotation: Any, path: str) -> Any:
    try:
        return from_plain(key, annotation, f"A key of {path}")
    except MeshError:
        if not re.fullmatch(r"true|false|null|-?(0|[1-9][0-9]*)(\.[0-9]+)?(e[-+]?[0-9]+)?", key):
            raise
        return from_plain(json.loads(key), annotation, f"A key of {path}")


def _build_record(data: Any, kind: Any, path: str) -> Any:
    """Builds a dataclass, a TypedDict or a NamedTuple. Members that it does not declare are ignored."""
    names = members_of(kind)
    if issubclass(kind, tuple) and isinstance(data, list) and len(data) <= len(names):
        data = dict(zip(names, data, strict=False))
    if not isinstance(data, dict):
        raise _invalid(path, f"an object with the members of {kind.__name__}")
    for name, is_required in names.items():
        if is_required and name not in data:
            raise MeshError("ERR_VALIDATION", f"{path_to(path, name)} is missing.")
    members = {key: from_plain(data[key], member_type(kind, key), path_to(path, key)) for key in names if key in data}
    return _construct(lambda: kind(**members), kind, path)


def _build_scalar(data: Any, kind: Any, path: str) -> Any:
    is_number = type(data) in (int, float)
    if type(data) is kind:
        return data
    if issubclass(kind, Enum) or (is_number and (kind is float or (kind is int and data.is_integer()))):
        return _construct(lambda: kind(data), kind, path)
    if kind in (datetime, date, time) and isinstance(data, str):
        # Python 3.10 reads neither "Z" nor a fraction of other than 3 or 6 digits.
        text = re.sub(r"\.(\d+)", lambda match: f".{match[1]:0<6.6}", re.sub("Z$", "+00:00", data))
        return _construct(lambda: kind.fromisoformat(text), kind, path)
    if kind is timedelta and is_number:
        return _construct(lambda: timedelta(seconds=data), kind, path)
    if issubclass(kind, UUID | Decimal | PurePath) and (isinstance(data, str) or (is_number and kind is Decimal)):
        return _construct(lambda: kind(str(data)), kind, path)
    raise _invalid(path, f"of the type {kind.__name__}, but is {'null' if data is None else type(data).__name__}")


def _construct(create: abc.Callable[[], Any], kind: type, path: str) -> Any:
    try:
        return create()
    except (ValueError, TypeError, ArithmeticError) as error:
        raise _invalid(path, f"a valid {kind.__name__}: {error}") from error


def _invalid(path: str, expected: str) -> MeshError:
    return MeshError("ERR_VALIDATION", f"{path} must be {expected}.")
