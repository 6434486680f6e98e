"""Lets a plain function start asyncio work from its thread, as in `lambda: asyncio.gather(…)`.

The function *borrows* the worker's event loop: from its first use of the loop until it returns, the loop's own thread
waits. A function that does not use the loop blocks nothing, and sees no running loop, as Django and asyncio.run() need.

A use is noticed in one of three places:

- in the thread's stand-in, which asyncio.get_event_loop() returns
- in the worker's loop, if the function holds that itself
- in the thread's profile function, because asyncio.get_running_loop() has no other hook

A profile function makes its thread about three times slower, and from Python 3.12 all others almost twice. So it is
removed once the function waits or has made `_WATCHED_CALLS` calls, which one that only starts asyncio work does not.
"""

import asyncio
import contextlib
import dis
import os
import sys
import threading
from collections.abc import Callable, Iterator
from types import CodeType, FrameType
from typing import Any

from ._bytecode import cached_by_code
from ._loop import wrapping

_WATCHED_CALLS = 20_000
_WAITING_BUILTINS = frozenset({"sleep", "recv", "recv_into", "select", "poll", "control", "waitpid"})
# Functions of the standard library, each with its module.
_WAITING_FUNCTIONS = {"wait": "threading", "join": "threading", "read": "ssl"}
_WATCHED_FUNCTIONS = {"_get_loop": "asyncio.futures", "get_event_loop": "asyncio.events", **_WAITING_FUNCTIONS}
_WATCHED_FUNCTIONS["_find_and_load"] = "importlib._bootstrap"

_GET_RUNNING_LOOP = asyncio.get_running_loop
_GET_EVENT_LOOP = (asyncio.get_event_loop, getattr(asyncio.events, "_get_event_loop", asyncio.get_event_loop))
_BLOCKS = ("SETUP_FINALLY", "SETUP_WITH")
_COPIES_LOCALS = sys.version_info < (3, 11)

_local = threading.local()


class _Loan:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.pid = os.getpid()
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


def _current_loan() -> _Loan | None:
    """That of this thread's function. A process that it has forked cannot reach the loop."""
    loan: _Loan | None = vars(_local).get("loan")
    return loan if loan is not None and loan.pid == os.getpid() else None


def _borrow(loop: asyncio.AbstractEventLoop) -> bool:
    """Does nothing within another loop, such as that of asyncio.run()."""
    loan = _current_loan()
    if loan is None or loan.loop is not loop or asyncio._get_running_loop() is not None:
        return False
    loan.begin()
    return True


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
        loan = _current_loan()
        is_own = loan is None or self._is_driven or (self._is_open and self.is_running())
        return super() if loan is None or is_own else loan.begin()

    def create_task(self, *args: Any, **options: Any) -> Any:
        return self._owner().create_task(*args, **options)

    def create_future(self) -> Any:
        return self._owner().create_future()

    def call_soon(self, *args: Any, **options: Any) -> Any:  # type: ignore[override]
        return self._owner().call_soon(*args, **options)

    def call_later(self, *args: Any, **options: Any) -> Any:  # type: ignore[override]
        return self._owner().call_later(*args, **options)

    def run_in_executor(self, *args: Any) -> Any:  # type: ignore[override]
        return self._owner().run_in_executor(*args)

    def run_until_complete(self, future: Any) -> Any:
        async def outcome() -> Any:
            return await future

        loan = _current_loan()
        if loan is not None and loan.was_used:
            loan.end()
            return asyncio.run_coroutine_threadsafe(outcome(), loan.loop).result()
        self._is_driven = True
        try:
            self.is_closed()
            return super().run_until_complete(future)
        finally:
            self._is_driven = False


def lending(loop: asyncio.AbstractEventLoop) -> contextlib.AbstractContextManager[None]:
    """Notices a call such as `lambda: loop.run_in_executor(…)`."""

    def lent(method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*args: Any, **options: Any) -> Any:
            if asyncio._get_running_loop() is None:
                _borrow(loop)
            return method(*args, **options)

        return call

    return wrapping(loop, {"create_task": lent, "run_in_executor": lent})


