"""The second argument of a handler: `Job` for a plain one, and `AsyncJob` for an async one."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import os
import queue
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from types import CodeType, FunctionType
from typing import TYPE_CHECKING, Any, Generic, NoReturn, TypeVar, cast, overload

from ._annotations import signature_of
from ._attempt import Attempt, Call, Event, Frame, Interrupted, Misuse
from ._awaited import Done, MustAwait, mark_as_async
from ._callers import Callers
from ._channel import data_in, log
from ._closures import Closure, Results
from ._data import from_plain
from ._databases import has_transaction, release_before_wait
from ._frames import plain_member, run_step_here, step_value
from ._http import ChildOptions, Duration, check_options, milliseconds, query_of
from ._inputs import digest_of_inputs
from ._loop import has_random_start
from ._traces import current as current_trace
from .errors import MeshError

__all__ = ["AsyncJob", "Interrupted", "Job", "Notification"]

T = TypeVar("T")
A = TypeVar("A")
F = TypeVar("F", bound=Callable[..., Any])
Amounts = Mapping[str, float]

if TYPE_CHECKING:
    from typing_extensions import TypeVarTuple, Unpack

    Args = TypeVarTuple("Args")
    Undo = Callable[[T], object] | Callable[[T, A, Unpack[Args]], object]

# The frame within which this task, and each task that it starts, has no fixed order.
_UNORDERED: contextvars.ContextVar[Frame | None] = contextvars.ContextVar("phoenix_mesh.unordered", default=None)


@dataclass(frozen=True)
class Notification(Generic[T]):
    name: str
    data: T


def _checks_arguments(method: F) -> F:
    """Turns the error for an invalid argument into a Misuse with the same code."""

    @functools.wraps(method)
    def call(*args: Any, **options: Any) -> Any:
        try:
            return method(*args, **options)
        except MeshError as error:
            misuse = Misuse(error.message)
            misuse.code, misuse.args = error.code, error.args
            raise misuse from None

    return cast(F, call)


def _checks_signature(method: F) -> F:
    """Turns the TypeError for arguments that the method does not take into a Misuse."""

    @functools.wraps(method)
    def call(*args: Any, **options: Any) -> Any:
        args[0]._callers.check(args[0]._frame, args[0]._fail)
        try:
            return method(*args, **options)
        except TypeError:
            try:
                inspect.signature(method).bind(*args, **options)
            except TypeError as error:
                problem = f"job.{method.__name__}() has wrong arguments: {error}."
                if method.__name__ == "step":
                    problem += " To pass keywords to the step's function, use functools.partial or a lambda."
                raise Misuse(problem) from None
            raise

    return cast(F, call)


class _JobBase:
    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        self._pid = os.getpid()
        self._names = threading.Lock()
        self._results: Results = {}
        self._callers = Callers()
        self.event: dict[str, Any] = attempt.pulled["event"]
        """The message as a CloudEvent."""
        self.id: str = self.event["id"]
        self.type: str = self.event["type"]
        self.attempt: int = attempt.pulled["attempt"]
        """Counts from 1."""
        self.tenant: str | None = attempt.pulled.get("tenant")

    @property
    def idempotency_key(self) -> str:
        """Within a step or an undo, a UUID that is the same in every attempt."""
        key = self._frame.idempotency_key
        if key is None:
            raise Misuse("job.idempotency_key exists only within the function of a step.")
        return key

    @property
    def cancelled(self) -> threading.Event:
        """Set once the result of the current step or handler is no longer wanted. Only a thread needs to check it."""
        return self._frame.cancelled

    @_checks_arguments
    def progress(self, value: Any) -> Done:
        """Stores a value that the job's followers get. It does not wait."""
        self._send({"op": "progress"}, plain_member(value, "progress"))
        return Done()

    def used(self, amounts: Mapping[str, float | None]) -> Done:
        """Reports what the current step has really used, such as {"tokens": 1234}. Repeated reports add up."""
        if self._frame is self._attempt.root:
            raise Misuse(
                "job.used() works only within a step. To use a thread there, start it with asyncio.to_thread()."
            )
        self._send({"op": "used", "amounts": _amounts("used()", amounts)})
        return Done()

    def working(self) -> None:
        """Restarts the worker's `max_duration`."""
        self._send({"op": "working"})

    @_checks_arguments
    def postpone(self, delay: Duration) -> NoReturn:
        """Ends the attempt. The job runs again after the delay, without using a retry."""
        self._end({"op": "postpone", "ms": milliseconds(delay, "`delay`")})

    @_checks_arguments
    def nak(self, delay: Duration | None = None) -> NoReturn:
        """Ends the attempt, and uses a retry."""
        self._end({"op": "nak", "ms": None if delay is None else milliseconds(delay, "`delay`")})

    def term(self, reason: str | None = None) -> NoReturn:
        """Fails the job without a retry."""
        self._end({"op": "term", "reason": None if reason is None else str(reason)})

    @property
    def _frame(self) -> Frame:
        return self._attempt.current_frame()

    def _send(self, members: Event, data: bytes = b"") -> None:
        if os.getpid() != self._pid:
            return _warn_of_fork(members["op"], os.getpid())
        self._attempt.soon(self._attempt.send, self._frame, members, data)

    def _end(self, verdict: Event) -> NoReturn:
        attempt, thread = self._attempt, threading.get_ident()
        task = asyncio.current_task() if thread == attempt.thread else None
        attempt.soon(attempt.end_with, self._frame, verdict, task or thread)
        raise Interrupted

    def _fail(self, problem: str) -> NoReturn:
        """Fails the job for a mistake in its handler, in a way that no `except` block prevents."""
        if self._attempt.pulled["kind"] != "message":
            raise Misuse(problem)
        log.error("Job %r has failed. %s", self.id, problem)
        self.term(problem)

    def _step(
        self, name: str, function: Any, args: tuple[Any, ...], undo: Any, retries: int, timeout: Any, uses: Any
    ) -> Callable[[], Call]:
        """Takes the functions' variables at once, although an async handler makes the call only when it is awaited."""
        if not callable(function):
            if inspect.iscoroutine(function):
                function.close()
            raise Misuse('step() needs a function, as in job.step("ask", model, prompt).')
        if undo is not None and not callable(undo):
            raise Misuse("`undo` must be a function that takes the step's value.")
        if undo is not None:
            if type(undo) is FunctionType and _binds_first_parameter(undo):
                _warn_of_binding(undo.__code__)
            undo = Closure(undo, _arguments_of_undo(undo, args), self._frame, self._results)
        uses = dict(uses) if isinstance(uses, Mapping) else uses
        closure = Closure(function, args, self._frame)
        return functools.partial(self._step_call, name, closure, undo, retries, timeout, uses)

    @_checks_arguments
    def _step_call(
        self, name: str, function: Closure, undo: Closure | None, retries: int, timeout: Any, uses: Any
    ) -> Call:
        if isinstance(retries, bool) or not isinstance(retries, int) or retries < 0:
            raise Misuse(f"`retries` must be an integer from 0 up, but is {retries!r}.")
        members: Event = {"op": "step", "name": name, "retries": retries or None, "undo": True if undo else None}
        members |= {"uses": None if uses is None else _amounts("`uses`", uses), **_timeout(timeout)}
        members["inputs"] = digest_of_inputs(function)
        return self._call(name, members, function=function, undo=undo)

    @_checks_arguments
    def _child(self, name: str, agent: str, data: Any, timeout: Duration | None, options: Event) -> Callable[[], Call]:
        """Encodes the data at once, although an async handler makes the call only when it is awaited."""
        check_options("child", options, ChildOptions)
        members = {"op": "child", "name": name, "agent": agent, "query": query_of(options), **_timeout(timeout)}
        return functools.partial(self._child_call, name, members, plain_member(data, "data"))

    def _child_call(self, name: str, members: Event, data: bytes) -> Call:
        # Without a span of the handler's own, the gateway continues the job's trace.
        if (trace := current_trace()).get("traceparent") != self.event.get("traceparent"):
            members |= trace
        return self._call(name, members, data=data)

    @_checks_arguments
    def _sleep(self, name: str, time: Duration | datetime) -> Call:
        return self._call(name, {"op": "sleep", "name": name, **_time(time)})

    @_checks_arguments
    def _wait(self, names: str | Sequence[str], timeout: Duration | datetime | None) -> Call:
        listed = [names] if isinstance(names, str) else list(names)
        members = {"op": "wait", "names": listed, **({} if timeout is None else _time(timeout))}
        return self._call(listed[0] if listed else "", members)

    def _call(self, name: str, members: Event, **parts: Any) -> Call:
        if not isinstance(name, str) or not name:
            raise Misuse(f"A name must be a string that is not empty, but is {name!r}.")
        if os.getpid() != self._pid:
            raise Misuse(f"A forked process cannot make the call {name!r}. Start the process within a step instead.")
        frame = self._frame
        is_other_thread = threading.get_ident() != frame.thread
        if not is_other_thread and frame.task is not None and has_random_start(asyncio.current_task()):
            _UNORDERED.set(frame)
        is_unordered = is_other_thread or _UNORDERED.get() is frame
        with self._names:
            is_ambiguous = name in frame.names and (is_unordered or frame.names[name])
            frame.names[name] = is_unordered
        # Timing would decide which call gets which stored value, so neither a retry nor an `except` block may go on.
        if is_ambiguous and self._attempt.pulled["kind"] == "message":
            problem = f"A call in a thread or in as_completed() needs a name of its own, but {name!r} is repeated."
            self._fail(f"{problem} Add the item's id to it.")
        return Call(frame, members, is_branch=is_other_thread, **parts)

    def _checked(self, call: Call, event: Event) -> Event:
        if event["kind"] == "error":
            raise self._attempt.error_in(call, event)
        return event


