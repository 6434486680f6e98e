"""A user's handler, and what its signature says about its data."""

import contextlib
import functools
import inspect
import typing
from collections.abc import Callable
from typing import Any

from ._annotations import resolve, signature_of, unwrapped
from ._attempt import Event, Unstorable
from ._channel import data_in
from ._data import from_plain
from ._fields_set import EXTENSION
from ._schemas import input_schema, output_schema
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
            signature_of(function, follow_wrapped=False).bind(None, None)
        except TypeError as error:
            raise MeshError("ERR_CONFIG", f"A handler takes (data, job), but {function!r} does not: {error}") from None
        self._source = inspect.unwrap(getattr(kinds[1], "func", kinds[1]))

    def describe(self) -> dict[str, Any]:
        """Those of `description`, `input` and `output` that are known. A generator's `output` is that of each part."""
        described: dict[str, Any] = {}
        with contextlib.suppress(Exception):
            owner = self._source if inspect.isroutine(self._source) and self._source.__doc__ else self.function
            if owner.__doc__ and not isinstance(owner, functools.partial):
                described["description"] = inspect.cleandoc(owner.__doc__).encode(errors="replace").decode()
        with contextlib.suppress(Exception):
            described["input"] = input_schema(self._data_type)
        with contextlib.suppress(Exception):
            returned = unwrapped(self._resolve(signature_of(self.function).return_annotation, "the result"))
            described["output"] = output_schema(typing.get_args(returned)[0] if self.is_stream else returned)
        return {name: one for name, one in described.items() if one}

    @functools.cached_property
    def _data_type(self) -> Any:
        """Resolved at its first use, because a name in the annotation may be defined after the handler."""
        first = next(iter(signature_of(self.function).parameters.values()), None)
        return Any if first is None else self._resolve(first.annotation, "the data")

    def _resolve(self, annotation: Any, subject: str) -> Any:
        name = getattr(self._source, "__qualname__", "a handler")
        parameters = {one.__name__: one for one in getattr(self._source, "__type_params__", ())}
        return resolve(annotation, f"{subject} of {name}", getattr(self._source, "__globals__", {}), parameters)

    def data_of(self, event: Event) -> Any:
        """The message's data as the handler's annotation describes it."""
        # A job outlasts an annotation that cannot be read, because a deployment may correct it.
        annotation, data = self._data_type, data_in(event)
        # The arguments of an MCP call are an object even if the tool takes none.
        if data == {} and unwrapped(annotation) is type(None):
            return None
        try:
            return from_plain(data, annotation, unset=event.get(EXTENSION))
        except MeshError as error:
            raise Unstorable from error
