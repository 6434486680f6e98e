"""Converts the data that other languages read: a job's data, result and progress, and notifications."""

import contextlib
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
from typing import Any, TypeVar
from uuid import UUID

from . import _fields_set, _models, _read_back
from ._annotations import is_any, is_record, is_union, late_fields, member_type, members_of, types_in, unwrapped
from ._annotations import is_model as is_model
from ._attributes import warn_of_change
from ._codecs import BY_CLASS, codec_for
from ._models import SURROGATE
from .errors import MeshError, path_to, unrepresentable

T = TypeVar("T")

MAX_SAFE_INTEGER = 2**53 - 1

# A node takes 128 levels, and the request may wrap the value.
MAX_DEPTH = 120
_JSON_TYPES = (str, int, float, bool, dict, list)
_SEQUENCES: dict[Any, type] = {
    **dict.fromkeys((list, abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((set, abc.Set, abc.MutableSet), set),
}


def is_json_scalar(value: Any) -> bool:
    """Whether JSON carries the value as it is."""
    kind = type(value)
    if kind is str:
        return value.isascii() or not SURROGATE.search(value)
    if kind is int:
        return bool(-MAX_SAFE_INTEGER <= value <= MAX_SAFE_INTEGER)
    return value is None or kind is bool or (kind is float and math.isfinite(value))


def is_numpy(value: Any) -> bool:
    """Whether this is a scalar or a plain array of NumPy. It does not import NumPy."""
    numpy = sys.modules.get("numpy")
    return numpy is not None and (type(value) is numpy.ndarray or isinstance(value, numpy.generic))


def to_plain(value: object, path: str = "value") -> Any:
    """The value as plain JSON. Raises ERR_UNREPRESENTABLE, with a path that starts with `path`.

    The path "data" marks the input of a handler, and "progress" a value that no reader builds a type from.
    """
    if is_json_scalar(value):
        return value
    try:
        return _plain(value, path, (), None if path == "progress" else path == "data")
    except RecursionError:
        raise unrepresentable(path, "is nested too deeply") from None


def _plain(value: Any, path: str, parents: tuple[int, ...], is_input: bool | None) -> Any:
    """With an `is_input` of None, no object is read back."""
    if type(value) in (dict, list):
        return _plain_container(value, value, path, parents, is_input)
    if is_json_scalar(value):
        return value
    if codec := codec_for(type(value)):
        try:
            encoded = codec.encoded(value)
        except ValueError as error:
            raise unrepresentable(path, str(error)) from error.__cause__
        return _plain(encoded, path, parents, is_input)
    if isinstance(value, Enum):
        return _plain(value.value, path, parents, is_input)
    if isinstance(value, str):
        if SURROGATE.search(value):
            raise unrepresentable(path, "has a lone surrogate, which is not valid Unicode")
        return str.__str__(value)
    if isinstance(value, int):
        if abs(int.__int__(value)) > MAX_SAFE_INTEGER:
            raise unrepresentable(path, "is an integer that JavaScript would round. Pass it as a string")
        return int.__int__(value)
    if isinstance(value, float):
        if not math.isfinite(value):
            raise unrepresentable(path, f"is {value}. Pass None or a string")
        return float.__float__(value)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        if timedelta(seconds=min(value.total_seconds(), 2**46)) != value:
            raise unrepresentable(path, "is a timedelta that its seconds would round")
        return value.total_seconds()
    if isinstance(value, UUID | Decimal | PurePath):
        return _plain(str(value), path, parents, is_input)
    if _models.is_object(type(value)):
        return _plain_object(value, path, parents, is_input)
    if isinstance(value, bytes | bytearray | memoryview):
        raise unrepresentable(path, "is bytes. Encode it as text, such as base64")
    if isinstance(value, abc.Mapping | abc.Sequence | abc.Set):
        return _plain_container(value, value, path, parents, is_input)
    # Python has no type for a long double, and gives a time in nanoseconds as an integer.
    if is_numpy(value) and value.dtype.kind in "biufUTO" and value.dtype.char != "g":
        return _plain(value.tolist(), path, parents, is_input)
    if _models.is_secret(value):
        raise unrepresentable(path, f"is a secret. {_models.SECRET_ADVICE}")
    advice = "Pass JSON data, a dataclass or a Pydantic model, or call register_codec()"
    advice = "Await it first" if inspect.isawaitable(value) else advice
    raise unrepresentable(path, f"is of the type {type(value).__qualname__}. {advice}")


def _plain_object(value: Any, path: str, parents: tuple[int, ...], is_input: bool | None) -> Any:
    """The outermost object is read back as a whole, because its constructor may complete the inner ones."""
    if is_model(type(value)):
        plain = _plain(_models.dump(value, path), path, parents, None)
    else:
        plain = _plain_container(dict(_models.members_in(value)), value, path, parents, None)

    def read_back(one: Any) -> Any:
        # A constructor may change the lists that it gets.
        data = json.loads(json.dumps(plain)) if one is value else _plain(one, path, (), None)
        return _typed(data, type(one), path)

    if is_input is not None:
        _read_back.check(value, path, is_input, read_back)
    return plain


def _plain_container(members: Any, owner: Any, path: str, parents: tuple[int, ...], is_input: bool | None) -> Any:
    if id(owner) in parents:
        raise unrepresentable(path, "contains itself")
    if len(parents) >= MAX_DEPTH:
        raise RecursionError
    parents = (*parents, id(owner))
    if type(members) is list or (type(members) is not dict and not isinstance(members, abc.Mapping)):
        items = [
            one if is_json_scalar(one) else _plain(one, f"{path}[{index}]", parents, is_input)
            for index, one in enumerate(members)
        ]
        return _models.in_order(items) if isinstance(members, set | frozenset) else items
    plain = {}
    for key, one in members.items():
        name = key if type(key) is str and key.isascii() else _key(key, path)
        plain[name] = one if is_json_scalar(one) else _plain(one, path_to(path, key), parents, is_input)
    if len(plain) < len(members) or type(members) is not dict:
        _models.check_keys(members, plain, path)
    return plain


def _key(key: object, path: str) -> str:
    plain = _plain(key, f"A key of {path}", (), None)
    if isinstance(plain, list | dict):
        raise unrepresentable(path, f"has the key {key!r}. Use strings as keys")
    return plain if isinstance(plain, str) else json.dumps(plain)


def from_plain(data: Any, annotation: Any, path: str = "data", unset: Any = None) -> Any:
    """Builds what the annotation says, and never takes a class from the data. Raises ERR_VALIDATION.

    `unset` is the message's extension that lists the unset fields of its models.
    """
    value = _from_plain(data, annotation, path)
    if value is not data and _has_optional_fields(annotation):
        _fields_set.restore(value, data, unset)
    return value


def _from_plain(data: Any, annotation: Any, path: str) -> Any:
    if type(data) is dict and annotation is not Any and len(classes := _classes_of_union(annotation)) > 1:
        _warn_if_ambiguous(data, classes, path)
    if _has_large_integer([data]):
        # An annotation may demand an integer, and refuse a float of this size.
        with contextlib.suppress(MeshError):
            return _typed(_with_floats(data), annotation, path)
    return _typed(data, annotation, path)


def _has_large_integer(items: abc.Iterable[Any]) -> bool:
    for one in items:
        kind = type(one)
        if kind is int:
            if not -MAX_SAFE_INTEGER <= one <= MAX_SAFE_INTEGER:
                return True
        elif (kind is dict or kind is list) and _has_large_integer(one.values() if kind is dict else one):
            return True
    return False


def _with_floats(data: Any) -> Any:
    """JavaScript writes a float from 2^53 to 1e21 as its shortest digits and zeros, which are another integer."""
    if type(data) is dict:
        return {key: _with_floats(one) for key, one in data.items()}
    if type(data) is list:
        return list(map(_with_floats, data))
    return float(data) if type(data) is int and MAX_SAFE_INTEGER < abs(data) < 10**21 else data


def _typed(data: Any, annotation: Any, path: str) -> Any:
    if (type(data) is annotation and annotation in _JSON_TYPES) or is_any(annotation):
        return data
    if has_codec(annotation) or _models.adapter_for(annotation) is None:
        return _build(data, annotation, path)
    value = _models.validate(data, annotation, path)
    if _has_late_fields(annotation) and _takes_late_fields(path):
        _set_late_fields_within(value, data, path)
    return value


def _cached(function: abc.Callable[[Any], T]) -> abc.Callable[[Any], T]:
    """For a function of an annotation, which may not be hashable."""
    cached = functools.lru_cache(maxsize=256)(function)

    def call(annotation: Any) -> T:
        try:
            return cached(annotation)
        except TypeError:
            return function(annotation)

    return call


@_cached
def _has_late_fields(annotation: Any) -> bool:
    return any(map(late_fields, types_in(annotation, enters_models=True)))


@_cached
def _has_optional_fields(annotation: Any) -> bool:
    return any(_fields_set.optional_fields(one) for one in types_in(annotation, enters_models=True) if is_model(one))


@_cached
def _classes_of_union(annotation: Any) -> list[type]:
    members = typing.get_args(unwrapped(annotation)) if is_union(unwrapped(annotation)) else ()
    return [one for one in map(unwrapped, members) if isinstance(one, type) and _models.is_object(one)]


def _warn_if_ambiguous(data: Any, classes: list[type], path: str) -> None:
    """The sender cannot see this annotation, and JSON does not name the class of a value."""
    names = []
    for kind in classes:
        with contextlib.suppress(Exception):
            if _plain(_typed(data, kind, path), path, (), None) == data:
                names.append(kind.__name__)
    if len(names) > 1:
        warn_of_change(path, f"may be {' or '.join(names)}. Give each class a Literal field of its own")


def _takes_late_fields(path: str) -> bool:
    """A sender must not set what the constructor of a handler's data derives or protects, such as a price."""
    return not path.startswith("data")


def _set_late_fields(value: Any, members: dict[str, Any], path: str) -> None:
    """A value that the constructor has derived stays if it has the same JSON, which may not tell its type."""
    kind: type = type(value)
    for name in late_fields(kind):
        with contextlib.suppress(MeshError, AttributeError):
            if name not in members or _plain(getattr(value, name), path, (), None) == members[name]:
                continue
        member = _build_member(members[name], kind, name, path)
        # A property without a setter derives its value.
        with contextlib.suppress(AttributeError):
            object.__setattr__(value, name, member)


def _set_late_fields_within(value: Any, data: Any, path: str) -> None:
    """Pydantic ignores a field with `init=False`."""
    written, members = _models.written_members(value, data), dict(_models.members_in(value))
    late = late_fields(type(value))
    pairs = [(key, one, written[key]) for key, one in members.items() if key in written and key not in late]
    # A validator may have sorted a list, and this is then the JSON of another item.
    if not late or all(one == its for _, one, its in pairs if type(one) is type(its) and is_json_scalar(its)):
        _set_late_fields(value, written, path)
    for key, one, its in pairs:
        if isinstance(its, dict | list) and not isinstance(value, abc.Set):
            _set_late_fields_within(one, its, path_to(path, key))


def has_codec(annotation: Any) -> bool:
    """Whether a type in the annotation has a codec. Within a model, only Pydantic's rules apply."""
    return bool(BY_CLASS) and any(map(codec_for, _types_in(annotation)))


@_cached
def _types_in(annotation: Any) -> list[Any]:
    return types_in(annotation, enters_models=False)


def _build(data: Any, annotation: Any, path: str) -> Any:
    if (inner := unwrapped(annotation)) is not annotation:
        return _typed(data, inner, path)
    kind, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if is_union(annotation):
        return _build_union(data, arguments, path)
    if kind is typing.Literal:
        for one in arguments:
            if (plain := to_plain(one)) == data and type(plain) is type(data):
                return one
        raise _invalid(path, f"one of {', '.join(map(repr, arguments))}")
    if codec := codec_for(kind):
        try:
            value = codec.decode(data)
        except Exception as error:
            raise _invalid(path, f"a valid {kind.__name__}: {error!r}") from error
        if kind is not codec.kind and not isinstance(value, kind):
            raise _invalid(path, f"of the type {kind.__name__}, but is {type(value).__name__}")
        return value
    if not isinstance(kind, type) or is_model(kind):
        advice = "Define every name in its annotations" if isinstance(kind, type) else "Use a class or Any"
        raise MeshError("ERR_CONFIG", f"Cannot build {path} from the annotation {annotation!r}. {advice}.")
    if is_record(kind):
        return _build_record(data, kind, path)
    if kind in _SEQUENCES or issubclass(kind, _models.COLLECTIONS):
        is_fixed = kind is tuple and arguments and arguments[-1] is not ...
        if not isinstance(data, list) or (is_fixed and len(data) != len(arguments)):
            raise _invalid(path, f"a list of {len(arguments)} items" if is_fixed else "a list")
        kinds = arguments if is_fixed else (arguments[:1] or (Any,)) * len(data)
        items = [_typed(one, kinds[index], f"{path}[{index}]") for index, one in enumerate(data)]
        return _construct(lambda: _SEQUENCES.get(kind, kind)(items), kind, path)
    if kind in (abc.Mapping, abc.MutableMapping) or issubclass(kind, dict):
        if not isinstance(data, dict):
            raise _invalid(path, "an object")
        keys, values = (*arguments, Any, Any)[:2]
        built = {_build_key(key, keys, path): _typed(one, values, path_to(path, key)) for key, one in data.items()}
        create: Any = kind if issubclass(kind, dict) else dict
        return _construct(lambda: create(built), kind, path)
    return _build_scalar(data, kind, path)


def _build_union(data: Any, members: tuple[Any, ...], path: str) -> Any:
    if type(data) in members:
        return data
    values, problems = [], []
    for member in members:
        try:
            values.append(_typed(data, member, path))
        except MeshError as error:
            if error.code != "ERR_VALIDATION" and not values:
                raise
            problems += [] if member is type(None) else [error.message.rstrip(".")]
    if not values:
        raise MeshError("ERR_VALIDATION", f"{', or '.join(problems)}.")
    # A record ignores unknown members, so it may also fit the JSON of another.
    for value in values if len(values) > 1 else ():
        with contextlib.suppress(MeshError):
            if _plain(value, path, (), None) == data:
                return value
    return values[0]


def _build_key(key: str, annotation: Any, path: str) -> Any:
    try:
        return _typed(key, annotation, f"A key of {path}")
    except MeshError:
        if not re.fullmatch(r"true|false|null|-?(0|[1-9][0-9]*)(\.[0-9]+)?(e[-+]?[0-9]+)?", key):
            raise
        return _typed(json.loads(key), annotation, f"A key of {path}")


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
    members = {key: _build_member(data[key], kind, key, path) for key in names if key in data}
    value = _construct(lambda: kind(**members), kind, path)
    if _takes_late_fields(path):
        _set_late_fields(value, data, path)
    return value


def _build_member(data: Any, kind: Any, name: str, path: str) -> Any:
    # A default of None needs no annotation, which may name a class that only type checkers know.
    if data is None and getattr(kind, name, ...) is None:
        return None
    return _typed(data, member_type(kind, name), path_to(path, name))


def _build_scalar(data: Any, kind: Any, path: str) -> Any:
    is_number = type(data) in (int, float)
    if type(data) is kind:
        return data
    bases: Any = {str: str, int: (int, float), float: float}.get(type(data), ())
    is_whole = kind is int and is_number and data.is_integer()
    if issubclass(kind, Enum) or is_whole or (issubclass(kind, bases) and kind is not bool):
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
