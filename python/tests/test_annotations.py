"""Quoted and lazy annotations may name what is defined later, or only for type checkers."""

import importlib
import sys
import types
from importlib.util import find_spec

import pytest

from phoenix_mesh import MeshError
from phoenix_mesh._data import from_plain, to_plain
from phoenix_mesh._stored import decode, encode


@pytest.fixture(params=[*(["with Pydantic"] if find_spec("pydantic") else []), "without Pydantic"])
def either_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "with Pydantic":
        importlib.import_module("pydantic")
    else:
        monkeypatch.delitem(sys.modules, "pydantic", raising=False)


_LATE_NAMES = """
import dataclasses, typing
from phoenix_mesh._handlers import Handler
def run(data: list[Late], job: Unknown) -> Unknown: ...
def unreadable(data: Unknown, job): ...
handlers = Handler(run), Handler(unreadable)
@dataclasses.dataclass
class Late:
    later: Later
    client: Unknown | None = None
class Later(typing.TypedDict):
    numbers: tuple[int, ...]
"""


@pytest.mark.usefixtures("either_way")
@pytest.mark.parametrize("head", ["from __future__ import annotations", *[""] * (sys.version_info >= (3, 14))])
def test_annotations_may_have_late_and_undefined_names(head: str, monkeypatch: pytest.MonkeyPatch) -> None:
    module = types.ModuleType("late")
    monkeypatch.setitem(sys.modules, "late", module)
    exec(head + _LATE_NAMES, vars(module))
    run, unreadable = module.handlers
    assert run.data_of({"data": [{"later": {"numbers": [1]}}]}) == [module.Late({"numbers": (1,)})]
    late = module.Late({"numbers": (1,)})
    assert (decode(encode(late)), to_plain(late)) == (late, {"later": {"numbers": [1]}, "client": None})
    assert run.data_of({"data": to_plain([late])}) == [late]
    with pytest.raises(MeshError, match=r"ERR_CONFIG: .* of Late.client: name 'Unknown' is not defined"):
        from_plain({"later": {"numbers": []}, "client": 1}, module.Late)
    assert list(run.describe()) == ["input"]
    assert run.describe()["input"]["$defs"]["Late"]["required"] == ["later"]
    with pytest.raises(MeshError, match=r"ERR_CONFIG: .* the data of unreadable: name 'Unknown' is not defined"):
        unreadable.data_of({"data": 1})
