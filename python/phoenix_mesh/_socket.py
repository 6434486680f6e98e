"""One connection of a worker's channel: a WebSocket that carries its pulls and all its attempts, in batches."""

import asyncio
import contextlib
import contextvars
import itertools
import json
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Protocol

from ._outbox import Outbox

if TYPE_CHECKING:
    from websockets.asyncio.client import ClientConnection

Item = dict[str, Any]

# A lone value of progress leaves at once. The next batch waits 10 ms, and longer the more attempts the last one had,
# because the mesh pays for each attempt in a batch and hardly for each value.
_PUSH_SECONDS = 0.00016
_MIN_PUSH_SECONDS = 0.01
_MAX_PUSH_SECONDS = 0.08


class Carried(Protocol):
    def receive(self, item: Item) -> None:
        """Takes an item about the attempt. After "end", "detached" and "lost", the socket has forgotten it."""

    def push(self) -> None:
        """Sends its new commands."""


class Socket:
    """Invariant: whatever was sent or attached is void once `is_open` is false, and its attempts have got "lost"."""

    def __init__(self, connection: "ClientConnection", lease: float, free: Callable[[], int]) -> None:
        """`free` tells how many more jobs the worker takes."""
        from websockets.asyncio.connection import broadcast

        self.is_open = True
        self.contact = time.monotonic()
        """When the gateway was last heard."""
        self.has_left: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        """Done once no more jobs arrive."""
        self._connection = connection
        # Unlike send(), it needs no task. Each attempt bounds its own unacknowledged data.
        self._broadcast = broadcast
        self._lease = lease
        self._free = free
        self._loop = asyncio.get_running_loop()
        # A timer in the context of a handler would keep its job on this worker.
        self._context = contextvars.Context()
        self._attempts: dict[int, Carried] = {}
        self._own_numbers = itertools.count(-1, -1)
        self._received_jobs = 0
        self._wanted_jobs = 0
        self._outbox = Outbox(self._write, self._start_ping)
        self._pinger: asyncio.Task[None] | None = None
        self._pushing: list[Carried] = []
        self._next_push = 0.0
        self._is_flush_due = False
        self._silent_ticks = 0
        self._ticker = self._loop.call_later(0, self._tick, context=self._context)

    async def run(self, take: Callable[[Item], None]) -> None:
        """Passes on the items that concern no known attempt. Raises ConnectionClosed at the end."""
        try:
            while True:
                message = await self._connection.recv(decode=False)
                self.contact, self._silent_ticks = time.monotonic(), 0
                for item in json.loads(message):
                    kind, number = item["kind"], item.get("job")
                    if kind == "left":
                        self._note_left()
                    elif number is None or kind == "job":
                        self._received_jobs += kind == "job"
                        take(item)
                    elif (attempt := self._attempts.get(number)) is not None:
                        if kind in ("end", "detached"):
                            del self._attempts[number]
                        attempt.receive(item)
        finally:
            self._flush()
            self.is_open = False
            self._ticker.cancel()
            if self._pinger is not None:
                self._pinger.cancel()
            self._note_left()
            for attempt in self._attempts.values():
                attempt.receive({"kind": "lost"})
            self._attempts.clear()

    def _note_left(self) -> None:
        if not self.has_left.done():
            self.has_left.set_result(None)

    def carry(self, attempt: Carried, number: int) -> None:
        self._attempts[number] = attempt

    def attach(self, attempt: Carried, id: str) -> int:
        """Returns the attempt's number. The gateway answers "attached" or "detached"."""
        number = next(self._own_numbers)
        self.carry(attempt, number)
        self.send(json.dumps({"op": "attach", "job": number, "id": id}).encode(), number)
        return number

    def detach(self, number: int) -> None:
        if self._attempts.pop(number, None) is not None:
            self.send(b'{"op":"detach","job":%d}' % number, number)

    def send(self, item: bytes, number: int | None = None) -> None:
        self._outbox.add(item, number)
        self.flush_soon()

    def push_soon(self, attempt: Carried) -> None:
        if not self._pushing:
            delay = self._next_push - time.monotonic()
            if delay > 0:
                self._loop.call_later(delay, self._push, context=self._context)
            else:
                self._loop.call_soon(self._push, context=self._context)
        self._pushing.append(attempt)

    def _push(self) -> None:
        pushing, self._pushing = self._pushing, []
        self._next_push = time.monotonic() + min(
            _MAX_PUSH_SECONDS, max(_MIN_PUSH_SECONDS, _PUSH_SECONDS * len(pushing))
        )
        was_due, self._is_flush_due = self._is_flush_due, True
        for attempt in pushing:
            attempt.push()
        if not was_due:
            self._flush()

    def flush_soon(self) -> None:
        if not self._is_flush_due:
            self._is_flush_due = True
            self._loop.call_soon(self._flush, context=self._context)

    def _flush(self) -> None:
        self._is_flush_due = False
        if (wanted := self._received_jobs + self._free()) != self._wanted_jobs:
            self._wanted_jobs = wanted
            self._outbox.add(b'{"op":"pull","until":%d}' % wanted, None)
        self._outbox.write()

    def _write(self, message: bytes) -> None:
        if self.is_open:
            self._broadcast([self._connection], message)

    def _start_ping(self) -> None:
        if self.is_open:
            self._pinger = self._context.copy().run(self._loop.create_task, self._ping())

    async def _ping(self) -> None:
        from websockets.exceptions import ConnectionClosed

        with contextlib.suppress(ConnectionClosed):
            await (await self._connection.ping())
            self._outbox.on_pong()

    def _tick(self) -> None:
        """Counts ticks and not time, because a handler may have blocked the event loop."""
        interval = max(0.01, min(1, self._lease / 6))
        self._silent_ticks += 1
        if self._silent_ticks * interval > max(self._lease / 3, 3 * interval, 1):
            return self._connection.transport.abort()
        if time.monotonic() - self._outbox.written_at >= interval / 2:
            self._outbox.write(even_if_empty=True)
        self._ticker = self._loop.call_later(interval, self._tick, context=self._context)
