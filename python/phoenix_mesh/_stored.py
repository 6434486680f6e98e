"""Encodes the values of steps, so that a later attempt gets equal values of the same types.

The JSON passes through JavaScript and MessagePack. Whatever they would change, or JSON cannot express, becomes an
object with the member "$py", which names its form. The forms are stored data, so a released one must stay readable.

Decoding takes classes from the data, but only models, dataclasses, named tuples and enums. It calls no constructor or
validator of theirs, because one that changes a value would change it again in each attempt.
"""

import base64
import collections
import contextlib
import dataclasses
import inspect
import ipaddress
import logging
import math
import pathlib
import re
import types
from collections.abc import Callable, Iterable, Mapping
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from fractions import Fraction
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from ._classes import describe_type, find, find_type, name_of
from ._data import MAX_SAFE_INTEGER, SURROGATE, adapter_for, is_model, is_too_deep, path_to
from .errors import MeshError

TAG = "$py"

_log = logging.getLogger("phoenix_mesh")

# The constructor of each reads what `str()` writes.
_TEXTS: dict[str, Any] = {
    kind.__name__: kind
    for kind in (
        *(float, complex, Decimal, Fraction, UUID, pathlib.PurePosixPath, pathlib.PureWindowsPath),
        *(ipaddress.IPv4Address, ipaddress.IPv4Network, ipaddress.IPv4Interface),
        *(ipaddress.IPv6Address, ipaddress.IPv6Network, ipaddress.IPv6Interface),
    )
} | {"Path": pathlib.Path}
_TEXT_FORMS = {kind: form for form, kind in _TEXTS.items()} | {type(pathlib.Path()): "Path"}
_TIMES: dict[str, Any] = {"datetime": datetime, "date": date, "time": time}
_COLLECTIONS: dict[str, Any] = {"tuple": tuple, "set": set, "frozenset": frozenset}
_MAPPINGS: dict[str, Any] = {"dict": dict, "OrderedDict": collections.OrderedDict, "Counter": collections.Counter}
_FACTORIES: dict[str, Any] = {kind.__name__: kind for kind in (list, set, dict, int, float, str, bool)} | {"": None}
# JavaScript sorts the keys that look like indexes, and treats __proto__ specially.
_SPECIAL_KEY = re.compile(r"[0-9]+|__proto__|\$py")


class Namespace(types.SimpleNamespace):
    """Stands for an instance of a class that no longer exists. It can be a key, as the instance may have been."""

    def __hash__(self) -> int:  # type: ignore[override]
        return hash(frozenset(vars(self)))


def encode(value: object, path: str = "value") -> Any:
    """Raises ERR_UNREPRESENTABLE, with a path that starts with `path`."""
    with contextlib.suppress(RecursionError):
        encoded = _encode(value, path, ())
        if not is_too_deep(encoded):
            return encoded
    raise _unstorable(path, "is nested too deeply. Return flatter data")


def _encode(value: Any, path: str, parents: tuple[int, ...]) -> Any:
    kind = type(value)
    if value is None or kind is bool or (kind is float and math.isfinite(value) and not value.is_integer()):
        return value
    if kind is str:
        return value if _is_unicode(value) else _tagged("str", _base64(value.encode(errors="surrogatepass")))
    if kind is int:
        # Python refuses to convert very long decimal numbers.
        text = hex if value.bit_length() > 2000 else str
        return value if abs(value) <= MAX_SAFE_INTEGER else _tagged("int", text(value))
    if kind in (bytes, bytearray):
        return _tagged(kind.__name__, _base64(value))
    if kind in _TEXT_FORMS:
        return _tagged(_TEXT_FORMS[kind], _encode(str(value), path, parents))
    if kind in (datetime, time):
        zone = value.tzinfo.key if isinstance(value.tzinfo, ZoneInfo) else None
        return _tagged(kind.__name__, value.isoformat(), zone=zone, fold=value.fold)
    if kind is date:
        return _tagged("date", value.isoformat())
    if kind is timedelta:
        return _tagged("timedelta", [value.days, value.seconds, value.microseconds])
    if id(value) in parents:
        raise _unstorable(path, "contains itself. Return data without cycles")
    return _encode_container(value, path, (*parents, id(value)))


