"""Gives back the Django connections of a worker's thread: when it becomes free, and while its handler waits.

Handlers that wait for children would otherwise use up a pool, and leave their children none. A waiting handler keeps a
connection that may have state which the next one would lack.
"""

import functools
import re
import sys
import threading
import weakref
from collections.abc import Callable
from types import FrameType
from typing import Any

from ._logs import log

# A query of the ORM can have raw SQL within it.
_STATELESS = re.compile(r"[\s(]*(select|with|insert|update|delete|savepoint|release|rollback)\b", re.IGNORECASE)
_SESSION_STATE = re.compile(r"\b(set_config|pg_(try_)?advisory_lock\w*|into\s+temp\w*)\b", re.IGNORECASE)
_DRIVERS = ("django.db.backends.", "django.utils.", "psycopg", __name__)
_ORM = ("django.db.models.", "django.db.transaction")


class _PooledConnection:
    """Follows one thread's use of a pooled database. Only the statements of the ORM are known to leave no state."""

    def __init__(self, wrapper: Any) -> None:
        self._wrapper = wrapper
        self._has_state = False
        self._cursors = weakref.WeakSet[Any]()
        connect, create_cursor = wrapper.connect, wrapper.create_cursor

        def connect_and_follow() -> None:
            connect()
            # The next connection gets the same setup.
            self._has_state = False
            self._cursors.clear()
            # A handler may bypass Django.
            driver = wrapper.connection
            driver.cursor = functools.partial(self._create_driver_cursor, weakref.ref(driver))

        wrapper.connect = connect_and_follow
        wrapper.create_cursor = lambda *args, **options: self._follow(create_cursor(*args, **options))
        wrapper.execute_wrappers.insert(0, self._execute)

    def _create_driver_cursor(self, driver: Callable[[], Any], *args: Any, **options: Any) -> Any:
        """The pool may since have given the driver's connection to another thread."""
        cursor = type(driver()).cursor(driver(), *args, **options)
        return self._follow(cursor) if driver() is self._wrapper.connection else cursor

    def _follow(self, cursor: Any) -> Any:
        self._has_state |= not _is_called_by_orm(sys._getframe())
        self._cursors.add(cursor)
        return cursor

    def _execute(self, execute: Callable[..., Any], sql: Any, *args: Any) -> Any:
        self._has_state |= not (isinstance(sql, str) and _STATELESS.match(sql) and not _SESSION_STATE.search(sql))
        return execute(sql, *args)

    def release(self) -> None:
        wrapper = self._wrapper
        if wrapper.connection is None:
            return
        if _is_in_transaction(wrapper):
            _warn_of_kept(wrapper.alias, "has an open transaction")
        elif self._has_state:
            _warn_of_kept(wrapper.alias, "has run raw SQL")
        elif not all(cursor.closed for cursor in self._cursors):
            _warn_of_kept(wrapper.alias, "has an open cursor")
        else:
            wrapper.close()


class _Held(threading.local):
    connections: list[_PooledConnection] | None = None


_held = _Held()


def release_between_functions(is_last: bool = False) -> None:
    """Django opens a connection for each thread, and by itself releases it only around a request."""
    if (db := _django()) is None:
        return
    try:
        db.connections.close_all() if is_last else db.close_old_connections()
        if _held.connections is None:
            _held.connections = []
            settings = db.connections.settings
            pooled = (db.connections[alias] for alias in settings if settings[alias]["OPTIONS"].get("pool"))
            _held.connections += (_PooledConnection(one) for one in pooled if one.vendor == "postgresql")
    except Exception:
        log.exception("Cannot release the Django connections of a thread.")


def release_before_wait() -> None:
    for one in _held.connections or ():
        one.release()


def has_transaction() -> bool:
    """Whether this thread has a transaction of Django."""
    db = _django()
    return db is not None and any(map(_is_in_transaction, db.connections.all()))


def _django() -> Any:
    db = sys.modules.get("django.db")
    is_ready = db is not None and hasattr(db, "close_old_connections")
    return db if is_ready and sys.modules["django.conf"].settings.configured else None


def _is_in_transaction(wrapper: Any) -> bool:
    return wrapper.connection is not None and bool(wrapper.in_atomic_block or not wrapper.autocommit)


def _is_called_by_orm(frame: FrameType | None) -> bool:
    while frame is not None and str(frame.f_globals.get("__name__")).startswith(_DRIVERS):
        frame = frame.f_back
    return frame is not None and str(frame.f_globals.get("__name__")).startswith(_ORM)


@functools.cache
def _warn_of_kept(database: str, reason: str) -> None:
    log.warning(
        "A handler keeps its connection to the database %r while it waits, because that %s. Enough such handlers use "
        "up the pool, and their children get no connection. Call django.db.connections.close_all() before the wait.",
        database,
        reason,
    )
