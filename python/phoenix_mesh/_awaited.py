"""Makes a forgotten `await` fail its job, which would otherwise succeed without the step or the approval."""

import asyncio
import inspect
import sys
from collections.abc import Callable, Coroutine, Generator
from typing import Any, NoReturn


class MustAwait(Coroutine[Any, Any, Any]):
    """A coroutine that calls `fail` if it is used as a value. It is in `unstarted` until it is awaited or closed."""

    def __init__(
        self, name: str, inner: Coroutine[Any, Any, Any], unstarted: set["MustAwait"], fail: Callable[[str], NoReturn]
    ) -> None:
        self._name = name
        self._inner = inner
        self._unstarted = unstarted
        self._fail = fail
        unstarted.add(self)

    def send(self, value: Any) -> Any:
        return self._started().send(value)

    def throw(self, *error: Any) -> Any:
        return self._started().throw(*error)

    def close(self) -> None:
        self._started().close()

    def __await__(self) -> Generator[Any, None, Any]:
        return self._started().__await__()

    def __getattr__(self, name: str) -> Any:
        """asyncio and anyio read attributes such as `cr_frame` and `__qualname__`."""
        if not name.startswith("cr_") and name not in ("__name__", "__qualname__"):
            raise AttributeError(f"{self._name} has no attribute {name!r}, because it was not awaited.")
        return getattr(self._inner, name)

    def fail(self, *_: Any) -> NoReturn:
        self.close()
        self._fail(f"{self._name} was not awaited.")

    __bool__ = __format__ = __iter__ = __getitem__ = fail

    def _started(self) -> Coroutine[Any, Any, Any]:
        self._unstarted.discard(self)
        return self._inner


def mark_as_async(function: Callable[..., Any]) -> None:
    """Tells mocks and frameworks that a plain function returns a coroutine."""
    if sys.version_info >= (3, 12):
        inspect.markcoroutinefunction(function)
    else:
        vars(function)["_is_coroutine"] = vars(asyncio.coroutines)["_is_coroutine"]


class Done:
    """The result of a method that does not wait. Awaiting it anyway does no harm."""

    def __await__(self) -> Generator[None, None, None]:
        yield from ()
