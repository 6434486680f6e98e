"""Remembers which call has raised an error, without keeping the error and the locals of its traceback alive."""

import weakref

from ._error_copy import RAISED


class StepErrors:
    """Any thread may use it."""

    __slots__ = ("_calls",)

    def __init__(self) -> None:
        self._calls: dict[int, tuple[int, weakref.ref[BaseException] | None]] = {}

    def add(self, error: BaseException, call: int) -> None:
        try:
            self._calls[id(error)] = (call, weakref.ref(error))
        except TypeError:
            # A built-in class has no weak references. The mark tells this error from a later one at its address.
            vars(error)[RAISED] = True
            self._calls[id(error)] = (call, None)

    def call_of(self, error: BaseException) -> int | None:
        call, reference = self._calls.get(id(error), (None, None))
        return call if (RAISED in vars(error) if reference is None else reference() is error) else None
