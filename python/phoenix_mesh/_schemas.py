"""Derives JSON Schemas from annotations. An input's says what `from_plain()` reads, and an output's what `to_plain()`
writes. MCP clients reject a result that its schema does not admit, so an output's schema errs on the wide side.
"""

import contextlib
import dataclasses
import json
import re
import sys
import typing
from collections import abc
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, Flag
from pathlib import PurePath
from typing import Any
from uuid import UUID

from ._annotations import is_model, is_record, is_union, member_type, members_of, unwrapped
from ._codecs import codec_for
from ._data import has_codec, to_plain
from ._models import adapter_for

Schema = dict[str, Any]

_DEFINITIONS = "#/$defs/"
# Subclasses come before their base classes.
_SCALARS: dict[type, Schema] = {
    type(None): {"type": "null"},
    bool: {"type": "boolean"},
    int: {"type": "integer"},
    float: {"type": "number"},
    timedelta: {"type": "number"},
    datetime: {"type": "string", "format": "date-time"},
    date: {"type": "string", "format": "date"},
    time: {"type": "string", "format": "time"},
    UUID: {"type": "string", "format": "uuid"},
    **{kind: {"type": "string"} for kind in (str, Decimal, PurePath)},
}
# A time may have no zone, a pattern is in Python's dialect, and nothing validates a field after an assignment.
_UNKEPT_BY_OUTPUTS = (
    *("format", "pattern", "patternProperties", "propertyNames", "discriminator", "uniqueItems", "multipleOf"),
    *("minimum", "maximum", "exclusiveMinimum", "exclusiveMaximum", "minLength", "maxLength"),
)
_TYPE_RULES = ("type", "$ref", "enum", "const", "anyOf")


def input_schema(annotation: Any) -> Schema:
    """Empty if nothing is known."""
    adapter: Any = None if has_codec(annotation) else adapter_for(annotation)
    schema = None
    with contextlib.suppress(Exception):
        schema = adapter.json_schema()
    schema = schema or _Builder(is_output=False).root(annotation)
    # MCP passes its arguments as the data only if the schema has the type `object`.
    branches = schema.get("anyOf", [])
    if _SCALARS[type(None)] in branches:
        others = [one for one in branches if one != _SCALARS[type(None)]]
        del schema["anyOf"]
        schema |= {**(others[0] if len(others) == 1 else {"anyOf": others}), "x-optional": True}
    return _finished(schema, annotation)


def output_schema(annotation: Any) -> Schema:
    """Empty if nothing is known."""
    schema = _finished(_Builder(is_output=True).root(annotation), annotation)
    for one in _all_schemas(schema):
        for keyword in _UNKEPT_BY_OUTPUTS:
            one.pop(keyword, None)
        # A subclass may add members.
        if one.get("additionalProperties") is False:
            del one["additionalProperties"]
        if "oneOf" in one:
            one["anyOf"] = one.pop("oneOf")
        # `name: str = None` is common, although no type checker accepts it.
        if one.get("default", ...) is None and (rules := {key: one.pop(key) for key in _TYPE_RULES if key in one}):
            branches = rules["anyOf"] if rules.keys() == {"anyOf"} else [rules]
            one["anyOf"] = [*(each for each in branches if each != {"type": "null"}), {"type": "null"}]
    # MCP then sends an object without a wrapper, as it does without a schema.
    if any(_target(one, schema).get("type") == "object" for one in schema.get("anyOf", ())):
        schema["x-bare-object"] = True
    return schema


def _finished(schema: Schema, annotation: Any) -> Schema:
    """A copy with its type at the root, and without unused definitions."""
    annotation = unwrapped(annotation)
    # Bytes as a whole do not travel as JSON, and None travels as no data.
    if annotation is type(None) or bytes in (typing.get_args(annotation) if is_union(annotation) else [annotation]):
        return {}
    schema = _target(schema, schema) | {key: one for key, one in schema.items() if key != "$ref"}
    definitions, used = schema.pop("$defs", {}), {}
    pending = [schema]
    for each in pending:
        for name in (one["$ref"].removeprefix(_DEFINITIONS) for one in _all_schemas(each) if "$ref" in one):
            if name in definitions and name not in used:
                used[name] = definitions[name]
                pending.append(used[name])
    if schema.keys() <= {"x-optional", "title"} or {} in schema.get("anyOf", ()):
        return {}
    for one in (one for each in pending for one in _all_schemas(each)):
        try:
            to_plain(one.get("default"))
        except Exception:
            del one["default"]
    copy: Schema = json.loads(json.dumps(schema | ({"$defs": used} if used else {}), allow_nan=False))
    return copy


def _target(schema: Schema, root: Schema) -> Schema:
    target: Schema = root.get("$defs", {}).get(schema.get("$ref", "").removeprefix(_DEFINITIONS), schema)
    return target


def _all_schemas(schema: Any) -> abc.Iterator[Schema]:
    if isinstance(schema, dict):
        yield schema
        for keyword in ("items", "additionalProperties", "propertyNames", "not", "contentSchema"):
            yield from _all_schemas(schema.get(keyword))
        for keyword in ("anyOf", "oneOf", "allOf", "prefixItems", "properties", "patternProperties", "$defs"):
            inner = schema.get(keyword, ())
            for one in inner.values() if isinstance(inner, dict) else inner:
                yield from _all_schemas(one)


