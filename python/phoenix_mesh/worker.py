"""Hosts an agent through one gateway, or through a load balancer in front of several."""

import asyncio
import contextlib
import json
import re
import threading
import time
from collections.abc import Callable
from typing import Any, TypeVar, overload

import httpx

from ._attempt import Attempt, Event, Frame
from ._channel import is_outage, log
from ._connections import Connections
from ._frames import Handler, start_frame
from ._http import Duration, Gateway, Verify, error_in, milliseconds, query_of, segment
from ._logs import FailureLog, announce
from ._loop import Quiet
from ._signals import calling_on_signals
from ._slots import Slots
from .errors import MeshError
from .job import AsyncJob, Job

F = TypeVar("F", bound=Callable[[Any, Any], Any])

_MAX_PULLS = 4
# Breaking off a pull could drop a job that is on its way, so a short wait bounds the time to stop.
_PULL = {"prefer": "wait=2"}
_PULL_TIMEOUT = httpx.Timeout(15, connect=2)
_JOB_ID = re.compile(rb'\{"id":"([^"]+)"')
# The least time between two notices that a job is still arriving.
_NOTICE_SECONDS = 0.5
# After the drain, the time for telling the gateways and for the handlers' `finally` blocks.
_LAST_SECONDS = 2
# A broken worker fails quickly, and would take most jobs from the healthy ones if it did not pause.
_FREE_FAILURES = 3
_MAX_PAUSE_SECONDS = 5


class Worker:
    """Runs the jobs, messages and requests of one agent. Further copies form a pool.

    `url` and `token` default to MESH_URL and MESH_TOKEN. `concurrency` is the number of handlers that run at a time,
    without those that only wait. `lease` is how long the worker may be silent before its jobs run elsewhere.
    """

    def __init__(
        self,
        agent: str,
        *,
        url: str | None = None,
        token: str | None = None,
        verify: Verify = True,
        concurrency: int = 1,
        lease: Duration = 30,
        max_duration: Duration | None = None,
        drain_timeout: Duration = 25,
        idempotent: bool = False,
    ) -> None:
        if isinstance(concurrency, bool) or not isinstance(concurrency, int) or concurrency < 1:
            raise MeshError("ERR_CONFIG", f"`concurrency` must be an integer from 1 up, but is {concurrency!r}.")
        self._agent = agent
        self._path = f"/agents/{segment(agent, 'An agent')}/jobs?"
        self._path += query_of({"lease": lease, "max_duration": max_duration, "idempotent": idempotent or None})
        self._gateway = Gateway(url, token, verify)
        self._concurrency = concurrency
        self._drain_seconds = milliseconds(drain_timeout, "`drain_timeout`") / 1000
        self._handlers: dict[str, Handler] = {}
        self._stops = 0
        self._serving: _Serving | None = None

    @overload
    def handler(self, type: str, /) -> Callable[[F], F]: ...

    @overload
    def handler(self, function: F, /) -> F: ...

    def handler(self, given: Any, /) -> Any:
        """Registers `function(data, job)` for a message type, by default its own name. "*" takes all other types."""

        def register(function: F) -> F:
            name = given if isinstance(given, str) else function.__name__
            if not name or name in self._handlers or self._serving is not None:
                advice = "Register each type once, before the worker starts."
                raise MeshError("ERR_CONFIG", f"Cannot add a handler for {name!r}. {advice}")
            self._handlers[name] = Handler(function)
            return function

        return register if isinstance(given, str) else register(given)

    def run(self) -> None:
        """Serves until SIGTERM or SIGINT, and then drains. A second signal ends the drain."""
        if asyncio._get_running_loop() is not None:
            raise MeshError("ERR_CONFIG", "worker.run() starts an event loop. Within one, await worker.serve().")
        with calling_on_signals(self.stop):
            loop = asyncio.new_event_loop()
            asyncio.set_event_loop(loop)
            try:
                loop.run_until_complete(self.serve())
            finally:
                # Unlike asyncio.run(), this does not wait for good for a handler that ignores its cancellation.
                if tasks := asyncio.all_tasks(loop):
                    for task in tasks:
                        task.cancel()
                    loop.run_until_complete(asyncio.wait(tasks, timeout=_LAST_SECONDS))
                asyncio.set_event_loop(None)
                loop.close()

    async def serve(self) -> None:
        """Serves on the running event loop until `stop()` or its own cancellation, and then drains."""
        if not self._handlers or self._serving is not None:
            raise MeshError(
                "ERR_CONFIG", "A worker needs a handler from @worker.handler, and runs only once at a time."
            )
        streams = [name for name, handler in self._handlers.items() if handler.is_stream]
        path = f"{self._path}&{query_of({'commands': True, 'type': list(self._handlers), 'stream': streams})}"
        async with contextlib.aclosing(Connections(self._gateway)) as connections:
            self._serving = _Serving(self._agent, self._gateway, connections, path, self._handlers, self._concurrency)
            self._serving.stop(self._stops)
            try:
                await self._serving.run(self._drain_seconds)
            finally:
                self._serving, self._stops = None, 0

    def stop(self) -> None:
        """Begins the drain, or ends it if it has begun. Any thread may call this."""
        self._stops += 1
        if (serving := self._serving) is not None:
            serving.loop.call_soon_threadsafe(serving.stop, self._stops)


