"""Encodes the values of steps, so that a later attempt gets equal values of the same types.

The JSON passes through JavaScript and MessagePack. Whatever they would change, or JSON cannot express, becomes an
object with the member "$py", which names its form. The forms are stored data, so a released one must stay readable.

Decoding takes classes from the data, but only models, dataclasses, enums and subclasses of plain types. It calls no
constructor or validator of theirs, because one that changes a value would change it again in each attempt.
"""

import base64
import collections
import contextlib
import dataclasses
import functools
import importlib
import inspect
import ipaddress
import logging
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

from . import _subclasses
from ._annotations import is_model
from ._attributes import is_cache, is_cached_property, is_lazy, is_live, is_reply, warn_of_change
from ._classes import describe_type, find, find_type, name_of
from ._codecs import BY_NAME, codec_for
from ._data import MAX_DEPTH, is_json_scalar, is_numpy
from ._fields_set import doubtful_names, set_names, watch
from ._models import SECRET_ADVICE, adapter_for, is_secret
from ._unavailable import LeftOut, Unavailable
from .errors import MeshError, path_to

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


class _Unsupported(MeshError):
    """No form fits a value. If it `is_live`, such as a lock, a client or a function, no copy could be equal to it."""

    is_live = False


def encode(value: object, path: str = "value") -> Any:
    """Raises ERR_UNREPRESENTABLE, with a path that starts with `path`."""
    if _is_untagged(value):
        return value
    if type(value) is dict and all(map(_is_untagged, value.values())) and all(map(_is_plain_key, value)):
        return value.copy()
    try:
        encoded = _encode(value, path, ())
        if not _is_too_deep(encoded):
            return encoded
    except RecursionError:
        pass
    except _Unsupported as error:
        raise MeshError(error.code, error.message) from None
    raise _unstorable(path, "is nested too deeply. Return flatter data")


def _is_untagged(value: Any) -> bool:
    return is_json_scalar(value) and not (type(value) is float and value.is_integer())


def _is_plain_key(key: Any) -> bool:
    if type(key) is not str:
        return False
    return key != "__proto__" if key.isidentifier() else is_json_scalar(key) and not _SPECIAL_KEY.fullmatch(key)


def _is_too_deep(data: Any) -> bool:
    level = [data]
    for _ in range(MAX_DEPTH):
        members = (one.values() if type(one) is dict else one for one in level if type(one) in (dict, list))
        level = [one for each in members for one in each if type(one) in (dict, list)]
        if not level:
            return False
    return True


def _encode(value: Any, path: str, parents: tuple[int, ...]) -> Any:
    if _is_untagged(value):
        return value
    kind = type(value)
    if codec := codec_for(kind):
        try:
            encoded = codec.encoded(value)
        except ValueError as error:
            raise _unstorable(path, str(error)) from error.__cause__
        return _tagged("codec", _encode(encoded, path, parents), name=codec.name)
    if kind is str:
        return _tagged("str", _base64(value.encode(errors="surrogatepass")))
    if kind is int:
        # Python refuses to convert very long decimal numbers.
        return _tagged("int", hex(value) if value.bit_length() > 2000 else str(value))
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
    kind: Any = type(value)
    if kind in (list, collections.deque, *_COLLECTIONS.values()):
        items = [one if _is_untagged(one) else _encode(one, f"{path}[{at}]", parents) for at, one in enumerate(value)]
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
        return _instance("enum", kind, _storable(members, path, parents))
    if _is_named_tuple(kind) and not _subclasses.state_of(value):
        return _instance("namedtuple", kind, _encode_dict(dict(zip(kind._fields, value, strict=True)), path, parents))
    if is_model(kind):
        return _checked(value, _encode_model(value, path, parents), kind.model_fields, path)
    if _is_dataclass(kind):
        fields = {one.name: getattr(value, one.name) for one in dataclasses.fields(value) if hasattr(value, one.name)}
        encoded = _instance("dataclass", kind, **_encode_fields(value, fields, path, parents))
        return _checked(value, encoded, fields, path)
    if is_numpy(value) and (array := _encode_numpy(value, path, parents)):
        return array
    if _subclasses.base_of(kind) and not is_secret(value):
        return _encode_subclass(value, path, parents)
    advice = "Return plain data, a dataclass or a Pydantic model, or call register_codec()"
    if inspect.isawaitable(value):
        problem = f"is a {kind.__name__}. Await it inside the step"
    elif is_secret(value):
        problem = f"is of the type {_label(kind)}, and the dashboard shows stored values. {SECRET_ADVICE}"
    else:
        problem = f"is of the type {_label(kind)}. {advice}. Read a stream or response inside the step"
    unsupported = _Unsupported("ERR_UNREPRESENTABLE", _unstorable(path, problem).message)
    unsupported.is_live = is_live(value)
    raise unsupported


