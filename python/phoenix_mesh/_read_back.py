"""Refuses a model or dataclass that its own class would read back from its JSON as another value.

The sender does not know the receiver's annotation, so the value's class stands for it. If that class cannot read the
JSON, nothing is refused: a receiver with the class gets the same error, and any other may expect this JSON.

A change that a correct program may intend or never notice is logged once instead. So is a changed field of a result,
whose work is paid for.
"""

import contextlib
import dataclasses
import functools
import inspect
import typing
from collections import Counter, abc
from datetime import datetime
from typing import Any, NamedTuple

from ._annotations import is_model, is_union, late_fields, member_type, types_in, unwrapped
from ._attributes import is_cache, is_cached_property, is_clock_reading, is_lazy, is_live, is_reply, warn_of_change
from ._codecs import codec_for
from ._fields_set import set_names
from ._models import COLLECTIONS, SCALARS, is_empty, is_flat, is_object, is_root, members_in, written_keys
from ._subclasses import state_of
from .errors import path_to, unrepresentable

# Stands for the copy where the receiver gets only JSON, or no value at all.
_MISSING: Any = object()
_AS_JSON = 'To send the JSON as it is, pass a dict, such as model_dump(mode="json", by_alias=True)'


class _Change(NamedTuple):
    path: str
    copy: Any
    problem: str
    is_tolerated: bool
    """It is logged instead of refused."""


def check(value: Any, path: str, is_input: bool, read_back: abc.Callable[[Any], Any]) -> None:
    _Checker(is_input, read_back).check(value, path)


def _private_of(value: Any) -> dict[str, Any]:
    return (value.__pydantic_private__ or {}) if is_model(type(value)) else {}


def _parts_of(value: Any) -> dict[str, Any]:
    """The fields and all other attributes. Writing the JSON may itself fill a cached property."""
    kind, fields = type(value), dict(members_in(value))
    state = (vars(value) if is_model(kind) else state_of(value)) if is_object(kind) else {}
    others = {name: one for name, one in state.items() if name not in fields and not is_cached_property(kind, name)}
    return fields | _private_of(value) | others


def _hides_parts(value: Any) -> bool:
    """Whether an object within the value has a part that `==` may ignore."""
    kind: Any = type(value)
    if (names := _compared_names(kind)) is None:
        members = [one for _, one in members_in(value)]
    else:
        state = vars(value) if is_model(kind) else state_of(value)
        if not names or not state.keys() <= names:
            return True
        members = [*state.values(), *(getattr(value, "__pydantic_extra__", None) or {}).values()]
    return any(_hides_parts(one) for one in members if not is_flat(one))


@functools.lru_cache(maxsize=1024)
def _compared_names(kind: Any) -> frozenset[str] | None:
    """The fields that an object's `==` is known to compare. None for any other class."""
    if not is_object(kind):
        return None
    if is_model(kind):
        return frozenset(kind.model_fields if kind.__eq__.__module__ == "pydantic.main" else ())
    is_generated = inspect.isfunction(kind.__eq__) and kind.__eq__.__code__.co_filename == "<string>"
    return frozenset(one.name for one in dataclasses.fields(kind) if one.compare and is_generated)