class _Serving:
    """One run of a worker, on one event loop."""

    def __init__(
        self,
        agent: str,
        gateway: Gateway,
        connections: Connections,
        path: str,
        handlers: dict[str, Handler],
        concurrency: int,
    ) -> None:
        self.loop = asyncio.get_running_loop()
        self._agent = agent
        self._gateway = gateway
        self._connections = connections
        self._url = connections.url_of(path)
        self._handlers = handlers
        self._pull_count = min(concurrency, _MAX_PULLS)
        self._slots = Slots(concurrency)
        self._quiet = Quiet()
        self._failure_log = FailureLog()
        self._attempts: dict[Attempt, asyncio.Task[None]] = {}
        self._stopping = self.loop.create_future()
        self._hurrying = self.loop.create_future()
        self._failures = 0
        self._has_pulled = False
        self._problem: str | None = None

    def stop(self, count: int) -> None:
        for future in (self._stopping, self._hurrying)[:count]:
            if not future.done():
                future.set_result(None)

    async def run(self, drain_seconds: float) -> None:
        ended = threading.Event()
        threading.Thread(target=self._keep_leases, args=(ended,), daemon=True).start()
        pulls = [asyncio.create_task(self._pull_all()) for _ in range(self._pull_count)]
        try:
            await asyncio.wait([self._stopping, *pulls], return_when=asyncio.FIRST_COMPLETED)
        finally:
            try:
                self.stop(1)
                if self._has_pulled:
                    announce(f"Stopping agent {self._agent!r}. Running handlers have up to {drain_seconds:g} s.")
                await self._drain(pulls, "drain", drain_seconds, self._hurrying)
                if self._attempts:
                    log.warning("%d jobs have outlasted `drain_timeout`, or reach no gateway.", len(self._attempts))
                    await self._drain([], "now", _LAST_SECONDS, self.loop.create_future())
            finally:
                ended.set()
                for task in [*pulls, *self._attempts.values()]:
                    task.cancel()
        for error in [pull.exception() for pull in pulls if pull.done() and not pull.cancelled()]:
            if error is not None:
                raise error

    async def _drain(
        self, pulls: list[asyncio.Task[None]], how: str, seconds: float, end: asyncio.Future[None]
    ) -> None:
        deadline = time.monotonic() + seconds
        for attempt in self._attempts:
            attempt.leave(how)
        while not end.done() and (left := deadline - time.monotonic()) > 0:
            tasks = [task for task in [*pulls, *self._attempts.values()] if not task.done()]
            if not tasks:
                return
            await asyncio.wait([end, *tasks], timeout=left, return_when=asyncio.FIRST_COMPLETED)

    async def _pull_all(self) -> None:
        while not self._stopping.done():
            room = asyncio.create_task(self._slots.begin_pull())
            await asyncio.wait([room, self._stopping], return_when=asyncio.FIRST_COMPLETED)
            room.cancel()
            if self._failures > _FREE_FAILURES:
                await self._pause(min(0.05 * 2 ** min(self._failures - _FREE_FAILURES, 10), _MAX_PAUSE_SECONDS))
            if self._stopping.done():
                return
            pulled = await self._pull()
            self._slots.end_pull(pulled is not None)
            if pulled is not None:
                self._start(pulled)

    async def _pause(self, seconds: float) -> None:
        await asyncio.wait([self._stopping], timeout=seconds)

    async def _pull(self) -> Event | None:
        try:
            async with (
                self._connections.lend() as client,
                client.stream("POST", self._url, headers=_PULL, timeout=_PULL_TIMEOUT) as response,
            ):
                body = await (self._download(response) if response.status_code == 200 else response.aread())
            if response.status_code in (200, 204):
                pulled: Event | None = json.loads(body) if response.status_code == 200 else None
                if not self._has_pulled and not self._stopping.done():
                    announce(f"Serving agent {self._agent!r} with the types {', '.join(map(repr, self._handlers))}.")
                self._has_pulled, self._problem = True, None
                return pulled
            error = error_in(response)
            if '"commands" is unknown' in error.message:
                problem = "The gateway is older than 0.4.0. Upgrade it."
            # Later on, one gateway may refuse what the others accept, as during the rotation of a token.
            elif self._has_pulled or (is_outage(response.status_code) and response.status_code != 404):
                problem = str(error)
            else:
                raise error
        except (httpx.TransportError, ValueError) as error:
            problem = repr(error)
        is_repeated = self._problem is not None
        if is_repeated and problem != self._problem:
            log.warning("Cannot pull jobs from %s, and will keep trying. %s", self._gateway.url, problem)
        # The next request may reach another gateway, so the first failure is neither logged nor waited out.
        self._problem = problem if is_repeated else ""
        await self._pause(0.5 if is_repeated else 0.01)
        return None

    async def _download(self, response: httpx.Response) -> bytearray:
        """Keeps the lease while a job arrives. The gateway cannot see that behind a proxy that buffers the response."""
        body = bytearray()
        due = time.monotonic() + _NOTICE_SECONDS
        notice: asyncio.Task[None] | None = None
        try:
            async for chunk in response.aiter_bytes():
                body += chunk
                if time.monotonic() >= due and (notice is None or notice.done()) and (found := _JOB_ID.match(body)):
                    due = time.monotonic() + _NOTICE_SECONDS
                    notice = asyncio.create_task(self._report_transfer(found[1].decode()))
        finally:
            if notice is not None:
                notice.cancel()
        return body

    async def _report_transfer(self, id: str) -> None:
        url = self._connections.url_of(f"/jobs/{segment(id)}/extend?transfer=true")
        with contextlib.suppress(httpx.TransportError):
            await self._connections.post(url, timeout=_PULL_TIMEOUT)

    def _start(self, pulled: Event) -> None:
        handler = self._handlers.get(pulled["event"]["type"]) or self._handlers["*"]

        def start(frame: Frame, event: Event) -> None:
            start_frame(frame, event, handler, job)

        attempt = Attempt(pulled, self._connections, self._slots, self._quiet, self._failure_log, start)
        job = AsyncJob(attempt) if handler.is_async else Job(attempt)
        if self._stopping.done():
            attempt.leave("drain")
        self._attempts[attempt] = asyncio.create_task(self._run_attempt(attempt))

    async def _run_attempt(self, attempt: Attempt) -> None:
        try:
            await attempt.run()
            self._failures = self._failures + 1 if attempt.has_failed else 0
        finally:
            del self._attempts[attempt]

    def _keep_leases(self, ended: threading.Event) -> None:
        """Runs in a thread, because a handler may block the event loop for longer than a lease."""
        with self._gateway.client() as client:
            while not ended.wait(0.2):
                for attempt in self._attempts.copy():
                    channel = attempt.channel
                    if attempt.is_over or time.monotonic() < channel.contact + channel.lease / 3:
                        continue
                    with contextlib.suppress(httpx.TransportError):
                        if client.post(f"{channel.path}/extend", timeout=channel.lease / 4).status_code in (204, 410):
                            channel.contact = time.monotonic()
