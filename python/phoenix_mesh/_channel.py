"""Sends the commands of one attempt to whichever gateway holds it, and receives its events."""

import asyncio
import base64
import contextlib
import contextvars
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

import httpx

from ._dialer import Dialer
from ._http import error_in, to_json
from ._logs import log as log
from ._socket import Item, Socket
from ._uploads import SLICE_BYTES
from .errors import MeshError

JSON = {"content-type": "application/json"}
# A proxy may refuse a larger body.
_BATCH_BYTES = 512 * 1024
# A job outlasts an outage of all gateways for this long, if its voters wait for it too.
_PATIENCE_SECONDS = 600
_RECHECK_SECONDS = 5
# How long the request of a waiting attempt is held while others wait for their turn.
_TURN_SECONDS = 0.2
# In place of a status: the request is to be made again, on the socket if there is one.
_REPEAT = 0


def data_member(plain: Any) -> bytes:
    """The member of a command that holds this data. It is encoded at once, because its owner may change it."""
    if isinstance(plain, bytes):
        return b',"data_base64":"%s"' % base64.b64encode(plain)
    return b"" if plain is None else b',"data":' + to_json(plain)


def data_in(members: dict[str, Any]) -> Any:
    return base64.b64decode(members["data_base64"]) if "data_base64" in members else members.get("data")


def is_outage(status: int) -> bool:
    # Some proxies answer 404 while they have no gateway to route to.
    return status in (404, 408, 429) or status >= 500


@dataclass(eq=False)
class Command:
    members: dict[str, Any]
    data: bytes = b""
    json: bytes = field(init=False)

    def __post_init__(self) -> None:
        self.json, self.data = to_json(self.members)[:-1] + self.data + b"}", b""


class Listener(Protocol):
    async def react(self, events: list[dict[str, Any]]) -> None:
        """Returns once the handler has made its next calls."""

    def state(self) -> dict[str, Any]:
        """The members `busy` and `leave` of a request."""

    def refused(self, command: Command, error: MeshError) -> Command:
        """The command to send instead of one that is too large or invalid."""


