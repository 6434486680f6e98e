"""The data that other languages read, with and without Pydantic."""

import dataclasses
import enum
import functools
import json
import sys
import threading
import time
import uuid
from collections import OrderedDict, deque
from collections.abc import Callable, Sequence
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from typing import Annotated, Any, Literal, NamedTuple, Optional, TypedDict
from zoneinfo import ZoneInfo

import pydantic
import pytest
import typing_extensions
from cluster import Proxy
from workers import Pool

from phoenix_mesh import Job, Mesh, MeshError, _attributes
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


class Text(str):
    def __str__(self) -> str:
        return "hidden"


class Tags(list[str]):
    pass


class Holder(pydantic.BaseModel):
    held: Any = None


class Login(pydantic.BaseModel):
    password: pydantic.SecretStr


class Wrapped(Login):
    @pydantic.model_serializer(mode="wrap")
    def wrap(self, write: Any) -> Any:
        return [write(self)]


class Revealed(Login):
    @pydantic.field_serializer("password", when_used="json")
    def reveal(self, password: pydantic.SecretStr) -> str:
        return password.get_secret_value()


class Animal(pydantic.BaseModel):
    name: str


class Dog(Animal):
    tricks: list[str] = []


class Home(pydantic.BaseModel):
    pets: list[Animal] = []
    guest: pydantic.SerializeAsAny[Animal] | None = None
    thing: pydantic.BaseModel | None = None


class Shaped(pydantic.BaseModel):
    role: str = pydantic.Field(default="guest", exclude=True)
    trace: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4, exclude=True)
    price: Annotated[float, pydantic.PlainSerializer(lambda price: round(price))] = 0
    at: Annotated[datetime, pydantic.PlainSerializer(lambda at: at.timestamp())] | None = None


class Renamed(pydantic.BaseModel, extra="forbid"):
    written: int = pydantic.Field(0, serialization_alias="out")
    read: int = pydantic.Field(0, validation_alias=pydantic.AliasChoices(pydantic.AliasPath("in", "deep"), "other"))
    next: "list[Renamed] | Animal | None" = None


@pydantic.dataclasses.dataclass
class Aliased:
    user_id: int = pydantic.Field(0, alias="userId")


SECRET = pydantic.SecretStr("tea")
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
        (Text, Text("a"), "a"),
        (Tags, Tags(["a"]), ["a"]),
        (datetime, NOON, "2030-01-02T12:00:00.500000+00:00"),
        (timedelta, timedelta(seconds=1.5), 1.5),
        (Optional[Size], Size.SMALL, "s"),  # noqa: UP045
        (Size | None, None, None),
        (Literal["a", 1], 1, 1),
        (Annotated[set[int], "note"], {8, 1}, [1, 8]),
        (tuple[int, Size], (1, Size.SMALL), [1, "s"]),
        (tuple[int, ...], (1, 2), [1, 2]),
        (deque[int], deque([1]), [1]),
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
        (Holder(held={1: 1, "1": 2}), "value.held has two keys"),
        ([OrderedDict(a=1) | {"1": 2}], r"value\[0\] is an OrderedDict whose numeric keys would move"),
        (Holder(held=OrderedDict({2: 1, 1: 2})), "value.held is an OrderedDict"),
        (pydantic.RootModel[dict[str, int]].model_construct({"\ud800": 1}), "lone surrogate"),
        (Holder(held={float("nan")}), r"value.held\[0\] is nan"),
        (pydantic.RootModel[deque[float]](deque([float("nan")])), r"value\[0\] is nan"),
        (Holder(held=datetime(1880, 1, 1, tzinfo=ZoneInfo("Europe/Berlin"))), "value.held has an offset with seconds"),
        ({(1, 2): 1}, "value has the key"),
        ([b""], r"value\[0\] is bytes"),
        (["\ud800"], "lone surrogate"),
        ([timedelta.max], r"value\[0\] is a timedelta"),
        (json.loads("[" * 130 + "]" * 130), "value is nested too deeply"),
        ({"a": SECRET}, "value.a is a secret"),
        ([Login(password=SECRET)], r"value\[0\].password is a secret"),
        (Wrapped(password=SECRET), "value.password is a secret"),
        (Holder(held={"a": [Login(password=SECRET)]}), r"value.held.a\[0\].password is a secret"),
        (Holder(held=({pydantic.SecretBytes(b"tea")},)), r"value.held\[0\]\[0\] is a secret"),
        (pydantic.RootModel[list[pydantic.Secret[int]]].model_validate([1]), r"value\[0\] is a secret"),
        (pydantic.RootModel[dict[pydantic.SecretStr, int]]({SECRET: 1}), "is a secret"),
        (Home(pets=[Dog(name="a", tricks=["sit"])]), r"value.pets\[0\].tricks would be lost"),
        (Home(thing=Animal(name="a")), "value.thing.name would be lost"),
        (object(), "value is of the type object"),
    ],
)
def test_a_value_that_json_would_change_is_refused_with_its_path(value: object, problem: str) -> None:
    with pytest.raises(MeshError, match=f"ERR_UNREPRESENTABLE: .*{problem}"):
        to_plain(value)


