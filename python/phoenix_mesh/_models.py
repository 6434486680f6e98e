"""Converts Pydantic models to and from JSON, and refuses one whose JSON would arrive as another value.

Pydantic loses values without an error: it masks secrets, writes only the fields of a declared base class, and may write
a field under a key that it does not read. This module never imports Pydantic.
"""

import collections
import contextlib
import dataclasses
import functools
import json
import math
import sys
import typing
from collections import abc
from datetime import date, time
from enum import Enum
from typing import Any

from ._annotations import is_model, is_record, is_union, member_type, members_of, types_in, unwrapped
from .errors import MeshError, path_to, unrepresentable

SECRET_ADVICE = "Pass its get_secret_value() if others may read it, or let the handler look the secret up"

_LISTS = (list, tuple, collections.deque, set, frozenset)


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


def _written_keys(kind: Any) -> dict[str, str]:
    fields = _fields_of(kind).items()
    return {name: field.serialization_alias or name for name, field in fields if field.exclude is not True}


def _dataclass_keys(kind: Any) -> dict[str, str]:
    return {one.name: one.name for one in dataclasses.fields(kind)} if dataclasses.is_dataclass(kind) else {}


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
        return _with_read_keys(data, fitting[0]) if len(fitting) == 1 else data
    if getattr(kind, "__pydantic_root_model__", False):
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
    if not _fields_of(kind) or getattr(kind, "__pydantic_root_model__", False):
        is_object = is_record(kind) or (isinstance(kind, type) and issubclass(kind, abc.Mapping))
        return is_model(kind) or (is_object if isinstance(data, dict) else bool(typing.get_args(annotation)))
    keys = _written_keys(kind)
    if not isinstance(data, dict) or not all(key in data or name in data for name, key in keys.items()):
        return False
    tags = ((data.get(key), _fields_of(kind)[name].annotation) for name, key in keys.items())
    return all(tag in typing.get_args(one) for tag, one in tags if typing.get_origin(one) is typing.Literal)


def dump(model: Any, path: str, is_input: bool) -> Any:
    """The model's JSON. An output may be shaped by serializers and excluded fields, but an input must be readable."""
    try:
        plain = model.model_dump(mode="json", by_alias=True, warnings=False)
    except Exception as error:
        raise unrepresentable(path, f"is a {type(model).__name__} that Pydantic cannot serialize: {error}") from error
    _is_unchanged(model, plain, path, is_input)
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
        return in_order(plain)
    if isinstance(plain, list) and isinstance(original, list | tuple) and len(plain) == len(original):
        return list(map(_mend, plain, original))
    return original if plain is None and isinstance(original, float) and not math.isfinite(original) else plain


def in_order(items: list[Any]) -> list[Any]:
    """The order of a set differs between processes, and a repeated id must come with equal data."""
    try:
        return sorted(items)
    except TypeError:
        return sorted(items, key=json.dumps)


def is_secret(value: Any) -> bool:
    return hasattr(type(value), "get_secret_value")


def _is_unchanged(value: Any, plain: Any, path: str, is_input: bool) -> bool:
    """Whether `plain` is the value's usual JSON. Raises an error if a model within the value has lost something."""
    if value is None or isinstance(value, str | int | float):
        return bool(value == plain) or value != value
    if is_model(type(value)):
        return _check_model(value, plain, path, is_input)
    pairs: abc.Iterable[tuple[Any, Any, Any]]
    if dataclasses.is_dataclass(value) and isinstance(plain, dict):
        keys = _dataclass_keys(type(value)) | _written_keys(type(value))
        _check_subclass(value, plain, keys, path)
        pairs = ((name, getattr(value, name, None), plain.get(key)) for name, key in keys.items())
    elif isinstance(value, abc.Mapping) and isinstance(plain, dict) and len(value) == len(plain):
        if any(map(is_secret, value)):
            return False
        pairs = zip(value, value.values(), plain.values(), strict=True)
    elif isinstance(value, _LISTS) and isinstance(plain, list) and len(value) == len(plain):
        pairs = zip(range(len(plain)), value, plain, strict=True)
    elif isinstance(value, Enum):
        return _is_unchanged(value.value, plain, path, is_input)
    elif isinstance(plain, str) and not is_secret(value):
        return (
            plain.replace("Z", "+00:00") == value.isoformat() if isinstance(value, date | time) else plain == str(value)
        )
    else:
        return False
    # Every item is checked, also after one that has changed.
    changed = [
        key for key, one, its in pairs if one is not its and not _is_unchanged(one, its, path_to(path, key), is_input)
    ]
    return not changed


