"""Iterators over the publications of a topic. Unlike generators, they go on after an exception or a cancellation."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncGenerator, Generator
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from ._drivers import AsyncDriver, Driver
from ._topics import TopicReader
from .errors import MeshError
from .records import Publication

if TYPE_CHECKING:
    from typing_extensions import Self

T = TypeVar("T")


class Subscription(Generic[T]):
    """Yields publications until it is closed. If a loop raises, the next one continues behind the last publication."""

    def __init__(self, driver: Driver, reader: TopicReader) -> None:
        self._driver = driver
        self._reader = reader
        self._items: Generator[Any, None, None] = driver.iterate(reader.follow())
        self._reading = threading.Lock()

    def _open(self) -> None:
        next(self._items, None)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Publication[T]:
        while isinstance(item := self._next_item(), MeshError):
            self._reader.on_error(item)
        if item is None:
            raise StopIteration
        return item

    def _next_item(self) -> Publication[T] | MeshError | None:
        with self._reading:
            try:
                return None if self._reader.is_closed else next(self._items, None)
            except BaseException:
                self._items = self._driver.iterate(self._reader.follow())
                raise

    def close(self) -> None:
        """Any thread or signal handler may call this to end the loop."""
        self._reader.is_closed = True
        self._reader.interrupt()
        # A generator cannot be closed while it runs. It then ends by itself.
        with contextlib.suppress(ValueError):
            self._items.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()


class AsyncSubscription(Generic[T]):
    """`Subscription` for asyncio. Cancelling a wait for the next publication loses none."""

    def __init__(self, driver: AsyncDriver, reader: TopicReader) -> None:
        self._driver = driver
        self._reader = reader
        self._items: AsyncGenerator[Any, None] = driver.iterate(reader.follow())
        self._read: asyncio.Future[Any] | None = None

    async def _open(self) -> None:
        await anext(self._items, None)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Publication[T]:
        while isinstance(item := await self._next_item(), MeshError):
            self._reader.on_error(item)
        if item is None:
            raise StopAsyncIteration
        return item

    async def _next_item(self) -> Publication[T] | MeshError | None:
        """The read has a task of its own, which keeps its connection and its result if the caller is cancelled."""
        while not self._reader.is_closed:
            read = self._read = self._read or asyncio.create_task(self._advance())
            await asyncio.wait([read])
            # Of several waiting tasks, the first takes the result.
            if self._read is read:
                self._read = None
                if not read.cancelled():
                    item: Publication[T] | MeshError | None = read.result()
                    return item
        return None

    async def _advance(self) -> Any:
        try:
            return await anext(self._items, None)
        except BaseException:
            self._items = self._driver.iterate(self._reader.follow())
            raise

    async def close(self) -> None:
        """Any task may call this to end the loop."""
        self._reader.is_closed = True
        if read := self._read:
            read.cancel()
            await asyncio.gather(read, return_exceptions=True)
        await self._items.aclose()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_error: object) -> None:
        await self.close()
