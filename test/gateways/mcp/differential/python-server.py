"""An MCP server on the official Python SDK, with the kinds of tools that Python programmers write."""

from datetime import date, datetime, timedelta
from decimal import Decimal

from mcp import McpError, types
from mcp.server.fastmcp import Audio, Context, FastMCP, Image
from mcp.server.fastmcp.prompts import base
from pydantic import BaseModel, Field

server = FastMCP("python", instructions="Call `meeting` before the other tools.", log_level="CRITICAL")


class Meeting(BaseModel):
    start: datetime
    day: date
    length: timedelta
    price: Decimal
    room: str | None = None


class Tree(BaseModel):
    label: str
    children: list["Tree"] = []


class Booking(BaseModel):
    guests: int = Field(default=2, description="How many people come")
    name: str


@server.tool(title="Next meeting", annotations=types.ToolAnnotations(readOnlyHint=True), meta={"team": "office"})
def meeting() -> Meeting:
    """Returns a time without a zone, which its own output schema forbids."""
    start = datetime(2030, 1, 2, 9, 30)
    return Meeting(start=start, day=start.date(), length=timedelta(hours=1), price=Decimal("1.10"))


@server.tool()
def mirror(tree: Tree) -> Tree:
    """Takes and returns a recursive model."""
    return Tree(label=tree.label, children=[mirror(child) for child in reversed(tree.children)])


@server.tool()
def successor(n: int) -> int:
    return n + 1


@server.tool()
def powers(limit: int = 2**63 - 1) -> dict[str, list[int]]:
    """Has a large integer in its schema too."""
    return {"powers": [3**n for n in range(33, 45) if 3**n < limit]}


@server.tool()
def media():
    return [Image(data=bytes(range(256)), format="png"), Audio(data=b"\x00\xff", format="wav"), "é 😀 \u2028"]


@server.tool()
def nothing() -> None:
    """Returns no content."""


@server.tool()
def link() -> types.CallToolResult:
    block = types.ResourceLink(type="resource_link", uri="notes://users/ada", name="Ada", size=3)
    return types.CallToolResult(content=[block], _meta={"example.com/cost": 2**60 + 1})


@server.tool()
def divide(a: float, b: float) -> float:
    return a / b


@server.tool()
async def work(ctx: Context) -> str:
    """Reports progress and logs."""
    for step in range(3):
        await ctx.report_progress(step / 2, 1, f"step {step}")
        await ctx.log("info", f"step {step} is done", logger_name="worker")
    await ctx.session.send_log_message("error", {"failed": [], "id": 2**62 + 1})
    return "done"


@server.tool()
async def book(ctx: Context) -> str:
    """Asks the user twice."""
    return repr([await ctx.elicit(f"Who books the {thing}?", Booking) for thing in ("table", "taxi")])


@server.tool()
async def summarize(text: str, ctx: Context) -> str:
    """Asks the client's model."""
    message = types.SamplingMessage(role="user", content=types.TextContent(type="text", text=text))
    reply = await ctx.session.create_message([message], max_tokens=20, system_prompt="Be brief.", metadata={"a": None})
    return reply.model_dump_json()


@server.tool()
async def roots(ctx: Context) -> str:
    return (await ctx.session.list_roots()).model_dump_json()


@server.tool()
def tenant(ctx: Context) -> str:
    """Returns a field of the request's `_meta`."""
    return repr(ctx.request_context.meta.model_extra["example.com/tenant"])


@server.resource("notes://readme", mime_type="text/markdown", title="Read me")
def readme() -> str:
    return "# Notes"


@server.resource("notes://logo", mime_type="image/png")
def logo() -> bytes:
    return bytes(range(64))


@server.resource("notes://users/{name}")
def user(name: str) -> dict:
    return {"name": name}


@server.prompt(title="Review")
def review(code: str, language: str = "python") -> list[base.Message]:
    """Starts a code review."""
    return [base.UserMessage(f"Review this {language}: {code}"), base.AssistantMessage("Where should I start?")]


@server.completion()
async def complete(ref, argument, context):
    if argument.value == "!":
        raise McpError(types.ErrorData(code=4711, message="No such prefix", data={"tried": [argument.value], "n": None}))
    known = sorted(context.arguments) if context and context.arguments else []
    return types.Completion(values=[argument.value + "da", *known], total=40, hasMore=True)


server.run()
