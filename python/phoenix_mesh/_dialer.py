"""Keeps a worker's channel connected to some gateway, and decides when the worker falls back to the HTTP routes."""

import asyncio
import contextlib
import json
import logging
import time
from typing import TYPE_CHECKING, Any, Protocol

import httpx

from ._connections import Connections
from ._http import Gateway, error_in, to_json
from ._level import INCOMPATIBLE, PROTOCOL_LEVEL, RELEASE, gateway_without_level
from ._logs import log
from ._socket import Item, Socket
from ._uploads import limit_unsent
from .errors import MeshError, error_of

if TYPE_CHECKING:
    from websockets.asyncio.client import ClientConnection

# Behind a balancer, the next try may reach another gateway.
_TRIES = 3
_OUTAGE_PAUSE_SECONDS = 0.5
_REFUSAL_PAUSE_SECONDS = 10
# A gateway holds a request for up to 5 s while it joins.
_OPEN_SECONDS = 7
# How long attempts wait for a new connection before they use the routes.
_RECONNECT_SECONDS = 1
_CLOSE_SECONDS = 0.5
# The most attempts that only wait and have a request on the routes. Each takes a connection of the gateway.
_MAX_IDLE_REQUESTS = 64

# At DEBUG, the library would log the token and every value.
_SILENT = logging.Logger("phoenix_mesh.websockets", logging.CRITICAL + 1)


class Host(Protocol):
    def hello(self) -> list[Item]:
        """The first items on a connection."""

    def free(self) -> int: ...

    def connected(self) -> None: ...

    def take_job(self, socket: Socket, item: Item) -> None: ...

    def fall_back(self, reason: str) -> None:
        """Gateways answer, but not on a channel."""


class Dialer:
    def __init__(self, gateway: Gateway, connections: Connections, path: str, lease: float, host: Host) -> None:
        self.connections = connections
        self.socket: Socket | None = None
        self.idle_requests = asyncio.Semaphore(_MAX_IDLE_REQUESTS)
        self.is_refused = False
        self._gateway = gateway
        self._path = path
        self._lease = lease
        self._host = host
        self._has_served = False
        self._is_settled = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None

    async def current(self) -> Socket | None:
        """The open socket. Just after its loss, this waits for the next one."""
        if self.socket is None:
            await self._is_settled.wait()
        return self.socket

    async def run(self) -> None:
        """Raises if a gateway rejects the worker's first hello, or has another protocol level."""
        logged, is_healthy = None, False
        self._settle_after(_RECONNECT_SECONDS)
        while True:
            for _ in range(_TRIES):
                status, problem = await self._try()
                if status == 101:
                    logged, is_healthy = None, False
                    break
            else:
                self._is_settled.set()
                is_refused = is_healthy or (status is not None and status < 500)
                if is_refused and not self.is_refused:
                    self.is_refused = True
                    self._host.fall_back(problem)
                elif not self.is_refused and logged is not None and problem != logged:
                    log.warning("Cannot pull jobs from %s, and will keep trying. %s", self._gateway.url, problem)
                # The first failure may be a deployment.
                logged = "" if logged is None else problem
                await asyncio.sleep(_REFUSAL_PAUSE_SECONDS if self.is_refused else _OUTAGE_PAUSE_SECONDS)
                is_healthy = await self._probe()

    async def _probe(self) -> bool:
        """A proxy may break only WebSockets, in a way that looks like an outage."""
        with contextlib.suppress(httpx.TransportError):
            async with self.connections.lend() as client:
                return (await client.get("/healthz", timeout=2)).status_code == 200
        return False

    async def _try(self) -> tuple[int | None, str]:
        """Returns the HTTP status, if any, and the problem. The status is 101 only if the connection has served."""
        try:
            from websockets.asyncio.client import connect
            from websockets.exceptions import InvalidStatus
        except ImportError:
            return 426, "The package websockets 15 or later is not installed."
        timeout = max(2, min(_OPEN_SECONDS, self._lease / 3))
        try:
            connection = await connect(
                **self._gateway.websocket(self._path),
                open_timeout=timeout,
                close_timeout=_CLOSE_SECONDS,
                compression=None,
                ping_interval=None,
                max_size=None,
                logger=_SILENT,
            )
        except InvalidStatus as error:
            return error.response.status_code, _problem_in(error.response.status_code, error.response.body)
        except Exception as error:
            return None, repr(error)
        limit_unsent(connection.transport.get_extra_info("socket"))
        try:
            if (problem := await _offer_level(connection, timeout)) is not None:
                return None, problem
            return await self._serve(Socket(connection, self._lease, self._host.free))
        finally:
            with contextlib.suppress(Exception):
                await connection.close()

    async def _serve(self, socket: Socket) -> tuple[int | None, str]:
        from websockets.exceptions import ConnectionClosed

        errors: list[MeshError] = []
        began = time.monotonic()

        def take(item: Item) -> None:
            if item["kind"] == "job":
                self._host.take_job(socket, item)
            elif item["kind"] == "error":
                errors.append(error_of(item["problem"]["status"], item["problem"]))
            elif item["kind"] == "ready":
                self.socket, self.is_refused, self._has_served = socket, False, True
                self._settle_after(0)
                self._host.connected()

        socket.send(b",".join(map(to_json, self._host.hello())))
        try:
            await socket.run(take)
        except (ConnectionClosed, ValueError) as error:
            problem = str(errors[0]) if errors else repr(error)
        finally:
            was_ready, self.socket = self.socket is socket, None
        if errors and not self._has_served and (errors[0].status or 500) < 500 and errors[0].status != 429:
            raise errors[0]
        if was_ready:
            self._settle_after(_RECONNECT_SECONDS)
        # A connection that breaks at once must not be repeated without a pause.
        return 101 if was_ready and not errors and time.monotonic() > began + 0.1 else None, problem

    def _settle_after(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if seconds == 0:
            return self._is_settled.set()
        self._is_settled.clear()
        self._timer = asyncio.get_running_loop().call_later(seconds, self._is_settled.set)


async def _offer_level(connection: "ClientConnection", timeout: float) -> str | None:
    """Returns the problem unless the gateway has accepted the level. Raises ERR_INCOMPATIBLE.

    The hello waits for the answer, so that a gateway of another level neither announces the worker nor sends it a job.
    """
    from websockets.exceptions import ConnectionClosed

    try:
        await connection.send(to_json([{"op": "level", "level": PROTOCOL_LEVEL, "release": RELEASE}]))
        # Before Python 3.12, wait_for() can swallow a cancellation.
        answer = asyncio.ensure_future(connection.recv())
        try:
            if not (await asyncio.wait([answer], timeout=timeout))[0]:
                return "The gateway has not answered on the WebSocket."
        finally:
            answer.cancel()
        item = json.loads(answer.result())[0]
    except (ConnectionClosed, ValueError) as error:
        return repr(error)
    if item["kind"] == "level":
        return None
    refusal = error_of(item["problem"]["status"], item["problem"])
    # A gateway without a level does not know the item.
    if refusal.code == "ERR_MALFORMED":
        raise gateway_without_level()
    if refusal.code == INCOMPATIBLE:
        raise refusal
    return str(refusal)


def _problem_in(status: int, body: Any) -> str:
    return str(error_in(httpx.Response(status, content=bytes(body or b""))))
