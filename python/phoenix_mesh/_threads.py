"""The threads in which a worker runs plain functions."""

import contextvars
import queue
import threading
from collections.abc import Callable
from typing import Any

from ._databases import release_between_functions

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
        self._is_closed = False

    def __exit__(self, *_: object) -> None:
        """Ends each thread once it is idle."""
        with self._lock:
            self._is_closed = True
            while self._idle:
                self._idle.pop().put(None)

    def _serve(self, inbox: "queue.SimpleQueue[_Task | None]") -> None:
        while self._serve_one(inbox):
            pass
        release_between_functions(is_last=True)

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
        release_between_functions()
        try:
            value = context.run(function)
        except BaseException as thrown:
            error = thrown
        release_between_functions()
        with self._lock:
            if self._is_closed:
                inbox.put(None)
            else:
                self._idle.append(inbox)
        done(value, error)
        return True