def _label(kind: type) -> str:
    return name_of(kind).replace(":", ".").removeprefix("builtins.")


def _encode_subclass(value: Any, path: str, parents: tuple[int, ...]) -> Any:
    content, state = _subclasses.content_of(value), _subclasses.state_of(value)
    return _instance(
        "subclass",
        type(value),
        _encode(content, path, parents),
        state=None if state is value else _encode_dict(state, path, parents),
        # `self.__dict__ = self` makes the items of a dict its attributes.
        shared=state is value,
    )


def _encode_numpy(value: Any, path: str, parents: tuple[int, ...]) -> Any:
    """Returns None for a type whose bytes are addresses or differ between machines."""
    dtype = value.dtype
    if dtype.kind not in "biufcmMSUO" or dtype.char in "gG":
        return None
    content = _encode(list(value.flat), path, parents) if dtype.hasobject else _base64(value.tobytes())
    shape = list(value.shape) if type(value).__name__ == "ndarray" else None
    return {TAG: "numpy", "value": content, "dtype": dtype.str, "shape": shape}


def _checked(value: Any, encoded: Any, fields: Iterable[str], path: str) -> Any:
    """A field behind a descriptor, such as a column of an ORM, may depend on state that is not stored."""
    kind: Any = type(value)
    copy = None
    for name in _managed_fields(kind, tuple(fields)):
        try:
            copy = decode(encoded) if copy is None else copy
            is_equal = encode(getattr(copy, name)) == encode(getattr(value, name))
        except Exception:
            is_equal = False
        if not is_equal:
            advice = "Return its id or its fields, or call register_codec()"
            raise _unstorable(path, f"is a {_label(kind)}, whose copy would not have the same {name!r}. {advice}")
    return encoded


@functools.lru_cache(maxsize=256)
def _managed_fields(kind: type, names: tuple[str, ...]) -> list[str]:
    members = {name: inspect.getattr_static(kind, name, None) for name in names}
    # Pydantic has a descriptor that warns of a deprecated field.
    return [
        name
        for name, one in members.items()
        if inspect.isdatadescriptor(one)
        and not inspect.ismemberdescriptor(one)
        and not type(one).__module__.startswith("pydantic.")
    ]


