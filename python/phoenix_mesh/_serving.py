"""One run of a worker: it takes jobs, keeps their leases and drains."""

import asyncio
import contextlib
import threading
import time
import uuid
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any

import httpx

from ._attempt import Attempt, Event, Frame
from ._channel import Channel
from ._connections import IDLE_SECONDS, Connections
from ._dialer import Dialer
from ._frames import start_frame
from ._handlers import Handler
from ._http import Gateway, query_of, segment, to_json
from ._level import PROTOCOL_LEVEL, RELEASE
from ._logs import FailureLog, announce, log
from ._loop import Quiet
from ._pulls import Pulls
from ._slots import Slots
from ._socket import Item, Socket
from .job import AsyncJob, Job

_MAX_PULLS = 4
# After the drain, the time for telling the gateways and for the handlers' `finally` blocks.
LAST_SECONDS = 2
# Half of what a gateway takes in one message.
_MAX_DESCRIPTION_BYTES = 2**19


@dataclass(frozen=True)
class Settings:
    """`lease` and `max_duration` are in ms."""

    agent: str
    concurrency: int
    lease: int
    max_duration: int | None
    idempotent: bool


@dataclass(frozen=True)
class Membership:
    """A worker's place in a queue group."""

    pattern: str
    queue: str
    durable: bool
    handler: Handler


