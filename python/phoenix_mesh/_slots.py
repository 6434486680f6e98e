"""Bounds the jobs that a worker runs at a time."""

import asyncio
import contextvars
from collections import deque
from collections.abc import Callable

# How long jobs that go on after a wait queue for a slot while none becomes free.
_STALL_SECONDS = 3


class Slots:
    """A job that only waits gives its slot up, and later takes one ahead of new jobs.

    If no slot becomes free, such jobs get as many extra slots, because the jobs in the regular ones may be waiting for
    a lock that they hold.
    """

    def __init__(self, limit: int, changed: Callable[[], None]) -> None:
        """`changed` is called when `free` may have changed."""
        self._limit = limit
        self._changed = changed
        self._loop = asyncio.get_running_loop()
        self._used = 0
        self._expected = 0
        self._new: deque[asyncio.Future[None]] = deque()
        self._returning: deque[asyncio.Future[None]] = deque()
        self._stall: asyncio.TimerHandle | None = None
        self._is_stalled = False

    @property
    def free(self) -> int:
        """How many more jobs could start at once."""
        return max(0, self._limit - self._used - self._expected - len(self._new) - len(self._returning))

    def expect(self, count: int = 1) -> None:
        """A job is arriving, and will call `take_first()`. A negative count takes that back."""
        self._expected += count
        self._changed()

    async def take_first(self) -> None:
        """A returning job may have taken the slot for which this job was pulled."""
        self._expected -= 1
        await self._take(self._new)

    async def take_again(self) -> None:
        self._changed()
        await self._take(self._returning)

    def release(self) -> None:
        self._used -= 1
        self._admit()
        self._changed()

    async def _take(self, queue: deque[asyncio.Future[None]]) -> None:
        if self._used < self._limit:
            self._used += 1
            return
        queue.append(turn := self._loop.create_future())
        self._admit()
        try:
            await turn
        except asyncio.CancelledError:
            if not turn.cancelled():
                self.release()
            raise

    def _admit(self) -> None:
        has_advanced = self._used < self._limit
        for queue, limit in ((self._returning, self._limit * (1 + self._is_stalled)), (self._new, self._limit)):
            while queue and self._used < limit:
                if not (turn := queue.popleft()).done():
                    self._used += 1
                    turn.set_result(None)
        if self._stall is not None and (has_advanced or not self._returning):
            self._stall.cancel()
            self._stall, self._is_stalled = None, False
        if self._returning and self._stall is None:
            self._stall = self._loop.call_later(_STALL_SECONDS, self._stalled, context=contextvars.Context())

    def _stalled(self) -> None:
        self._is_stalled = True
        self._admit()