def test_a_model_that_loses_nothing_is_sent() -> None:
    assert to_plain(Revealed(password=SECRET), "data") == {"password": "tea"}
    assert to_plain(Holder(held=["*" * 10, (NOON, timedelta(1))]), "data")["held"][0] == "*" * 10
    home = to_plain(Home(pets=[Dog(name="a")], guest=Dog(name="b", tricks=["sit"])), "data")
    assert home == {"pets": [{"name": "a"}], "guest": {"name": "b", "tricks": ["sit"]}, "thing": None}
    assert to_plain(Shaped(role="guest", price=2, at=NOON), "data") == {"price": 2, "at": NOON.timestamp()}


@pytest.mark.parametrize(
    ("value", "problem"),
    [(Shaped(role="admin"), "role is left out of the JSON"), (Shaped(price=0.4), "price is changed by a serializer")],
)
def test_a_class_may_shape_a_result_but_must_read_its_data(value: Shaped, problem: str) -> None:
    assert to_plain(value, "result") == {"price": 0, "at": None}
    with pytest.raises(MeshError, match=rf"ERR_UNREPRESENTABLE: .*data.held\[0\].{problem}"):
        to_plain(Holder(held=[value]), "data")


def test_a_class_reads_the_keys_that_it_writes() -> None:
    inner = Renamed.model_validate({"written": 1, "other": 2})
    value = {"a": Renamed.model_validate({"in": {"deep": 3}, "next": [inner]})}
    assert to_plain(inner, "data") == {"out": 1, "read": 2, "next": None}
    assert from_plain(to_plain(value, "data"), dict[str, Renamed]) == value
    assert from_plain(to_plain([Aliased(7)]), list[Aliased]) == [Aliased(7)]


class Session(pydantic.BaseModel):
    user: str = "ada"
    _token: Any = None
    _initial: str = ""
    _opened: uuid.UUID = pydantic.PrivateAttr(default_factory=uuid.uuid4)
    _lock: Any = pydantic.PrivateAttr(default_factory=threading.Lock)
    _row_cache: dict[int, int] = {}
    _length: int | None = None

    def model_post_init(self, _: Any) -> None:
        self._initial = self.user[0]

    @property
    def length(self) -> int:
        self._length = self._length or len(self.user)
        return self._length

    def holding(self, token: Any) -> "Session":
        self._token = token
        return self


