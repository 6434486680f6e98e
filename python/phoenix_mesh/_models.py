"""Converts Pydantic models to and from JSON, and refuses one whose JSON has lost a value.

Pydantic loses values without an error: it masks secrets, writes only the fields of a declared base class, and may write
a field under a key that it does not read. This module never imports Pydantic.
"""

import collections
import dataclasses
import functools
import json
import math
import re
import sys
import typing
from collections import abc
from datetime import datetime, timedelta
from typing import Any

from ._annotations import is_model, is_record, is_union, member_type, members_of, types_in, unwrapped
from .errors import MeshError, path_to, unrepresentable

SECRET_ADVICE = "Pass its get_secret_value() if others may read it, or let the handler look the secret up"

COLLECTIONS = (list, tuple, collections.deque, set, frozenset)
SCALARS = frozenset({str, int, float, bool, type(None)})
SURROGATE = re.compile("[\ud800-\udfff]")

_INDEX = re.compile(r"0|[1-9][0-9]{0,9}")


def adapter_for(annotation: Any) -> Any:
    """Pydantic's TypeAdapter, or None if the program has not imported Pydantic or it does not know the type."""
    return _prepared(annotation)[0]


def _prepared(annotation: Any) -> tuple[Any, bool]:
    if not hasattr(sys.modules.get("pydantic"), "TypeAdapter"):
        return None, False
    try:
        # Unions that differ in their order are equal, but not their text.
        return _prepare(annotation, "" if isinstance(annotation, type) and is_model(annotation) else repr(annotation))
    except TypeError:
        return _prepare.__wrapped__(annotation, "")


@functools.lru_cache(maxsize=256)
def _prepare(annotation: Any, _text: str) -> tuple[Any, bool]:
    """The adapter, and whether a class in the annotation writes other keys than it reads."""
    pydantic = sys.modules["pydantic"]
    try:
        adapter = pydantic.TypeAdapter(annotation)
        if not getattr(adapter, "pydantic_complete", True):
            adapter.rebuild()
    except (pydantic.PydanticUserError, NameError):
        return None, False
    return adapter, any(_renames_of(one) for one in types_in(annotation, enters_models=True) if _fields_of(one))


def validate(data: Any, annotation: Any, path: str) -> Any:
    """Needs an annotation that has an adapter. Raises ERR_VALIDATION."""
    adapter, has_renames = _prepared(annotation)
    try:
        if isinstance(data, bytes):
            return adapter.validate_python(data)
        # A strict model takes a date or a tuple from JSON text, but not from the parsed data.
        return adapter.validate_json(json.dumps(_with_read_keys(data, annotation) if has_renames else data))
    except sys.modules["pydantic"].ValidationError as error:
        problems = [f"{functools.reduce(path_to, one['loc'], path)}: {one['msg']}" for one in error.errors()[:10]]
        raise MeshError("ERR_VALIDATION", f"{'; '.join(problems)}.") from error


def _fields_of(kind: Any) -> dict[str, Any]:
    """The fields of a model or of a Pydantic dataclass."""
    return kind.model_fields if is_model(kind) else getattr(kind, "__pydantic_fields__", {})


def is_root(kind: Any) -> bool:
    return is_model(kind) and bool(kind.__pydantic_root_model__)


def _written_keys(kind: Any) -> dict[str, str]:
    fields = _fields_of(kind).items()
    return {name: field.serialization_alias or name for name, field in fields if field.exclude is not True}


@functools.lru_cache(maxsize=1024)
def _keys_of(kind: Any) -> dict[str, str]:
    """The key at which a model or a dataclass writes each field."""
    is_plain = dataclasses.is_dataclass(kind) and not _fields_of(kind)
    return {one.name: one.name for one in dataclasses.fields(kind)} if is_plain else _written_keys(kind)


def written_keys(value: Any) -> dict[str, str]:
    """The key of each member that is in the object's JSON."""
    kind: Any = type(value)
    extra = is_model(kind) and value.__pydantic_extra__
    return {name: name for name in extra} | _keys_of(kind) if extra else _keys_of(kind)


def _renames_of(kind: Any) -> dict[str, list[Any]]:
    """For each key that the class writes but does not read, the path at which it reads that field."""
    paths: dict[str, list[list[Any]]] = {}
    for name, field in _fields_of(kind).items():
        alias = field.validation_alias or name
        paths[name] = [getattr(one, "path", [one]) for one in getattr(alias, "choices", [alias])]
    read = {path[0] for each in paths.values() for path in each}
    # A dataclass outside a model is written with the names of its fields.
    written = [*_written_keys(kind).items(), *(() if is_model(kind) else zip(paths, paths, strict=True))]
    return {key: paths[name][0] for name, key in written if key not in read}


