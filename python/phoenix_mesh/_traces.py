"""Carries a W3C trace context from a job to the calls of its handler, and to and from OpenTelemetry.

OpenTelemetry is no dependency. It takes part only if the program has imported it.
"""

import contextlib
import functools
import importlib
import sys
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any

_NAMES = ("traceparent", "tracestate")
_event: ContextVar[Mapping[str, Any] | None] = ContextVar("phoenix_mesh.traced_event", default=None)


@contextlib.contextmanager
def continued(event: Mapping[str, Any]) -> Iterator[None]:
    """Makes the trace of a CloudEvent current, in place of any other. Enter and leave it in the same context."""
    token = _event.set(event)
    attached = None
    if "opentelemetry.trace" in sys.modules:
        context, propagator = _opentelemetry()
        # The mesh gives every untraced message a trace without flags. As a parent, it would make the default sampler
        # drop all of the handler's spans, so these start a trace of their own.
        is_traced = not event.get("traceparent", "-00").endswith("-00")
        attached = context.attach(propagator.extract(event) if is_traced else context.Context())
    try:
        yield
    finally:
        if attached is not None:
            context.detach(attached)
        _event.reset(token)


def current() -> dict[str, str]:
    """The `traceparent` and `tracestate` of OpenTelemetry's current span, or else of the current job, if any."""
    trace: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        _opentelemetry()[1].inject(trace)
    if trace or (event := _event.get()) is None:
        return trace
    return {name: event[name] for name in _NAMES if name in event}


@functools.cache
def _opentelemetry() -> tuple[Any, Any]:
    """The mesh speaks W3C Trace Context, whichever propagators the program has configured."""
    propagation = importlib.import_module("opentelemetry.trace.propagation.tracecontext")
    return importlib.import_module("opentelemetry.context"), propagation.TraceContextTextMapPropagator()