def _check_model(model: Any, plain: Any, path: str, is_input: bool) -> bool:
    """Returns False if the JSON is not the model's own, which leaves the judgement to the model that contains it."""
    kind = type(model)
    values = {name: one for name, one in vars(model).items() if name in kind.model_fields}
    values |= model.__pydantic_extra__ or {}
    keys = {name: name for name in values if name not in kind.model_fields} | _written_keys(kind)
    is_root = kind.__pydantic_root_model__
    members = {"root": plain} if is_root else plain if isinstance(plain, dict) else {}
    if members is plain:
        _check_subclass(model, plain, keys, path)
    changed = {}
    for name, value in values.items():
        key, place = keys.get(name), path if is_root else path_to(path, name)
        if key not in members or not (value is members[key] or _is_unchanged(value, members[key], place, is_input)):
            changed[name] = place
            if key is not None:
                _check_secrets(value, members.get(key, plain), place)
    if not changed or not is_input:
        return True
    try:
        copy = validate(plain, kind, path)
    except Exception:
        # A receiver with this class gets the same error, and one with another type may expect this JSON.
        return False
    for name, place in changed.items():
        value = values[name]
        # The receiver makes a default of its own, such as a client or an id.
        is_default = name not in model.model_fields_set and isinstance(value, abc.Hashable)
        if not is_default and _differs(value, getattr(copy, name, None), is_written=name in keys):
            cause = "changed by a serializer" if keys.get(name) in members else "left out of the JSON"
            advice = 'To send the JSON as it is, pass model_dump(mode="json", by_alias=True)'
            raise unrepresentable(place, f"is {cause}, so {kind.__name__} would read another value. {advice}")
    return True


def _differs(value: Any, copy: Any, is_written: bool) -> bool:
    """A field of the type Any gets JSON, such as a list for a tuple, which is no difference."""
    as_json = sys.modules["pydantic_core"].to_jsonable_python
    with contextlib.suppress(Exception):
        return bool(value != copy) and (not is_written or as_json(value) != as_json(copy))
    return False


def _check_subclass(value: Any, plain: dict[str, Any], keys: dict[str, str], path: str) -> None:
    """In a field of a base class's type, Pydantic writes only the fields of that class."""
    kind = type(value)
    missing = [name for name, key in keys.items() if key not in plain]
    if not missing or getattr(getattr(kind, "__pydantic_decorators__", None), "model_serializers", None):
        return
    written = keys.keys() - {*missing, *(getattr(value, "__pydantic_extra__", None) or ())}
    bases = (one for one in kind.__mro__[1:] if is_model(one) or dataclasses.is_dataclass(one))
    base = next((one for one in bases if written == {*(_written_keys(one) or _dataclass_keys(one))}), None)
    for name in missing:
        one = getattr(value, name, None)
        is_empty = one is None or (isinstance(one, abc.Sized) and len(one) == 0)
        if base and not is_empty and not getattr(_fields_of(kind).get(name), "exclude_if", None):
            advice = f"Declare the field that holds it as {kind.__name__} or as SerializeAsAny[{base.__name__}]"
            problem = f"would be lost, because Pydantic writes only the fields of {base.__name__} there. {advice}"
            raise unrepresentable(path_to(path, name), problem)


def _check_secrets(value: Any, plain: Any, path: str) -> None:
    """A serializer may have revealed a secret, left it out or moved it. Only its mask in the JSON is an error."""
    pending, seen = [(value, plain, path)], set()
    for one, its, place in pending:
        if is_secret(one):
            secret = one.get_secret_value()
            mask = str(one).removeprefix("b'").removesuffix("'") if isinstance(secret, bytes) else str(one)
            if mask and mask != secret and mask in json.dumps(its, ensure_ascii=False):
                raise unrepresentable(place, f"is a secret, which would arrive as {mask}. {SECRET_ADVICE}")
        elif id(one) not in seen:
            seen.add(id(one))
            for key, member in _members_in(one):
                is_written = isinstance(its, dict) and isinstance(key, str) and key in its
                pending.append((member, its[key] if is_written else its, path_to(place, key)))


def _members_in(value: Any) -> abc.Iterable[tuple[Any, Any]]:
    if is_model(type(value)):
        return {**vars(value), **(value.__pydantic_extra__ or {})}.items()
    if dataclasses.is_dataclass(value):
        return ((one.name, getattr(value, one.name, None)) for one in dataclasses.fields(value))
    if isinstance(value, abc.Mapping):
        return (*value.items(), *((key, key) for key in value if is_secret(key)))
    return enumerate(value) if isinstance(value, _LISTS) else ()
