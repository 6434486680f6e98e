"""Fixtures that run a test with each of the two clients.

PYTEST_DONT_REWRITE, because a test imports this module before it loads it as a plugin.
"""

import asyncio
import inspect
import uuid
from collections.abc import AsyncGenerator, Callable, Iterator
from dataclasses import dataclass
from datetime import datetime
from typing import Any, cast

import pytest
from cluster import Fault, Proxy

from phoenix_mesh import AsyncJobHandle, AsyncMesh, Mesh, MeshError
from phoenix_mesh.async_client import AsyncJobs
from phoenix_mesh.subscription import AsyncSubscription

AGENT = "typescript"


@dataclass
class Letter:
    name: str
    sent: datetime


class Blocking:
    """Gives an asynchronous client or handle the interface of the blocking one."""

    def __init__(self, target: object, loop: asyncio.AbstractEventLoop) -> None:
        self._target, self._loop = target, loop

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._target, name)
        return (
            (lambda *args, **options: self._adapt(member(*args, **options)))
            if callable(member)
            else self._adapt(member)
        )

    def __iter__(self) -> "Blocking":
        return self

    def __next__(self) -> Any:
        if (value := self._loop.run_until_complete(anext(cast(Any, self._target), None))) is None:
            raise StopIteration
        return value

    def _adapt(self, value: Any) -> Any:
        if inspect.iscoroutine(value):
            value = self._loop.run_until_complete(value)
        if inspect.isasyncgen(value):
            return self._iterate(value)
        return (
            Blocking(value, self._loop) if isinstance(value, AsyncJobHandle | AsyncJobs | AsyncSubscription) else value
        )

    def _iterate(self, values: AsyncGenerator[Any, None]) -> Iterator[Any]:
        try:
            while True:
                yield self._loop.run_until_complete(anext(values))
        except StopAsyncIteration:
            return
        finally:
            self._loop.run_until_complete(values.aclose())


Connect = Callable[..., Mesh]


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request: pytest.FixtureRequest) -> Iterator[Connect]:
    loop = asyncio.new_event_loop()
    clients: list[Any] = []

    def create(*args: Any, **options: Any) -> Mesh:
        is_blocking = request.param == "blocking"
        clients.append(Mesh(*args, **options) if is_blocking else Blocking(AsyncMesh(*args, **options), loop))
        return cast(Mesh, clients[-1])

    yield create
    for client in clients:
        client.close()
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()


@pytest.fixture
def mesh(connect: Connect, proxy: Proxy) -> Mesh:
    return connect(proxy.url)


@pytest.fixture
def text() -> str:
    return str(uuid.uuid4())


def once(proxy: Proxy, part: str, fault: Fault, before: Callable[[], object] = lambda: None) -> None:
    """Applies the fault to the next request that contains `part`. `before` delays the request after it."""

    def later(_request: str) -> Fault:
        proxy.fault = lambda _request: None
        before()
        return None

    def first(request: str) -> Fault:
        if part not in request:
            return None
        proxy.fault = later
        return fault

    proxy.fault = first


def error_from(call: Callable[[], object]) -> MeshError:
    with pytest.raises(MeshError) as caught:
        call()
    return caught.value
