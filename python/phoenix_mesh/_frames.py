"""Calls a user's functions.

A coroutine runs on the worker's event loop. A plain function runs in the thread that has called it, unless that is the
loop's thread. It then gets one of the worker's threads. For the one exception, see `Call.has_own_thread`.
"""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import itertools
import threading
import typing
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, NamedTuple, cast

from . import _stored
from ._attempt import FRAME, Attempt, Call, Event, Frame, Interrupted, Unstorable
from ._borrowed_loop import call_with_loop
from ._channel import data_in, data_member
from ._data import to_plain
from ._handlers import Handler
from ._threads import Threads
from ._traces import continued

# A generator waits while this many of its parts have not reached a gateway.
_MAX_UNSENT_PARTS = 256

Hook = Callable[[Any], contextlib.AbstractContextManager[Any]]


class HostedHandler(Handler):
    """A handler with the threads and hooks of its worker."""

    threads: Threads
    hooks: list[Hook]


class Work(NamedTuple):
    function: Callable[..., Any]
    args: tuple[Any, ...]
    encode: Callable[[Any], bytes]
    """Converts the function's result into the data member of a command."""


@dataclass
class _Encoded:
    data: bytes


class _Hooked(contextlib.ExitStack):
    """Runs hooks around a function. A hook sees its error, but cannot turn that into a success."""

    def __exit__(self, *error: Any) -> None:
        super().__exit__(*error)


def plain_member(value: Any, path: str) -> bytes:
    return data_member(value if isinstance(value, bytes) else to_plain(value, path))


def step_value(event: Event) -> Any:
    return _stored.decode(data_in(event))


def start_frame(frame: Frame, event: Event, handler: Handler, job: Any) -> None:
    attempt, call, hosted = frame.attempt, frame.call, cast(HostedHandler, handler)
    attempt.has_hooks = bool(hosted.hooks)
    if call is not None and call.inbox is not None and not call.has_own_thread and not frame.is_undo:
        return call.inbox.put(frame)
    context = call.context.copy() if call else contextvars.copy_context()
    context.run(FRAME.set, frame)
    if handler.is_async:
        frame.thread = attempt.thread
        frame.task = context.run(attempt.loop.create_task, _run_in_task(frame, event, hosted, job))
    else:
        work = functools.partial(_run_in_own_thread, frame, event, hosted, job)
        hosted.threads.run(context, work, functools.partial(attempt.soon, attempt.end_frame, frame))


def _hooked(handler: HostedHandler, job: Any, function: Callable[..., Any], *args: Any) -> Any:
    if not handler.hooks:
        return function(*args)
    with _Hooked() as stack:
        for hook in handler.hooks:
            stack.enter_context(hook(job))
        return function(*args)


# ---- what a frame calls ----------------------------------------------------------------------------------------------


def _work_of(frame: Frame, event: Event, handler: Handler, job: Any) -> Work:
    if frame.call is None:
        return Work(_call_handler, (frame.attempt, handler, job), _encode_result)
    if not frame.is_undo:
        return _step_work(frame.call)
    assert frame.call.undo is not None
    undo, args = frame.call.undo.bound()
    return Work(undo, (step_value(event), *args), lambda _: b"")


def _step_work(call: Call) -> Work:
    def encode(value: Any) -> bytes:
        encoded = _stored.encode(value, f"step {call.members['name']!r}: value")
        if call.undo is not None:
            call.returned = [encoded]
        return data_member(encoded)

    assert call.function is not None
    for closure in (call.function, call.undo):
        if closure is not None:
            closure.check(call)
    return Work(*call.function.bound(), encode)


def _call_handler(attempt: Attempt, handler: Handler, job: Any) -> Any:
    result = handler.function(handler.data_of(attempt.pulled["event"]), job)
    if inspect.isasyncgen(result):
        return _stream(attempt, result)
    if not inspect.isgenerator(result):
        return result
    for index in itertools.count():
        try:
            part = next(result)
        except StopIteration as end:
            # The reader of a stream would get the value as one more part.
            return end.value if attempt.pulled["kind"] == "message" else None
        _wait_in_thread(attempt, _send_part(attempt, index, part))


def _encode_result(result: Any) -> bytes:
    return plain_member(result, "result")


def _encoded(result: Any, encode: Callable[[Any], bytes]) -> bytes:
    try:
        return result.data if type(result) is _Encoded else encode(result)
    except Exception as error:
        raise Unstorable from error


# ---- within an async handler -----------------------------------------------------------------------------------------


async def _run_in_task(frame: Frame, event: Event, handler: HostedHandler, job: Any) -> None:
    attempt = frame.attempt
    frame.task, frame.has_begun = asyncio.current_task(), True
    try:
        if frame.is_cancelled:
            raise Interrupted
        work = _work_of(frame, event, handler, job)
        if frame.call is not None and inspect.iscoroutinefunction(work.function):
            data = await _outcome(frame, work.function(*work.args), work)
        elif frame.call is not None:
            data = await _outcome(frame, _call_in_thread(attempt, work, handler, job), work)
        else:
            with continued(attempt.pulled["event"]), _Hooked() as stack:
                for hook in handler.hooks:
                    stack.enter_context(hook(job))
                data = await _outcome(frame, work.function(*work.args), work)
    except BaseException as error:
        attempt.end_frame(frame, None, error)
        if isinstance(error, KeyboardInterrupt | GeneratorExit):
            raise
    else:
        attempt.end_frame(frame, data, None)


