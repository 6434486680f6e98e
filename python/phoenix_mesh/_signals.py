"""Handles SIGTERM and SIGINT while a worker runs, but not in the processes that its handlers fork."""

import contextlib
import functools
import os
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

from ._attempt import FRAME

_NUMBERS = (signal.SIGTERM, signal.SIGINT)
_earlier: dict[int, Any] = {}
_forking = threading.local()


@contextlib.contextmanager
def calling_on_signals(function: Callable[[], None]) -> Iterator[None]:
    if threading.current_thread() is not threading.main_thread():
        yield
        return
    _earlier.update({number: signal.signal(number, lambda *_: function()) for number in _NUMBERS})
    try:
        yield
    finally:
        _restore()


def _restore() -> None:
    while _earlier:
        number, handler = _earlier.popitem()
        signal.signal(number, signal.SIG_DFL if handler is None else handler)


@functools.cache
def watch_forks() -> None:
    """multiprocessing ends a child with SIGTERM. It is blocked until the child has its own handler back.

    A server that embeds the worker has signal handlers too. In a handler's child they would ignore SIGTERM, or pass it
    to the parent's event loop.
    """

    def block() -> None:
        _forking.is_embedded = not _earlier and FRAME.get() is not None
        _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _NUMBERS if _earlier or _forking.is_embedded else ())

    def unblock() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)

    def in_child() -> None:
        _restore()
        if _forking.is_embedded:
            signal.set_wakeup_fd(-1)
            signal.signal(signal.SIGTERM, signal.SIG_DFL)
        unblock()

    if hasattr(os, "register_at_fork"):
        os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=in_child)
