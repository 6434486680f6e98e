"""The values of steps keep their content and their types."""

import collections
import dataclasses
import enum
import io
import ipaddress
import json
import os
import subprocess
import sys
import threading
import types
import uuid
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from pathlib import Path, PureWindowsPath
from typing import Any, Generic, Literal, NamedTuple, Optional, TypeVar
from zoneinfo import ZoneInfo

import pydantic
import pytest
from javascript import in_javascript

from phoenix_mesh import MeshError, _attributes
from phoenix_mesh._stored import decode, encode

T = TypeVar("T")


class Color(enum.Enum):
    RED = "r"
    OPAQUE = object()


class Access(enum.IntFlag):
    READ = 1
    WRITE = 2


class Point(NamedTuple):
    x: float
    y: float = 0


@dataclasses.dataclass(frozen=True, slots=True)
class Frozen:
    at: Point


@dataclasses.dataclass
class Doubling:
    number: int

    def __post_init__(self) -> None:
        self.number *= 2
        self.half = self.number // 2


class Person(pydantic.BaseModel, extra="allow"):
    name: str = pydantic.Field(alias="fullName")
    links: list[pydantic.AnyUrl] = []
    born: datetime | None = None
    _note: str = "none"

    @pydantic.field_validator("name")
    @classmethod
    def shout(cls, name: str) -> str:
        return f"{name}!"


class Box(pydantic.BaseModel, Generic[T], frozen=True):
    item: T


class Numbers(pydantic.RootModel[list[float]]):
    pass


@pydantic.dataclasses.dataclass
class Link:
    url: pydantic.HttpUrl


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class Text(str):
    source: object

    def __new__(cls, text: str, source: object) -> "Text":
        made = super().__new__(cls, f"{text}!")
        made.source = source
        return made

    def __str__(self) -> str:
        return "hidden"


class Attributes(dict[str, Any]):
    def __init__(self, **items: Any) -> None:
        super().__init__(items)
        self.__dict__ = self


class Items(dict[str, Any]):
    __getattr__ = dict.__getitem__


class Page(list[int]):
    __slots__ = ("cursor",)
    cursor: tuple[int]


class Labelled(Point):
    label: str


class Session(pydantic.BaseModel):
    _held: object = None

    @classmethod
    def of(cls, held: object) -> "Session":
        made = cls()
        made._held = held
        return made


@dataclasses.dataclass
class Guarded:
    number: int

    def __post_init__(self) -> None:
        self.lock = threading.Lock()


def _read_guarded(guarded: Any) -> Any:
    with guarded.lock:
        return guarded.raw


Guarded.number = property(_read_guarded, lambda self, number: vars(self).update(raw=number))  # type: ignore[assignment]

PLAIN = [1, 1.0, "a", b"a", bytearray(b"a"), Decimal("1.10"), uuid.UUID(int=5), [1], (1,), {1}, frozenset({1}), {1: 2}]
PLAIN += [collections.OrderedDict(b=1, a=2), collections.Counter("aab"), collections.defaultdict(list, a=[1])]
PLAIN += [collections.deque([1], 2), date(2030, 1, 2), time(1, 2), timedelta(1, 2, 3)]
PLAIN += [datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))]
SUBCLASSES = {type(one): type(f"My{type(one).__name__}", (type(one),), {"__module__": __name__}) for one in PLAIN}


def as_subclass(value: Any) -> Any:
    kind = SUBCLASSES[type(value)]
    if isinstance(value, date | time | timedelta | collections.deque | collections.defaultdict):
        made = kind(*value.__reduce_ex__(4)[1])
        getattr(made, "extend", getattr(made, "update", id))(value)
        return made
    return kind(str(value) if isinstance(value, uuid.UUID) else value)


def person() -> Person:
    made = Person.model_validate({"fullName": "Ada", "links": ["https://example.com/a"], "7": (1.0,)})
    made._note = "private"
    return made


