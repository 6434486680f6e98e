"""The threads in which a worker runs plain functions."""

import asyncio
import contextlib
import contextvars
import functools
import queue
import sys
import threading
from collections.abc import Callable
from typing import Any

from ._borrowed_loop import lending
from ._channel import log

# Idle threads beyond this number end after a while.
_KEPT_THREADS = 32
_IDLE_SECONDS = 60

Outcome = Callable[[Any, BaseException | None], None]
_Task = tuple[contextvars.Context, Callable[[], Any], Outcome]


class Threads:
    """A thread pool without a limit, whose threads do not keep the process from exiting.

    The thread that became idle last is used first, so that few threads hold connections.
    """

    def __init__(self) -> None:
        self._idle: list[queue.SimpleQueue[_Task | None]] = []
        self._lock = threading.Lock()
        self._is_closed = False
        self._lending = contextlib.ExitStack()

    def run(self, context: contextvars.Context, function: Callable[[], Any], done: Outcome) -> None:
        """Calls the function in a thread. That thread is free again when it calls `done(value, error)`."""
        with self._lock:
            inbox = self._idle.pop() if self._idle else None
        if inbox is None:
            inbox = queue.SimpleQueue()
            thread = threading.Thread(target=self._serve, args=(inbox,), name="phoenix-mesh", daemon=True)
            try:
                contextvars.Context().run(thread.start)
            except RuntimeError as error:
                return done(None, error)
        inbox.put((context, function, done))

    def __enter__(self) -> None:
        """Call on the event loop that the threads may borrow."""
        self._lending.enter_context(lending(asyncio.get_running_loop()))
        self._is_closed = False

    def __exit__(self, *_: object) -> None:
        """Ends each thread once it is idle."""
        self._lending.close()
        with self._lock:
            self._is_closed = True
            while self._idle:
                self._idle.pop().put(None)

    def _serve(self, inbox: "queue.SimpleQueue[_Task | None]") -> None:
        while self._serve_one(inbox):
            pass
        _release_connections(is_last=True)

    def _serve_one(self, inbox: "queue.SimpleQueue[_Task | None]") -> bool:
        try:
            task = inbox.get(timeout=_IDLE_SECONDS)
        except queue.Empty:
            with self._lock:
                if inbox not in self._idle[:-_KEPT_THREADS]:
                    return True
                self._idle.remove(inbox)
            return False
        if task is None:
            return False
        context, function, done = task
        value = error = None
        _release_connections()
        try:
            value = context.run(function)
        except BaseException as thrown:
            error = thrown
        _release_connections()
        with self._lock:
            if self._is_closed:
                inbox.put(None)
            else:
                self._idle.append(inbox)
        done(value, error)
        return True


def _release_connections(is_last: bool = False) -> None:
    """Django opens a connection for each thread, and by itself releases it only around a request."""
    if (db := sys.modules.get("django.db")) is None or not hasattr(db, "close_old_connections"):
        return
    try:
        if sys.modules["django.conf"].settings.configured:
            db.connections.close_all() if is_last else db.close_old_connections()
    except Exception:
        log.exception("Cannot release the Django connections of a thread.")


def warn_of_held_connections() -> None:
    """Call before a thread waits for a child. Its connection may have a cursor or a lock, so it is not taken away."""
    if (connections := getattr(sys.modules.get("django.db"), "connections", None)) is None:
        return
    with contextlib.suppress(Exception):
        for one in connections.all(initialized_only=True):
            if one.connection is not None and getattr(one, "pool", None) is not None:
                _warn_of_pool(one.alias, one.pool.max_size)


@functools.cache
def _warn_of_pool(alias: str, size: int) -> None:
    log.warning(
        "A handler keeps a pooled connection to the database %r while it waits for a child. With %d such jobs, no "
        "other job gets one. Call django.db.connections.close_all() before job.child(), or use an async handler.",
        alias,
        size,
    )