def _with_read_keys(data: Any, annotation: Any) -> Any:
    """Moves the members that a class has written to the keys that it reads."""
    annotation = unwrapped(annotation)
    kind, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
    if not isinstance(data, dict | list):
        return data
    if is_union(annotation):
        fitting = [one for one in map(unwrapped, arguments) if _may_have_written(one, data)]
        if len(fitting) > 1 and isinstance(data, dict):
            fitting = [one for one in fitting if not is_object(one) or data.keys() == {*_keys_of(one).values()}]
        return _with_read_keys(data, fitting[0]) if len(fitting) == 1 else data
    if is_root(kind):
        return _with_read_keys(data, kind.model_fields["root"].annotation)
    if isinstance(data, list):
        kinds = arguments if kind is tuple and len(arguments) == len(data) and ... not in arguments else None
        return [_with_read_keys(one, kinds[at] if kinds else (*arguments, Any)[0]) for at, one in enumerate(data)]
    if not (fields := _fields_of(kind)):
        members = members_of(kind) if is_record(kind) else ()
        values = arguments[1] if len(arguments) == 2 else Any
        return {
            key: _with_read_keys(one, member_type(kind, key) if key in members else values) for key, one in data.items()
        }
    types = {key: fields[name].annotation for name, written in _written_keys(kind).items() for key in (name, written)}
    data = {key: _with_read_keys(one, types.get(key, Any)) for key, one in data.items()}
    renames = {key: path for key, path in _renames_of(kind).items() if key in data and path[0] not in data}
    for key, (*parents, last) in renames.items():
        if all(isinstance(one, str) for one in (*parents, last)):
            functools.reduce(lambda outer, name: outer.setdefault(name, {}), parents, data)[last] = data.pop(key)
    return data


def _may_have_written(annotation: Any, data: Any) -> bool:
    kind = typing.get_origin(annotation) or annotation
    if not _fields_of(kind) or is_root(kind):
        if is_model(kind) or not isinstance(data, dict):
            return is_model(kind) or bool(typing.get_args(annotation))
        if is_record(kind):
            return all(name in data for name, is_required in members_of(kind).items() if is_required)
        return isinstance(kind, type) and issubclass(kind, abc.Mapping)
    keys = _written_keys(kind)
    if not isinstance(data, dict) or not all(key in data or name in data for name, key in keys.items()):
        return False
    tags = ((data.get(key), _fields_of(kind)[name].annotation) for name, key in keys.items())
    return all(tag in typing.get_args(one) for tag, one in tags if typing.get_origin(one) is typing.Literal)


def dump(model: Any, path: str) -> Any:
    """The model's JSON. Raises ERR_UNREPRESENTABLE."""
    try:
        plain = model.model_dump(mode="json", by_alias=True, warnings=False)
    except Exception as error:
        raise unrepresentable(path, f"is a {type(model).__name__} that Pydantic cannot serialize: {error}") from error
    _check_losses(model, plain, path)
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
        return [one for one in original if _is_not_finite(one)] or in_order(plain)
    if isinstance(plain, list) and isinstance(original, COLLECTIONS) and len(plain) == len(original):
        return list(map(_mend, plain, original))
    return original if plain is None and _is_not_finite(original) else plain


def _is_not_finite(value: Any) -> bool:
    return isinstance(value, float) and not math.isfinite(value)


def in_order(items: list[Any]) -> list[Any]:
    """The order of a set differs between processes, and a repeated id must come with equal data."""
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=json.dumps)


def check_keys(mapping: Any, keys: abc.Collection[str], path: str) -> None:
    """`keys` are those of the mapping's JSON."""
    if len(keys) < len(mapping):
        raise unrepresentable(path, "has two keys with the same text")
    if isinstance(mapping, collections.OrderedDict):
        # JavaScript puts the keys that are indexes of an array first, in their order.
        ranks = [min(int(key), 2**32 - 1) if _INDEX.fullmatch(key) else 2**32 - 1 for key in keys]
        if ranks != sorted(ranks):
            raise unrepresentable(path, "is an OrderedDict whose numeric keys would move. Pass a list of pairs")


def is_secret(value: Any) -> bool:
    kind: Any = type(value)
    return _is_secret_class(kind)


@functools.lru_cache(maxsize=1024)
def _is_secret_class(kind: Any) -> bool:
    """Looking up a missing attribute of a model's class is slow."""
    return hasattr(kind, "get_secret_value")


def is_object(kind: type) -> bool:
    return is_model(kind) or dataclasses.is_dataclass(kind)


def is_flat(value: Any) -> bool:
    """Whether this is a scalar, or a list or dict of scalars. A search for objects can skip it."""
    kind = type(value)
    if kind is list or kind is dict:
        return SCALARS.issuperset(map(type, value if kind is list else value.values()))
    return kind in SCALARS


def is_empty(value: Any) -> bool:
    return value is None or (isinstance(value, abc.Sized) and len(value) == 0)


@functools.lru_cache(maxsize=1024)
def _field_names(kind: Any) -> frozenset[str]:
    return frozenset(kind.model_fields)


