"""Generated values of generated classes arrive equal under their annotation, or are refused with their path."""

import collections
import dataclasses
import enum
import json
import os
import random
import sys
import uuid
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from pathlib import PurePosixPath
from typing import Any
from zoneinfo import ZoneInfo

import pydantic
import pytest
from javascript import in_javascript

from phoenix_mesh import MeshError
from phoenix_mesh._data import from_plain, to_plain
from phoenix_mesh._stored import decode, encode

SEEDS = range(int(os.environ.get("VALUE_SEEDS", "200")))

# An annotation, and a function that makes a value of it.
Shape = tuple[Any, Callable[[], Any]]


class Size(enum.Enum):
    SMALL = "s"
    LARGE = "l"


BERLIN = ZoneInfo("Europe/Berlin")
# Each type has values that must be accepted, and values that may be refused.
KEYS: dict[Any, tuple[list[Any], list[Any]]] = {
    str: (["", "a", "é😀\0", "2", "1", "true", "null", "__proto__", "$py", "$date", "toJSON"], ["\ud800"]),
    int: ([0, 2, 1, -1, 2**53 - 1], [2**53, -(10**30)]),
    bool: ([True, False], []),
    float: ([0.1, 1.0, -0.0, 1e300, 5e-324, 2.0**60], [float("inf")]),
    Size: (list(Size), []),
    uuid.UUID: ([uuid.UUID(int=5), uuid.UUID(int=6)], []),
    date: ([date(2030, 1, 2), date.min], []),
}
LEAVES: dict[Any, tuple[list[Any], list[Any]]] = {
    **KEYS,
    Decimal: ([Decimal("1.10"), Decimal("1e-30"), Decimal(10**30)], []),
    PurePosixPath: ([PurePosixPath("a/b")], [PurePosixPath("\udcff")]),
    time: ([time(1, 2, 3, 4), time(1, tzinfo=timezone.utc)], []),
    timedelta: ([timedelta(0), timedelta(-1, 2, 3), timedelta(20_000, 0, 1)], [timedelta(900_000, 0, 1)]),
    datetime: ([datetime.max, datetime(2030, 7, 1, tzinfo=BERLIN), datetime(2030, 1, 2, tzinfo=timezone.utc)], []),
}