def changed_paths(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [one.split()[4] for one in caplog.messages]


@pytest.fixture(autouse=True)
def _forget_warnings() -> None:
    _attributes._warn_once.cache_clear()


class Team(pydantic.BaseModel):
    name: str
    sessions: list[Session]

    def model_post_init(self, _: Any) -> None:
        for one in self.sessions:
            one._token = (self.name, self)


@dataclasses.dataclass
class Visit:
    session: Session


@pytest.mark.parametrize("path", ["data", "result", "part"])
@pytest.mark.parametrize("token", ["tea", 0, Size.SMALL, [NOON], {"tenant": "a", "lock": threading.Lock()}, SECRET])
def test_a_private_attribute_that_would_be_lost_is_refused(path: str, token: Any) -> None:
    session = Session().holding(token)
    places = {"": session, r"\[0\]": [session], ".session": Visit(session), ".held.a": Holder(held={"a": session})}
    for place, value in places.items():
        with pytest.raises(MeshError, match=f"ERR_UNREPRESENTABLE: .* {path}{place}._token is private"):
            to_plain(value, path)
    assert to_plain(session, "progress") == {"user": "ada"}


@pytest.mark.parametrize("path", ["data", "result"])
def test_a_private_attribute_that_the_receiver_may_make_itself_is_logged_once(
    path: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert to_plain(Team(name="a", sessions=[Session()]), path) == {"name": "a", "sessions": [{"user": "ada"}]}
    assert set(changed_paths(caplog)) == {f"{path}.sessions[…].{name}" for name in ("_token", "_opened", "_lock")}
    caplog.clear()
    used = Session()
    used._row_cache[1] = used.length
    for session in (Session(), used, used, Session().holding(threading.Lock()), Session().holding([print])):
        assert to_plain(session, path) == {"user": session.user}
    names = ("_opened", "_lock", "_row_cache", "_length", "_token")
    assert changed_paths(caplog) == [f"{path}.{name}" for name in names]
    used.user = "bob"
    with pytest.raises(MeshError, match=r"\._initial is private"):
        to_plain(used, path)


def test_a_private_list_that_a_method_has_filled_is_refused() -> None:
    class Chat(pydantic.BaseModel):
        _history: list[str] = pydantic.PrivateAttr(default_factory=list)

        def add(self, text: str) -> "Chat":
            self._history.append(text)
            return self

    with pytest.raises(MeshError, match=r"data\._history is private"):
        to_plain(Chat().add("a"), "data")


@pytest.mark.parametrize("path", ["data", "result"])
def test_a_part_that_equality_ignores_is_logged(path: str, caplog: pytest.LogCaptureFixture) -> None:
    @dataclasses.dataclass(frozen=True)
    class Line:
        count: int = dataclasses.field(default=1, compare=False)

        def __post_init__(self) -> None:
            object.__setattr__(self, "count", self.count * 2)

        @functools.cached_property
        def text(self) -> str:
            return str(self.count)

    class Order(pydantic.BaseModel):
        lines: list[Line]

    class Keyed(pydantic.BaseModel):
        _note: str = ""

        def __eq__(self, other: object) -> bool:
            return True

    order: Any = Order(lines=[Line()])
    keyed = Keyed()
    order._origin = keyed._note = vars(order.lines[0])["label"] = order.lines[0].text
    assert to_plain([order, keyed], path) == [{"lines": [{"count": 2}]}, {}]
    assert changed_paths(caplog) == [
        f"{path}[…].{one}" for one in ("lines[…].count", "lines[…].label", "_origin", "_note")
    ]


def test_a_field_that_does_not_travel_is_logged_if_its_class_makes_it(caplog: pytest.LogCaptureFixture) -> None:
    @dataclasses.dataclass(frozen=True)
    class Ticket:
        id: uuid.UUID = dataclasses.field(init=False, default_factory=uuid.uuid4)

    class Traced(pydantic.BaseModel):
        span: uuid.UUID = pydantic.Field(default_factory=uuid.uuid4, exclude=True)

    to_plain([Ticket(), Traced()], "data")
    to_plain(Traced(span=uuid.uuid4()), "result")
    assert changed_paths(caplog) == ["data[…].id", "data[…].span", "result.span"]


@dataclasses.dataclass
class Cart:
    prices: list[int]
    bounds: Any = dataclasses.field(init=False)
    paid: date | None = dataclasses.field(init=False, default=None)

    def __post_init__(self) -> None:
        self.bounds = (min(self.prices), max(self.prices))


@pytest.mark.usefixtures("either_way")
def test_only_a_result_carries_a_field_that_the_constructor_does_not_take() -> None:
    cart = Cart([2, 1])
    cart.paid = date(2030, 1, 2)
    assert from_plain(to_plain({"a": [cart]}, "result"), dict[str, list[Cart]], "result") == {"a": [cart]}
    with pytest.raises(MeshError, match=r"ERR_VALIDATION: result\.paid"):
        from_plain({"prices": [1], "paid": "never"}, Cart, "result")
    with pytest.raises(MeshError, match=r"data\.a\[0\]\.paid has init=False"):
        to_plain({"a": [cart]}, "data")
    assert from_plain(to_plain(Cart([1]), "data"), Cart) == Cart([1])
    assert from_plain({"prices": [1], "paid": "2030-01-02", "bounds": [0, 0]}, Cart) == Cart([1])


def test_such_a_field_is_carried_within_a_model() -> None:
    class Carts(typing_extensions.TypedDict):
        open: Cart
        closed: Cart

    shop = pydantic.create_model("Shop", carts=(Carts, ...))(carts={"open": Cart([1]), "closed": Cart([1])})
    vars(shop)["carts"]["closed"].paid = date(2030, 1, 2)
    plain = to_plain(shop, "result")
    assert from_plain({"carts": dict(reversed(plain["carts"].items()))}, type(shop), "result") == shop
    with pytest.raises(MeshError, match=r"closed\.paid has init=False"):
        to_plain(shop, "data")


def test_every_way_to_a_handler_and_back_follows_the_rules(pool: Pool, proxy: Proxy) -> None:
    secret, cart = Session().holding("tea"), Cart([1])
    cart.paid = date(2030, 1, 2)
    given = (Cart([1]), {2: -0.0, 1: 1.0}, {"b": 1, "__proto__": 2}, {(1, "a")})

    def echo(data: tuple[Cart, dict[int, float], OrderedDict[str, int], set[tuple[int, str]]], job: Job) -> Any:
        assert (data, list(data[2])) == (given, ["b", "__proto__"])
        return cart

    def run(_: None, job: Job) -> Cart:
        return job.child("echo", pool.agent, given, type="echo", returns=Cart)

    def parent(_: None, job: Job) -> Any:
        return job.child("echo", pool.agent, secret, type="echo")

    pool.start(run, echo=echo, parent=parent, leak=lambda _, job: secret)
    with Mesh(proxy.url) as mesh:
        handle = mesh.submit(pool.agent, None, type="run", max_retries=0)
        assert handle.result(Cart, timeout=60) == mesh.request(pool.agent, given, type="echo", returns=Cart) == cart
        calls: list[Callable[[], object]] = [
            lambda: mesh.submit(pool.agent, secret, type="echo"),
            lambda: mesh.request(pool.agent, secret, type="echo"),
            lambda: handle.notify("more", secret),
            lambda: mesh.submit(pool.agent, None, type="parent").result(timeout=60),
            lambda: mesh.submit(pool.agent, None, type="leak").result(timeout=60),
        ]
        for call in calls:
            with pytest.raises(MeshError, match=r"(data|result)\._token is private"):
                call()


class Cat(pydantic.BaseModel):
    name: str


class Choice(pydantic.BaseModel):
    pet: Animal | Cat | None = None
    counts: dict[int | str, int] = {}
    greeting: Annotated[str, pydantic.AfterValidator(lambda text: f"{text}!")] = ""


@dataclasses.dataclass
class Kennel:
    pet: Animal
    loose: Any = None
    number: int = 0


@pytest.mark.parametrize(
    ("value", "problem"),
    [
        (Choice(greeting="hi"), "data.greeting is changed by a serializer or a validator"),
        (Choice.model_construct(pet=Cat(name="a")), "data.pet is of the type Cat, but Choice would read it as Animal"),
        (Choice(counts={1: 1}), r"data.counts\[1\] is of the type int, but Choice would read it as str"),
        (Kennel(Dog(name="a", tricks=["sit"])), "data.pet is of the type Dog, but Kennel would read it as Animal"),
    ],
)
def test_data_that_its_class_would_read_as_another_value_is_refused(value: object, problem: str) -> None:
    with pytest.raises(MeshError, match=f"ERR_UNREPRESENTABLE: .*{problem}"):
        to_plain(value, "data")


def test_an_annotation_may_convert_a_value() -> None:
    number: Any = "7"
    kennel = Kennel(Dog(name="a"), {1: (NOON, {Size.SMALL})}, number)
    expected = Kennel(Animal(name="a"), {"1": [NOON.isoformat(), ["s"]]}, 7)
    assert from_plain(to_plain(kennel, "data"), Kennel) == expected


@pytest.mark.parametrize("fold", [0, 1])
@pytest.mark.parametrize("day", [(7, 1), (10, 27), (3, 31)], ids=["usual", "repeated", "skipped"])
def test_a_time_in_a_zone_arrives_as_the_same_instant_and_offset(day: tuple[int, int], fold: int) -> None:
    at = datetime(2030, *day, 2, 30, fold=fold, tzinfo=ZoneInfo("Europe/Berlin"))
    for copy in (from_plain(to_plain(at), datetime), from_plain(to_plain(Event(startsAt=at), "data"), Event).at):
        assert (copy.timestamp(), copy.isoformat()) == (at.timestamp(), at.isoformat())


def test_a_default_that_the_receiver_makes_or_validates_is_sent(caplog: pytest.LogCaptureFixture) -> None:
    now = [int(time.time())]

    class Post(pydantic.BaseModel):
        tags: Annotated[list[str], pydantic.AfterValidator(lambda tags: tags[::-1])]
        at: Annotated[datetime, pydantic.AfterValidator(lambda at: at.replace(microsecond=0))] = datetime.max
        _created: int = pydantic.PrivateAttr(default_factory=lambda: now[0])
        _text: str | None = None

        def text(self) -> str:
            if self._text is None:
                self._text = " ".join(self.tags)
            return self._text

    post = Post(tags=["a", "b"])
    post.text()
    now[0] += 1
    assert to_plain(post, "data")["tags"] == ["b", "a"]
    assert changed_paths(caplog) == ["data.tags[…]", "data.at", "data._created", "data._text"]


def test_a_change_that_may_be_intended_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    @dataclasses.dataclass
    class Email:
        to: str

    @dataclasses.dataclass
    class Sms:
        to: str

    @dataclasses.dataclass
    class Price:
        cents: int

        def __post_init__(self) -> None:
            self.cents *= 100

    class Login(pydantic.BaseModel):
        salted: Annotated[str, pydantic.AfterValidator(lambda text: text + uuid.uuid4().hex)]

    for _ in range(2):
        assert from_plain({"to": "1"}, Email | Sms) == Email("1")
        assert from_plain({"to": "1"}, Email | Price) == Email("1")
        assert to_plain([Price(5), Price(6)], "result") == [{"cents": 500}, {"cents": 600}]
        to_plain(Login(salted=""), "data")
    changes = [one.removeprefix("A value arrives changed: ").split(" is ")[0][:30] for one in caplog.messages]
    assert changes == ["data may be Email or Sms. Give", "result[…].cents", "data.salted"]
