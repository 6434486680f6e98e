"""Gives back the database connections of a worker's thread: when it becomes free, and while its handler waits.

Handlers that wait for children would otherwise use up a pool, and leave their children none. A waiting handler keeps a
connection that is *pinned*, which means that it has state that the next connection would lack.
"""

import contextlib
import functools
import re
import sys
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._channel import log

_QUERY = re.compile(r"[\s(]*(select|with|values)\b", re.IGNORECASE)
_CHANGE = re.compile(r"\s*(insert|update|delete|merge|savepoint|release|rollback|set local)\b", re.IGNORECASE)
# These also find the row locks of a query.
_WRITES = re.compile(r"\b(insert|update|delete|merge|share|into)\b", re.IGNORECASE)
_TEMPORARY = re.compile(r"\binto\s+temp", re.IGNORECASE)
# A word before a parenthesis, unless it is a table. Any other function may write, lock or change a setting.
_CALL = re.compile(r'\binto\s+[\w."]+|(\w+)"?\s*\(', re.IGNORECASE)
_HARMLESS_CALL = re.compile(
    "all|and|any|as|between|by|conflict|else|except|exists|filter|from|having|in|intersect|join|lateral|like|not|on|or|"
    "over|returning|select|set|then|union|using|values|when|where|abs|array_agg|avg|cast|coalesce|concat|count|"
    "date_trunc|extract|greatest|least|length|lower|max|min|now|nullif|numeric|round|row_number|sum|unnest|upper|varchar",
    re.IGNORECASE,
)


def _may_change_session(sql: str) -> bool:
    return bool(_TEMPORARY.search(sql)) or any(one and not _HARMLESS_CALL.fullmatch(one) for one in _CALL.findall(sql))


class _DjangoConnection:
    """Follows the use of one thread's connection to a pooled database."""

    def __init__(self, wrapper: Any) -> None:
        self._wrapper = wrapper
        self._has_state = False
        self._cursors = weakref.WeakSet[Any]()
        connect, create_cursor = wrapper.connect, wrapper.create_cursor

        def reconnect() -> None:
            connect()
            # The next connection gets the same setup.
            self._has_state = False
            self._cursors.clear()

        def create_known_cursor(*args: Any, **options: Any) -> Any:
            self._cursors.add(cursor := create_cursor(*args, **options))
            return cursor

        wrapper.connect, wrapper.create_cursor = reconnect, create_known_cursor
        wrapper.execute_wrappers.insert(0, self._execute)

    def _execute(self, execute: Callable[..., Any], sql: Any, *args: Any) -> Any:
        is_plain = isinstance(sql, str) and (_QUERY.match(sql) or _CHANGE.match(sql)) and not _may_change_session(sql)
        self._has_state |= not is_plain
        return execute(sql, *args)

    def release(self) -> None:
        wrapper = self._wrapper
        if wrapper.connection is None:
            return
        if _is_in_transaction(wrapper):
            _warn_of_pin(wrapper.alias, "an open transaction")
        elif _is_any_open(self._cursors):
            _warn_of_pin(wrapper.alias, "an open cursor")
        elif self._has_state:
            _warn_of_pin(wrapper.alias, "run a statement or function that may have left state")
        else:
            wrapper.close()