class _Builder:
    def __init__(self, is_output: bool) -> None:
        self._is_output = is_output
        self._definitions: dict[str, Schema] = {}
        self._names: dict[Any, str] = {}

    def root(self, annotation: Any) -> Schema:
        return self._schema(annotation) | {"$defs": self._definitions}

    def _schema(self, annotation: Any) -> Schema:
        """A part that cannot be described admits everything."""
        try:
            # The alias of a `type` statement may refer to itself.
            if hasattr(annotation, "__value__"):
                return self._named(annotation, lambda: self._schema(annotation.__value__))
            return self._describe(unwrapped(annotation))
        except Exception:
            return {}

    def _describe(self, annotation: Any) -> Schema:
        kind, arguments = typing.get_origin(annotation) or annotation, typing.get_args(annotation)
        if is_union(annotation):
            return {"anyOf": [self._schema(one) for one in arguments]}
        if kind is typing.Literal:
            return _choice(arguments)
        if codec_for(kind):
            return {}
        if issubclass(kind, Enum):
            return {"type": "integer"} if issubclass(kind, Flag) else _choice(kind)
        if is_model(kind):
            return self._named(kind, lambda: self._model(kind))
        if is_record(kind):
            return self._named(kind, lambda: self._record(kind))
        for base, schema in _SCALARS.items():
            if issubclass(kind, base):
                return dict(schema)
        if issubclass(kind, abc.Mapping):
            values = self._schema(arguments[1]) if len(arguments) == 2 else {}
            return {"type": "object"} | ({"additionalProperties": values} if values else {})
        if kind is tuple and arguments and arguments[-1] is not ...:
            return _tuple([self._schema(one) for one in arguments], len(arguments))
        is_list = issubclass(kind, abc.Sequence | abc.Set) and not issubclass(kind, bytes | bytearray)
        if is_list or (kind in (abc.Collection, abc.Iterable) and not self._is_output):
            return {"type": "array", "items": self._schema(arguments[0]) if arguments else {}}
        return {}

    def _named(self, kind: Any, describe: abc.Callable[[], Schema]) -> Schema:
        if kind not in self._names:
            name = self._names[kind] = self._reserve(kind.__name__)
            self._definitions[name] = describe()
        return {"$ref": _DEFINITIONS + self._names[kind]}

    def _reserve(self, name: str) -> str:
        name = re.sub(r"\W", "_", name, flags=re.ASCII)
        while name in self._definitions:
            name += "_"
        self._definitions[name] = {}
        return name

    def _model(self, kind: Any) -> Schema:
        schema: Schema = _written_schema(kind) if self._is_output else kind.model_json_schema()
        names = {_DEFINITIONS + name: self._reserve(name) for name in schema.get("$defs", ())}
        for one in _all_schemas(schema):
            one.pop("discriminator", None)
            if one.get("$ref") in names:
                one["$ref"] = _DEFINITIONS + names[one["$ref"]]
        self._definitions |= {names[_DEFINITIONS + name]: one for name, one in schema.pop("$defs", {}).items()}
        return _target(schema, {"$defs": self._definitions})

    def _record(self, kind: Any) -> Schema:
        members = members_of(kind)
        if self._is_output and (dataclasses.is_dataclass(kind) or issubclass(kind, tuple)):
            names = kind._fields if issubclass(kind, tuple) else [one.name for one in dataclasses.fields(kind)]
            members = dict.fromkeys(names, True)
        properties: dict[str, Schema] = {name: {} for name in members}
        for name in members:
            with contextlib.suppress(Exception):
                properties[name] = self._schema(member_type(kind, name))
                if getattr(kind, name, ...) is None:
                    properties[name]["default"] = None
        required = [name for name, is_required in members.items() if is_required]
        if issubclass(kind, tuple):
            return _tuple(list(properties.values()), len(required))
        return {"type": "object", "title": kind.__name__, "properties": properties, "required": required}


def _written_schema(model: Any) -> Any:
    """Pydantic assumes that a serializer without a return annotation keeps the type of its field."""
    base: Any = sys.modules["pydantic.json_schema"].GenerateJsonSchema

    def ser_schema(self: Any, schema: Any) -> Any:
        known = base.ser_schema(self, schema)
        is_own = getattr(schema.get("function"), "__module__", "").partition(".")[0] == "pydantic"
        return {} if known is None and schema["type"].startswith("function") and not is_own else known

    generator = type("Generator", (base,), {"ser_schema": ser_schema})
    return model.model_json_schema(mode="serialization", schema_generator=generator)


def _tuple(items: list[Schema], required: int) -> Schema:
    return {"type": "array", "prefixItems": items, "minItems": required, "maxItems": len(items)}


def _choice(values: abc.Iterable[Any]) -> Schema:
    plain = [to_plain(one) for one in values]
    kinds = {type(one) for one in plain}
    return {**(_SCALARS.get(kinds.pop(), {}) if len(kinds) == 1 else {}), "enum": plain} if plain else {}