class Channel:
    """One request at a time waits for events. Commands that arise meanwhile are pushed in further ones.

    The worker's socket carries the requests if it can. A large request, or one that the gateway has sent back with
    "detached", goes to the HTTP route.
    """

    def __init__(self, dialer: Dialer, pulled: dict[str, Any], socket: Socket | None, number: int) -> None:
        """A job that has come over a socket is attached to it, with this number."""
        self.path = f"/jobs/{pulled['id']}"
        self._id: str = pulled["id"]
        self._lease: float = pulled["lease"] / 1000
        self._contact = time.monotonic()
        self._dialer = dialer
        self._loop = asyncio.get_running_loop()
        # A gateway that takes over the job needs all of them again.
        self._commands: list[Command] = []
        self._received = 0
        self._unacknowledged_bytes = 0
        self._moves = 0
        self._cursor: str | None = None
        self._stored = 0
        self._is_reacting = True
        self._is_idle = False
        self._is_closed = False
        self._has_news = False
        self._is_gathering = False
        self._has_room: asyncio.Event | None = None
        self._recheck: asyncio.TimerHandle | None = None
        # On the socket.
        self._socket = socket if socket is not None and socket.is_open else None
        self._number = number
        self._is_attached = self._socket is not None
        self._sent = 0
        self._reply: asyncio.Future[Item] | None = None
        self._part_reply: asyncio.Future[Item] | None = None
        self._end: Item | None = None
        # On the route.
        self._is_polling_route = False
        self._pusher: asyncio.Task[None] | None = None
        self._upload: asyncio.Event | None = None
        self._most_commands: int | None = None
        if self._socket is not None:
            self._socket.carry(self, number)

    @property
    def contact(self) -> float:
        """When a gateway has last extended the lease. Any thread may read this."""
        socket = self._socket
        return max(self._contact, socket.contact) if socket is not None and self._is_attached else self._contact

    @contact.setter
    def contact(self, value: float) -> None:
        self._contact = value

    @property
    def has_ended(self) -> bool:
        return self._end is not None

    @property
    def is_carried(self) -> bool:
        """Whether its commands so far go over the socket, so that a slow link delays the worker's next pull as much."""
        return self._is_attached and self._fits

    def send(self, command: Command) -> None:
        self._commands.append(command)
        self._unacknowledged_bytes += len(command.json)
        if command.members["op"] != "progress" or not self._is_attached:
            self.flush()
        elif not (self._has_news or self._is_reacting) and self._socket is not None:
            self._has_news = True
            self._socket.push_soon(self)

    def flush(self) -> None:
        """Pushes once the handler's other tasks have made their calls too."""
        if self._is_reacting:
            return
        # A request may have taken the earlier news while this push was gathering.
        self._has_news = True
        if not self._is_gathering:
            self._is_gathering = True
            self._context.run(self._loop.create_task, self._gather())

    async def _gather(self) -> None:
        await self._quiet()
        self._is_gathering = False
        self.push()

    async def wait_for_room(self, commands: int) -> None:
        while len(self._commands) - self._received > commands and not self._is_closed:
            self._has_room = self._has_room or asyncio.Event()
            await self._has_room.wait()

    def hold(self) -> None:
        """Keeps the next commands for the request that acknowledges the current events."""
        self._is_reacting = True

    async def run(self, listener: Listener, quiet: Callable[[], Any]) -> dict[str, Any]:
        """Returns the gateway's last answer once the attempt is over."""
        self._listener = listener
        self._quiet = quiet
        # A timer in the context of the handler would keep its job on this worker.
        self._context = contextvars.copy_context()
        try:
            while True:
                self._is_reacting = self._has_news = False
                status, answer = await self._poll()
                if status != 200:
                    return answer
                if answer.get("resend"):
                    self._start_over()
                elif events := answer["events"]:
                    self._is_idle = events[-1]["kind"] == "idle"
                    await listener.react(events)
                # The cursor tells the gateway that the handler has reacted, so no earlier push may carry it.
                self._cursor = answer["cursor"]
                if not answer.get("resend"):
                    self._forget_progress(answer["stored"])
        finally:
            self._close()

    def _close(self) -> None:
        self._is_closed = self._is_reacting = True
        for pending in (self._pusher, self._recheck):
            if pending is not None:
                pending.cancel()
        if self._socket is not None:
            self._socket.detach(self._number)
            self.receive({"kind": "lost"})
        self._make_room()

    async def _poll(self) -> tuple[int, dict[str, Any]]:
        while self._end is None:
            item = await self._poll_socket() if self._fits else None
            if item is None or item["kind"] == "detached":
                status, answer = await self._poll_route()
                if status != _REPEAT:
                    return status, answer
            elif item["kind"] == "answer":
                self._acknowledge(item)
                return 200, item
        return 410, self._end

    def push(self) -> None:
        if not self._has_news or self._is_gathering or self._pusher is not None:
            return
        self._has_news = False
        if self._is_reacting or self._cursor is None or self._end is not None:
            return
        if self._is_attached and self._fits:
            self._write(b',"push":true')
        # While it attaches, the request that follows takes the commands along.
        elif self._is_attached or self._is_polling_route:
            self._has_news = True
            self._pusher = self._context.run(self._loop.create_task, self._push_route())

    def _start_over(self) -> None:
        self._commands = [command for command in self._commands if command is not _FORGOTTEN]
        self._received = self._sent = self._stored = 0
        self._moves += 1
        self._acknowledge({"received": 0})

    def _forget_progress(self, stored: int) -> None:
        for number in range(self._stored, stored):
            if self._commands[number].members["op"] == "progress":
                self._commands[number] = _FORGOTTEN
        self._stored = max(self._stored, stored)

    def _acknowledge(self, answer: dict[str, Any]) -> None:
        self._received = max(self._received, answer["received"])
        self._unacknowledged_bytes = sum(len(command.json) for command in self._commands[self._received :])
        self._make_room()
        if self._received == len(self._commands):
            self._most_commands = None

    def _make_room(self) -> None:
        if self._has_room is not None:
            self._has_room.set()
            self._has_room = None

    # ---- the socket --------------------------------------------------------------------------------------------------

    @property
    def _fits(self) -> bool:
        return self._unacknowledged_bytes <= SLICE_BYTES

    def receive(self, item: Item) -> None:
        kind = item["kind"]
        if kind in ("end", "detached", "lost"):
            self._contact = self.contact
            self._socket, self._is_attached = None, False
            self._end = item if kind == "end" else self._end
        elif kind == "attached":
            self._is_attached, self._sent = True, 0
        if kind != "accepted":
            _resolve(self._reply, item)
        if kind not in ("answer", "attached"):
            _resolve(self._part_reply, item)

    async def _poll_socket(self) -> Item | None:
        """Returns None if the request has to use the route."""
        if not self._is_attached:
            socket = await self._dialer.current()
            if socket is None:
                return None
            self._socket, self._number = socket, socket.attach(self, self._id)
            self._reply = self._loop.create_future()
            return await self._reply
        self._write(b"")
        self._reply = self._loop.create_future()
        return await self._reply

    def _write(self, flags: bytes) -> None:
        assert self._socket is not None
        first, self._sent = max(self._sent, self._received), len(self._commands)
        state = self._listener.state()
        if state.get("busy"):
            flags += b',"busy":true'
            # The timer that keeps the job here may end without a command.
            self._recheck = self._recheck or self._loop.call_later(
                _RECHECK_SECONDS, self._check, context=self._context.copy()
            )
        if "leave" in state:
            flags += b',"leave":"%s"' % state["leave"].encode()
        if self._cursor is not None:
            flags += b',"cursor":"%s"' % self._cursor.encode()
        commands = b",".join([command.json for command in self._commands[first:]])
        request = b'{"first":%d%s,"commands":[%s]}' % (first, flags, commands)
        self._socket.send(b'{"op":"commands","job":%d,"request":%s}' % (self._number, request), self._number)

    def _check(self) -> None:
        is_unchanged = not (self._is_reacting or self._has_news) and self._listener.state().get("busy")
        self._recheck = self._loop.call_later(_RECHECK_SECONDS, self._check) if is_unchanged else None
        if not is_unchanged:
            self.flush()

    async def send_part(self, index: int, plain: Any) -> None:
        """Returns once the stream's reader has room for the part, or the attempt is over."""
        member = data_member(plain) or b',"data":null'
        if self._is_attached and self._socket is not None and len(member) <= SLICE_BYTES:
            self._socket.send(b'{"op":"part","job":%d,"index":%d%s}' % (self._number, index, member), self._number)
            self._part_reply = self._loop.create_future()
            if (await self._part_reply)["kind"] in ("accepted", "end"):
                return
        await self._post_part(index, plain)

    # ---- the routes --------------------------------------------------------------------------------------------------

    async def _post_part(self, index: int, plain: Any) -> None:
        is_bytes = isinstance(plain, bytes)
        body, headers = (plain, {"content-type": "application/octet-stream"}) if is_bytes else (to_json(plain), JSON)
        url = self._dialer.connections.url_of(f"{self.path}/parts?index={index}")
        while not self._is_closed:
            try:
                response = await self._dialer.connections.post(url, content=body, headers=headers)
                if response.status_code == 204:
                    return
                if response.status_code != 410 and not is_outage(response.status_code):
                    raise error_in(response)
            except httpx.TransportError:
                pass
            await asyncio.sleep(0.1)

    async def _poll_route(self) -> tuple[int, dict[str, Any]]:
        """Attempts that only wait take turns, so that they cannot use up the connections of a gateway."""
        socket = self._dialer.socket
        self._is_polling_route = True
        try:
            if not self._is_idle:
                return await self._post(is_push=False)
            async with self._dialer.idle_requests:
                return await self._post(is_push=False) if self._dialer.socket is socket else (_REPEAT, {})
        finally:
            self._is_polling_route = False

    async def _push_route(self) -> None:
        self._has_news = is_taken = False
        with contextlib.suppress(MeshError):
            status, answer = await self._post(is_push=True)
            is_taken = status == _REPEAT or (status == 200 and not answer.get("resend"))
        if is_taken:
            self._has_news |= self._received < len(self._commands)
        # The request that waits for events has to meet the same answer, and the socket would hold it for good.
        elif self._socket is not None:
            self._socket.detach(self._number)
            self.receive({"kind": "detached"})
        self._pusher = None
        self.push()

    async def _post(self, is_push: bool) -> tuple[int, dict[str, Any]]:
        """Repeats the request until a gateway has taken a batch of commands, or has said that the attempt is over."""
        connections, socket = self._dialer.connections, self._dialer.socket
        url = connections.url_of(f"{self.path}/commands")
        delay = 0.01
        wait = min(_TURN_SECONDS if self._is_idle and self._dialer.idle_requests.locked() else 5, self._lease / 6)
        # A silent gateway is given up early enough to reach another one within the lease.
        silence = max(self._lease / 3, wait + 1)
        while True:
            # This request would repeat the commands that the other one is still uploading.
            while self._upload is not None:
                await self._upload.wait()
            if (is_push and self._is_reacting) or self._end is not None or self._dialer.socket not in (socket, None):
                return _REPEAT, {}
            moves, first, batch = self._moves, self._received, self._next_batch()
            members: dict[str, Any] = {
                "first": first,
                "push": is_push,
                "more": first + len(batch) < len(self._commands),
            }
            members |= self._listener.state() | ({"cursor": self._cursor} if self._cursor else {})
            body = b'%s,"commands":[%s]}' % (to_json(members)[:-1], b",".join(command.json for command in batch))
            is_large = len(body) > SLICE_BYTES
            upload = self._upload = asyncio.Event() if is_large else None
            # A large request keeps the other one waiting, so it must not wait for events.
            headers = {**JSON, "prefer": f"wait={0 if is_large and not is_push and not members['more'] else wait:.3f}"}
            try:
                response = await connections.post(url, content=body, headers=headers, timeout=silence)
                status, problem = response.status_code, None
                answer = response.json() if status == 200 else {}
            except (httpx.TransportError, ValueError) as error:
                status, problem = 503, repr(error)
                # A proxy or a second gateway may still be passing the body on, which the worker cannot see.
                if is_large and isinstance(error, httpx.ReadTimeout | httpx.WriteTimeout):
                    silence = min(2 * silence, _PATIENCE_SECONDS)
            finally:
                if upload is not None:
                    self._upload = None
                    upload.set()
            if moves != self._moves:
                return _REPEAT, {}
            if status == 200:
                self.contact = time.monotonic()
                self._acknowledge(answer)
                return status, answer
            if status in (204, 410):
                return status, error_in(response).problem
            if status in (400, 413) and batch:
                self._isolate(first, batch, error_in(response))
            elif not is_outage(status):
                raise error_in(response)
            elif time.monotonic() > self.contact + _PATIENCE_SECONDS:
                raise MeshError("ERR_PEER_UNREACHABLE", f"No gateway answers: {problem or error_in(response)}")
            else:
                await asyncio.sleep(delay)
                delay = min(2 * delay, 1, self._lease / 20)

    def _next_batch(self) -> list[Command]:
        batch: list[Command] = []
        size = 0
        for number in range(self._received, len(self._commands)):
            size += len(self._commands[number].json)
            if batch and (size > _BATCH_BYTES or len(batch) == self._most_commands):
                break
            batch.append(self._commands[number])
        return batch

    def _isolate(self, first: int, batch: list[Command], error: MeshError) -> None:
        if len(batch) > 1:
            self._most_commands = len(batch) // 2
        elif self._commands[first] is batch[0]:
            self._commands[first] = self._listener.refused(batch[0], error)
            self._acknowledge({"received": 0})


def _resolve(future: asyncio.Future[Item] | None, item: Item) -> None:
    if future is not None and not future.done():
        future.set_result(item)


_FORGOTTEN = Command({"op": "progress"})