VALUES: dict[str, Any] = {
    "floats": [1.0, -0.0, 0.1, 1e300, 5e-324, float("inf"), float("nan"), 1j],
    "integers": [0, True, 2**53 - 1, 2**53, -(2**64), 10**700],
    "texts": ["", "é😀\0", "\ud800", "\ud83d\ude00", b"\xff", bytearray(b"a")],
    "keys": [{"b": 1, "2": 2, "1": 3}, {1: 1, (2, 3): 2, None: 3}, {"__proto__": {}}, {"\udc00": 1}],
    "tags": [{"$py": "int", "value": "1"}, {"$date": 1}, {"toJSON": 1, "constructor": 2}],
    "collections": [(), (1, [2]), {1}, frozenset({(1,)}), collections.deque([1], 3), collections.deque(maxlen=0)],
    "mappings": [collections.OrderedDict(a=1), collections.Counter("aab"), collections.defaultdict(list, a=[1])],
    "times": [date(2030, 1, 2), time(1, 2, 3, 4), timedelta(-1, 2, 3), timedelta.max, datetime(2030, 1, 2, 3)],
    "offsets": [datetime(2030, 1, 2, tzinfo=timezone.utc), time(1, tzinfo=timezone(timedelta(hours=5.5)))],
    "zones": [datetime(2030, 10, 27, 2, 30, fold=fold, tzinfo=ZoneInfo("Europe/Berlin")) for fold in (0, 1)],
    "standard": [uuid.UUID(int=5), Decimal("1.10"), Fraction(1, 3), ipaddress.ip_network("192.0.2.0/24")],
    "paths": [Path("a/b"), Path("\udcff"), PureWindowsPath("c:/a")],
    "enums": [Color.RED, Color.OPAQUE, Access.READ | Access.WRITE, Access(0), {Color.RED: 1}],
    "records": [Point(1.0), Frozen(Point(1)), Doubling(2), types.SimpleNamespace(a=(1,))],
    "models": [person(), Numbers([1.0]), Link(pydantic.HttpUrl("https://example.com"))],
    "subclasses": [*map(as_subclass, PLAIN), Text("a", None), Attributes(a=1), Items(a=1), {Text("a", 1): 1}],
    "generics": [
        Box[Person](item=person()),
        Box[list[int] | None](item=None),
        Box[Literal["a"]](item="a"),
        Box(item=1),
        Box[Optional[int]](item=1),  # noqa: UP045
    ],
}


def copy_of(value: T) -> T:
    copy: T = decode(json.loads(json.dumps(encode(value))))
    return copy


@pytest.fixture(scope="module")
def stored() -> dict[str, Any]:
    return in_javascript("storeValue(value)", {name: encode(value) for name, value in VALUES.items()})


@pytest.mark.parametrize("name", VALUES)
def test_a_value_survives_javascript_and_messagepack(name: str, stored: dict[str, Any]) -> None:
    values, copies = VALUES[name], decode(stored[name])
    assert repr(copies) == repr(values)
    assert list(map(type, copies)) == list(map(type, values))
    assert [copy == value for copy, value in zip(copies, values, strict=True)] == [one == one for one in values]


def test_ordinary_json_has_no_tags() -> None:
    value: dict[str, Any] = {"text": "é", "list": [1, 0.5, None, True, {"a1": {}}]}
    assert encode(value) == value


def test_instances_keep_their_state_without_running_their_code() -> None:
    copy = copy_of(copy_of(person()))
    assert (copy.name, copy._note, copy.model_fields_set) == ("Ada!", "private", {"name", "links", "7"})
    assert copy.model_dump_json(by_alias=True) == person().model_dump_json(by_alias=True)
    assert vars(copy_of(Doubling(2))) == {"number": 4, "half": 2}


def test_a_subclass_keeps_its_attributes_and_becomes_its_content_once_it_is_removed() -> None:
    page, point = Page([1]), Labelled(1)
    page.cursor, point.label = (2,), "a"
    text, attributes = copy_of(Text("a", Path("b"))), copy_of(Attributes(a=1))
    attributes["b"] = 2
    assert (text, text.source, vars(attributes)) == ("a!", Path("b"), {"a": 1, "b": 2})
    assert (copy_of(page), copy_of(page).cursor, copy_of(point), copy_of(point).label) == ([1], (2,), (1, 0), "a")
    for name in ("deployed:Removed", "threading:Thread", f"{__name__}:Page"):
        plain = decode(encode(text) | {"class": name})
        assert (plain, type(plain)) == ("a!", str)


class Client(pydantic.BaseModel):
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)
    _connection: object = None

    def connection(self) -> object:
        if self._connection is None:
            self._connection = io.StringIO()
        return self._connection


@dataclasses.dataclass
class Draft:
    listener = None


def test_a_live_object_outside_the_fields_is_not_mistaken_for_its_default() -> None:
    draft: Any = Draft()
    draft.listener = print
    copies = copy_of(copy_of((Session.of(threading.Lock()), Session.of({"a": 1, "b": print}), draft)))
    parts: list[Any] = [copies[0]._held, copies[1]._held, copies[2].listener]
    for part in parts:
        assert part is not None
        for use in (str, len, lambda one: one(), lambda one: one.get("a")):
            with pytest.raises(MeshError, match=r"ERR_UNREPRESENTABLE: (Session._held|Draft.listener) of a step's"):
                use(part)