def _encode_container(value: Any, path: str, parents: tuple[int, ...]) -> Any:
    kind = type(value)
    if kind in (list, collections.deque, *_COLLECTIONS.values()):
        items = [_encode(one, f"{path}[{index}]", parents) for index, one in enumerate(value)]
        if kind is collections.deque:
            return _tagged("deque", items, maxlen=None if value.maxlen is None else str(value.maxlen))
        return items if kind is list else _tagged(kind.__name__, items)
    if kind is dict:
        return _encode_dict(value, path, parents)
    if kind in _MAPPINGS.values():
        return _tagged(kind.__name__, _pairs(value, path, parents))
    if kind is collections.defaultdict and value.default_factory in _FACTORIES.values():
        factory = getattr(value.default_factory, "__name__", "")
        return _tagged("defaultdict", _pairs(value, path, parents), factory=factory)
    if kind in (types.SimpleNamespace, Namespace):
        return _tagged(kind.__name__, _encode_dict(vars(value), path, parents))
    if isinstance(value, Enum):
        members = {"name": value.name, "value": value.value}
        return _instance("enum", kind, _storable(members, parents))
    if _is_named_tuple(kind):
        return _instance("namedtuple", kind, _encode_dict(dict(zip(kind._fields, value, strict=True)), path, parents))
    if is_model(kind):
        return _encode_model(value, path, parents)
    if _is_dataclass(kind):
        fields = {one.name: getattr(value, one.name) for one in dataclasses.fields(value) if hasattr(value, one.name)}
        return _instance("dataclass", kind, **_encode_fields(value, fields, path, parents))
    if inspect.isawaitable(value):
        raise _unstorable(path, f"is a {kind.__name__}. Await it inside the step")
    advice = "Return plain data, a dataclass or a Pydantic model, and read a stream or response inside the step"
    raise _unstorable(path, f"is of the type {name_of(kind).replace(':', '.').removeprefix('builtins.')}. {advice}")


def _encode_dict(value: Mapping[Any, Any], path: str, parents: tuple[int, ...]) -> Any:
    if all(type(key) is str and _is_unicode(key) and not _SPECIAL_KEY.fullmatch(key) for key in value):
        return {key: _encode(one, path_to(path, key), parents) for key, one in value.items()}
    return _tagged("dict", _pairs(value, path, parents))


def _pairs(value: Mapping[Any, Any], path: str, parents: tuple[int, ...]) -> list[Any]:
    return [
        [_encode(key, f"a key of {path}", parents), _encode(one, path_to(path, key), parents)]
        for key, one in value.items()
    ]


def _encode_model(model: Any, path: str, parents: tuple[int, ...]) -> Any:
    kind = type(model)
    fields = {name: one for name, one in vars(model).items() if name in kind.model_fields}
    extra = model.__pydantic_extra__ or {}
    origin = kind.__pydantic_generic_metadata__["origin"]
    return _instance(
        "model",
        origin or kind,
        **_encode_fields(model, fields, path, parents),
        generic=origin and describe_type(kind),
        extra=_encode_dict(extra, path, parents),
        unset=[_encode(name, path, ()) for name in (*fields, *extra) if name not in model.model_fields_set],
        private=_storable(model.__pydantic_private__ or {}, parents),
    )


def _encode_fields(owner: Any, fields: dict[str, Any], path: str, parents: tuple[int, ...]) -> dict[str, Any]:
    """A field of a type that only Pydantic knows, such as a URL, is stored as Pydantic's JSON if that loses nothing."""
    encoded, adapted = {}, []
    for name, value in fields.items():
        try:
            encoded[name] = _encode(value, path_to(path, name), parents)
        except MeshError as error:
            try:
                adapter = _field_adapter(type(owner), name)
                plain = adapter.dump_python(value, mode="json", by_alias=True, warnings=False)
                copy = adapter.validate_python(plain)
                encoded[name] = _encode(plain, path, ())
                is_equal = type(copy) is type(value) and bool(copy == value)
            except Exception:
                is_equal = False
            if not is_equal:
                raise error from None
            adapted.append(name)
    others = {name: one for name, one in getattr(owner, "__dict__", {}).items() if name not in fields}
    is_plain = not any(map(_SPECIAL_KEY.fullmatch, encoded))
    return {
        "value": encoded if is_plain else _tagged("dict", [list(pair) for pair in encoded.items()]),
        "adapted": adapted,
        "attributes": _storable(others, parents),
    }