class Job(_JobBase):
    """Its calls block the handler's thread."""

    @overload
    def step(
        self,
        name: str,
        function: Callable[[], Awaitable[T]],
        *,
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: Callable[[T], object] | None = None,
    ) -> T: ...

    @overload
    def step(
        self,
        name: str,
        function: Callable[[], T],
        *,
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: Callable[[T], object] | None = None,
    ) -> T: ...

    @overload
    def step(
        self,
        name: str,
        function: "Callable[[A, Unpack[Args]], Awaitable[T]]",
        first: A,
        /,
        *args: "Unpack[Args]",
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: "Undo[T, A, Unpack[Args]] | None" = None,
    ) -> T: ...

    @overload
    def step(
        self,
        name: str,
        function: "Callable[[A, Unpack[Args]], T]",
        first: A,
        /,
        *args: "Unpack[Args]",
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: "Undo[T, A, Unpack[Args]] | None" = None,
    ) -> T: ...

    @_checks_signature  # type: ignore[misc]
    def step(
        self,
        name: str,
        function: Any,
        *args: Any,
        retries: int = 0,
        timeout: Any = None,
        uses: Any = None,
        undo: Any = None,
    ) -> Any:
        """Calls `function(*args)` unless its outcome is stored, and returns the stored copy of its value.

        `undo` gets that value. If it requires further arguments, it gets `args` too.
        """
        return step_value(self._run(self._step(name, function, args, undo, retries, timeout, uses)()))

    @overload
    def child(
        self,
        name: str,
        agent: str,
        data: Any = None,
        *,
        returns: type[T],
        timeout: Duration | None = None,
        **options: "Unpack[ChildOptions]",
    ) -> T: ...

    @overload
    def child(
        self,
        name: str,
        agent: str,
        data: Any = None,
        *,
        timeout: Duration | None = None,
        **options: "Unpack[ChildOptions]",
    ) -> Any: ...

    @_checks_signature
    def child(
        self, name: str, agent: str, data: Any = None, *, returns: Any = Any, timeout: Any = None, **options: Any
    ) -> Any:
        """Runs another job once, and returns its result. The worker takes other jobs meanwhile."""
        return _result(self._run(self._child(name, agent, data, timeout, options)()), returns)

    @_checks_signature
    def sleep(self, name: str, time: Duration | datetime) -> None:
        """Sleeps for a time, or until one, without occupying the worker."""
        self._run(self._sleep(name, time))

    @_checks_signature
    def wait_for(
        self, names: str | Sequence[str], timeout: Duration | datetime | None = None
    ) -> Notification[Any] | None:
        """The oldest unread notification with one of these names, or None after the timeout."""
        return _notification(self._run(self._wait(names, timeout)))

    def _run(self, call: Call) -> Event:
        if threading.get_ident() == self._attempt.thread:
            advice = "Register an `async def`, and give its decorators @functools.wraps."
            raise Misuse(f"This handler is a plain function, so async code cannot use its job. {advice}")
        if call.function is None:
            release_before_wait()
        # Only a job can be replayed in another thread if the function does not give this one back.
        elif "timeout" in call.members and not self._attempt.is_job:
            call.has_own_thread = not (self._attempt.has_hooks or has_transaction())
        call.inbox = queue.SimpleQueue()
        self._attempt.soon(self._attempt.begin, call)
        while isinstance(received := call.inbox.get(), Frame):
            run_step_here(received, call)
        if call.is_abandoned:
            raise Interrupted
        return self._checked(call, received)