def _encode_dict(value: Mapping[Any, Any], path: str, parents: tuple[int, ...]) -> Any:
    if not all(map(_is_plain_key, value)):
        return _tagged("dict", _pairs(value, path, parents))
    return {key: one if _is_untagged(one) else _encode(one, path_to(path, key), parents) for key, one in value.items()}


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
    private = model.__pydantic_private__ or {}
    given = set_names(model)
    encoded = _storable(private, path, parents, lambda _: True)
    _warn_of_left_out(kind, private, encoded, path)
    return _instance(
        "model",
        origin or kind,
        **_encode_fields(model, fields, path, parents),
        generic=origin and describe_type(kind),
        extra=_encode_dict(extra, path, parents),
        unset=[_encode(name, path, ()) for name in (*fields, *extra) if name not in given],
        maybeUnset=doubtful_names(model),
        private=encoded,
        lostPrivate=_lost(kind, private, encoded),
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
    others = {name: one for name, one in _subclasses.state_of(owner).items() if name not in fields}
    is_plain = not any(map(_SPECIAL_KEY.fullmatch, encoded))
    has_default = functools.partial(_has_default, type(owner))
    attributes = _storable(others, path, parents, has_default)
    _warn_of_left_out(type(owner), filter(_is_name, others), attributes, path)
    return {
        "value": encoded if is_plain else _tagged("dict", [list(pair) for pair in encoded.items()]),
        "adapted": adapted,
        "attributes": attributes,
        "lost": _lost(type(owner), filter(has_default, filter(_is_name, others)), attributes),
    }


def _field_adapter(kind: Any, name: str) -> Any:
    fields = kind.model_fields if is_model(kind) else kind.__pydantic_fields__
    return adapter_for(fields[name].annotation)


def _storable(
    attributes: Mapping[str, Any], path: str, parents: tuple[int, ...], is_needed: Callable[[str], bool] | None = None
) -> Any:
    """Attributes that are not fields may hold a lock, a client or the owner's parent. Those are left out.

    Data that cannot be stored is refused if it `is_needed`, because the copy would silently have a default instead.
    """
    encoded = {}
    for name, value in attributes.items():
        try:
            if _is_name(name):
                encoded[name] = _encode(value, path_to(path, name), parents)
        except MeshError as error:
            if isinstance(error, _Unsupported) and not error.is_live and is_needed and is_needed(name):
                raise
    return encoded


def _is_name(name: object) -> bool:
    return isinstance(name, str) and name.isidentifier() and not name.startswith("__")


def _warn_of_left_out(kind: type, names: Iterable[str], stored: dict[str, Any], path: str) -> None:
    for name in names:
        if name not in stored and not is_cached_property(kind, name):
            warn_of_change(path_to(path, name), f"cannot be stored, so a step's {kind.__name__} does not keep it")


def _lost(kind: type, names: Iterable[str], stored: dict[str, Any]) -> list[str]:
    """The attributes that were left out, and that the class does not fill again by itself."""
    missing = [name for name in names if name not in stored]
    return [name for name in missing if not (is_reply(kind) or is_cache(kind, name) or is_lazy(kind, name))]


def _stand_ins(kind: type, names: Iterable[str], default_of: Callable[[str], Any]) -> dict[str, Any]:
    """A default that is a live object itself, such as a new lock, serves as well as the original."""
    return {name: LeftOut(f"{kind.__name__}.{name}") for name in names if not is_live(default_of(name))}


def _has_default(kind: type, name: str) -> bool:
    """A descriptor, such as a slot or a cached property, is no default."""
    return not hasattr(inspect.getattr_static(kind, name, property()), "__get__")


def _tagged(form: str, value: Any, /, **details: Any) -> dict[str, Any]:
    return {TAG: form, "value": value, **{name: one for name, one in details.items() if one}}


def _instance(form: str, kind: type, value: Any, **details: Any) -> dict[str, Any]:
    return {TAG: form, "class": name_of(kind)} | _tagged(form, value, **details)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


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
        case "subclass":
            return _decode_subclass(value, data)
        case "numpy":
            return _decode_numpy(value, data["dtype"], data["shape"])
        case "unavailable":
            return Unavailable(*value)
        case "codec":
            if data["name"] not in BY_NAME:
                problem = f"A stored value needs the codec {data['name']!r}. Call register_codec() with this name."
                raise MeshError("ERR_MALFORMED", problem)
            return BY_NAME[data["name"]].decode(value)
    raise MeshError("ERR_MALFORMED", f"A stored value has the unknown form {form!r}. Upgrade phoenix-mesh.")


def _decode_subclass(content: Any, data: dict[str, Any]) -> Any:
    state = decode(data.get("state", {}))
    for kind in find(data["class"]):
        if isinstance(kind, type) and (base := _subclasses.base_of(kind)) and isinstance(content, base):
            instance = _subclasses.create(kind, content)
            if data.get("shared"):
                object.__setattr__(instance, "__dict__", instance)
            _subclasses.set_state(instance, state)
            return instance
    name = type(content).__name__
    _log.warning("A step has stored a %s, which this program cannot rebuild. It gets a %s.", data["class"], name)
    return content


def _decode_numpy(content: Any, dtype: str, shape: list[int] | None) -> Any:
    numpy = importlib.import_module("numpy")
    if isinstance(content, list):
        array = numpy.fromiter(content, object, len(content))
    else:
        array = numpy.ndarray(shape or (), dtype, bytearray(base64.b64decode(content)))
    return array.reshape(-1)[0] if shape is None else array.reshape(shape)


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
    watch(model, data.get("maybeUnset", ()))
    private = decode(data.get("private", {}))
    for name, attribute in kind.__private_attributes__.items():
        if name not in private and (value := _default_of(attribute, fields)) is not dataclasses.MISSING:
            private[name] = value
    private |= _stand_ins(kind, private.keys() & data.get("lostPrivate", ()), private.get)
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


def _add_attributes(instance: Any, data: dict[str, Any]) -> None:
    fields = vars(instance) if is_model(type(instance)) else [one.name for one in dataclasses.fields(instance)]
    kind = type(instance)
    lost = _stand_ins(kind, data.get("lost", ()), lambda name: getattr(kind, name, None))
    attributes = (decode(data.get("attributes", {})) | lost).items()
    _subclasses.set_state(instance, {name: one for name, one in attributes if name not in fields})


def _warn_of_missing(kind: type, name: str) -> None:
    _log.warning("A step has stored a %s without the field %r. Give that field a default.", name_of(kind), name)


_INSTANCES: dict[str, tuple[Callable[[type], bool], Callable[[Any, dict[str, Any], dict[str, Any]], Any]]] = {
    "enum": (lambda kind: issubclass(kind, Enum), _rebuild_enum),
    "namedtuple": (_is_named_tuple, _rebuild_named_tuple),
    "dataclass": (_is_dataclass, _rebuild_dataclass),
    "model": (is_model, _rebuild_model),
}