async def _outcome(frame: Frame, result: Any, work: Work) -> bytes:
    while inspect.isawaitable(result):
        result = await result
    if frame.call is None and frame.attempt.unstarted:
        # A task that the handler has just created starts in the next iteration.
        await asyncio.sleep(0)
        for forgotten in list(frame.attempt.unstarted):
            forgotten.fail()
    return _encoded(result, work.encode)


async def _call_in_thread(attempt: Attempt, work: Work, handler: HostedHandler, job: Any) -> Any:
    """Returns the function's awaitable, or else its encoded value. A cancellation leaves the thread to itself."""
    ended: asyncio.Future[tuple[Any, BaseException | None]] = attempt.loop.create_future()

    def run() -> Any:
        value = call_with_loop(attempt.loop, work.function, work.args)
        return value if inspect.isawaitable(value) else _Encoded(_encoded(value, work.encode))

    def end(value: Any, error: BaseException | None) -> None:
        attempt.thread_reacted()
        if not ended.done():
            ended.set_result((value, error))
        else:
            _discard(value)

    attempt.thread_began()
    hooked = functools.partial(_hooked, handler, job, run)
    handler.threads.run(contextvars.copy_context(), hooked, functools.partial(attempt.soon, end))
    value, error = await ended
    if error is None:
        return value
    try:
        raise error
    finally:
        # The traceback has this frame.
        error = ended = None  # type: ignore[assignment]


def _discard(value: Any) -> None:
    if asyncio.isfuture(value):
        value.cancel()
    elif asyncio.iscoroutine(value):
        value.close()


# ---- within a plain handler ------------------------------------------------------------------------------------------


def _run_in_own_thread(frame: Frame, event: Event, handler: HostedHandler, job: Any) -> bytes:
    with continued(frame.attempt.pulled["event"]) if frame.call is None else contextlib.nullcontext():
        data: bytes = _hooked(handler, job, _run_here, frame, lambda: _work_of(frame, event, handler, job))
        return data


def run_step_here(frame: Frame, call: Call) -> None:
    """The caller's own thread runs a step, so that its function finds that thread's connections and transaction."""
    attempt, token = frame.attempt, FRAME.set(frame)
    try:
        if call.is_abandoned:
            raise Interrupted
        if "timeout" in call.members:
            attempt.soon(attempt.start_timeout, frame)
        attempt.soon(attempt.end_frame, frame, _run_here(frame, lambda: _step_work(call)), None)
    except BaseException as error:
        attempt.soon(attempt.end_frame, frame, None, error)
    finally:
        FRAME.reset(token)


def _run_here(frame: Frame, prepare: Callable[[], Work]) -> bytes:
    frame.thread = threading.get_ident()
    if frame.is_cancelled or (frame.attempt.is_over and not frame.is_undo):
        raise Interrupted
    function, args, encode = prepare()
    result = function(*args)
    while inspect.isawaitable(result):
        result = _wait_in_thread(frame.attempt, _await_for(frame, result))
    return _encoded(result, encode)


async def _await_for(frame: Frame, awaitable: Awaitable[Any]) -> Any:
    """Awaits it in a task that the frame's cancellation reaches."""
    if frame.is_cancelled:
        _discard(awaitable)
        raise Interrupted
    frame.task, frame.has_begun = asyncio.current_task(), True
    try:
        return await awaitable
    finally:
        frame.task = None


def _wait_in_thread(attempt: Attempt, awaitable: Awaitable[Any]) -> Any:
    async def outcome() -> tuple[Any, BaseException | None]:
        try:
            return await awaitable, None
        except asyncio.CancelledError as error:
            return None, error

    value, error = asyncio.run_coroutine_threadsafe(outcome(), attempt.loop).result()
    if error is not None:
        raise error
    return value


# ---- generators ------------------------------------------------------------------------------------------------------


async def _stream(attempt: Attempt, parts: typing.AsyncGenerator[Any, None]) -> None:
    indexes = itertools.count()
    try:
        async for part in parts:
            await _send_part(attempt, next(indexes), part)
    finally:
        await parts.aclose()


async def _send_part(attempt: Attempt, index: int, part: Any) -> None:
    """The parts of a job are its progress. Those of a stream wait for its reader."""
    if attempt.pulled["kind"] == "message":
        attempt.send(attempt.root, {"op": "progress"}, plain_member(part, "part"))
        await attempt.channel.wait_for_room(_MAX_UNSENT_PARTS)
    else:
        await attempt.channel.send_part(index, part if isinstance(part, bytes) else to_plain(part, "part"))
    if attempt.is_over:
        raise Interrupted
