"""The values of NumPy, LangChain and SQLAlchemy arrive equal, or are refused with their path."""

import importlib
from importlib.util import find_spec
from typing import Any

import pydantic
import pytest
from javascript import in_javascript

from phoenix_mesh import MeshError
from phoenix_mesh._data import from_plain, to_plain
from phoenix_mesh._stored import decode, encode


def stored(value: Any) -> Any:
    return decode(in_javascript("storeValue(value)", {"value": encode(value)})["value"])


if find_spec("numpy"):

    def test_numpy() -> None:
        np = importlib.import_module("numpy")
        scalars = [np.float64(1), np.float32(0.1), np.int64(2**62), np.bool_(True), np.str_("é"), np.str_("")]
        arrays = [np.arange(6).reshape(2, 3).T, np.zeros((0, 2)), np.array(1.5), np.array([None, (1,)], object)]
        values = [*scalars, *arrays, np.datetime64("2030-01-02T03:04:05.123456789"), np.array(["a", "bc"])]
        copies = stored(values)
        assert [(type(one), one.dtype, repr(one)) for one in copies] == [
            (type(one), one.dtype, repr(one)) for one in values
        ]
        assert copies[len(scalars)].flags.writeable
        plain = to_plain({np.int64(1): [np.float32(0.5), np.bool_(True), np.str_("a"), np.eye(2, dtype=int)]})
        assert repr(plain) == "{'1': [0.5, True, 'a', [[1, 0], [0, 1]]]}"
        for convert, value in [
            *(
                (to_plain, one)
                for one in (np.int64(2**62), np.array([np.nan]), np.datetime64(1, "ns"), np.longdouble(1))
            ),
            *((convert, np.ma.array([1], mask=[True])) for convert in (to_plain, encode)),
        ]:
            with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .*value\.a"):
                convert({"a": value})


if find_spec("langchain_core"):

    def test_langchain() -> None:
        messages = importlib.import_module("langchain_core.messages")
        reply = messages.AIMessage("tea", tool_calls=[{"id": "1", "name": "add", "args": {"2": 1.0, "1": 2}}])
        values = [reply, reply.text, messages.ToolMessage("3", tool_call_id="1"), messages.AIMessageChunk("t")]
        assert [(one, type(one)) for one in stored(values)] == [(one, type(one)) for one in values]
        assert from_plain(to_plain(reply, "data"), messages.AIMessage) == reply
        chat = pydantic.create_model("Chat", last=(messages.BaseMessage, ...))
        assert to_plain(chat(last=messages.AIMessage("tea")), "data")["last"]["content"] == "tea"
        with pytest.raises(MeshError, match=r"data\.last\.tool_calls would be lost"):
            to_plain(chat(last=reply), "data")


if find_spec("sqlalchemy"):

    def test_sqlalchemy() -> None:
        orm: Any = importlib.import_module("sqlalchemy.orm")

        class Base(orm.MappedAsDataclass, orm.DeclarativeBase):  # type: ignore[misc]
            pass

        class Row(Base):
            __tablename__ = "rows"
            id: orm.Mapped[int] = orm.mapped_column(primary_key=True)

        assert to_plain(Row(7)) == {"id": 7}
        with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: .*value\[0\] is a .*Row, whose copy would not have"):
            encode([Row(7)])
