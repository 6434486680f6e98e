"""Traces between the clients and TypeScript agents, with and without OpenTelemetry."""

import importlib
import importlib.util
import sys
from collections.abc import Callable
from typing import Any

import pytest
from clients import AGENT
from cluster import Cluster, Proxy, until
from workers import Pool

from phoenix_mesh import AsyncJob, AsyncMesh, Job, Mesh
from phoenix_mesh._traces import continued, current

pytest_plugins = ["clients"]


def event_of(digits: str, flags: str = "01") -> dict[str, str]:
    return {"traceparent": f"00-{digits * 16}-{'cd' * 8}-{flags}", "tracestate": "shop=1"}


def trace_of(mesh: Mesh, text: str) -> tuple[str, str | None]:
    """The trace id and state with which a TypeScript agent has received the text."""
    trace = until("the message", lambda: mesh.request(AGENT, text, type="traced"))
    return trace["traceparent"].split("-")[1], trace.get("tracestate")


def test_every_call_continues_the_current_trace(mesh: Mesh, text: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delitem(sys.modules, "opentelemetry.trace", raising=False)
    calls: list[Callable[[str], object]] = [
        lambda data: mesh.submit(AGENT, data, type="note"),
        lambda data: mesh.request(AGENT, data, type="trace"),
        lambda data: mesh.request(AGENT, data, type="trace", durable="replicated"),
        lambda data: mesh.send(AGENT, data, type="note"),
        lambda data: mesh.send(AGENT, data, type="note", durable="replicated"),
        lambda data: mesh.publish("traced", data),
        lambda data: mesh.publish("traced", data, durable="replicated"),
    ]
    for index, call in enumerate(calls):
        with continued(event_of("ab")):
            call(f"{text}-{index}")
        assert trace_of(mesh, f"{text}-{index}") == ("ab" * 16, "shop=1")
    with continued(event_of("ab")):
        parts = mesh.stream(AGENT, text, type="trace")
    list(parts)
    assert trace_of(mesh, text) == ("ab" * 16, "shop=1")
    assert current() == {}


def test_a_repeated_id_may_have_another_trace(cluster: Cluster, text: str) -> None:
    with Mesh(cluster.urls[0]) as mesh:
        for digits, is_repeat in (("ab", False), ("ef", True)):
            with continued(event_of(digits)):
                assert mesh.submit(AGENT, 1, type="echo", id=text).is_duplicate == is_repeat
                assert mesh.request(AGENT, text, type="count", id=f"{text}-r", durable="replicated") == 1
                for durable in (None, "replicated"):
                    options: dict[str, Any] = {"id": f"{text}-{durable}", "durable": durable}
                    sent, published = mesh.send(AGENT, 1, type="tally", **options), mesh.publish(text, 1, **options)
                    assert [one.get("status") == "duplicate" for one in (sent, published)] == [is_repeat] * 2


def test_a_publication_has_the_trace_of_its_typescript_handler(mesh: Mesh, text: str) -> None:
    subscription = mesh.subscribe(text, timeout=60)
    with continued(event_of("ab")):
        mesh.request(AGENT, text, type="exotic")
    assert "ab" * 16 in next(subscription).event["traceparent"]


def test_a_trace_leads_from_typescript_through_a_handler_and_back(pool: Pool, proxy: Proxy, text: str) -> None:
    def plain(data: str, job: Job) -> None:
        job.step("call", lambda: mesh.request(AGENT, data, type="trace"))

    async def run(data: str, job: AsyncJob) -> None:
        async with AsyncMesh(proxy.url) as inner:
            await inner.request(AGENT, data, type="trace")

    with Mesh(proxy.url) as mesh:
        pool.start(run, plain=plain)
        for type, digits, flags in (("run", "ab", "01"), ("plain", "ef", "01"), ("run", "12", "00")):
            with continued(event_of(digits, flags)):
                job = mesh.submit(AGENT, [pool.agent, type, text], type="relay")
            job.result(timeout=60)
            assert trace_of(mesh, text) == (digits * 16, "shop=1")


if importlib.util.find_spec("opentelemetry") and importlib.util.find_spec("opentelemetry.sdk"):

    @pytest.fixture
    def tracer() -> Any:
        return importlib.import_module("opentelemetry.sdk.trace").TracerProvider().get_tracer("test")

    def test_a_call_continues_the_current_span(mesh: Mesh, text: str, tracer: Any) -> None:
        with tracer.start_as_current_span("checkout") as span:
            mesh.submit(AGENT, text, type="note")
        assert trace_of(mesh, text) == (f"{span.context.trace_id:032x}", None)

    def test_the_trace_of_an_event_replaces_the_current_span(tracer: Any) -> None:
        with tracer.start_as_current_span("startup") as outer:
            with continued(event_of("ab")), tracer.start_as_current_span("work") as span:
                assert (f"{span.parent.span_id:x}", span.is_recording()) == ("cd" * 8, True)
                assert current() == {**event_of("ab"), "traceparent": f"00-{'ab' * 16}-{span.context.span_id:016x}-01"}
            with continued({}):
                assert current() == {}
            assert f"{outer.context.span_id:016x}" in current()["traceparent"]

    def test_an_untraced_message_leaves_sampling_to_the_program(tracer: Any) -> None:
        with continued(event_of("ab", "00")):
            assert current() == event_of("ab", "00")
            with tracer.start_as_current_span("work") as span:
                assert (span.parent, span.is_recording()) == (None, True)
        with continued(event_of("ab", "02")), tracer.start_as_current_span("work") as span:
            assert not span.is_recording()
