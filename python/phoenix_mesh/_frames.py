"""Calls a user's functions: an async handler and its steps in tasks, and a plain one and its steps in threads."""

import asyncio
import contextvars
import functools
import inspect
import itertools
import threading
import typing
from collections.abc import Awaitable, Callable
from typing import Any

from . import _stored
from ._attempt import FRAME, Attempt, Call, Event, Frame, Interrupted, Unstorable
from ._channel import data_in, data_member
from ._data import to_plain
from ._handlers import Handler

# A generator waits while this many of its parts have not reached a gateway.
_MAX_UNSENT_PARTS = 256
_LOOP_NAMES = frozenset({"asyncio", "gather", "create_task", "ensure_future", "shield", "run_in_executor"})


def plain_member(value: Any, path: str) -> bytes:
    return data_member(value if isinstance(value, bytes) else to_plain(value, path))


def step_value(event: Event) -> Any:
    return _stored.decode(data_in(event))


def start_frame(frame: Frame, event: Event, handler: Handler, job: Any) -> None:
    call = frame.call
    context = (call.context if call else contextvars.copy_context()).copy()
    if call is not None and event["kind"] == "run" and call.inbox is not None and "timeout" not in call.members:
        # The caller's own thread runs it, so that the function finds that thread's connections.
        return call.inbox.put(frame)
    if call is None:
        work = _handler_work(frame.attempt, handler, job)
    else:
        work = step_work(call) if event["kind"] == "run" else _undo_work(call, event)
    if handler.is_async if call is None else call.future is not None:
        if call is not None and _may_block(call.function if event["kind"] == "run" else call.undo):
            work = (functools.partial(_call_in_thread, frame.attempt, work[0]), work[1])
        context.run(FRAME.set, frame)
        frame.thread = frame.attempt.thread
        frame.task = context.run(asyncio.create_task, _run_in_task(frame, *work))
        frame.task.add_done_callback(lambda _: _end_unstarted(frame))
    else:
        threading.Thread(target=context.run, args=(run_in_thread, frame, *work), daemon=True).start()


def _may_block(function: Any) -> bool:
    """A plain function that uses asyncio, such as `lambda: asyncio.gather(…)`, needs the event loop's thread."""
    names = getattr(getattr(function, "__code__", None), "co_names", ())
    return not inspect.iscoroutinefunction(function) and not _LOOP_NAMES.intersection(names)


async def _call_in_thread(attempt: Attempt, function: Callable[[], Any]) -> Any:
    """Unlike asyncio.to_thread(), it has no limit, and its thread does not keep the process from exiting."""
    ended: asyncio.Future[tuple[Any, BaseException | None]] = attempt.loop.create_future()

    def end(value: Any, error: BaseException | None) -> None:
        attempt.thread_reacted()
        if not ended.done():
            ended.set_result((value, error))
        elif inspect.iscoroutine(value):
            value.close()

    def run() -> None:
        try:
            attempt.soon(end, function(), None)
        except BaseException as error:
            attempt.soon(end, None, error)

    attempt.thread_began()
    threading.Thread(target=contextvars.copy_context().run, args=(run,), daemon=True).start()
    value, error = await ended
    if error is not None:
        raise error
    return value


def _end_unstarted(frame: Frame) -> None:
    if not frame.has_ended:
        frame.attempt.end_frame(frame, None, Interrupted())


Work = tuple[Callable[[], Any], Callable[[Any], bytes]]
"""A function, and the conversion of its result into the data member of a command."""


def step_work(call: Call) -> Work:
    def encode(value: Any) -> bytes:
        encoded = _stored.encode(value, f"step {call.members['name']!r}: value")
        if call.undo is not None:
            call.returned = [encoded]
        return data_member(encoded)

    assert call.function is not None
    return call.function, encode


def _undo_work(call: Call, event: Event) -> Work:
    undo = call.undo
    assert undo is not None
    return lambda: undo(step_value(event)), lambda _: b""


def _handler_work(attempt: Attempt, handler: Handler, job: Any) -> Work:
    def work() -> Any:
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

    return work, lambda result: plain_member(result, "result")


async def _run_in_task(frame: Frame, function: Callable[[], Any], encode: Callable[[Any], bytes]) -> None:
    try:
        result = function()
        while inspect.isawaitable(result):
            result = await result
        if frame.call is None and frame.attempt.unstarted:
            # A task that the handler has just created starts in the next iteration.
            await asyncio.sleep(0)
            for forgotten in list(frame.attempt.unstarted):
                forgotten.fail()
        data = _encoded(result, encode)
    except BaseException as error:
        frame.attempt.end_frame(frame, None, error)
        if isinstance(error, KeyboardInterrupt | GeneratorExit):
            raise
    else:
        frame.attempt.end_frame(frame, data, None)


def run_in_thread(frame: Frame, function: Callable[[], Any], encode: Callable[[Any], bytes]) -> None:
    attempt = frame.attempt
    frame.thread = threading.get_ident()
    token = FRAME.set(frame)
    try:
        if attempt.is_over and not frame.is_undo:
            raise Interrupted
        result = function()
        while inspect.isawaitable(result):
            result = _wait_in_thread(attempt, result)
        attempt.soon(attempt.end_frame, frame, _encoded(result, encode), None)
    except BaseException as error:
        attempt.soon(attempt.end_frame, frame, None, error)
    finally:
        FRAME.reset(token)


def _encoded(result: Any, encode: Callable[[Any], bytes]) -> bytes:
    try:
        return encode(result)
    except Exception as error:
        raise Unstorable from error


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
