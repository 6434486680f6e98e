"""Finds the running or suspended Python frames of a job, and with them the place at which a loop has arrived."""

import asyncio
import gc
import inspect
import sys
import threading
from collections.abc import Iterable, Iterator, Sequence
from types import AsyncGeneratorType, CoroutineType, FrameType, GeneratorType
from typing import Any

from ._attempt import FRAME, Frame
from ._bytecode import flow_of
from ._variables import Owner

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
            yield from _stack_of_task(frame.task)
        if frame.thread is not None and frame.thread != frame.attempt.thread:
            yield from stack_of(sys._current_frames().get(frame.thread))
        frame = frame.call.frame if frame.call else None


def is_late(owner: Owner, frame: Frame | None, stack: Sequence[FrameType], is_branch: bool | None = None) -> bool:
    """Whether the loop that has handed over a function has left the round in which it did so, as far as that shows."""
    code, timely = owner.code, owner.rounds.timely
    if timely is None:
        return False
    found = [at for at in stack if at.f_code is code]
    if found and owner.rounds.is_made_before:
        return False
    found = found or [at for at in stacks_of_job(frame) if at.f_code is code]
    if not found and owner.rounds.waits:
        return False
    found = found or [at for at in _other_stacks(owner, frame) if at.f_code is code]
    # A generator makes its next function only on demand, and is on no stack meanwhile.
    if not found and code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        return (frame is None or is_branch_of(frame)) if is_branch is None else is_branch
    return not any(flow_of(code).place_of(at.f_lasti) in timely for at in found)


def _other_stacks(owner: Owner, frame: Frame | None) -> Iterator[FrameType]:
    if not owner.code.co_flags & ASYNC:
        for top in sys._current_frames().values():
            yield from stack_of(top)
    elif frame is not None:
        for task in asyncio.all_tasks(frame.attempt.loop):
            # Before Python 3.12, a task does not tell its job.
            other = task.get_context().get(FRAME) if hasattr(task, "get_context") else None
            if other is None or other.attempt is frame.attempt:
                yield from _stack_of_task(task)


def _stack_of_task(task: "asyncio.Task[Any]") -> Iterator[FrameType]:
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
