"""Keeps the unset fields of a Pydantic model from silently arriving as set.

A model's JSON has all its fields, because other languages read it. A submission lists the unset ones in a CloudEvents
extension. Without that list, the receiver logs a warning when it asks whether a doubtful field is set.
"""

import base64
import contextlib
import functools
import json
import sys
import zlib
from collections import abc
from typing import Any

from ._annotations import is_model
from ._logs import log
from ._models import SCALARS, is_flat, is_object, is_root, members_in, written_keys, written_members

EXTENSION = "pythonunset"

# Proxies commonly allow 8 KB for all headers.
_MAX_CHARS = 2048
_MAX_INFLATED_BYTES = 2**24
_ADVICE = 'To send a partial update, pass model_dump(mode="json", by_alias=True, exclude_unset=True)'


class _Doubtful(str):
    """Pydantic's serializer searches a set without calling its methods, but that does compare the set's members."""

    kind: type

    def __eq__(self, other: object) -> bool:
        _warn(self.kind, "The program asks which fields of a received %s are set, but all have arrived as set")
        return str.__eq__(self, other)

    __hash__ = str.__hash__


class _Watched(set[str]):
    """A `model_fields_set` with doubtful names. Assigning a field ends the doubt, and copying a model is no use."""

    def __iter__(self) -> abc.Iterator[str]:
        # The comparison logs the warning.
        return (name for one in super().__iter__() if one == (name := str.__str__(one)))

    def __copy__(self) -> "_Watched":
        return _Watched(set.__iter__(self))

    def __reduce__(self) -> tuple[Any, ...]:
        return set, (list(map(str.__str__, super().__iter__())),)

    def add(self, name: str) -> None:
        self.update([name])

    def update(self, *groups: abc.Iterable[str]) -> None:
        names = set().union(*groups)
        self.difference_update([one for one in super().__iter__() if str.__str__(one) in names])
        super().update(names)


@functools.lru_cache(maxsize=1024)
def _warn(kind: type, problem: str) -> None:
    log.warning(f"{problem}. %s.", kind.__name__, _ADVICE)


def watch(model: Any, names: abc.Collection[str]) -> None:
    """Marks these set fields as doubtful."""
    if names:
        kind: type = type(model)
        members = (_doubtful(kind, one) if one in names else one for one in model.__pydantic_fields_set__)
        object.__setattr__(model, "__pydantic_fields_set__", _Watched(members))


@functools.lru_cache(maxsize=4096)
def _doubtful(kind: type, name: str) -> _Doubtful:
    marked = _Doubtful(name)
    marked.kind = kind
    return marked


def set_names(model: Any) -> abc.Set[str]:
    """The model's `model_fields_set`, without a warning."""
    names: set[str] = model.__pydantic_fields_set__
    return set(map(str.__str__, set.__iter__(names))) if type(names) is _Watched else names


def doubtful_names(model: Any) -> list[str]:
    names = model.__pydantic_fields_set__
    marked = (one for one in set.__iter__(names) if type(one) is _Doubtful) if type(names) is _Watched else ()
    return sorted(map(str.__str__, marked))


@functools.lru_cache(maxsize=1024)
def optional_fields(kind: Any) -> dict[str, Any]:
    fields = kind.model_fields.items() if is_model(kind) and not is_root(kind) else ()
    return {name: field for name, field in fields if not field.is_required()}


def _may_be_default(model: Any, name: str) -> bool:
    kind: type = type(model)
    field, value = optional_fields(kind)[name], vars(model).get(name)
    if field.default is None:
        return value is None
    # A factory may give any value, and validation may have converted a default.
    is_comparable = type(value) is type(field.default) and type(value) in SCALARS
    return not is_comparable or bool(value == field.default)


