"""What a worker needs to know about its event loop. asyncio has no public API for it, so each use has a fallback."""

import asyncio
import contextvars
from collections.abc import Iterator
from typing import Any

# Enough for an outcome to pass through a dozen nested gather() calls.
_MAX_ITERATIONS = 48


class Quiet:
    """Waits until the tasks that an event has woken have made their next calls."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._iteration = 0
        self._waiters: list[tuple[int, asyncio.Future[None]]] = []

    async def wait(self) -> None:
        if not self._waiters:
            self._loop.call_soon(self._check)
        self._waiters.append((self._iteration + _MAX_ITERATIONS, future := self._loop.create_future()))
        await future

    def _check(self) -> None:
        self._iteration += 1
        is_quiet = not getattr(self._loop, "_ready", True)
        while self._waiters and (is_quiet or self._waiters[0][0] <= self._iteration):
            _, future = self._waiters.pop(0)
            if not future.done():
                future.set_result(None)
        if self._waiters:
            self._loop.call_soon(self._check)


def timer_contexts(loop: asyncio.AbstractEventLoop) -> Iterator[contextvars.Context] | None:
    """The contexts in which the pending timers were started, or None if this kind of loop does not show them."""
    timers: Any = getattr(loop, "_scheduled", None)
    return None if timers is None else (timer._context for timer in timers if not timer.cancelled())


def has_random_start(task: asyncio.Task[Any] | None) -> bool:
    """Whether the task belongs to as_completed(), which starts its coroutines in the order of their addresses."""
    names = (getattr(callback, "__qualname__", "") for callback, _ in getattr(task, "_callbacks", None) or ())
    return any(name.startswith(("as_completed.", "_AsCompletedIterator.")) for name in names)


def is_gathering(task: asyncio.Task[Any] | None) -> bool:
    """Whether the task waits in gather(), and so for all of its branches."""
    return type(getattr(task, "_fut_waiter", None)).__name__ == "_GatheringFuture"
