"""Finds the running or suspended Python frames of a job."""

import asyncio
import gc
import inspect
import sys
import threading
from collections.abc import Iterable, Iterator
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType
from typing import Any

from ._attempt import Frame

PACKAGE = f"{__name__.rpartition('.')[0]}."
ASYNC = inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR
SUSPENDED = {
    CoroutineType: ("cr_frame", "cr_await"),
    GeneratorType: ("gi_frame", "gi_yieldfrom"),
    AsyncGeneratorType: ("ag_frame", "ag_await"),
}
"""For each type with a frame, the attributes for that frame and for what it awaits."""


def stack_of(top: FrameType | None) -> list[FrameType]:
    frames = []
    while top is not None:
        frames.append(top)
        top = top.f_back
    return frames


def callers_in(stack: Iterable[FrameType]) -> Iterator[FrameType]:
    """The frames outside this package, without those that run the event loop."""
    root = getattr(task.get_coro(), "cr_frame", None) if (task := _current_task()) else None
    for at in stack:
        if not str(at.f_globals.get("__name__")).startswith(PACKAGE):
            yield at
        if at is root:
            return


def is_branch_of(frame: Frame) -> bool:
    return threading.get_ident() != frame.thread or _current_task() not in (None, frame.task)


def stacks_of_job(frame: Frame | None) -> Iterator[FrameType]:
    """The Python frames of this handler or step, and of those around it."""
    while frame is not None:
        if frame.task is not None:
            yield from stack_of_task(frame.task)
        if frame.thread is not None and frame.thread != frame.attempt.thread:
            yield from stack_of(sys._current_frames().get(frame.thread))
        frame = frame.call.frame if frame.call else None


def stack_of_task(task: "asyncio.Task[Any]") -> Iterator[FrameType]:
    awaited: Any = task.get_coro()
    while awaited is not None:
        if names := SUSPENDED.get(type(awaited)):
            if (at := getattr(awaited, names[0])) is not None:
                yield at
            awaited = getattr(awaited, names[1])
        else:
            # `async for` awaits a wrapper, which has no attribute for its generator.
            awaited = next((one for one in gc.get_referents(awaited) if type(one) in SUSPENDED), None)


def _current_task() -> "asyncio.Task[Any] | None":
    return asyncio.current_task(loop) if (loop := asyncio._get_running_loop()) else None