def call_with_loop(loop: asyncio.AbstractEventLoop, function: Callable[..., Any], args: tuple[Any, ...]) -> Any:
    """Calls the function in this thread."""
    stand_in: _StandIn | None = getattr(_local, "stand_in", None)
    if stand_in is None or (stand_in._is_open and (stand_in.is_closed() or stand_in.is_running())):
        stand_in = _local.stand_in = _StandIn()
    asyncio.set_event_loop(stand_in)
    loan = _local.loan = _Loan(loop)
    watch = _watcher(loop)
    try:
        if sys.getprofile() is None:
            sys.setprofile(watch)
        return function(*args)
    except RuntimeError as error:
        if error.args != ("no running event loop",):
            raise
        raise RuntimeError(
            "The step's function has no running event loop, because a plain function gets one only before it waits or "
            "computes. Make it an `async def`."
        ) from error
    finally:
        if sys.getprofile() is watch:
            sys.setprofile(None)
        _local.loan = None
        loan.end()
        asyncio.set_event_loop(None)


def _watcher(loop: asyncio.AbstractEventLoop) -> Callable[[FrameType, str, Any], None]:
    """A profile function that borrows the loop just before a call that needs it."""
    # A call has two events.
    left = 2 * _WATCHED_CALLS
    builtin: object = None
    importer: FrameType | None = None

    def watch(frame: FrameType, event: str, argument: Any) -> None:
        nonlocal left, builtin, importer
        left -= importer is None
        # An import does not count, because only the function's first call makes it.
        if importer is not None:
            importer = None if event == "return" and frame is importer else importer
        elif event == "c_call":
            builtin = argument
            if argument is _GET_RUNNING_LOOP:
                if asyncio._get_running_loop() is None and not _is_test(frame):
                    _borrow(loop)
            elif getattr(argument, "__name__", None) in _WAITING_BUILTINS:
                left = 0
        elif event == "call" and (name := frame.f_code.co_name) in _WATCHED_FUNCTIONS and frame.f_back is not None:
            module, caller = frame.f_globals.get("__name__"), frame.f_back.f_code.co_name
            if module != _WATCHED_FUNCTIONS[name]:
                pass
            elif name == "_find_and_load":
                importer = frame
            elif name == "_get_loop":
                # These take the loop from a future.
                if caller in ("gather", "shield"):
                    with contextlib.suppress(AttributeError, KeyError):
                        _borrow(frame.f_locals["fut"].get_loop())
            elif name == "get_event_loop":
                # The constructors of Future and Task ask the policy, and would keep the stand-in as their loop.
                is_constructor, builtin = builtin not in _GET_EVENT_LOOP, None
                if is_constructor and _has_stand_in() and _borrow(loop):
                    asyncio.set_event_loop(loop)
            # Thread.start() waits only for a moment.
            elif frame.f_back.f_globals is not vars(threading):
                left = 0
        if left <= 0:
            sys.setprofile(None)
        if _COPIES_LOCALS:
            # Python 3.10 writes its copy of the variables back, over what another thread has assigned since the copy.
            frame.f_locals  # noqa: B018

    return watch


def _has_stand_in() -> bool:
    try:
        return type(asyncio.get_event_loop()) is _StandIn
    except RuntimeError:
        return False


def _is_test(frame: FrameType) -> bool:
    """Whether the caller of get_running_loop() is prepared for its RuntimeError, as Django is.

    An `except Exception` in the step's own function is about the step's work, and so does not count.
    """
    while (caller := frame.f_back) is not None and frame.f_code is not call_with_loop.__code__:
        is_own = caller.f_code is call_with_loop.__code__
        if targets := _handlers_at(frame.f_code, frame.f_lasti):
            classes = {*_classes_in(frame), *([BaseException] if "POP_TOP" in targets else [])}
            if RuntimeError in classes or (not is_own and not classes.isdisjoint(RuntimeError.__mro__[:-1])):
                return True
        frame = caller
    return False


def _classes_in(frame: FrameType) -> Iterator[type]:
    for name in frame.f_code.co_names:
        value = frame.f_globals.get(name, frame.f_builtins.get(name))
        yield from (one for one in (value if type(value) is tuple else (value,)) if type(one) is type)


@cached_by_code
def _handlers_at(code: CodeType, offset: int) -> frozenset[str]:
    """The first operation of each `except`, `finally` and `with` around this place. A bare `except` has POP_TOP."""
    bytecode = dis.Bytecode(code)
    operations = [one for one in bytecode if one.opname != "PUSH_EXC_INFO"]
    ranges = [(one.start, one.end, one.target) for one in getattr(bytecode, "exception_entries", ())]
    # Python 3.10 has instructions in place of an exception table.
    ranges += [(one.offset, one.argval, one.argval) for one in operations if one.opname in _BLOCKS]
    places = [offset]
    for place in places:
        places += {target for start, end, target in ranges if start <= place < end}.difference(places)
    return frozenset(next(one.opname for one in operations if one.offset >= target) for target in places[1:])