def _field_adapter(kind: Any, name: str) -> Any:
    fields = kind.model_fields if is_model(kind) else kind.__pydantic_fields__
    return adapter_for(fields[name].annotation)


def _storable(attributes: Mapping[str, Any], parents: tuple[int, ...]) -> Any:
    """Attributes that are not fields may hold a lock or a client. Those are left out."""
    encoded = {}
    for name, value in attributes.items():
        with contextlib.suppress(MeshError):
            if isinstance(name, str) and name.isidentifier() and not name.startswith("__"):
                encoded[name] = _encode(value, name, parents)
    return encoded


def _tagged(form: str, value: Any, /, **details: Any) -> dict[str, Any]:
    return {TAG: form, "value": value, **{name: one for name, one in details.items() if one}}


def _instance(form: str, kind: type, value: Any, **details: Any) -> dict[str, Any]:
    return {TAG: form, "class": name_of(kind)} | _tagged(form, value, **details)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


def _is_unicode(text: str) -> bool:
    return text.isascii() or not SURROGATE.search(text)


def _is_named_tuple(kind: type) -> bool:
    return issubclass(kind, tuple) and hasattr(kind, "_fields") and hasattr(kind, "_field_defaults")


def _is_dataclass(kind: type) -> bool:
    """One that extends a built-in class, such as dict or Exception, has content outside its fields."""
    return dataclasses.is_dataclass(kind) and all(one.__module__ != "builtins" for one in kind.__mro__[:-1])


def _unstorable(path: str, problem: str) -> MeshError:
    return MeshError("ERR_UNREPRESENTABLE", f"Cannot store the value: {path} {problem}.")


def decode(data: Any) -> Any:
    """The value that `encode()` was given. JSON that a handler in another language has stored stays as it is."""
    if isinstance(data, list):
        return [decode(one) for one in data]
    if not isinstance(data, dict):
        return data
    if TAG not in data:
        return {key: decode(one) for key, one in data.items()}
    try:
        return _decode_form(data[TAG], decode(data["value"]), data)
    except MeshError:
        raise
    except Exception as error:
        raise MeshError("ERR_MALFORMED", f"Cannot read a stored value of the form {data[TAG]!r}: {error!r}") from error


def _decode_form(form: str, value: Any, data: dict[str, Any]) -> Any:
    if form in _TEXTS:
        return _TEXTS[form](value)
    if form in _COLLECTIONS:
        return _COLLECTIONS[form](value)
    if form in _MAPPINGS:
        return _MAPPINGS[form](dict(value))
    if form in _TIMES:
        moment = _TIMES[form].fromisoformat(value)
        # A system without this zone keeps the offset.
        with contextlib.suppress(KeyError):
            moment = moment.replace(tzinfo=ZoneInfo(data["zone"]))
        return moment.replace(fold=1) if data.get("fold") else moment
    if form in _INSTANCES:
        return _decode_instance(form, value, data)
    match form:
        case "int":
            return int(value, 0)
        case "str":
            return base64.b64decode(value).decode(errors="surrogatepass")
        case "bytes":
            return base64.b64decode(value)
        case "bytearray":
            return bytearray(base64.b64decode(value))
        case "timedelta":
            return timedelta(*value)
        case "deque":
            return collections.deque(value, int(data["maxlen"]) if "maxlen" in data else None)
        case "defaultdict":
            return collections.defaultdict(_FACTORIES[data.get("factory", "")], value)
        case "SimpleNamespace":
            return types.SimpleNamespace(**value)
        case "Namespace":
            return Namespace(**value)
    raise MeshError("ERR_MALFORMED", f"A stored value has the unknown form {form!r}. Upgrade phoenix-mesh.")


def _decode_instance(form: str, fields: dict[str, Any], data: dict[str, Any]) -> Any:
    is_allowed, rebuild = _INSTANCES[form]
    kind = next((one for one in find(data["class"]) if isinstance(one, type) and is_allowed(one)), None)
    if kind is not None:
        for name in data.get("adapted", ()):
            # If the field's type has changed, it keeps the JSON.
            with contextlib.suppress(Exception):
                fields[name] = _field_adapter(kind, name).validate_python(fields[name])
        instance = rebuild(kind, fields, data)
        if instance is not None:
            return instance
    _log.warning("A step has stored a %s, which this program cannot rebuild. It gets a namespace.", data["class"])
    return Namespace(**(decode(data.get("attributes", {})) | decode(data.get("extra", {})) | fields))