def _must_await(method: F) -> F:
    method = _checks_signature(method)

    @functools.wraps(method)
    def call(job: _JobBase, /, *args: Any, **options: Any) -> MustAwait:
        name = f"job.{method.__name__}({repr(args[0])[:100] if args else ''})"
        return MustAwait(name, method(job, *args, **options), job._attempt.unstarted, job._fail)

    mark_as_async(call)
    return cast(F, call)


class AsyncJob(_JobBase):
    """Its calls may run in parallel and in races."""

    @overload
    async def step(
        self,
        name: str,
        function: Callable[[], Awaitable[T]],
        *,
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: Callable[[T], object] | None = None,
    ) -> T: ...

    @overload
    async def step(
        self,
        name: str,
        function: Callable[[], T],
        *,
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: Callable[[T], object] | None = None,
    ) -> T: ...

    @overload
    async def step(
        self,
        name: str,
        function: "Callable[[A, Unpack[Args]], Awaitable[T]]",
        first: A,
        /,
        *args: "Unpack[Args]",
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: "Undo[T, A, Unpack[Args]] | None" = None,
    ) -> T: ...

    @overload
    async def step(
        self,
        name: str,
        function: "Callable[[A, Unpack[Args]], T]",
        first: A,
        /,
        *args: "Unpack[Args]",
        retries: int = 0,
        timeout: Duration | None = None,
        uses: Amounts | None = None,
        undo: "Undo[T, A, Unpack[Args]] | None" = None,
    ) -> T: ...

    @_must_await  # type: ignore[misc]
    def step(
        self,
        name: str,
        function: Any,
        *args: Any,
        retries: int = 0,
        timeout: Any = None,
        uses: Any = None,
        undo: Any = None,
    ) -> Any:
        """Calls `function(*args)` unless its outcome is stored, and returns the stored copy of its value.

        `undo` gets that value. If it requires further arguments, it gets `args` too.
        """
        return self._run_step(self._step(name, function, args, undo, retries, timeout, uses))

    async def _run_step(self, make_call: Callable[[], Call]) -> Any:
        return step_value(await self._run(make_call()))

    @overload
    async def child(
        self,
        name: str,
        agent: str,
        data: Any = None,
        *,
        returns: type[T],
        timeout: Duration | None = None,
        **options: "Unpack[ChildOptions]",
    ) -> T: ...

    @overload
    async def child(
        self,
        name: str,
        agent: str,
        data: Any = None,
        *,
        timeout: Duration | None = None,
        **options: "Unpack[ChildOptions]",
    ) -> Any: ...

    @_must_await
    def child(
        self, name: str, agent: str, data: Any = None, *, returns: Any = Any, timeout: Any = None, **options: Any
    ) -> Any:
        """Runs another job once, and returns its result. The worker takes other jobs meanwhile."""
        try:
            return self._run_child(self._child(name, agent, data, timeout, options), returns)
        except Misuse as error:
            return _raise_when_awaited(error)

    async def _run_child(self, make_call: Callable[[], Call], returns: Any) -> Any:
        return _result(await self._run(make_call()), returns)

    @_must_await
    async def sleep(self, name: str, time: Duration | datetime) -> None:
        """Sleeps for a time, or until one, without occupying the worker."""
        await self._run(self._sleep(name, time))

    @_must_await
    async def wait_for(
        self, names: str | Sequence[str], timeout: Duration | datetime | None = None
    ) -> Notification[Any] | None:
        """The oldest unread notification with one of these names, or None after the timeout."""
        return _notification(await self._run(self._wait(names, timeout)))

    async def _run(self, call: Call) -> Event:
        if asyncio.get_running_loop() is not self._attempt.loop:
            raise Misuse("An async handler's job works only on the worker's event loop.")
        call.future = self._attempt.loop.create_future()
        call.is_branch = asyncio.current_task() is not call.frame.task
        self._attempt.begin(call)
        try:
            event = await call.future
        except asyncio.CancelledError:
            self._attempt.drop(call)
            raise
        return self._checked(call, event)