class _AlchemySession:
    """Follows the use of a session. Its first query begins a transaction, which can end while it has only read."""

    def __init__(self, session: Any) -> None:
        self._session = session
        self._connections: list[Any] = []
        self._streams: list[Any] = []
        self._has_written = False

    def begin(self, _session: Any, transaction: Any, connection: Any) -> None:
        if transaction.nested:
            return
        if all(one.closed for one in self._connections):
            self._connections, self._streams, self._has_written = [], [], False
        self._connections.append(connection)
        sys.modules["sqlalchemy.event"].listen(connection, "before_cursor_execute", self._execute)

    def _execute(self, _connection: Any, cursor: Any, sql: str, _parameters: Any, context: Any, _many: bool) -> None:
        self._has_written |= not _QUERY.match(sql) or bool(_WRITES.search(sql)) or _may_change_session(sql)
        if context is not None and context.execution_options.get("stream_results"):
            self._streams.append(cursor)

    def release(self) -> None:
        session = self._session
        if not self._connections or (transaction := session.get_transaction()) is None:
            return
        database = self._connections[0].engine.url.database
        is_implicit = getattr(getattr(transaction, "origin", None), "name", None) == "AUTOBEGIN"
        if _is_any_open(self._streams):
            _warn_of_pin(database, "an open cursor")
        elif (
            not (is_implicit and session.is_active)
            or session.in_nested_transaction()
            or (self._has_written or session.new or session.dirty or session.deleted)
            or any(one.closed or _has_snapshot(one) for one in self._connections)
        ):
            _warn_of_pin(database, "an open transaction")
        else:
            # The loaded objects stay as they are.
            expires, session.expire_on_commit = session.expire_on_commit, False
            try:
                session.commit()
            finally:
                session.expire_on_commit = expires


class _Held(threading.local):
    def __init__(self) -> None:
        self.connections: list[_DjangoConnection] | None = None
        self.sessions: list[_AlchemySession] = []


_held = _Held()


def release_between_functions(is_last: bool = False) -> None:
    """Django opens a connection for each thread, and by itself releases it only around a request."""
    if (db := _django()) is None:
        return
    try:
        db.connections.close_all() if is_last else db.close_old_connections()
        if _held.connections is None:
            _held.connections = []
            pooled = (alias for alias, one in db.connections.settings.items() if one["OPTIONS"].get("pool"))
            _held.connections += (_DjangoConnection(db.connections[alias]) for alias in pooled)
    except Exception:
        log.exception("Cannot release the Django connections of a thread.")


def release_before_wait() -> None:
    for one in (*(_held.connections or ()), *_held.sessions):
        one.release()


@contextlib.contextmanager
def following(value: Any) -> Iterator[None]:
    """Takes what a hook has yielded, and follows it if it is a session of SQLAlchemy."""
    orm = sys.modules.get("sqlalchemy.orm")
    if orm is None or not isinstance(value, orm.Session | orm.scoped_session):
        yield
        return
    session = value if isinstance(value, orm.Session) else value()
    event, followed = sys.modules["sqlalchemy.event"], _AlchemySession(session)
    event.listen(session, "after_begin", followed.begin)
    _held.sessions.append(followed)
    try:
        yield
    finally:
        _held.sessions.remove(followed)
        event.remove(session, "after_begin", followed.begin)


def is_bound_to_thread() -> bool:
    """Whether a function in another thread would miss a transaction or a session of this one."""
    db = _django()
    return bool(_held.sessions) or (db is not None and any(map(_is_in_transaction, db.connections.all())))


def _django() -> Any:
    db = sys.modules.get("django.db")
    is_ready = db is not None and hasattr(db, "close_old_connections")
    return db if is_ready and sys.modules["django.conf"].settings.configured else None


def _is_in_transaction(wrapper: Any) -> bool:
    return wrapper.connection is not None and bool(wrapper.in_atomic_block or not wrapper.autocommit)


def _is_any_open(cursors: Iterable[Any]) -> bool:
    return not all(getattr(cursor, "closed", False) for cursor in cursors)


def _has_snapshot(connection: Any) -> bool:
    if connection.dialect.name == "sqlite":
        return bool(connection.connection.in_transaction)
    level = connection.get_execution_options().get("isolation_level") or connection.default_isolation_level
    return level not in ("READ COMMITTED", "READ UNCOMMITTED", "AUTOCOMMIT")


@functools.cache
def _warn_of_pin(database: str, reason: str) -> None:
    log.warning(
        "A handler keeps its connection to the database %r while it waits, because that has %s. Enough such handlers "
        "use up the pool, and their children get no connection. End it before the wait.",
        database,
        reason,
    )
