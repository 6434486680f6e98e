"""The unset fields of a model arrive unset, or their use is logged."""

import base64
import copy
import json
import pickle
import uuid
import zlib
from collections.abc import Callable
from typing import Annotated, Any

import pydantic
import pytest
from cluster import Proxy
from workers import Pool

from phoenix_mesh import Job, Mesh, _fields_set
from phoenix_mesh._data import from_plain, to_plain
from phoenix_mesh._stored import decode, encode


class Address(pydantic.BaseModel, frozen=True):
    city: str = ""
    zip_code: str | None = pydantic.Field(default=None, serialization_alias="zip")


class Patch(pydantic.BaseModel):
    name: str | None = None
    note: str | None = None
    homes: dict[int, Address] = {}
    token: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4)


PATCH = Patch(note=None, homes={2: Address(city="Oslo"), 1: Address(zip_code=None)})
GIVEN = {"note": None, "homes": {"2": {"city": "Oslo"}, "1": {"zip_code": None}}}


@pytest.fixture(autouse=True)
def _forget_warnings() -> None:
    _fields_set._warn.cache_clear()


def arrived(value: Any, annotation: Any, has_extension: bool) -> Any:
    plain = to_plain(value, "data")
    unset = _fields_set.describe(value, plain) if has_extension else None
    return from_plain(json.loads(json.dumps(plain)), annotation, unset=unset)


def test_a_submission_keeps_them_unset(pool: Pool, proxy: Proxy, caplog: pytest.LogCaptureFixture) -> None:
    def run(data: dict[str, list[Patch]], job: Job) -> Any:
        assert data == {"a": [PATCH]}
        return data["a"][0].model_dump(mode="json", exclude_unset=True)

    pool.start(run, **{"*": lambda data, job: [data, job.type, job.event["source"].partition("?")[2], job.id]})
    with Mesh(proxy.url) as mesh:
        assert mesh.submit(pool.agent, {"a": [PATCH]}, type="run", id="é 1").result(timeout=60) == GIVEN
        assert mesh.submit(pool.agent, to_plain({"a": [PATCH]}), type="run", id="é 1").result(timeout=60) == GIVEN
        first, second = (mesh.submit(pool.agent, one) for one in (PATCH, to_plain(PATCH)))
        assert first.result(timeout=60) == [*second.result(timeout=60)[:3], first.id]
    assert "partial update" not in caplog.text


def test_a_child_and_a_notification_log_them(pool: Pool, proxy: Proxy, caplog: pytest.LogCaptureFixture) -> None:
    def apply(data: Address, job: Job) -> None:
        data.model_dump(exclude_unset=True)

    def run(_: None, job: Job) -> None:
        job.wait_for("go")
        job.child("apply", pool.agent, Address(city="Oslo"), type="apply")

    pool.start(run, apply=apply)
    with Mesh(proxy.url) as mesh:
        handle = mesh.submit(pool.agent, None, type="run")
        handle.notify("go", Patch(name="a"))
        handle.result(timeout=60)
    assert "A notification has the defaults of the unset fields of a Patch" in caplog.text
    assert "which fields of a received Address are set" in caplog.text


@pytest.mark.parametrize(
    "use",
    [
        lambda one: one.model_dump(exclude_unset=True),
        lambda one: one.model_copy(deep=True).model_dump_json(exclude_unset=True),
        lambda one: "zip_code" in one.model_fields_set,
        lambda one: list(one.model_fields_set),
        lambda one: decode(json.loads(json.dumps(encode(one)))).model_dump(exclude_unset=True),
        lambda one: arrived(one, Address, True).model_dump(exclude_unset=True),
    ],
)
def test_only_their_use_is_logged(use: Callable[[Any], object], caplog: pytest.LogCaptureFixture) -> None:
    address = arrived([Address(city="Oslo")], list[Address], False)[0]
    assert address == copy.deepcopy(address) == pickle.loads(pickle.dumps(address)) == decode(encode(address))
    assert to_plain(address, "result") == address.model_dump(by_alias=True)
    assert "city" in address.model_fields_set and not caplog.messages
    use(address)
    use(address)
    assert ["received Address" in one for one in caplog.messages] == [True]
    assert set(map(type, address.model_fields_set)) == {str}


def test_fields_that_are_certainly_set_are_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    class Note(pydantic.BaseModel):
        text: str | None = None

    assigned = arrived(Note(), Note, False)
    updated = assigned.model_copy(update={"text": None})
    assigned.text = None
    partial, whole = from_plain({"note": None}, Patch), arrived(Note(text="a"), Note, False)
    dumps = [one.model_dump(exclude_unset=True) for one in (assigned, updated, partial, whole)]
    assert (dumps, caplog.messages) == ([{"text": None}, {"text": None}, {"note": None}, {"text": "a"}], [])


def test_a_shared_default_is_not_changed() -> None:
    class Letter(pydantic.BaseModel):
        to: Address = Address(city="", zip_code=None)

    assert type(from_plain({}, Letter).to.model_fields_set) is set


class Elsewhere(Address, frozen=True):
    city: str = "Rome"


@pytest.mark.parametrize(
    ("value", "annotation"),
    [
        ({Address(city="a"), Address(zip_code="1")}, set[Address]),
        (
            [Address(city="a"), Address(zip_code="1")],
            Annotated[list[Address], pydantic.AfterValidator(lambda x: x[::-1])],
        ),
        ([Address(zip_code="1")], list[Elsewhere]),
    ],
    ids=["set", "reordered", "other default"],
)
def test_a_field_stays_set_where_the_list_may_not_apply(
    value: Any, annotation: Any, caplog: pytest.LogCaptureFixture
) -> None:
    assert all(len(one.model_dump(exclude_unset=True)) == 2 for one in arrived(value, annotation, True))
    assert len(caplog.messages) == 1


@pytest.mark.parametrize("listed", [5, "", "é", "AAAA", b"{", b"5", b"[5]", b"[[[]]]", b'[["zip"],[]]'])
def test_an_extension_that_does_not_fit_is_ignored(listed: Any) -> None:
    unset = base64.b64encode(zlib.compress(listed)).decode() if isinstance(listed, bytes) else listed
    assert len(from_plain({"city": "", "zip": None}, Address, unset=unset).model_fields_set) == 2


def test_the_extension_has_a_limit() -> None:
    many = [Address(city="a") for _ in range(5000)]
    assert arrived(many, list[Address], True)[-1].model_fields_set == {"city"}
    wide = pydantic.create_model("Wide", **dict.fromkeys([f"a{uuid.uuid4().hex}" for _ in range(200)], (int, 0)))()  # type: ignore[call-overload]
    assert _fields_set.describe(wide, to_plain(wide)) is None