async def _raise_when_awaited(error: Exception) -> NoReturn:
    raise error


def _arguments_of_undo(undo: Callable[..., Any], args: tuple[Any, ...]) -> tuple[Any, ...]:
    """Those that follow the step's value."""
    try:
        signature = signature_of(undo) if args else None
    except (TypeError, ValueError):
        return ()
    for given in ((), args):
        with contextlib.suppress(TypeError):
            if signature is not None:
                signature.bind(None, *given)
            return given
    raise Misuse(f"`undo` must take the step's value, alone or followed by the step's {len(args)} arguments.")


def _binds_first_parameter(undo: FunctionType) -> bool:
    """As in `lambda name=name: …`, whose default the step's value replaces."""
    defaults = undo.__defaults__ or ()
    return 0 < undo.__code__.co_argcount == len(defaults) and defaults[0] is not None


@functools.lru_cache(maxsize=1024)
def _warn_of_binding(code: CodeType) -> None:
    name, place = code.co_varnames[0], f"{code.co_filename}:{code.co_firstlineno}"
    message = "The undo at %s gets its step's value as %r, and not that parameter's default. Put `_` before it."
    log.warning(message, place, name)


@functools.cache
def _warn_of_fork(method: str, _pid: int) -> None:
    log.warning("job.%s() has no effect in a forked process. Pass the value to the parent, and call it there.", method)


