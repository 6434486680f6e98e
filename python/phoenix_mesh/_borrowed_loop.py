"""Lets a plain function start asyncio work from its thread, as in `lambda: asyncio.gather(…)`.

The function *borrows* the worker's event loop: from its first use of the loop until it returns, the loop's own thread
waits. A function that does not use the loop blocks nothing, and sees no running loop, as Django and asyncio.run() need.

Only a profile function could notice a call of asyncio.get_running_loop(). From Python 3.12, setting one slows every
thread of the process, and fails after 2^23 times. So a function whose code shows such a call borrows in advance.
"""

import asyncio
import functools
import inspect
import threading
from collections.abc import Callable, Iterator
from types import FunctionType, MethodType, ModuleType
from typing import Any

from ._bytecode import flow_of

# These fail without a running loop, before the thread's stand-in could notice them.
_NEED_LOOP = frozenset({"create_task", "get_running_loop"})
# These may take the loop from their arguments.
_USE_LOOP = _NEED_LOOP | {"gather", "shield", "ensure_future", "run_in_executor", "as_completed", "current_task"}
_USE_LOOP |= {"Future", "Task", "all_tasks", "call_later", "call_soon"}
_RUN_LOOP = frozenset({"new_event_loop", "run_until_complete"})
_MAX_DEPTH = 2

_local = threading.local()


class _Loan:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.was_used = False
        self._returned: threading.Event | None = None

    def begin(self) -> asyncio.AbstractEventLoop:
        if self._returned is None:
            lent, returned = threading.Event(), threading.Event()
            self.loop.call_soon_threadsafe(self._lend, lent, returned)
            lent.wait()
            self._returned, self.was_used = returned, True
            asyncio._set_running_loop(self.loop)
        return self.loop

    def end(self) -> None:
        if self._returned is not None:
            asyncio._set_running_loop(None)
            self._returned.set()
            self._returned = None

    def _lend(self, lent: threading.Event, returned: threading.Event) -> None:
        # In debug mode, the loop refuses calls from another thread.
        if is_debug := self.loop.get_debug():
            self.loop.set_debug(False)
        lent.set()
        returned.wait()
        if is_debug:
            self.loop.set_debug(True)


class _StandIn(asyncio.SelectorEventLoop):
    """What asyncio.get_event_loop() returns in a thread. Code that runs this loop itself gets an ordinary one."""

    def __init__(self) -> None:
        self._is_open = self._is_driven = False

    def __getattr__(self, name: str) -> Any:
        """Opens the loop's sockets only if they are needed."""
        if self._is_open:
            raise AttributeError(name)
        self._is_open = True
        super().__init__()
        return getattr(self, name)

    def __del__(self, *_: Any) -> None:
        if self._is_open and not self.is_running():
            self.close()

    def _owner(self) -> Any:
        loan: _Loan | None = getattr(_local, "loan", None)
        is_own = loan is None or self._is_driven or (self._is_open and self.is_running())
        return super() if loan is None or is_own else loan.begin()

    def create_task(self, *args: Any, **options: Any) -> Any:
        return self._owner().create_task(*args, **options)

    def create_future(self) -> Any:
        return self._owner().create_future()

    def run_in_executor(self, *args: Any) -> Any:  # type: ignore[override]
        return self._owner().run_in_executor(*args)

    def run_until_complete(self, future: Any) -> Any:
        async def outcome() -> Any:
            return await future

        loan: _Loan | None = getattr(_local, "loan", None)
        if loan is not None and loan.was_used:
            loan.end()
            return asyncio.run_coroutine_threadsafe(outcome(), loan.loop).result()
        self._is_driven = True
        try:
            self.is_closed()
            return super().run_until_complete(future)
        finally:
            self._is_driven = False


def call_with_loop(loop: asyncio.AbstractEventLoop, function: Callable[..., Any], args: tuple[Any, ...]) -> Any:
    """Calls the function in this thread."""
    stand_in: _StandIn | None = getattr(_local, "stand_in", None)
    if stand_in is None or (stand_in._is_open and (stand_in.is_closed() or stand_in.is_running())):
        stand_in = _local.stand_in = _StandIn()
    asyncio.set_event_loop(stand_in)
    loan = _local.loan = _Loan(loop)
    try:
        if _uses_loop_unnoticed(function, args):
            loan.begin()
        return function(*args)
    except RuntimeError as error:
        if error.args != ("no running event loop",):
            raise
        problem = "The step's function has no running event loop, because a plain function runs in a thread."
        raise RuntimeError(f"{problem} Make it an `async def`.") from error
    finally:
        _local.loan = None
        loan.end()
        asyncio.set_event_loop(None)


def _uses_loop_unnoticed(function: Any, args: tuple[Any, ...], depth: int = 0) -> bool:
    """Whether the function has to borrow the loop in advance, because its use would not pass through the stand-in."""
    while type(function) in (functools.partial, MethodType):
        is_method = type(function) is MethodType
        args = (*((function.__self__,) if is_method else function.args), *args)
        function = function.__func__ if is_method else function.func
    if type(function) is not FunctionType or inspect.iscoroutinefunction(function):
        return False
    if _is_asyncio(function):
        return depth == 0 and function.__name__ in _USE_LOOP
    code = function.__code__
    # A helper with a `try` may only test for a running loop.
    if not _RUN_LOOP.isdisjoint(code.co_names) or (depth > 0 and flow_of(code).has_handlers):
        return False
    values = [*args, *_values_in(function)]
    names = _NEED_LOOP if depth > 0 else _USE_LOOP
    is_named = not names.isdisjoint((*code.co_names, *code.co_freevars))
    if is_named and ("asyncio" in code.co_names or any(map(_is_asyncio, values))):
        return True
    helpers = (helper for value in values for helper in _helpers_in(value, code.co_names))
    return depth < _MAX_DEPTH and any(_uses_loop_unnoticed(helper, (), depth + 1) for helper in helpers)


def _values_in(function: FunctionType) -> Iterator[Any]:
    yield from (function.__globals__[name] for name in function.__code__.co_names if name in function.__globals__)
    for cell in function.__closure__ or ():
        try:
            yield cell.cell_contents
        except ValueError:
            continue


def _helpers_in(value: Any, names: tuple[str, ...]) -> Iterator[Any]:
    if type(value) in (FunctionType, MethodType, functools.partial):
        yield value
    else:
        members = vars(value if type(value) is ModuleType else type(value))
        found = (members[name] for name in names if type(members.get(name)) is FunctionType)
        yield from (one if type(value) is ModuleType else MethodType(one, value) for one in found if value is not None)


def _is_asyncio(value: Any) -> bool:
    if type(value) is ModuleType:
        return value is asyncio
    is_named = type(value) is FunctionType or value is asyncio.get_running_loop
    module = str((value if is_named else type(value)).__module__)
    return module.partition(".")[0] in ("asyncio", "_asyncio") or issubclass(type(value), asyncio.AbstractEventLoop)
