"""Requests, messages, streams, publications and discovery.

Only one gateway knows such a call, so it is repeated only if it has not run, is `idempotent`, or is replicated.
"""

import math
import uuid
from collections.abc import Mapping, Sequence
from typing import Any, Literal, TypedDict

from . import _traces
from ._call import ANSWER_SECONDS, Call, Request, Session, parse
from ._data import from_plain
from ._drivers import Emit, Operation
from ._events import STREAM_SILENCE_SECONDS, EventParser
from ._http import Duration, MessageOptions, check_options, query_of, segment
from .errors import error_of
from .records import AgentDescription, agent_of

# Just above the time for which a handler may run by default.
HANDLER_SECONDS = 31 * 60.0


class _CallOptions(MessageOptions, total=False):
    id: str | None
    timeout: Duration | None


class PublishOptions(_CallOptions, total=False):
    durable: Literal["replicated"] | None
    """The voters store the call, so that it is safe to repeat at any gateway."""


class SendOptions(PublishOptions, total=False):
    key: str | None
    delivery: Literal["at-most-once", "at-least-once", "exactly-once"] | None


class StreamOptions(_CallOptions, total=False):
    key: str | None
    idempotent: bool | None
    """The handler may run again if a worker or a gateway is lost."""


class RequestOptions(StreamOptions, total=False):
    durable: Literal["replicated"] | None
    """The request becomes a job, so that a repeat at any gateway gets the same reply."""


class DiscoverOptions(TypedDict, total=False):
    name: str | Sequence[str] | None
    """A name, a pattern as in access rules, or several."""
    tag: str | None
    type: str | None
    """A message type that the agent handles by name."""
    details: Sequence[str] | None
    """Types to describe in full, for a large hosted MCP server whose operations are otherwise summaries."""
    timeout: Duration | None


def discover(session: Session, options: Mapping[str, Any]) -> Operation[list[AgentDescription]]:
    check_options("discover", options, DiscoverOptions)
    call = Call(session, "Discovering agents", options.get("timeout"))
    # A query string cannot express an empty list.
    if options.get("name") in ([], (), set()):
        return []
    query = query_of({**options, "timeout": None, "describe": True})
    listing = (yield from call.ask(Request("GET", f"/agents?{query}")))[1]
    return [agent_of(raw) for raw in listing["descriptions"]]


def request(session: Session, agent: str, data: object, returns: Any, options: Mapping[str, Any]) -> Operation[Any]:
    check_options("request", options, RequestOptions)
    call = Call(session, f'The request to agent "{agent}"', options.get("timeout"), runs_handler=True)
    reply = yield from _post(call, f"/agents/{segment(agent, 'The agent')}/requests", data, options, True)
    return from_plain(reply, returns or Any, "reply")


def send(session: Session, agent: str, data: object, options: Mapping[str, Any]) -> Operation[dict[str, Any]]:
    check_options("send", options, SendOptions)
    runs_handler = options.get("durable") is None
    call = Call(session, f'The message to agent "{agent}"', options.get("timeout"), runs_handler)
    return _post(call, f"/agents/{segment(agent, 'The agent')}/messages", data, options, runs_handler)


def publish(session: Session, topic: str, data: object, options: Mapping[str, Any]) -> Operation[dict[str, Any]]:
    check_options("publish", options, PublishOptions)
    call = Call(session, f'The publication to "{topic}"', options.get("timeout"))
    return _post(call, f"/topics/{segment(topic, 'The topic')}", data, options, False)


def _post(call: Call, path: str, data: object, options: Mapping[str, Any], runs_handler: bool) -> Operation[Any]:
    is_replicated = options.get("durable") is not None
    if is_replicated and options.get("id") is None:
        options = {**options, "id": str(uuid.uuid4())}

    def attempt() -> Operation[tuple[int, Any]]:
        query = query_of({**options, "timeout": _timeout_of(call) if runs_handler else None})
        silence = ANSWER_SECONDS if not runs_handler else HANDLER_SECONDS if call.left == math.inf else math.inf
        return call.fetch(Request("POST", f"{path}?{query}", data, silence=silence))

    _, answer = yield from call.repeat(attempt, is_replicated or bool(options.get("idempotent")))
    return answer


def _timeout_of(call: Call) -> float | None:
    return None if call.left == math.inf else max(call.left, 0.001)


def stream(session: Session, agent: str, data: object, returns: Any, options: Mapping[str, Any]) -> Operation[None]:
    """The stream belongs to the trace in which it was created, wherever it is read."""
    return _stream(session, agent, data, returns, options, _traces.current())


def _stream(
    session: Session, agent: str, data: object, returns: Any, options: Mapping[str, Any], trace: dict[str, str]
) -> Operation[None]:
    """Once the response has begun, a repeat would give the caller its parts again."""
    check_options("stream", options, StreamOptions)
    call = Call(session, f'The stream from agent "{agent}"', options.get("timeout"), runs_handler=True)
    call.trace = trace

    def attempt() -> Operation[object]:
        # Unlike /streams, this route takes bytes as one value.
        url = f"/agents/{segment(agent, 'The agent')}/requests?{query_of({**options, 'timeout': _timeout_of(call)})}"
        return call.open(Request("POST", url, data, {"accept": "text/event-stream"}, STREAM_SILENCE_SECONDS))

    yield from call.repeat(attempt, bool(options.get("idempotent")))
    call.note_success()
    parser = EventParser()
    while (chunk := (yield from call.read())) is not None:
        for event in parser.push(chunk):
            if event.name == "end":
                return
            value = parse(event.data)
            if event.name == "error":
                raise error_of(value["status"], value)
            yield Emit(from_plain(value, returns or Any, "part"))
    raise call.broken("the stream has closed before its end")
