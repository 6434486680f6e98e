"""Takes jobs over the HTTP routes: all of them while the worker has no channel, and otherwise only large ones."""

import asyncio
import contextlib
import json
import re
import time
from collections.abc import Callable
from typing import Any

import httpx

from ._channel import is_outage
from ._connections import Connections
from ._http import error_in, segment
from ._level import INCOMPATIBLE, gateway_without_level
from ._logs import log

Pulled = dict[str, Any]

# Breaking off a pull could drop a job that is on its way, so a short wait bounds the time to stop.
_PULL = {"prefer": "wait=2"}
_TIMEOUT = httpx.Timeout(15, connect=2)
_JOB_ID = re.compile(rb'\{"id":"([^"]+)"')
# The least time between two notices that a job is still arriving.
_NOTICE_SECONDS = 0.5
_FETCH_TRIES = 8


class Pulls:
    def __init__(self, connections: Connections, path: str, answered: Callable[[], None]) -> None:
        self.has_served = False
        """A gateway has accepted this worker before."""
        self._connections = connections
        self._url = connections.url_of(path)
        self._answered = answered
        self._problem: str | None = None

    async def pull(self) -> Pulled | None:
        """Raises if the first gateway refuses the worker, or if any gateway has another protocol level."""
        try:
            response, body = await self._post(self._url, _PULL)
            if response.status_code in (200, 204):
                pulled: Pulled | None = json.loads(body) if response.status_code == 200 else None
                self._answered()
                self._problem = None
                return pulled
            error = error_in(response)
            if error.code == INCOMPATIBLE:
                raise error
            if error.message.startswith('The query parameter "level" is unknown'):
                raise gateway_without_level()
            # Later on, one gateway may refuse what the others accept, as during the rotation of a token.
            if self.has_served or (is_outage(response.status_code) and response.status_code != 404):
                problem = str(error)
            else:
                raise error
        except (httpx.TransportError, ValueError) as error:
            problem = repr(error)
        is_repeated = self._problem is not None
        if is_repeated and problem != self._problem:
            url = self._connections.url_of("")
            log.warning("Cannot pull jobs from %s, and will keep trying. %s", url, problem)
        # The next request may reach another gateway, so the first failure is neither logged nor waited out.
        self._problem = problem if is_repeated else ""
        await asyncio.sleep(0.5 if is_repeated else 0.01)
        return None

    async def fetch(self, id: str) -> Pulled | None:
        """Gets a job that was too large for the channel. Returns None if it has ended, or no gateway supplies it."""
        for failures in range(_FETCH_TRIES):
            with contextlib.suppress(httpx.TransportError, ValueError):
                response, body = await self._post(self._connections.url_of(f"/jobs/{id}/fetch"), {})
                if response.status_code == 200:
                    pulled: Pulled = json.loads(body)
                    return pulled
                if not is_outage(response.status_code):
                    return None
            await asyncio.sleep(0.01 * 2**failures)
        log.warning("A large job could not be downloaded, and goes back to the mesh.")
        return None

    async def _post(self, url: httpx.URL, headers: dict[str, str]) -> tuple[httpx.Response, bytes | bytearray]:
        async with (
            self._connections.lend() as client,
            client.stream("POST", url, headers=headers, timeout=_TIMEOUT) as response,
        ):
            return response, await (self._download(response) if response.status_code == 200 else response.aread())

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
            await self._connections.post(url, timeout=_TIMEOUT)
