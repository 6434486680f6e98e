"""A user's handler, and what its signature says about its data."""

import functools
import inspect
import typing
from collections.abc import Callable
from typing import Any

from ._attempt import Event, Unstorable
from ._channel import data_in
from ._data import from_plain
from .errors import MeshError


class Handler:
    """A user's function for one message type."""

    def __init__(self, function: Callable[[Any, Any], Any]) -> None:
        self.function = function
        target = function if inspect.isroutine(function) or hasattr(function, "func") else type(function).__call__
        # A decorator may hide an async function behind a plain one.
        kinds = (target, inspect.unwrap(target))
        self.is_async = any(inspect.iscoroutinefunction(one) or inspect.isasyncgenfunction(one) for one in kinds)
        self.is_stream = any(inspect.isgeneratorfunction(one) or inspect.isasyncgenfunction(one) for one in kinds)
        try:
            inspect.signature(function, follow_wrapped=False).bind(None, None)
        except TypeError as error:
            raise MeshError("ERR_CONFIG", f"A handler takes (data, job), but {function!r} does not: {error}") from None
        first = next(iter(inspect.signature(function).parameters.values()), None)
        self._annotation = Any if first is None else first.annotation
        self._globals = getattr(getattr(kinds[1], "func", kinds[1]), "__globals__", {})

    @functools.cached_property
    def _data_type(self) -> Any:
        """Resolved at the first call, because a name in the annotation may be defined after the handler."""
        holder = type("Holder", (), {"__annotations__": {"data": self._annotation}})
        return typing.get_type_hints(holder, self._globals, {}, include_extras=True)["data"]

    def data_of(self, event: Event) -> Any:
        """The message's data as the handler's annotation describes it."""
        try:
            return from_plain(data_in(event), self._data_type)
        except MeshError as error:
            raise Unstorable from error