class Generator:
    def __init__(self, seed: int, has_pydantic: bool, is_input: bool) -> None:
        self.random = random.Random(seed)
        self.may_be_refused = self.has_union = False
        self._has_pydantic, self._is_input = has_pydantic, is_input
        self._prefix, self._classes = f"Made{seed}_{has_pydantic:d}{is_input:d}", 0

    def shape(self, depth: int) -> Shape:
        if depth == 0:
            return self._leaf(LEAVES)
        choices = [self._sequence, self._tuple, self._set, self._mapping, self._optional, self.record, self.record]
        return self.random.choice(choices)(depth - 1) if self.random.random() < 0.9 else self._leaf(LEAVES)

    def _leaf(self, leaves: dict[Any, tuple[list[Any], list[Any]]]) -> Shape:
        kind, (usual, odd) = self.random.choice(list(leaves.items()))
        return kind, lambda: self.random.choice(odd if odd and self._risks(0.03) else usual)

    def _risks(self, chance: float) -> bool:
        is_taken = self.random.random() < chance
        self.may_be_refused |= is_taken
        return is_taken

    def _some(self, make: Callable[[], Any]) -> list[Any]:
        return [make() for _ in range(self.random.randrange(4))]

    def _sequence(self, depth: int) -> Shape:
        inner, make = self.shape(depth)
        kind: Any = self.random.choice([list, tuple, collections.deque])
        return kind[(inner, ...) if kind is tuple else inner], lambda: kind(self._some(make))

    def _tuple(self, depth: int) -> Shape:
        (first, make), (second, make_second) = self.shape(depth), self.shape(depth)
        return tuple[first, second], lambda: (make(), make_second())  # type: ignore[valid-type]

    def _set(self, depth: int) -> Shape:
        inner, make = self._leaf(LEAVES)
        kind: Any = self.random.choice([set, frozenset])
        return kind[inner], lambda: kind(self._some(make))

    def _mapping(self, depth: int) -> Shape:
        (keys, make_key), (values, make) = self._leaf(KEYS), self.shape(depth)
        kind: Any = collections.OrderedDict if self._risks(0.2) else dict
        return kind[keys, values], lambda: kind(self._some(lambda: (make_key(), make())))

    def _optional(self, depth: int) -> Shape:
        inner, make = self.shape(depth)
        return inner | None, lambda: make() if self.random.random() < 0.7 else None

    def _field(self, depth: int) -> Shape:
        """The sender knows the annotations of fields, and so can refuse an input whose union is ambiguous."""
        if not (self._is_input and self._risks(0.1)):
            return self.shape(depth)
        (first, make), (second, make_second) = (self.random.choice([self.record, self.shape])(0) for _ in range(2))
        self.has_union = True
        return first | second, lambda: self.random.choice([make, make_second])()

    def record(self, depth: int) -> Shape:
        fields = {name: self._field(depth) for name in self.random.sample("abc", self.random.randint(1, 3))}
        hidden, make_hidden = self.shape(0)
        default = make_hidden()
        self._classes += 1
        name = f"{self._prefix}_{self._classes}"
        is_model = self._has_pydantic and self.random.random() < 0.6
        kind: Any
        if is_model:
            alias = self.random.choice(["alias", "serialization_alias", "title"])
            members: Any = {key: pydantic.Field(**{alias: key.upper()}) for key in fields}  # type: ignore[call-overload]
            members |= {"__annotations__": {key: one for key, (one, _) in fields.items()}, "__module__": __name__}
            kind = type(name, (pydantic.BaseModel,), members | {"_hidden": pydantic.PrivateAttr(default)})
        else:
            late = ("late", hidden, dataclasses.field(init=False, default_factory=lambda: default))
            declared: Any = [*((key, one) for key, (one, _) in fields.items()), late]
            kind = dataclasses.make_dataclass(name, declared, frozen=self.random.random() < 0.5)
            kind.__module__ = __name__
        globals()[name] = kind

        def make() -> Any:
            values = {key: make_one() for key, (_, make_one) in fields.items()}
            value = kind.model_construct(**values) if is_model else kind(**values)
            if is_model and self._risks(0.1):
                value._hidden = make_hidden()
            elif not is_model and (not self._is_input or self._risks(0.1)):
                object.__setattr__(value, "late", make_hidden())
            return value

        return kind, make


@pytest.mark.parametrize("path", ["data", "result"])
@pytest.mark.parametrize("has_pydantic", [True, False])
def test_data_and_results(path: str, has_pydantic: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    if not has_pydantic:
        monkeypatch.delitem(sys.modules, "pydantic")
    sent, plain = {}, {}
    for seed in SEEDS:
        generator = Generator(seed, has_pydantic, path == "data")
        annotation, make = generator.shape(3)
        value = make()
        try:
            plain[str(seed)], sent[str(seed)] = to_plain(value, path), (annotation, value, generator)
        except MeshError as error:
            assert generator.may_be_refused, (seed, value, error)
            assert error.code == "ERR_UNREPRESENTABLE" and f" {path}" in error.message
    assert len(sent) > len(SEEDS) * 0.7
    for name, data in in_javascript("storeValue(value)", plain).items():
        annotation, value, generator = sent[name]
        try:
            assert from_plain(data, annotation, path) == value, (name, annotation, json.dumps(data))
        except MeshError as error:
            # The receiver cannot tell which of two classes has written its keys under other names.
            assert generator.has_union and error.message.startswith(path) and "Field required" in error.message, name


def test_values_of_steps() -> None:
    values = {str(seed): Generator(seed, True, True).shape(3)[1]() for seed in SEEDS}
    stored = in_javascript("storeValue(value)", {name: encode(one) for name, one in values.items()})
    for name, value in values.items():
        copy = decode(stored[name])
        assert (copy, type(copy)) == (value, type(value)), name
