"""Makes the model calls and tool calls of a LangGraph graph into steps."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, cast

from langchain_core.language_models import LanguageModelInput
from langchain_core.messages import AIMessage, AnyMessage, ToolMessage
from langchain_core.runnables import Runnable
from langgraph.prebuilt.tool_node import ToolCallRequest
from langgraph.types import Command
from phoenix_mesh import Job

Model = Runnable[LanguageModelInput, AIMessage]
ToolResult = ToolMessage | Command[Any]


@dataclass
class Context:
    """The context of the graph. Subclass it to add members of your own."""

    job: Job


def ask(job: Job, name: str, model: Model, messages: Sequence[AnyMessage], estimate: int = 4000) -> AIMessage:
    """Calls the model in a step, and reports its tokens. Nodes that run in parallel need different names."""

    def call() -> AIMessage:
        reply = model.invoke(messages)
        if reply.usage_metadata:
            job.used({"tokens": reply.usage_metadata["total_tokens"]})
        return reply

    return job.step(name, call, uses={"tokens": estimate})


def tool_as_step(request: ToolCallRequest, execute: Callable[[ToolCallRequest], ToolResult]) -> ToolResult:
    """The `wrap_tool_call` of a ToolNode. It runs each tool call in a step."""
    job, call = cast(Context, request.runtime.context).job, request.tool_call
    # The id comes from a stored reply, so it is the same in every attempt. Some providers reuse ids in later replies.
    name = f"{call['name']} {request.runtime.config['metadata']['langgraph_step']} {call['id']}"
    return job.step(name, execute, request)