class _Checker:
    def __init__(self, is_input: bool, read_back: abc.Callable[[Any], Any]) -> None:
        self._is_input, self._read_back = is_input, read_back
        self._checked: set[int] = set()

    def check(self, value: Any, path: str) -> None:
        if id(value) in self._checked:
            return
        self._checked.add(id(value))
        changes = self._compare(value, path)
        if serious := [one for one in changes if not one.is_tolerated]:
            # Two copies differ where the class makes a value for each instance, such as an id or a salt.
            others = {one.path: one.copy for one in self._compare(value, path)}
            for one in serious:
                if _is_same(one.copy, others.get(one.path, _MISSING)):
                    raise unrepresentable(one.path, one.problem)
        for one in changes:
            warn_of_change(one.path, one.problem)

    def _compare(self, value: Any, path: str) -> list[_Change]:
        copy = _MISSING
        with contextlib.suppress(Exception):
            copy = self._read_back(value)
        if _is_equal(value, copy) and not _hides_parts(value):
            return []
        return list(self._in_object(value, copy if _has_same_class(value, copy) else _MISSING, path, ()))

    def _in_object(self, value: Any, copy: Any, path: str, parents: tuple[int, ...]) -> abc.Iterator[_Change]:
        kind: Any = type(value)
        keys, copies, compared = written_keys(value), _parts_of(copy), _compared_members(value) | _private_of(value)
        is_lenient = is_reply(kind) or _is_equal(value, copy)
        for name, one in _parts_of(value).items():
            place = path if is_root(kind) and name == "root" else path_to(path, name)
            its = copies.get(name, _MISSING)
            is_tolerated = is_lenient or name not in compared
            if name in keys and not (self._is_input and name in late_fields(kind)):
                is_default = type(one) in SCALARS | {datetime} and _is_default(value, name)
                is_tolerated = is_tolerated or is_default or _is_shuffled(one, its)
                for change in self._in_member(one, its, place, (kind, name), (*parents, id(value))):
                    yield change._replace(is_tolerated=True) if is_tolerated else change
            elif copy is not _MISSING and not _is_same(one, its):
                is_lost = not is_tolerated and self._is_lost(value, name, one, its)
                # A field that the program has set is lost, whatever the receiver makes in its place.
                is_set = is_model(kind) and name in set_names(value)
                yield _Change(place, _MISSING if is_set else its, _problem_of_part(value, name), not is_lost)

    def _is_lost(self, owner: Any, name: str, value: Any, copy: Any) -> bool:
        """Whether a part that does not travel holds data which the receiver's class would not make again."""
        kind: type = type(owner)
        if all(map(is_live, [one for _, one in members_in(value)] or [value])):
            return False
        if name in _private_of(owner):
            return not (is_cache(kind, name) or (copy is None and is_lazy(kind, name)) or is_clock_reading(copy))
        if not self._is_input:
            return False
        if is_model(kind):
            return not (_is_default(owner, name) and isinstance(value, abc.Hashable))
        return not is_clock_reading(copy)

    def _in_member(
        self, value: Any, copy: Any, path: str, field: tuple[type, str], parents: tuple[int, ...]
    ) -> abc.Iterator[_Change]:
        kind = type(value)
        if (_is_equal(value, copy) and not _hides_parts(value)) or id(value) in parents or codec_for(kind):
            return
        if is_object(kind) and _has_same_class(value, copy):
            yield from self._in_object(value, copy, path, parents)
            return
        items = _paired_items(value, copy)
        if copy is not _MISSING and (problem := _problem_of(value, copy, field, items is not None)):
            is_tolerated = not self._is_input or _loses_only_its_class(value, copy, field)
            yield _Change(path, copy, f"{problem}. {_AS_JSON}", is_tolerated)
        if is_object(kind):
            self.check(value, path)
            return
        for key, one, its in items or ((key, one, _MISSING) for key, one in members_in(value)):
            if type(one) not in SCALARS or (its is not _MISSING and not _is_equal(one, its)):
                yield from self._in_member(one, its, path_to(path, key), field, (*parents, id(value)))


def _problem_of_part(owner: Any, name: str) -> str:
    effect = f"so {type(owner).__name__} would read another value"
    if name in late_fields(type(owner)):
        return f"has init=False, {effect}. Let the constructor take it. {_AS_JSON}"
    if name in dict(members_in(owner)):
        return f"is left out of the JSON, {effect}. {_AS_JSON}"
    return f"is {'private' if name in _private_of(owner) else 'not a field'}, {effect}. Make it a field. {_AS_JSON}"


def _problem_of(value: Any, copy: Any, field: tuple[type, str], has_items: bool) -> str | None:
    """Another type is no problem if the annotation asks for it, as `Any` gets a list for a tuple."""
    kind, reader = type(value), field[0].__name__
    if kind is not type(copy) and copy is not None:
        if kind in _alternatives_in(*field) or (is_object(type(copy)) and isinstance(value, type(copy))):
            return f"is of the type {kind.__name__}, but {reader} would read it as {type(copy).__name__}"
        if {kind, type(copy)} != {int, float}:
            return None
    if has_items or (isinstance(value, set | frozenset) and _is_like_set(value, copy, field)):
        return None
    return f"is changed by a serializer or a validator, so {reader} would read another value"


