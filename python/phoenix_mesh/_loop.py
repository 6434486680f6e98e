"""What a worker needs to know about its event loop. asyncio has no public API for it, so each use has a fallback."""

import asyncio
import contextlib
import contextvars
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import Any

# Enough for an outcome to pass through a dozen nested gather() calls.
_MAX_ITERATIONS = 48


class Quiet:
    """Waits until the tasks that an event has woken have made their next calls."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._iteration = 0
        self._waiters: deque[tuple[int, asyncio.Future[None]]] = deque()

    async def wait(self) -> None:
        await self.future()

    def future(self) -> "asyncio.Future[None]":
        """Its owner may resolve it earlier."""
        if not self._waiters:
            self._loop.call_soon(self._check)
        self._waiters.append((self._iteration + _MAX_ITERATIONS, future := self._loop.create_future()))
        return future

    def _check(self) -> None:
        self._iteration += 1
        waiters, is_quiet = self._waiters, not getattr(self._loop, "_ready", True)
        while waiters and (is_quiet or waiters[0][0] <= self._iteration or waiters[0][1].done()):
            _, future = waiters.popleft()
            if not future.done():
                future.set_result(None)
        if waiters:
            self._loop.call_soon(self._check)


TimerListener = Callable[[asyncio.Handle, float, contextvars.Context | None], None]
"""Takes a timer, its time on the loop's clock, and its context unless that is the current one."""

_watchers: Counter[asyncio.AbstractEventLoop] = Counter()


@contextlib.contextmanager
def watching_timers(loop: asyncio.AbstractEventLoop, listener: TimerListener) -> Iterator[None]:
    """Reports each new timer, by wrapping methods of this loop object. Workers on one loop share the first listener."""

    def watched(start: Callable[..., asyncio.Handle], is_delay: bool) -> Callable[..., asyncio.Handle]:
        def start_timer(time: float, callback: Any, *args: Any, context: Any = None) -> asyncio.Handle:
            timer = start(time, callback, *args, context=context)
            listener(timer, loop.time() + time if is_delay else time, context)
            return timer

        return start_timer

    # In asyncio, call_later() calls call_at().
    names = ("call_at",) if isinstance(loop, asyncio.BaseEventLoop) else ("call_at", "call_later")
    members = getattr(loop, "__dict__", None)
    if members is None or (loop not in _watchers and not members.keys().isdisjoint(names)):
        yield
        return
    if loop not in _watchers:
        members.update({name: watched(getattr(loop, name), name == "call_later") for name in names})
    _watchers[loop] += 1
    try:
        yield
    finally:
        _watchers[loop] -= 1
        if _watchers[loop] == 0:
            del _watchers[loop]
            for name in names:
                del members[name]


def are_timers_watched(loop: asyncio.AbstractEventLoop) -> bool:
    return loop in _watchers


def has_random_start(task: asyncio.Task[Any] | None) -> bool:
    """Whether the task belongs to as_completed(), which starts its coroutines in the order of their addresses."""
    names = (getattr(callback, "__qualname__", "") for callback, _ in getattr(task, "_callbacks", None) or ())
    return any(name.startswith(("as_completed.", "_AsCompletedIterator.")) for name in names)


def is_gathering(task: asyncio.Task[Any] | None) -> bool:
    """Whether the task waits in gather(), and so for all of its branches."""
    return type(getattr(task, "_fut_waiter", None)).__name__ == "_GatheringFuture"
