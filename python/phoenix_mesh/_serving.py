"""One run of a worker: it takes jobs, keeps their leases and drains."""

import asyncio
import contextlib
import json
import re
import threading
import time

import httpx

from ._attempt import Attempt, Event, Frame
from ._channel import Channel, is_outage, log
from ._connections import Connections
from ._frames import start_frame
from ._handlers import Handler
from ._http import Gateway, error_in, segment
from ._logs import FailureLog, announce
from ._loop import Quiet
from ._slots import Slots
from .job import AsyncJob, Job

_MAX_PULLS = 4
# Breaking off a pull could drop a job that is on its way, so a short wait bounds the time to stop.
_PULL = {"prefer": "wait=2"}
_PULL_TIMEOUT = httpx.Timeout(15, connect=2)
_JOB_ID = re.compile(rb'\{"id":"([^"]+)"')
# The least time between two notices that a job is still arriving.
_NOTICE_SECONDS = 0.5
# After the drain, the time for telling the gateways and for the handlers' `finally` blocks.
LAST_SECONDS = 2
# A broken worker fails quickly, and would take most jobs from the healthy ones if it did not pause.
_FREE_FAILURES = 3
_MAX_PAUSE_SECONDS = 5


class Serving:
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
                    await self._drain([], "now", LAST_SECONDS, self.loop.create_future())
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

        attempt = Attempt(
            pulled, Channel(self._connections, pulled), self._slots, self._quiet, self._failure_log, start
        )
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