class Serving:
    """One run of a worker, on one event loop."""

    def __init__(
        self,
        settings: Settings,
        gateway: Gateway,
        connections: Connections,
        handlers: dict[str, Handler],
        memberships: Sequence[Membership] = (),
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self._settings = settings
        self._gateway = gateway
        self._handlers = handlers
        self._memberships = memberships
        self._hello = _hello_of(settings, handlers, memberships)
        path = f"/agents/{segment(settings.agent)}"
        self._dialer = Dialer(gateway, connections, f"{path}/channel", settings.lease / 1000, self)
        self._pulls = Pulls(connections, f"{path}/jobs?{_pull_query(settings, handlers)}", self._pull_answered)
        self._slots = Slots(settings.concurrency, self._slots_changed)
        self._quiet = Quiet()
        self._failure_log = FailureLog()
        self._attempts: dict[Attempt, asyncio.Task[None]] = {}
        # The pulls and downloads on the routes.
        self._arrivals: set[asyncio.Task[None]] = set()
        self._open_pulls = 0
        self._refusal: str | None = None
        self._stopping: asyncio.Future[None] = self.loop.create_future()
        self._hurrying: asyncio.Future[None] = self.loop.create_future()
        self._error: BaseException | None = None

    def stop(self, count: int) -> None:
        if count > 0 and not self._stopping.done() and (socket := self._dialer.socket) is not None:
            socket.send(b'{"op":"leave"}')
        for future in (self._stopping, self._hurrying)[:count]:
            if not future.done():
                future.set_result(None)

    async def run(self, drain_seconds: float) -> None:
        ended = threading.Event()
        threading.Thread(target=self._keep_leases, args=(ended,), daemon=True).start()
        dialing = self._spawn(self._dialer.run())
        try:
            while not self._stopping.done():
                await self._dialer.connections.close_expired()
                await asyncio.wait([self._stopping], timeout=IDLE_SECONDS)
        finally:
            try:
                self.stop(1)
                if self._pulls.has_served:
                    announce(
                        f"Stopping agent {self._settings.agent!r}. Running handlers have up to {drain_seconds:g} s."
                    )
                await self._drain("drain", drain_seconds, self._hurrying)
                if self._attempts:
                    log.warning("%d jobs have outlasted `drain_timeout`, or reach no gateway.", len(self._attempts))
                    await self._drain("now", LAST_SECONDS, self.loop.create_future())
            finally:
                ended.set()
                for task in [dialing, *self._arrivals, *self._attempts.values()]:
                    task.cancel()
                await asyncio.wait([dialing], timeout=LAST_SECONDS)
        if self._error is not None:
            raise self._error

    def _spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """An error of the task stops the worker."""

        def ended(task: asyncio.Task[None]) -> None:
            self._arrivals.discard(task)
            if not task.cancelled() and task.exception() is not None:
                self._error = self._error or task.exception()
                self.stop(1)

        task = self.loop.create_task(work)
        task.add_done_callback(ended)
        return task

    async def _drain(self, how: str, seconds: float, end: asyncio.Future[None]) -> None:
        deadline = time.monotonic() + seconds
        for attempt in self._attempts:
            attempt.leave(how)
        if how == "drain" and (socket := self._dialer.socket) is not None:
            # A job may be on its way, and the gateway cannot take back a message that is sent at most once.
            await asyncio.wait([end, socket.has_left], timeout=min(seconds, 2), return_when=asyncio.FIRST_COMPLETED)
        while not end.done() and (left := deadline - time.monotonic()) > 0:
            tasks = [task for task in [*self._arrivals, *self._attempts.values()] if not task.done()]
            if not tasks:
                return
            everything: asyncio.Future[Any] = asyncio.ensure_future(asyncio.wait(tasks))
            await asyncio.wait([end, everything], timeout=left, return_when=asyncio.FIRST_COMPLETED)
            everything.cancel()

    # ---- the channel -------------------------------------------------------------------------------------------------

    def hello(self) -> list[Item]:
        return [self._hello, *([{"op": "leave"}] if self._stopping.done() else [])]

    def free(self) -> int:
        return 0 if self._stopping.done() else max(0, self._slots.free - self._open_pulls)

    def connected(self) -> None:
        if self._stopping.done() and (socket := self._dialer.socket) is not None:
            socket.send(b'{"op":"leave"}')
        self._slots_changed()
        self._announce()

    def take_job(self, socket: Socket, item: Item) -> None:
        self._slots.expect()
        if "pulled" in item:
            self._start(item["pulled"], socket, item["job"])
        else:
            self._arrivals.add(self._spawn(self._fetch(item["id"])))

    async def _fetch(self, id: str) -> None:
        if (pulled := await self._pulls.fetch(id)) is None:
            self._slots.expect(-1)
        else:
            self._start(pulled)

    def _announce(self) -> None:
        if not self._pulls.has_served and not self._stopping.done():
            work = [f"the types {', '.join(map(repr, self._handlers))}"] if self._handlers else []
            if self._memberships and self._dialer.socket is not None:
                work.append(f"the topics {', '.join(repr(one.pattern) for one in self._memberships)}")
            announce(f"Serving agent {self._settings.agent!r} with {' and '.join(work)}.")
        self._pulls.has_served = True

    # ---- the routes --------------------------------------------------------------------------------------------------

    def fall_back(self, reason: str) -> None:
        self._refusal = reason
        if self._memberships:
            log.error("The worker gets no publications until a gateway accepts its WebSocket. %s", reason)
        self._slots_changed()

    def _slots_changed(self) -> None:
        if (socket := self._dialer.socket) is not None:
            return socket.flush_soon()
        while self._dialer.is_refused and self._handlers and self._open_pulls < _MAX_PULLS and self.free() > 0:
            self._open_pulls += 1
            self._arrivals.add(self._spawn(self._pull()))

    async def _pull(self) -> None:
        pulled = await self._pulls.pull()
        self._open_pulls -= 1
        self._slots.expect(pulled is not None)
        if pulled is not None:
            self._start(pulled)

    def _pull_answered(self) -> None:
        if self._refusal is not None:
            advice = "Let each proxy pass the headers Upgrade and Connection."
            log.warning("The worker uses slower HTTP requests in place of a WebSocket. %s %s", advice, self._refusal)
            self._refusal = None
        self._announce()

    # ---- attempts ----------------------------------------------------------------------------------------------------

    def _start(self, pulled: Event, socket: Socket | None = None, number: int = 0) -> None:
        if "subscription" in pulled:
            handler = self._memberships[pulled["subscription"]].handler
        else:
            handler = self._handlers.get(pulled["event"]["type"]) or self._handlers["*"]

        def start(frame: Frame, event: Event) -> None:
            start_frame(frame, event, handler, job)

        channel = Channel(self._dialer, pulled, socket, number)
        attempt = Attempt(pulled, channel, self._slots, self._quiet, self._failure_log, start)
        job = AsyncJob(attempt) if handler.is_async else Job(attempt)
        if self._stopping.done():
            attempt.leave("drain")
        self._attempts[attempt] = self.loop.create_task(self._run_attempt(attempt))

    async def _run_attempt(self, attempt: Attempt) -> None:
        try:
            await attempt.run()
        finally:
            del self._attempts[attempt]

    def _keep_leases(self, ended: threading.Event) -> None:
        """Runs in a thread, because a handler may block the event loop for longer than a lease."""
        lease = self._settings.lease / 1000
        with self._gateway.client() as client:
            while not ended.wait(max(0.05, min(1, lease / 15))):
                for attempt in self._attempts.copy():
                    channel = attempt.channel
                    if attempt.is_over or ended.is_set() or time.monotonic() < channel.contact + lease / 3:
                        continue
                    with contextlib.suppress(httpx.TransportError):
                        if client.post(f"{channel.path}/extend", timeout=lease / 4).status_code in (204, 410):
                            channel.contact = time.monotonic()


def _pull_query(settings: Settings, handlers: dict[str, Handler]) -> str:
    streams = [name for name, handler in handlers.items() if handler.is_stream]
    times = {"lease": settings.lease / 1000, "max_duration": settings.max_duration and settings.max_duration / 1000}
    options = {"idempotent": settings.idempotent or None, "commands": True, "type": list(handlers), "stream": streams}
    return query_of({"level": PROTOCOL_LEVEL, "release": RELEASE} | times | options)


def _hello_of(settings: Settings, handlers: dict[str, Handler], memberships: Sequence[Membership]) -> Item:
    bare = [{"type": name, "stream": handler.is_stream} for name, handler in handlers.items()]
    operations = [one | handler.describe() for one, handler in zip(bare, handlers.values(), strict=True)]
    if len(to_json(operations)) > _MAX_DESCRIPTION_BYTES:
        log.warning("The schemas of the handlers exceed %d bytes, so discovery shows none.", _MAX_DESCRIPTION_BYTES)
        operations = bare
    hello = {
        "op": "hello",
        "worker": uuid.uuid4().hex,
        "concurrency": settings.concurrency,
        "lease": settings.lease,
        "idempotent": settings.idempotent,
        "operations": operations,
        "subscriptions": [{"pattern": one.pattern, "queue": one.queue, "durable": one.durable} for one in memberships],
    }
    return hello | ({} if settings.max_duration is None else {"maxDuration": settings.max_duration})
