"""An agent that refunds orders. A person approves each payment."""

import os
from collections.abc import Callable
from datetime import timedelta
from typing import Any

from durable import Context, ToolResult, ask, tool_as_step
from langchain_core.messages import AIMessage, HumanMessage, ToolMessage
from langchain_core.tools import tool
from langchain_openai import ChatOpenAI
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, ToolRuntime, tools_condition
from langgraph.prebuilt.tool_node import ToolCallRequest
from langgraph.runtime import Runtime
from phoenix_mesh import Job, Worker


class State(MessagesState):
    approved: list[str | None]
    """The ids of the payments in the last reply that a person has approved."""


@tool
def look_up(order: str) -> str:
    """Describes an order."""
    print(f"Looking up {order}\n", end="", flush=True)
    return f"Order {order} cost 100 and has arrived broken."


@tool
def pay(order: str, amount: int, runtime: ToolRuntime[Any]) -> str:
    """Refunds an amount to the customer of an order."""
    # Give this key to the bank. The tool runs again if its worker crashes before the result is stored.
    key = runtime.context.job.idempotency_key
    print(f"Paying {amount} for {order} with the key {key}\n", end="", flush=True)
    return f"Paid {amount}."


TOOLS = [look_up, pay]
# The job retries, so the client need not.
model = ChatOpenAI(model=os.environ["OPENAI_MODEL"], max_retries=0, timeout=120).bind_tools(TOOLS)


def think(state: State, runtime: Runtime[Context]) -> dict[str, Any]:
    return {"messages": [ask(runtime.context.job, "think", model, state["messages"])]}


def review(state: State, runtime: Runtime[Context]) -> dict[str, Any]:
    """Waits in a node of its own, because a wait within a tool would keep the job on its worker."""
    job, reply, approved = runtime.context.job, state["messages"][-1], []
    assert isinstance(reply, AIMessage)
    for index, call in enumerate(reply.tool_calls):
        if call["name"] == pay.name:
            # Each payment has its own name, so an answer that is sent twice cannot approve the next one.
            name = f"approve-{len(state['messages'])}-{index}"
            job.progress({"notify": name, **call["args"]})
            answer = job.wait_for(name, timedelta(days=7))
            if answer and answer.data is True:
                approved.append(call["id"])
    return {"approved": approved}


def run_tool(request: ToolCallRequest, execute: Callable[[ToolCallRequest], ToolResult]) -> ToolResult:
    call = request.tool_call
    if call["name"] == pay.name and call["id"] not in request.state["approved"]:
        return ToolMessage("The payment was not approved.", tool_call_id=call["id"], status="error")
    return tool_as_step(request, execute)


graph = (
    StateGraph(State, context_schema=Context)
    .add_node(think)
    .add_node(review)
    .add_node("tools", ToolNode(TOOLS, wrap_tool_call=run_tool))
    .add_edge(START, "think")
    .add_conditional_edges("think", tools_condition, {"tools": "review", END: END})
    .add_edge("review", "tools")
    .add_edge("tools", "think")
    .compile()
)
worker = Worker("refunds", concurrency=8)


@worker.handler
def refund(complaint: str, job: Job) -> str:
    state = graph.invoke(State(messages=[HumanMessage(complaint)], approved=[]), context=Context(job))
    return str(state["messages"][-1].text)


worker.run()