def _amounts(subject: str, amounts: Any) -> dict[str, float]:
    def is_valid(name: object, amount: object) -> bool:
        return isinstance(name, str) and isinstance(amount, int | float) and 0 <= amount < float("inf")

    given = {name: one for name, one in amounts.items() if one is not None} if isinstance(amounts, Mapping) else None
    if given is None or not all(is_valid(*entry) for entry in given.items()):
        raise Misuse(f'{subject} needs amounts such as {{"tokens": 4000}}, but has {amounts!r}.')
    return given


def _timeout(timeout: Duration | None) -> Event:
    return {} if timeout is None else {"timeout": milliseconds(timeout, "`timeout`")}


def _time(time: Duration | datetime) -> Event:
    if not isinstance(time, datetime):
        # A replay may compute a negative duration from a deadline that has passed.
        seconds = time.total_seconds() if isinstance(time, timedelta) else time
        return {"ms": 0 if isinstance(seconds, int | float) and seconds < 0 else milliseconds(time)}
    if time.utcoffset() is None:
        raise Misuse("A deadline needs a time zone, as in datetime.now(timezone.utc).")
    return {"until": max(0, round(time.timestamp() * 1000))}


def _result(event: Event, annotation: Any) -> Any:
    return from_plain(data_in(event), annotation, "result")


def _notification(event: Event) -> Notification[Any] | None:
    return Notification(event["name"], from_plain(data_in(event), Any)) if "name" in event else None
