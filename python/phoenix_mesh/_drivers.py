"""Runs a client's operations, with blocking calls or on an event loop.

An operation is a generator that does no I/O. It yields effects, and gets their results or their network errors, so that
both clients share all their logic. It has at most one open response, which the driver closes.
"""

import asyncio
import os
import time
from collections.abc import AsyncGenerator, Callable, Generator
from dataclasses import dataclass
from typing import Any, TypeAlias, TypeVar

import httpx

from ._connections import Connections
from ._http import Gateway

T = TypeVar("T")


@dataclass
class Open:
    """Sends a request. The result is the response, without its body."""

    method: str
    url: str
    headers: dict[str, str]
    content: bytes
    timeout: httpx.Timeout
    extensions: dict[str, Any]


class Read:
    """The result is the next bytes of the response's body, or None at its end."""


@dataclass
class Pause:
    """Closes the response, and waits."""

    seconds: float


@dataclass
class Emit:
    """Gives the caller's loop a value."""

    value: Any


Operation: TypeAlias = Generator[Open | Read | Pause | Emit, Any, T]


def _advance(operation: Operation[Any], outcome: Any) -> Open | Read | Pause | Emit | StopIteration:
    try:
        return operation.throw(outcome) if isinstance(outcome, httpx.RequestError) else operation.send(outcome)
    except StopIteration as end:
        return end


def _only(operation: Operation[Any]) -> Operation[None]:
    yield Emit((yield from operation))


class Driver:
    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        # A forked process must not use its parent's connections, and a test may give `gateway` another node.
        self._clients: dict[tuple[int, Callable[[], httpx.Client]], httpx.Client] = {}

    def run(self, operation: Operation[T]) -> T:
        results: list[T] = list(self.iterate(_only(operation)))
        return results[0]

    def iterate(self, operation: Operation[None]) -> Generator[Any, None, None]:
        key = (os.getpid(), self._gateway.client)
        client = self._clients.get(key) or self._clients.setdefault(key, self._gateway.client())
        response = httpx.Response(204)
        outcome: Any = None
        try:
            while not isinstance(effect := _advance(operation, outcome), StopIteration):
                outcome = None
                if isinstance(effect, Emit):
                    yield effect.value
                    continue
                try:
                    if isinstance(effect, Open):
                        response.close()
                        response = outcome = client.send(client.build_request(**vars(effect)), stream=True)
                        chunks = response.iter_bytes()
                    elif isinstance(effect, Pause):
                        response.close()
                        time.sleep(effect.seconds)
                    else:
                        outcome = next(chunks, None)
                except httpx.RequestError as error:
                    outcome = error
        finally:
            response.close()

    def close(self) -> None:
        for key in list(self._clients):
            if key[0] == os.getpid() and (client := self._clients.pop(key, None)):
                client.close()


class AsyncDriver:
    def __init__(self, gateway: Gateway) -> None:
        self._gateway = gateway
        # A connection belongs to one event loop, and a program may call asyncio.run() many times.
        self._pools: dict[tuple[asyncio.AbstractEventLoop, object], Connections] = {}

    async def run(self, operation: Operation[T]) -> T:
        results: list[T] = [result async for result in self.iterate(_only(operation))]
        return results[0]

    async def iterate(self, operation: Operation[None]) -> AsyncGenerator[Any, None]:
        async with self._pool().lend() as client:
            response = httpx.Response(204)
            outcome: Any = None
            try:
                while not isinstance(effect := _advance(operation, outcome), StopIteration):
                    outcome = None
                    if isinstance(effect, Emit):
                        yield effect.value
                        continue
                    try:
                        if isinstance(effect, Open):
                            await response.aclose()
                            response = outcome = await client.send(client.build_request(**vars(effect)), stream=True)
                            chunks = response.aiter_bytes()
                        elif isinstance(effect, Pause):
                            await response.aclose()
                            await asyncio.sleep(effect.seconds)
                        else:
                            outcome = await anext(chunks, None)
                    except httpx.RequestError as error:
                        outcome = error
            finally:
                await response.aclose()

    async def close(self) -> None:
        for key in list(self._pools):
            if key[0] is asyncio.get_running_loop() and (pool := self._pools.pop(key, None)):
                await pool.aclose()

    def _pool(self) -> Connections:
        key = (asyncio.get_running_loop(), self._gateway.client)
        if key not in self._pools:
            for other in list(self._pools):
                if other[0].is_closed():
                    self._pools.pop(other, None)
            self._pools[key] = Connections(self._gateway)
        return self._pools[key]