def members_in(value: Any) -> abc.Iterable[tuple[Any, Any]]:
    """The fields of an object or the items of a container, each with its name, key or index."""
    kind: Any = type(value)
    if isinstance(value, COLLECTIONS):
        return enumerate(value)
    if kind is dict:
        return dict.items(value)
    if is_model(kind):
        names = _field_names(kind)
        fields = {name: one for name, one in vars(value).items() if name in names}
        return (fields | (value.__pydantic_extra__ or {})).items()
    if dataclasses.is_dataclass(kind):
        return ((one.name, getattr(value, one.name)) for one in dataclasses.fields(kind) if hasattr(value, one.name))
    return value.items() if isinstance(value, abc.Mapping) else ()


def _check_losses(model: Any, plain: Any, path: str) -> None:
    """Walks the model and its JSON together. Below a serializer that has changed the shape, the JSON stays the same."""
    pending, seen = [(model, plain, path, True)], set()
    for value, its, place, is_own in pending:
        if is_secret(value):
            _check_secret(value, its, place)
        elif isinstance(value, datetime):
            if isinstance(its, str) and (value.utcoffset() or timedelta()) % timedelta(minutes=1):
                raise unrepresentable(place, "has an offset with seconds, which Pydantic drops. Convert it to UTC")
        elif (id(value), id(its)) not in seen:
            seen.add((id(value), id(its)))
            if is_own and isinstance(its, dict):
                _check_members(value, its, place)
            if isinstance(value, abc.Mapping):
                pending += [(key, its, path_to(place, key), False) for key in value if is_secret(key)]
            if inner := [(key, one) for key, one in members_in(value) if type(one) not in SCALARS]:
                written = written_members(value, its) if is_own else {}
                pending += [
                    (one, written.get(key, its), place if is_root(type(value)) else path_to(place, key), key in written)
                    for key, one in inner
                    if not is_object(type(value)) or key in written_keys(value)
                ]


def written_members(value: Any, plain: Any) -> dict[Any, Any]:
    """The JSON of each member of the value, as far as it can be found."""
    if is_root(type(value)):
        return {"root": plain}
    if is_object(type(value)) and isinstance(plain, dict):
        # A dataclass outside a model is written with the names of its fields.
        keys = ((name, key if key in plain else name) for name, key in written_keys(value).items())
        return {name: plain[key] for name, key in keys if key in plain}
    if isinstance(value, abc.Mapping) and isinstance(plain, dict):
        # A TypedDict has the order of its class. Keys that are not text keep their order.
        if value.keys() <= plain.keys():
            return plain
        return dict(zip(value, plain.values(), strict=True)) if len(value) == len(plain) else {}
    is_list = isinstance(value, COLLECTIONS) and isinstance(plain, list) and len(value) == len(plain)
    return dict(enumerate(plain)) if is_list else {}


def _check_members(value: Any, plain: dict[str, Any], path: str) -> None:
    if is_object(type(value)) and not is_root(type(value)):
        _check_subclass(value, plain, path)
    elif isinstance(value, abc.Mapping):
        if any(isinstance(key, str) and SURROGATE.search(key) for key in value):
            raise unrepresentable(path, "has a key with a lone surrogate, which is not valid Unicode")
        as_json = functools.partial(sys.modules["pydantic_core"].to_jsonable_python, serialize_unknown=True)
        # A serializer may have left out some keys.
        if len(value) == len(plain) or as_json(dict.fromkeys(value)).keys() == plain.keys():
            check_keys(value, plain, path)


def _check_subclass(value: Any, plain: dict[str, Any], path: str) -> None:
    """In a field of a base class's type, Pydantic writes only the fields of that class."""
    kind, keys = type(value), written_keys(value)
    missing = [name for name, key in keys.items() if key not in plain]
    if not missing or getattr(getattr(kind, "__pydantic_decorators__", None), "model_serializers", None):
        return
    written = keys.keys() - {*missing, *(getattr(value, "__pydantic_extra__", None) or ())}
    base = next((one for one in kind.__mro__[1:] if is_object(one) and written == {*_keys_of(one)}), None)
    for name in missing:
        is_lost = not is_empty(getattr(value, name, None))
        if base and is_lost and not getattr(_fields_of(kind).get(name), "exclude_if", None):
            advice = f"Declare the field that holds it as {kind.__name__}, or as a union with it"
            problem = f"would be lost, because Pydantic writes only the fields of {base.__name__} there. {advice}"
            raise unrepresentable(path_to(path, name), problem)


def _check_secret(value: Any, plain: Any, path: str) -> None:
    """A serializer may have revealed a secret, left it out or moved it. Only its mask in the JSON is an error."""
    secret = value.get_secret_value()
    mask = str(value).removeprefix("b'").removesuffix("'") if isinstance(secret, bytes) else str(value)
    if mask and mask != secret and mask in json.dumps(plain, ensure_ascii=False):
        raise unrepresentable(path, f"is a secret, which would arrive as {mask}. {SECRET_ADVICE}")