def _rebuild_enum(kind: Any, fields: dict[str, Any], _data: dict[str, Any]) -> Any:
    if fields.get("name") in kind.__members__:
        return kind[fields["name"]]
    if issubclass(kind, Flag):
        with contextlib.suppress(ValueError):
            return kind(fields["value"])
    return next((member for member in kind if "value" in fields and member.value == fields["value"]), None)


def _rebuild_named_tuple(kind: Any, fields: dict[str, Any], _data: dict[str, Any]) -> Any:
    values = kind._field_defaults | fields
    return tuple.__new__(kind, [values[name] for name in kind._fields]) if values.keys() >= {*kind._fields} else None


def _rebuild_dataclass(kind: Any, fields: dict[str, Any], data: dict[str, Any]) -> Any:
    instance = object.__new__(kind)
    for field in dataclasses.fields(kind):
        if field.name in fields:
            value = fields[field.name]
        elif field.name in getattr(kind, "__pydantic_fields__", ()):
            value = _default_of(kind.__pydantic_fields__[field.name], fields)
        else:
            value = field.default if field.default_factory is dataclasses.MISSING else field.default_factory()
        if value is not dataclasses.MISSING:
            object.__setattr__(instance, field.name, value)
        elif field.init:
            _warn_of_missing(kind, field.name)
    _add_attributes(instance, data)
    return instance


def _rebuild_model(kind: Any, stored: dict[str, Any], data: dict[str, Any]) -> Any:
    # The generic class itself has the same fields, and its instances compare equal.
    with contextlib.suppress(Exception):
        specific = find_type(data["generic"])
        kind = specific if issubclass(specific, kind) else kind
    given = decode(data.get("extra", {})) | stored
    fields: dict[str, Any] = {}
    for name, field in kind.model_fields.items():
        value = given[name] if name in given else _default_of(field, fields)
        if value is dataclasses.MISSING:
            _warn_of_missing(kind, name)
        else:
            fields[name] = value
    extra = {name: one for name, one in given.items() if name not in fields}
    has_extra = kind.model_config.get("extra") == "allow" or "extra" in data
    names: Iterable[str] = given if has_extra else given.keys() & fields.keys()
    model = object.__new__(kind)
    object.__setattr__(model, "__dict__", fields)
    object.__setattr__(model, "__pydantic_fields_set__", {*names} - {*decode(data.get("unset", []))})
    private = decode(data.get("private", {}))
    for name, attribute in kind.__private_attributes__.items():
        if name not in private and (value := _default_of(attribute, fields)) is not dataclasses.MISSING:
            private[name] = value
    if not kind.__pydantic_root_model__:
        object.__setattr__(model, "__pydantic_extra__", extra if has_extra else None)
    if kind.__private_attributes__ or not kind.__pydantic_root_model__:
        object.__setattr__(model, "__pydantic_private__", private if kind.__private_attributes__ else None)
    _add_attributes(model, data)
    return model


def _default_of(field: Any, fields: dict[str, Any]) -> Any:
    """The default of a Pydantic field or private attribute, or MISSING."""
    if field.default_factory is None:
        value = field.get_default()
        return dataclasses.MISSING if type(value).__name__ == "PydanticUndefinedType" else value
    try:
        return field.default_factory()
    except TypeError:
        return field.default_factory(fields)


def _add_attributes(instance: object, data: dict[str, Any]) -> None:
    for name, value in decode(data.get("attributes", {})).items():
        getattr(instance, "__dict__", {}).setdefault(name, value)


def _warn_of_missing(kind: type, name: str) -> None:
    _log.warning("A step has stored a %s without the field %r. Give that field a default.", name_of(kind), name)


_INSTANCES: dict[str, tuple[Callable[[type], bool], Callable[[Any, dict[str, Any], dict[str, Any]], Any]]] = {
    "enum": (lambda kind: issubclass(kind, Enum), _rebuild_enum),
    "namedtuple": (_is_named_tuple, _rebuild_named_tuple),
    "dataclass": (_is_dataclass, _rebuild_dataclass),
    "model": (is_model, _rebuild_model),
}
