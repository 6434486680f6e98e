"""The data that other languages read, with and without Pydantic."""

import dataclasses
import enum
import sys
import uuid
from collections.abc import Sequence
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, Optional, TypedDict

import pydantic
import pytest

from phoenix_mesh import MeshError
from phoenix_mesh._data import from_plain, to_plain


class Size(enum.Enum):
    SMALL = "s"


class Pair(NamedTuple):
    day: date
    amount: int = 0


class Options(TypedDict, total=False):
    size: Size


@dataclasses.dataclass
class Order:
    id: uuid.UUID
    price: Decimal
    parts: list["Order"] = dataclasses.field(default_factory=list)


class Event(pydantic.BaseModel, strict=True):
    at: datetime = pydantic.Field(alias="startsAt")
    tags: set[str] = set()
    score: Any = None


ID = "00000000-0000-0000-0000-000000000005"
NOON = datetime(2030, 1, 2, 12, 0, 0, 500_000, timezone.utc)


@pytest.fixture(params=["with Pydantic", "without Pydantic"])
def either_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "without Pydantic":
        monkeypatch.delitem(sys.modules, "pydantic")


@pytest.mark.usefixtures("either_way")
@pytest.mark.parametrize(
    ("annotation", "value", "plain"),
    [
        (Any, {"$py": "tuple", "value": []}, {"$py": "tuple", "value": []}),
        (float, 1.0, 1),
        (datetime, NOON, "2030-01-02T12:00:00.500000+00:00"),
        (timedelta, timedelta(seconds=1.5), 1.5),
        (Optional[Size], Size.SMALL, "s"),  # noqa: UP045
        (Size | None, None, None),
        (Literal["a", 1], 1, 1),
        (Annotated[set[int], "note"], {8, 1}, [1, 8]),
        (tuple[int, Size], (1, Size.SMALL), [1, "s"]),
        (tuple[int, ...], (1, 2), [1, 2]),
        (Sequence[Pair], [Pair(date(2030, 1, 2))], [["2030-01-02", 0]]),
        (dict[int, Options], {1: {"size": Size.SMALL}}, {"1": {"size": "s"}}),
        (
            Order,
            Order(uuid.UUID(ID), Decimal("1.10"), [Order(uuid.UUID(ID), Decimal(2))]),
            {"id": ID, "price": "1.10", "parts": [{"id": ID, "price": "2", "parts": []}]},
        ),
    ],
)
def test_a_value_becomes_json_and_its_annotation_builds_it_again(annotation: Any, value: Any, plain: Any) -> None:
    assert to_plain(value) == plain
    built = from_plain(plain, annotation)
    assert (built, type(built)) == (value, type(value))


@pytest.mark.usefixtures("either_way")
def test_the_data_of_javascript_is_read() -> None:
    assert from_plain("2030-01-02T12:00:00.5Z", datetime) == NOON
    assert from_plain({"id": ID, "price": 0.1, "unknown": 1}, Order) == Order(uuid.UUID(ID), Decimal("0.1"))
    assert from_plain(b"\xff", bytes) == b"\xff"


@pytest.mark.usefixtures("either_way")
@pytest.mark.parametrize(
    ("annotation", "data", "path"),
    [
        (Order, {"id": ID, "price": "1", "parts": [{"id": "x", "price": "1"}]}, r"data.parts\[0\].id"),
        (Order, {"id": ID}, "data.price"),
        (Order, None, "data"),
        (list[int], [1, 1.5], r"data\[1\]"),
        (tuple[int, int], [1], "data"),
        (dict[str, Size | None], {"a": "large"}, "data.a"),
        (Literal["a"], "b", "data"),
        (str, 1, "data"),
    ],
)
def test_invalid_data_is_refused_with_its_path(annotation: Any, data: Any, path: str) -> None:
    with pytest.raises(MeshError, match=f"ERR_VALIDATION: {path}"):
        from_plain(data, annotation)


def test_a_model_uses_its_aliases_and_has_the_same_json_in_every_process() -> None:
    event = Event(startsAt=NOON, tags=set("abcdefgh"))
    assert to_plain([event]) == [{"startsAt": "2030-01-02T12:00:00.500000Z", "tags": list("abcdefgh"), "score": None}]
    assert from_plain(to_plain([event]), list[Event]) == [event]


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        ({"a": [float("nan")]}, r"value.a\[0\] is nan"),
        (Event(startsAt=NOON, score=float("inf")), "value.score is inf"),
        (Event(startsAt=NOON, score=object()), "value is a Event that Pydantic cannot"),
        ({"a b": 2**53}, r"value\['a b'\] is an integer that JavaScript would round"),
        ({1: 1, "1": 2}, "value has two keys"),
        ({(1, 2): 1}, "value has the key"),
        ([b""], r"value\[0\] is bytes"),
        (["\ud800"], "lone surrogate"),
        (object(), "value is of the type object"),
    ],
)
def test_a_value_that_json_would_change_is_refused_with_its_path(value: object, problem: str) -> None:
    with pytest.raises(MeshError, match=f"ERR_UNREPRESENTABLE: .*{problem}"):
        to_plain(value)
