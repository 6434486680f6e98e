"""A program's own types travel through the codecs that it registers."""

import dataclasses
import sys
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

import pytest
from workers import Pool

from phoenix_mesh import Job, Mesh, MeshError, _codecs, register_codec
from phoenix_mesh._data import from_plain, to_plain
from phoenix_mesh._handlers import Handler
from phoenix_mesh._stored import decode, encode


class Money:
    def __init__(self, amount: Decimal) -> None:
        self.amount = amount

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Money) and self.amount == other.amount


class Debt(Money):
    pass


@dataclasses.dataclass
class Seat:
    row: int


@dataclasses.dataclass
class Bill:
    items: list[Money]
    seat: Seat | None = None


BILL = Bill([Money(Decimal("1.10"))], Seat(7))


@pytest.fixture(autouse=True)
def codecs() -> Iterator[None]:
    register_codec(Money, lambda money: money.amount, lambda amount: Money(Decimal(amount)), name="money")
    register_codec(Seat, lambda seat: f"row {seat.row}", lambda text: Seat(int(text[4:])))
    yield
    _codecs.BY_CLASS.clear()
    _codecs.BY_NAME.clear()


def test_data_steps_undos_and_results_use_the_codec(pool: Pool) -> None:
    seen: list[Any] = []

    def run(bill: Bill, job: Job) -> Bill:
        seen.append(job.step("pay", lambda: bill, undo=lambda paid: seen.append(("undone", paid))))
        notification = job.wait_for("go")
        if notification and notification.data:
            job.term()
        return bill

    pool.start(run)
    with Mesh(url=str(pool.http.base_url)) as mesh:
        kept, undone = (mesh.submit(pool.agent, BILL, type="run") for _ in range(2))
        for handle in (kept, undone):
            pool.parked(handle.id)
            handle.notify("go", handle is undone)
        assert (kept.result(Bill), kept.result()) == (BILL, {"items": ["1.10"], "seat": "row 7"})
    assert pool.finished(undone.id)["state"] == "failed"
    assert [one for one in seen if one != BILL] == [("undone", BILL)]
    assert Handler(run).describe()["input"]["properties"]["seat"]["anyOf"] == [{}, {"type": "null"}]


@pytest.mark.parametrize("has_pydantic", [True, False])
def test_data_that_the_codec_refuses_is_invalid(has_pydantic: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    __import__("pydantic")
    if not has_pydantic:
        monkeypatch.delitem(sys.modules, "pydantic")
    assert from_plain({"a": "row 1"}, dict[str, Seat]) == {"a": Seat(1)}
    with pytest.raises(MeshError, match=r"ERR_VALIDATION: data.items\[0\] must be a valid Money"):
        from_plain({"items": ["x"]}, Bill)


@pytest.mark.parametrize("convert", [encode, to_plain])
def test_a_value_that_the_codec_would_change_is_refused_with_its_path(convert: Any) -> None:
    with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .*value\[0\] is a Debt, which the codec 'money'"):
        convert([Debt(Decimal(1))])
    with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .*value.a was refused by the codec .*AttributeError"):
        convert({"a": object.__new__(Money)})


def test_a_stored_value_needs_its_codec_and_an_older_one_does_not() -> None:
    assert decode({"$py": "dataclass", "class": f"{__name__}:Seat", "value": {"row": 7}}) == Seat(7)
    with pytest.raises(MeshError, match="ERR_MALFORMED: A stored value needs the codec 'cash'"):
        decode(encode(Money(Decimal(1))) | {"name": "cash"})


@pytest.mark.parametrize(
    ("kind", "function", "name"),
    [(str, str, None), (list[int], str, None), (Debt, None, None), (Debt, str, ""), (Debt, str, "money")],
)
def test_a_wrong_registration_is_refused(kind: Any, function: Any, name: Any) -> None:
    with pytest.raises(MeshError, match="ERR_CONFIG"):
        register_codec(kind, function, function, name=name)