def _loses_only_its_class(value: Any, copy: Any, field: tuple[type, str]) -> bool:
    """A model writes the fields of a subclass only if its annotation says so."""
    if type(value) is type(copy) or not isinstance(value, type(copy)) or type(value) in _alternatives_in(*field):
        return False
    names = dict(members_in(copy))
    return is_model(field[0]) or all(name in names or is_empty(one) for name, one in _compared_members(value).items())


def _is_default(value: Any, name: str) -> bool:
    """A model does not validate its defaults, so the receiver is the first to do that."""
    return is_model(type(value)) and name not in set_names(value)


def _is_shuffled(value: Any, copy: Any) -> bool:
    """A validator such as `list(set(tags))` gives its items no fixed order."""
    return type(value) is type(copy) is list and is_flat(value + copy) and Counter(value) == Counter(copy)


def _is_like_set(value: Any, copy: Any, field: tuple[type, str]) -> bool:
    """The items of two sets cannot be paired, so those without an equal one are judged by their types."""
    if copy is None or len(value) != len(copy):
        return False
    lost, gained = set(map(type, value - copy)), set(map(type, copy - value))
    return not (lost & gained & SCALARS or (lost - gained) & _alternatives_in(*field))


@functools.lru_cache(maxsize=256)
def _alternatives_in(kind: Any, name: str) -> frozenset[Any]:
    """The classes between which a union in the field's annotation chooses. Their JSON may be the same."""
    try:
        annotation = kind.model_fields[name].annotation if is_model(kind) else member_type(kind, name)
    except Exception:
        return frozenset()
    unions = (typing.get_args(one) for one in map(unwrapped, types_in(annotation, False)) if is_union(one))
    choices = ([unwrapped(one) for one in union if one is not type(None)] for union in unions)
    return frozenset(typing.get_origin(one) or one for each in choices if len(each) > 1 for one in each)


def _paired_items(value: Any, copy: Any) -> list[tuple[Any, Any, Any]] | None:
    """The keys and items of a container, each with its copy. None if they cannot be paired."""
    if isinstance(value, abc.Mapping) and isinstance(copy, abc.Mapping) and len(value) == len(copy):
        if value.keys() == copy.keys():
            return [(key, one, copy[key]) for key, one in value.items()]
        return [
            (item[0], *pair)
            for item, its in zip(value.items(), copy.items(), strict=True)
            for pair in zip(item, its, strict=True)
        ]
    is_ordered = all(isinstance(one, COLLECTIONS) and not isinstance(one, abc.Set) for one in (value, copy))
    return list(zip(range(len(value)), value, copy, strict=True)) if is_ordered and len(value) == len(copy) else None


def _compared_members(value: Any) -> dict[str, Any]:
    is_dataclass = dataclasses.is_dataclass(value)
    ignored = {one.name for one in dataclasses.fields(value) if not one.compare} if is_dataclass else ()
    return {name: one for name, one in members_in(value) if name not in ignored}


def _has_same_class(value: Any, copy: Any) -> bool:
    """The type arguments of a generic model do not count."""
    first, second = (
        getattr(type(one), "__pydantic_generic_metadata__", {}).get("origin") or type(one) for one in (value, copy)
    )
    return first is second


def _is_equal(value: Any, copy: Any) -> bool:
    if copy is _MISSING:
        return value is copy
    try:
        # In an hour that a zone repeats or skips, `==` denies that a time equals the same instant in any other zone.
        if isinstance(value, datetime) and isinstance(copy, datetime):
            return not value - copy
        is_equal: Any = value is copy or value == copy
        # NumPy compares the items, and NaN differs from itself.
        return bool(is_equal.all() if hasattr(is_equal, "all") else is_equal or (value != value and copy != copy))
    except Exception:
        return False


def _is_same(value: Any, copy: Any, parents: tuple[int, ...] = ()) -> bool:
    """Compares what is not in the JSON, which may refer to its owner."""
    if _is_equal(value, copy) or id(value) in parents:
        return True
    parents = (*parents, id(value))
    if is_object(type(value)):
        copies = _parts_of(copy)
        pairs = ((one, copies.get(name, _MISSING)) for name, one in _parts_of(value).items())
        return _has_same_class(value, copy) and all(_is_same(*pair, parents) for pair in pairs)
    items = _paired_items(value, copy)
    return items is not None and all(_is_same(one, its, parents) for _, one, its in items)
