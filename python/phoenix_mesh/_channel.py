"""Sends the commands of one attempt to whichever gateway holds it, and receives its events."""

import asyncio
import base64
import json
import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Protocol

import httpx

from ._connections import Connections
from ._http import error_in
from ._uploads import SLICE_BYTES
from .errors import MeshError

log = logging.getLogger("phoenix_mesh")

JSON = {"content-type": "application/json"}
# A proxy may refuse a larger body.
_BATCH_BYTES = 512 * 1024
# A job outlasts an outage of all gateways for this long, if its voters wait for it too.
_PATIENCE_SECONDS = 600


def to_json(value: Any) -> bytes:
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode(
        errors="backslashreplace"
    )


def data_member(plain: Any) -> bytes:
    """The member of a command that holds this data. It is encoded at once, because its owner may change it."""
    if isinstance(plain, bytes):
        return b',"data_base64":"%s"' % base64.b64encode(plain)
    return b"" if plain is None else b',"data":' + to_json(plain)


def data_in(members: dict[str, Any]) -> Any:
    return base64.b64decode(members["data_base64"]) if "data_base64" in members else members.get("data")


def is_outage(status: int) -> bool:
    # A gateway that is still to be upgraded answers 404.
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
    """One request at a time waits for events. Commands that arise meanwhile are pushed in a second one."""

    def __init__(self, connections: Connections, pulled: dict[str, Any]) -> None:
        self.path = f"/jobs/{pulled['id']}"
        self.lease: float = pulled["lease"] / 1000
        self.contact = time.monotonic()
        """When a gateway has last extended the lease."""
        self._connections = connections
        self._url = connections.url_of(f"{self.path}/commands")
        # A gateway that takes over the job needs all of them again.
        self._commands: list[Command] = []
        self._received = 0
        self._moves = 0
        self._cursor: str | None = None
        self._stored = 0
        self._is_reacting = True
        self._is_closed = False
        self._has_news = asyncio.Event()
        self._has_room = asyncio.Event()
        self._has_uploaded = asyncio.Event()
        self._has_uploaded.set()
        self._most_commands: int | None = None

    def send(self, command: Command) -> None:
        self._commands.append(command)
        self.flush()

    def flush(self) -> None:
        self._has_news.set()

    async def wait_for_room(self, commands: int) -> None:
        while len(self._commands) - self._received > commands and not self._is_closed:
            self._has_room.clear()
            await self._has_room.wait()

    async def send_part(self, index: int, plain: Any) -> None:
        """Returns once the stream's reader has room for the part, or the attempt is over."""
        is_bytes = isinstance(plain, bytes)
        body, headers = (plain, {"content-type": "application/octet-stream"}) if is_bytes else (to_json(plain), JSON)
        url = self._connections.url_of(f"{self.path}/parts?index={index}")
        while not self._is_closed:
            try:
                response = await self._connections.post(url, content=body, headers=headers)
                if response.status_code == 204:
                    return
                if response.status_code != 410 and not is_outage(response.status_code):
                    raise error_in(response)
            except httpx.TransportError:
                pass
            await asyncio.sleep(0.1)

    def hold(self) -> None:
        """Keeps the next commands for the request that acknowledges the current events."""
        self._is_reacting = True

    async def run(self, listener: Listener, quiet: Callable[[], Any]) -> dict[str, Any]:
        """Returns the gateway's last answer once the attempt is over."""
        self._listener = listener
        pusher = asyncio.create_task(self._push(quiet))
        try:
            return await self._poll()
        finally:
            pusher.cancel()
            self._is_closed = True
            self._has_room.set()

    async def _poll(self) -> dict[str, Any]:
        while True:
            self._is_reacting = False
            self._has_news.clear()
            status, answer = await self._post(is_push=False)
            if status != 200:
                return answer
            self._cursor = answer["cursor"]
            if answer.get("resend"):
                self._start_over()
                continue
            self._forget_progress(answer["stored"])
            if answer["events"]:
                await self._listener.react(answer["events"])

    async def _push(self, quiet: Callable[[], Any]) -> None:
        while True:
            await self._has_news.wait()
            await quiet()
            if not self._has_news.is_set():
                continue
            self._has_news.clear()
            if self._is_reacting or self._cursor is None:
                continue
            try:
                status, answer = await self._post(is_push=True)
            except MeshError:
                # The other request meets the same error.
                continue
            if status == 200 and not answer.get("resend") and self._received < len(self._commands):
                self._has_news.set()

    def _start_over(self) -> None:
        self._commands = [command for command in self._commands if command is not _FORGOTTEN]
        self._received = self._stored = 0
        self._moves += 1

    def _forget_progress(self, stored: int) -> None:
        for number in range(self._stored, stored):
            if self._commands[number].members["op"] == "progress":
                self._commands[number] = _FORGOTTEN
        self._stored = max(self._stored, stored)

    async def _post(self, is_push: bool) -> tuple[int, dict[str, Any]]:
        """Repeats the request until a gateway has taken a batch of commands, or has said that the attempt is over."""
        delay = 0.01
        wait = min(5, self.lease / 6)
        # A silent gateway is given up early enough to reach another one within the lease.
        silence = max(self.lease / 3, wait + 1)
        while True:
            # This request would repeat the commands that the other one is still uploading.
            while not self._has_uploaded.is_set():
                await self._has_uploaded.wait()
            if is_push and self._is_reacting:
                return 0, {}
            moves, first, batch = self._moves, self._received, self._next_batch()
            members: dict[str, Any] = {
                "first": first,
                "push": is_push,
                "more": first + len(batch) < len(self._commands),
            }
            members |= self._listener.state() | ({"cursor": self._cursor} if self._cursor else {})
            body = b'%s,"commands":[%s]}' % (to_json(members)[:-1], b",".join(command.json for command in batch))
            is_large = len(body) > SLICE_BYTES
            if is_large:
                self._has_uploaded.clear()
            # A large request keeps the other one waiting, so it must not wait for events.
            headers = {**JSON, "prefer": f"wait={0 if is_large and not is_push and not members['more'] else wait:.3f}"}
            try:
                response = await self._connections.post(self._url, content=body, headers=headers, timeout=silence)
                status, problem = response.status_code, None
                answer = response.json() if status == 200 else {}
            except (httpx.TransportError, ValueError) as error:
                status, problem = 503, repr(error)
                # A proxy or a second gateway may still be passing the body on, which the worker cannot see.
                if is_large and isinstance(error, httpx.ReadTimeout | httpx.WriteTimeout):
                    silence = min(2 * silence, _PATIENCE_SECONDS)
            finally:
                if is_large:
                    self._has_uploaded.set()
            if moves != self._moves:
                return 0, {}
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
                delay = min(2 * delay, 1, self.lease / 20)

    def _next_batch(self) -> list[Command]:
        batch: list[Command] = []
        size = 0
        for number in range(self._received, len(self._commands)):
            size += len(self._commands[number].json)
            if batch and (size > _BATCH_BYTES or len(batch) == self._most_commands):
                break
            batch.append(self._commands[number])
        return batch

    def _acknowledge(self, answer: dict[str, Any]) -> None:
        self._received = max(self._received, answer["received"])
        self._has_room.set()
        if self._received == len(self._commands):
            self._most_commands = None

    def _isolate(self, first: int, batch: list[Command], error: MeshError) -> None:
        if len(batch) > 1:
            self._most_commands = len(batch) // 2
        elif self._commands[first] is batch[0]:
            self._commands[first] = self._listener.refused(batch[0], error)


_FORGOTTEN = Command({"op": "progress"})
