"""Bounds the jobs that a worker runs at a time."""

import asyncio
import contextlib
import time

# How long jobs that go on after a wait queue for a slot while none becomes free.
_STALL_SECONDS = 3


class Slots:
    """A job that only waits gives its slot up, and later takes one ahead of new jobs.

    If no slot becomes free, such jobs get as many extra slots, because the jobs in the regular ones may be waiting for
    a lock that they hold.
    """

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._used = 0
        self._pulls = 0
        self._returning = 0
        self._arriving = 0
        self._changed = asyncio.Event()

    async def begin_pull(self) -> None:
        while self._used + self._pulls + self._returning + self._arriving >= self._limit:
            await self._changed.wait()
        self._pulls += 1

    def end_pull(self, has_job: bool) -> None:
        """The job then calls `take_first()`."""
        self._pulls -= 1
        self._arriving += has_job
        self._notify()

    async def take_first(self) -> None:
        """A returning job may have taken the slot for which this job was pulled."""
        try:
            while self._used + self._returning >= self._limit:
                await self._changed.wait()
            self._used += 1
        finally:
            self._arriving -= 1

    async def take_again(self) -> None:
        stalls_at = time.monotonic() + _STALL_SECONDS
        self._returning += 1
        try:
            while self._used >= self._limit * (2 if time.monotonic() > stalls_at else 1):
                with contextlib.suppress(asyncio.TimeoutError):
                    await asyncio.wait_for(self._changed.wait(), _STALL_SECONDS)
            self._used += 1
        finally:
            self._returning -= 1
            self._notify()

    def release(self) -> None:
        self._used -= 1
        self._notify()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
