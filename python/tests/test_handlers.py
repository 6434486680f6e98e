"""A handler's signature gives its data a type, and describes it to `discover()` and MCP."""

import dataclasses
import enum
import functools
import json
import subprocess
import sys
import uuid
from collections.abc import AsyncIterator, Generator
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal, NamedTuple, TypedDict

import pydantic
import pytest
from cluster import NODE, ROOT

from phoenix_mesh._data import to_plain
from phoenix_mesh._handlers import Handler

# Prints the problems that the validators of both MCP clients find in the arguments and results of a tool.
_MCP = """
import { readFileSync } from 'node:fs'
import { Ajv, AjvJsonSchemaValidator, addFormats } from '@modelcontextprotocol/client/validators/ajv'
import { toolsOf } from './src/gateways/mcp/catalog/tool-definitions.ts'
const problems = (schema, value) => {
  const v1 = addFormats(new Ajv({ strict: false, validateSchema: false, logger: false }))
  return [v1.validate(schema, value) ? [] : v1.errorsText(),
    new AjvJsonSchemaValidator().getValidator(schema)(value).errorMessage ?? []].flat()
}
console.log(JSON.stringify(JSON.parse(readFileSync(0, 'utf8')).map(([described, value]) => {
  const [tool] = toolsOf([{ name: 'a', operations: [{ type: 't', kind: 'request', ...described }] }]).values()
  const { inputSchema, outputSchema } = tool.definition
  const input = problems(inputSchema, tool.wrapsInput ? { input: value } : value)
  return { wraps: tool.wrapsInput, input, output: problems(outputSchema, value) }
})))
"""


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


class Visit(pydantic.BaseModel, extra="forbid"):
    at: datetime = pydantic.Field(alias="startsAt")
    stay: timedelta = timedelta(1)
    limit: float = float("inf")
    next: "Visit | None" = None


class Loose(pydantic.BaseModel):
    at: Annotated[datetime, pydantic.PlainSerializer(lambda at: at.timestamp())]
    size: Size = None  # type: ignore[assignment]
    path: Path = Path("a")


class Listed(Loose):
    @pydantic.model_serializer
    def write(self):  # type: ignore[no-untyped-def]
        return [1]


class LongVisit(Visit):
    nights: int = 9


@dataclasses.dataclass
class Trip:
    visits: list[Visit]
    length: timedelta


ORDER = Order(uuid.UUID(int=5), Decimal("1.10"), [Order(uuid.UUID(int=6), Decimal(2))])
NAIVE = datetime(2030, 1, 2)


@pytest.fixture(params=["with Pydantic", "without Pydantic"])
def either_way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if request.param == "without Pydantic":
        monkeypatch.delitem(sys.modules, "pydantic")


def described(annotation: Any) -> dict[str, Any]:
    def echo(data: Any, job: Any) -> Any: ...

    echo.__annotations__ = {"data": annotation, "return": annotation}
    return Handler(echo).describe()


def as_tools(*cases: tuple[Any, Any]) -> list[Any]:
    text = json.dumps([(described(annotation), to_plain(value)) for annotation, value in cases], allow_nan=False)
    output = subprocess.check_output([NODE, "--input-type=module", "-e", _MCP], input=text, cwd=ROOT, text=True)
    return list(json.loads(output))


@pytest.mark.usefixtures("either_way")
def test_mcp_clients_accept_what_travels_and_nothing_else() -> None:
    objects = [(Order, ORDER), (Order | None, ORDER), (Options, {"size": Size.SMALL}), (dict[int, Size], {1: "s"})]
    others = [(list[Order], [ORDER]), (Pair, Pair(date(2030, 1, 2))), (tuple[int, Path], (1, Path("a")))]
    others += [(Literal["a", 1], 1), (Annotated[set[int], "note"], {1}), (int | str, "a"), (float, 1)]  # type: ignore[list-item]
    wrong = [(Order, {"id": uuid.UUID(int=1)}), (list[Order], [{**vars(ORDER), "parts": [1]}]), (Size, "large")]
    tools = as_tools(*objects, *others, *wrong)
    valid = [{"wraps": index >= len(objects), "input": [], "output": []} for index in range(len(objects + others))]
    assert tools[: len(valid)] == valid
    assert [(len(one["input"]), len(one["output"])) for one in tools[len(valid) :]] == [(2, 2)] * len(wrong)


def test_an_output_admits_every_value_of_its_type() -> None:
    visit = Visit(startsAt=NAIVE, limit=1, next=Visit(startsAt=NAIVE, limit=1))
    cases = [(Trip, Trip([visit], timedelta(1))), (Visit, LongVisit(startsAt=NAIVE, limit=1)), (Visit | None, None)]
    cases += [(Loose, Loose(at=NAIVE)), (list[Listed], [Listed(at=NAIVE)])]
    assert described(Loose)["output"]["properties"]["path"]["type"] == "string"
    tools = as_tools(*cases, (datetime, NAIVE), (time, time(1)), (timedelta, timedelta(1)))
    assert [one["output"] for one in tools] == [[]] * len(tools)
    assert described(Visit)["input"]["required"] == described(Visit)["output"]["required"] == ["startsAt"]


@pytest.mark.usefixtures("either_way")
@pytest.mark.parametrize("annotation", [Any, None, bytes, Any | None, "Undefined", "not valid", Handler, 5])
def test_what_is_not_known_is_left_out(annotation: Any) -> None:
    assert described(annotation) == {}


def test_a_generator_describes_its_parts_and_any_callable_its_purpose() -> None:
    def words(data, job, extra=0) -> Generator[str, None, int]:  # type: ignore[no-untyped-def]
        """Splits.

        At spaces."""
        yield ""
        return 0

    class Counter:
        """Counts."""

        async def __call__(self, data: "int", job: Any) -> AsyncIterator[int]:
            yield data

    expected = {"description": "Splits.\n\nAt spaces.", "output": {"type": "string"}}
    assert Handler(words).describe() == Handler(functools.partial(words, extra=1)).describe() == expected
    integer = {"type": "integer"}
    assert Handler(Counter()).describe() == {"description": "Counts.", "input": integer, "output": integer}
    assert Handler(functools.partial(lambda data, job: None)).describe() == {}