def _models_in(value: Any, plain: Any) -> abc.Iterator[tuple[Any, Any]]:
    """Each model that has optional fields, with its JSON, or with None if that cannot be found."""
    pending, seen = [(value, plain)], set()
    for one, its in pending:
        if (id(one), id(its)) in seen:
            continue
        seen.add((id(one), id(its)))
        kind: type = type(one)
        if optional_fields(kind):
            yield one, its
        if inner := [(key, member) for key, member in members_in(one) if not is_flat(member)]:
            written = {} if isinstance(one, abc.Set) else written_members(one, its)
            if is_object(kind) and isinstance(its, dict):
                # Any other member is a default, which all instances may share.
                given = written.keys() | (set_names(one) if is_model(kind) else ())
                inner = [pair for pair in inner if pair[0] in given]
            pending += [(member, written.get(key)) for key, member in inner]


def _sent_models(value: Any, plain: Any) -> list[tuple[Any, Any]]:
    """The comparison is a fast way to skip data that is JSON already."""
    with contextlib.suppress(Exception):
        if "pydantic" not in sys.modules or (type(value) is type(plain) and value == plain):
            return []
    return list(_models_in(value, plain))


def _objects_in(plain: Any) -> list[Any]:
    """The JSON's objects in an order that does not depend on that of their keys, which JavaScript changes."""
    found = [plain]
    for one in found:
        members = map(one.get, sorted(one)) if type(one) is dict else one if type(one) is list else ()
        found += [member for member in members if type(member) in (dict, list)]
    return [one for one in found if type(one) is dict]


def _unset_keys(model: Any) -> list[str]:
    names = set_names(model)
    return [key for name, key in written_keys(model).items() if name not in names]


def describe(value: Any, plain: Any) -> str | None:
    """The extension's text: for each object of the JSON, its unset keys, or null if they are not known."""
    unset = {id(its): _unset_keys(one) for one, its in _sent_models(value, plain) if not doubtful_names(one)}
    if not unset:
        return None
    listed = json.dumps([unset.get(id(one)) for one in _objects_in(plain)], separators=(",", ":"))
    text = base64.b64encode(zlib.compress(listed.encode())).decode()
    return text if len(text) <= _MAX_CHARS else None


def warn_of_unset(value: Any, plain: Any) -> None:
    """For a notification, whose receiver gets no model that could be watched."""
    for model, _ in _sent_models(value, plain):
        if _unset_keys(model):
            kind: type = type(model)
            _warn(kind, "A notification has the defaults of the unset fields of a %s")


def restore(value: Any, plain: Any, text: Any) -> None:
    """`value` was built from `plain`. An extension that does not fit the JSON is ignored."""
    unset: dict[int, set[str]] = {}
    if text is not None:
        with contextlib.suppress(ValueError, TypeError, RecursionError, zlib.error):
            listed = json.loads(zlib.decompressobj().decompress(base64.b64decode(text), _MAX_INFLATED_BYTES))
            pairs = zip(_objects_in(plain), listed, strict=True)
            unset = {id(one): set(keys) for one, keys in pairs if keys is not None}
    for model, its in _models_in(value, plain):
        kind: Any = type(model)
        keys, names = written_keys(model), set_names(model)
        doubtful = [name for name in optional_fields(kind) if name in names]
        if id(its) in unset and _is_built_from(model, its):
            doubtful = [name for name in doubtful if keys.get(name) in unset[id(its)]]
            # A value other than the default stays set, so that an update does not drop it.
            defaults = {name for name in doubtful if _may_be_default(model, name)}
            object.__setattr__(model, "__pydantic_fields_set__", names - defaults)
            watch(model, doubtful if len(defaults) < len(doubtful) else ())
        # JSON that leaves a field out was not written by a model.
        elif all(name in names or getattr(kind.model_fields[name], "exclude_if", None) for name in keys):
            watch(model, [name for name in doubtful if _may_be_default(model, name)])


def _is_built_from(model: Any, plain: Any) -> bool:
    """A validator may have sorted a list, and this is then the JSON of another item."""
    written = written_members(model, plain)
    pairs = ((one, written[name]) for name, one in members_in(model) if name in written)
    return all(one == its for one, its in pairs if type(one) is type(its) and type(one) in SCALARS)
