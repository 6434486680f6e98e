"""A pool of connections for many held requests on one event loop."""

import contextlib
import time
from collections import deque
from collections.abc import AsyncIterator
from http.cookiejar import CookieJar
from typing import Any

import httpx

from ._http import Gateway

# httpx does not reuse a connection that has been idle for longer.
IDLE_SECONDS = 5.0


class Connections:
    """Lends each request a client of its own, which therefore has one connection.

    The pool of a shared client visits all its connections for each request. It also counts the busy ones against its
    limit of idle ones, so that beside many held requests, each further request would open a connection.
    """

    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        # A load balancer may choose the gateway by a cookie.
        self._cookies = CookieJar()
        self._clients: set[httpx.AsyncClient] = set()
        # Each with the time of its return, oldest first.
        self._idle: deque[tuple[float, httpx.AsyncClient]] = deque()
        self._is_closed = False

    async def close_expired(self) -> None:
        while self._idle and self._idle[0][0] + IDLE_SECONDS < time.monotonic():
            _, expired = self._idle.popleft()
            await expired.aclose()
            self._clients.discard(expired)

    @contextlib.asynccontextmanager
    async def lend(self) -> AsyncIterator[httpx.AsyncClient]:
        await self.close_expired()
        if self._is_closed:
            raise RuntimeError("Cannot send a request, because the client is closed.")
        client = self._idle.pop()[1] if self._idle else self._gateway.async_client(self._cookies)
        self._clients.add(client)
        try:
            yield client
        finally:
            self._idle.append((time.monotonic(), client))

    def url_of(self, path: str) -> httpx.URL:
        """Given a path, httpx would parse it twice for each request."""
        return httpx.URL(str(self._gateway.url).removesuffix("/") + path)

    async def post(self, url: httpx.URL, **options: Any) -> httpx.Response:
        async with self.lend() as client:
            return await client.post(url, **options)

    async def aclose(self) -> None:
        """Also closes the connections that are in use."""
        self._is_closed = True
        while self._clients:
            await self._clients.pop().aclose()