def test_a_class_that_makes_its_live_objects_gets_new_ones(caplog: pytest.LogCaptureFixture) -> None:
    _attributes._warn_once.cache_clear()
    client: Any = Client()
    client._spare = client.connection()
    copy = copy_of(copy_of(client))
    assert (copy._lock.locked(), type(copy.connection())) == (False, io.StringIO)
    paths = {one.split()[4] for one in caplog.messages}
    assert (paths, len(caplog.messages)) == ({"value._lock", "value._connection", "value._spare"}, 3)


def test_a_class_in_a_function_is_that_of_the_running_call() -> None:
    def handler(depth: int) -> None:
        @dataclasses.dataclass
        class Local:
            depth: int

        if depth > 0:
            handler(depth - 1)
        assert copy_of(Local(depth)) == Local(depth)

    def factory() -> object:
        class Made(pydantic.BaseModel):
            number: int = 1

        return Made()

    handler(2)
    made = factory()
    assert copy_of(made) == made


def test_another_process_finds_classes_in_main_and_in_modules_that_it_has_not_imported(tmp_path: Path) -> None:
    (tmp_path / "lazy.py").write_text("import enum\nKind = enum.Enum('Kind', 'A')")
    program = """
import dataclasses, json, sys
from phoenix_mesh._stored import decode, encode
@dataclasses.dataclass
class Main:
    kind: object
if sys.argv[1:]:
    print(decode(json.loads(sys.argv[1])), "pydantic" in sys.modules)
else:
    import lazy
    print(json.dumps(encode(Main(lazy.Kind.A))))
"""

    def run(*args: str) -> str:
        env = {**os.environ, "PYTHONPATH": str(Path(__file__).parents[1])}
        return subprocess.check_output([sys.executable, "-c", program, *args], cwd=tmp_path, env=env, text=True)

    assert run(run()) == "Main(kind=<Kind.A: 1>) False\n"


@pytest.mark.parametrize(
    "head",
    ["class Plan(pydantic.BaseModel):", "@dataclasses.dataclass\nclass Plan:", "class Plan(typing.NamedTuple):"],
)
def test_a_deployment_may_change_or_remove_a_class(
    head: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def deploy(fields: str) -> Any:
        module = types.ModuleType("deployed")
        monkeypatch.setitem(sys.modules, "deployed", module)
        exec(f"import dataclasses, pydantic, typing\n{head} {fields}", vars(module))
        return module.Plan

    stored = encode(deploy("kept: int; removed: int")(kept=1, removed=2))
    plan = deploy("kept: int; added: str = 'new'")
    assert (decode(stored), caplog.messages) == (plan(kept=1), [])
    stored["class"] = "deployed:Removed"
    assert vars(copy_of(decode(stored))) == {"kept": 1, "removed": 2}
    assert ["deployed:Removed" in message for message in caplog.messages] == [True]


@pytest.mark.parametrize("form", ["model", "dataclass", "namedtuple", "enum"])
@pytest.mark.parametrize("name", ["builtins:print", "threading:Thread", "missing_module:Thing"])
def test_no_other_kind_of_class_is_rebuilt(form: str, name: str) -> None:
    assert decode({"$py": form, "class": name, "value": {"a": 1}}) == types.SimpleNamespace(a=1)


@pytest.mark.parametrize("data", [{"$py": "later", "value": 1}, {"$py": "date", "value": "x"}, {"$py": 1}])
def test_an_unknown_form_is_an_error(data: object) -> None:
    with pytest.raises(MeshError, match="ERR_MALFORMED"):
        decode(data)


def cycle() -> object:
    items: list[object] = []
    items.append({"self": items})
    return items


@pytest.mark.parametrize(
    ("make", "problem"),
    [
        (lambda: {"a": [io.StringIO()]}, r"value.a\[0\] is of the type _io.StringIO"),
        (lambda: Box[Any](item=threading.Lock()), "value.item is of the type"),
        (lambda: Login(password=pydantic.SecretStr("x")), "value.password is of the type pydantic.types.SecretStr"),
        (lambda: Text("a", threading.Lock()), "value.source is of the type _thread.lock"),
        (lambda: [os.stat(".")], r"value\[0\] is of the type os.stat_result"),
        (lambda: Session.of(pydantic.SecretStr("x")), "value._held is of the type pydantic.types.SecretStr"),
        (lambda: Guarded(1), "value is a test_stored.Guarded, whose copy would not have the same 'number'"),
        (lambda: Doubling, "value is of the type type"),
        (cycle, r"value\[0\].self contains itself"),
        (lambda: json.loads("[" * 130 + "]" * 130), "value is nested too deeply"),
    ],
)
def test_any_other_value_is_refused_with_its_path(make: Callable[[], object], problem: str) -> None:
    with pytest.raises(MeshError, match=f"ERR_UNREPRESENTABLE: .*{problem}"):
        encode(make())
