"""Runs one attempt of a handler. The gateway decides what runs and in which order, and this module carries it out."""

import asyncio
import base64
import contextlib
import contextvars
import functools
import json
import queue
import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from . import _thrown
from ._awaited import MustAwait
from ._channel import Channel, Command, log
from ._logs import FailureLog
from ._loop import Quiet, are_timers_watched, is_gathering
from ._slots import Slots
from ._step_errors import StepErrors
from .errors import MeshError, MeshTimeout

if TYPE_CHECKING:
    from ._closures import Closure

# How long a thread has for its next call, before the gateway goes on without it.
_THREAD_REACTION_SECONDS = 0.003
# How long a function may hold its caller's thread after its timeout, before the job goes on in another thread.
_OVERDUE_SECONDS = 0.5

Event = dict[str, Any]


class Interrupted(asyncio.CancelledError):
    """Unwinds a handler whose attempt is over. Like any cancellation, it passes `except Exception`."""


@dataclass(eq=False, slots=True)
class Frame:
    """One call of the handler, of a step's function or of an undo."""

    attempt: "Attempt"
    id: str
    call: "Call | None" = None
    idempotency_key: str | None = None
    is_cancelled: bool = False
    cancellation: threading.Event | None = None
    task: asyncio.Task[Any] | None = None
    """The task that runs it, or that awaits what its function has returned in a thread."""
    has_begun: bool = False
    is_unwinding: bool = False
    is_overdue: bool = False
    """Its timeout has passed, and it is a plain handler's step."""
    is_abandoned: bool = False
    """The gateway has had its end, although its thread still runs."""
    thread: int | None = None
    after: int | None = None
    """The call whose outcome it has had last."""
    is_reacting: bool = True
    timer: asyncio.TimerHandle | None = None
    has_ended: bool = False
    names: dict[str, bool] = field(default_factory=dict)
    """The names of its calls, each with whether a branch without a fixed order has used it."""
    inner: "Frame | None" = None
    """The latest step for which its own thread has waited."""
    older_threads: frozenset[threading.Thread] = frozenset()
    timers: list[tuple[asyncio.Handle, float]] = field(default_factory=list)
    """The asyncio timers that its code has started, with their times. Some may be over."""
    most_timers: int = 8

    @property
    def cancelled(self) -> threading.Event:
        """Any thread may read this. Few handlers do, so the event is made on demand."""
        with _LOCK:
            if self.cancellation is None:
                self.cancellation = threading.Event()
            if self.is_cancelled:
                self.cancellation.set()
            return self.cancellation

    def set_cancelled(self) -> None:
        self.is_cancelled = True
        if self.cancellation is not None:
            self.cancellation.set()

    def has_timers(self) -> bool:
        now = self.attempt.loop.time()
        self.timers = [(timer, time) for timer, time in self.timers if time > now and not timer.cancelled()]
        self.most_timers = 8 + 2 * len(self.timers)
        return bool(self.timers)

    @property
    def is_undo(self) -> bool:
        return self.id.endswith(".undo")

    @property
    def must_finish(self) -> bool:
        """A step with an undo is left to finish, because an effect that was cut short could not be undone."""
        call = self.call
        return call is not None and call.undo is not None and "timeout" not in call.members and not self.is_undo


@dataclass(eq=False, slots=True)
class Call:
    """A step, child or wait. A thread gets its events in `inbox`, and a task its outcome in `future`."""

    frame: Frame
    members: dict[str, Any]
    data: bytes = b""
    function: "Closure | None" = None
    undo: "Closure | None" = None
    context: contextvars.Context = field(default_factory=contextvars.copy_context)
    inbox: "queue.SimpleQueue[Event | Frame] | None" = None
    future: "asyncio.Future[Event] | None" = None
    is_branch: bool = False
    """It was made by another task or thread than that of its frame."""
    has_own_thread: bool = False
    """It is a step with a timeout outside a job, whose caller's thread has to stay free to answer."""
    id: int = 0
    is_abandoned: bool = False
    """Its job has gone on without the caller's thread, which must not handle the timeout a second time."""
    frames: int = 0
    """How many of its frames have yet to end."""
    thrown: BaseException | None = None
    returned: list[Any] = field(default_factory=list)
    """The encoded value, once the function of a step with an undo has returned."""


FRAME: contextvars.ContextVar[Frame | None] = contextvars.ContextVar("phoenix_mesh.frame", default=None)
_LOCK = threading.RLock()


def note_timer(timer: asyncio.Handle, time: float, context: contextvars.Context | None) -> None:
    frame = FRAME.get() if context is None else context.get(FRAME)
    if frame is not None and not frame.has_ended:
        if len(frame.timers) >= frame.most_timers:
            frame.has_timers()
        frame.timers.append((timer, time))
        frame.attempt.timer_started()


class Misuse(MeshError):
    """A wrong use of `job`, for which a retry would only pay again."""

    def __init__(self, message: str) -> None:
        super().__init__("ERR_CONFIG", message)


class Unstorable(Exception):
    """Wraps an error that a retry would meet again."""


class Attempt:
    """All methods run on the event loop's thread, unless they say otherwise."""

    def __init__(
        self,
        pulled: Event,
        channel: Channel,
        slots: Slots,
        quiet: Quiet,
        failure_log: FailureLog,
        start_frame: Callable[[Frame, Event], None],
    ) -> None:
        """`start_frame` calls the function of a new frame, in a task or a thread."""
        self.pulled = pulled
        self.loop = asyncio.get_running_loop()
        self.thread = threading.get_ident()
        self.root = Frame(self, "0")
        self.channel = channel
        self.is_over = False
        self.unstarted: set[MustAwait] = set()
        self.items: dict[tuple[object, str], Any] = {}
        """For each variable of a loop, the first item that a call has seen. The key has the loop's code or frame."""
        self.used_in_round: set[int] = set()
        """The code ids of the functions that a step has found within an object during their own round."""
        self._start_frame = start_frame
        self._slots = slots
        self._has_slot = False
        self._quiet = quiet
        self._failure_log = failure_log
        self._last_id = 0
        self._frames: dict[str, Frame] = {}
        self._started: set[str] = set()
        self._open: dict[int, Call] = {}
        self._waits: dict[int, Call] = {}
        self._undoable: dict[int, Call] = {}
        self._errors = StepErrors()
        self._reacting: list[Frame] = []
        self._reacting_threads = 0
        self._unclaimed: list[Event] = []
        self._leave: str | None = None
        self._is_ending = False
        self._has_tasks = False
        self._was_busy = False
        self._has_new_timer = False
        self._waiter: asyncio.Future[None] | None = None
        """Resolved when the last frame ends, or if `_awaits_threads`, when the threads have reacted."""
        self._awaits_threads = False
        self.has_hooks = False
        """A hook may have given the handler's thread a session, which its steps must share."""

    @functools.cached_property
    def is_job(self) -> bool:
        """Whether the gateway can replay it. Only the assignment's id tells a job from a plain message."""
        try:
            return "job" in json.loads(base64.urlsafe_b64decode(self.pulled["id"] + "=="))
        except (TypeError, ValueError):
            return bool(self.pulled["kind"] == "message")

    async def run(self) -> None:
        """Returns once the attempt is over and all its functions have ended."""
        await self._slots.take_first()
        self._has_slot = True
        try:
            end: Event = {}
            try:
                end = await self.channel.run(self, self._quiet.wait)
            except MeshError as error:
                log.error("The attempt of job %r was given up: %s", self.pulled["event"]["id"], error)
            finally:
                self._stop()
            # The job may need the slot to go on without the thread.
            if self._abandon_threads():
                self._release_slot()
            await self._frames_ended()
            for late in end.get("undo", []):
                await self._undo_unstored(late)
        finally:
            self._release_slot()
            self.items.clear()
            for call in self._undoable.values():
                if call.undo is not None:
                    call.undo.release()

    def _release_function(self, call: Call) -> None:
        """Calls are part of reference cycles, so a step's arguments would otherwise wait for the garbage collector."""
        if call.function is not None and call.frames == 0 and call.id not in self._open:
            call.function.release()

    def _release_slot(self) -> None:
        if self._has_slot:
            self._has_slot = False
            self._slots.release()

    def leave(self, how: str) -> None:
        self._leave = how
        self.channel.flush()

    def soon(self, function: Callable[..., None], *args: Any) -> None:
        """Calls the function on the loop's thread. Any thread may call this."""
        if threading.get_ident() == self.thread:
            return function(*args)
        with contextlib.suppress(RuntimeError):
            self.loop.call_soon_threadsafe(function, *args, context=contextvars.Context())

    def current_frame(self) -> Frame:
        """Any thread may call this. One without a context belongs to the handler's step during which it has started."""
        frame = FRAME.get()
        if frame is not None and frame.attempt is self:
            return frame
        frame, thread = self.root, threading.current_thread()
        while (inner := frame.inner) is not None and not inner.has_ended and thread not in inner.older_threads:
            frame = inner
        return frame

    # ---- commands ----------------------------------------------------------------------------------------------------

    def send(self, frame: Frame, members: Event, data: bytes = b"") -> None:
        if self.is_over or frame.is_abandoned:
            return
        members = {key: one for key, one in members.items() if one is not None}
        members["frame"] = frame.id
        if frame.after:
            members["after"] = frame.after
        self.channel.send(Command(members, data))

    def end_with(self, frame: Frame, verdict: Event, caller: "asyncio.Task[Any] | int") -> None:
        """`caller` is the task or thread that raises `Interrupted` now."""
        self._is_ending = True
        self.send(frame, verdict)
        if caller != (frame.task or frame.thread):
            self._unwind(frame)
        # A verdict takes effect once its frame and the outer ones have ended. The gateway refuses that of a request.
        outer = frame if self.pulled["kind"] == "message" and not frame.is_undo else None
        while outer is not None:
            if outer.task is None and outer.thread != caller and not outer.must_finish:
                self._abandon(outer, {})
            outer = None if outer.call is None else outer.call.frame

    def _abandon(self, frame: Frame, outcome: Event) -> None:
        """Nothing can stop a thread, so the gateway gets the frame's end without it."""
        if not frame.has_ended:
            self.send(frame, {"op": "throw", **outcome})
            self._is_ending = frame.is_abandoned = True
            frame.set_cancelled()

    def _unwind(self, frame: Frame) -> None:
        """One of its branches is interrupted. A task group or an unread future would hide that from the frame."""
        if frame.task is None:
            frame.set_cancelled()
        elif not frame.is_unwinding and not frame.has_ended:
            frame.is_unwinding = True
            frame.task.cancel()

    def begin(self, call: Call) -> None:
        frame = call.frame
        self.thread_reacted(call.inbox is not None)
        if self.is_over or frame.is_abandoned:
            # A loop that catches everything must not keep the processor busy.
            self.loop.call_later(0.1, self._deliver, call, {"kind": "error"})
            return
        for event in self._unclaimed:
            if event["name"] in call.members.get("names", ()):
                self._unclaimed.remove(event)
                return self._deliver(call, event)
        call.id = self._last_id = self._last_id + 1
        self._open[call.id] = call
        if call.members["op"] in ("sleep", "wait"):
            self._waits[call.id] = call
        if call.undo is not None:
            self._undoable[call.id] = call
        self.send(frame, {**call.members, "call": call.id, "timed": None if frame.is_reacting else True}, call.data)
        self._note_reaction(frame)
        call.data = b""

    def drop(self, call: Call) -> None:
        """Its caller was cancelled. A wait then takes nothing, but a step or child goes on, because it is paid for."""
        if call.members["op"] in ("step", "child"):
            # The gateway stores the cancellation, so that a replay gives the outcome to nobody either.
            is_news = call.id > 0 and not call.frame.is_cancelled and not call.frame.has_ended
        else:
            is_news = self._waits.pop(call.id, None) is not None
            if call.future is not None and call.future.done() and not call.future.cancelled():
                self._pass_on(call.future.result())
        if is_news and not self._is_ending:
            self.send(call.frame, {"op": "drop", "call": call.id})

    def end_frame(self, frame: Frame, data: bytes | None, error: BaseException | None) -> None:
        frame.has_ended = True
        if frame.timer is not None:
            frame.timer.cancel()
        if self.is_over and frame.is_undo and isinstance(error, Exception):
            log.error("An undo has failed after the end of job %r.", self.pulled["event"]["id"], exc_info=error)
        if data is not None:
            self.send(frame, {"op": "return"}, data)
        else:
            assert error is not None
            self.send(frame, {"op": "throw", **self._describe(frame, error)})
        if self._frames.pop(frame.id, None) is not None and frame.call is not None:
            frame.call.frames -= 1
            self._release_function(frame.call)
        frame.timers.clear()
        if not self._frames:
            self._wake()
        # The next job need not wait for the voters to store this one's end.
        if self.root.has_ended and not (self._frames or self._open or self._undoable) and self.channel.is_carried:
            self._release_slot()
        # The thread of a step goes on to wait for the step's outcome.
        self.thread_reacted(frame.thread != self.thread)

    def _describe(self, frame: Frame, error: BaseException) -> Event:
        is_cancellation = isinstance(error, asyncio.CancelledError)
        if self.is_over or (is_cancellation and (self._is_ending or frame.is_cancelled)):
            return {}
        is_final = isinstance(error, Unstorable | Misuse)
        if isinstance(error, Unstorable) and error.__cause__ is not None:
            error = error.__cause__
        if frame.call is not None:
            frame.call.thrown = error
        elif not self._is_ending and not self._ends_replay(error):
            self._failure_log.write(self.pulled, error)
        if (call := self._errors.call_of(error)) is not None:
            return {"causes": [call]}
        return {"error": _thrown.describe(error), "causes": self._causes_of(error), "final": is_final}

    def _ends_replay(self, error: BaseException) -> bool:
        """The replay for an undo ends with this error at the first call that is not stored."""
        return type(error) is MeshError and error.code == "ERR_ABORTED" and self._errors.call_of(error) is not None

    def _causes_of(self, error: BaseException) -> list[int]:
        """The calls whose errors this one wraps."""
        found, causes = [error], []
        for one in found:
            if (call := self._errors.call_of(one)) is not None:
                causes.append(call)
                continue
            members = getattr(one, "exceptions", None)
            inner = [one.__cause__, *(members if isinstance(members, tuple | list) else ())]
            found += [each for each in inner if isinstance(each, BaseException) and not any(each is f for f in found)]
        return causes

    def refused(self, command: Command, error: MeshError) -> Command:
        members = command.members
        place = {key: members[key] for key in ("frame", "after") if key in members}
        if members["op"] in ("return", "throw", "postpone", "nak", "term"):
            return Command({"op": "throw", **place, "error": _thrown.describe(error), "final": True})
        if members["op"] != "drop" and members.get("call") in self._open:
            self._waits.pop(members["call"], None)
            self._deliver(self._open.pop(members["call"]), {"kind": "error", "error": _thrown.describe(error)})
        else:
            log.warning("A job's %s was dropped: %s", members["op"], error)
        return Command({"op": "used", **place, "amounts": {}})

    def state(self) -> Event:
        if self._reacting:
            for frame in self._reacting:
                frame.is_reacting = False
            self._reacting.clear()
        # A loop that polls is between two timers now and then.
        is_busy = bool(self._waits) and ((self._was_busy and self._has_new_timer) or self._is_busy())
        self._was_busy, self._has_new_timer = is_busy, False
        return {"busy": is_busy, "leave": self._leave} if self._leave else {"busy": is_busy}

    def _is_busy(self) -> bool:
        """Whether a wait may be in a race with something that is not stored, which leaving the worker would lose."""
        waits = self._waits.values()
        if branches := [call for call in waits if call.is_branch]:
            counts = Counter(call.frame for call in waits)
            for call in branches:
                if call.future is None or (counts[call.frame] == 1 and not is_gathering(call.frame.task)):
                    return True
        if all(call.future is None for call in waits):
            return False
        return not are_timers_watched(self.loop) or any(frame.has_timers() for frame in self._frames.values())

    def timer_started(self) -> None:
        self._has_new_timer = True
        if self._waits and not self._was_busy:
            self._was_busy = True
            self.channel.flush()

    # ---- events ------------------------------------------------------------------------------------------------------

    async def react(self, events: list[Event]) -> None:
        if not self._has_slot and any(event["kind"] != "idle" for event in events):
            await self._slots.take_again()
            self._has_slot = True
            if self.channel.has_ended:
                return
        # A timer that has just won a race makes its calls first, so that they do not seem to follow these events.
        await self._tasks_reacted()
        self.channel.hold()
        self._reacting_threads = 0
        for event in events:
            self._take(event)
        await self._tasks_reacted()
        if self._reacting_threads > 0:
            self._waiter, self._awaits_threads = self.loop.create_future(), True
            timer = self.loop.call_later(_THREAD_REACTION_SECONDS, self._wake)
            await self._waiter
            self._awaits_threads = False
            timer.cancel()
            await self._tasks_reacted()
        if events[-1]["kind"] == "idle":
            self._release_slot()

    async def _tasks_reacted(self) -> None:
        if self._has_tasks and self._frames:
            self._waiter = self._quiet.future()
            await self._waiter

    def _take(self, event: Event) -> None:
        """A gateway that has taken over the job may repeat events."""
        kind = event["kind"]
        if kind in ("run", "undo") and event["frame"] not in self._started:
            calls = self._undoable if kind == "undo" else self._open
            if "call" in event and event["call"] not in calls:
                return
            call = calls[event["call"]] if "call" in event else None
            self._start(self.root if call is None else Frame(self, event["frame"], call), event)
        elif kind == "abort" and event["frame"] in self._frames:
            self._cancel(self._frames[event["frame"]])
        elif kind in ("value", "error") and event["call"] in self._open:
            call = self._open.pop(event["call"])
            call.frame.after = call.id
            self._note_reaction(call.frame)
            self._waits.pop(call.id, None)
            self._release_function(call)
            self._deliver(call, event)
            if kind == "error" and "error" not in event:
                self._is_ending = True
                if call.is_branch:
                    self._unwind(call.frame)

    def _start(self, frame: Frame, event: Event) -> None:
        frame.idempotency_key = event.get("idempotencyKey")
        self._started.add(frame.id)
        self._frames[frame.id] = frame
        if frame.call is not None:
            frame.call.frames += 1
        self._note_reaction(frame)
        if frame.call is not None and (frame.call.inbox is None or frame.call.has_own_thread) and not frame.is_undo:
            self.start_timeout(frame)
        if frame.call is not None and frame.call.inbox is not None and not frame.call.is_branch:
            frame.older_threads = frozenset(threading.enumerate())
            frame.call.frame.inner = frame
        self._start_frame(frame, event)
        self._has_tasks |= frame.task is not None
        self._reacting_threads += frame.task is None

    def start_timeout(self, frame: Frame) -> None:
        if frame.call is not None and "timeout" in frame.call.members:
            frame.timer = self.loop.call_later(frame.call.members["timeout"] / 1000, self._expire, frame, frame.call)

    def _expire(self, frame: Frame, call: Call) -> None:
        self.send(frame, {"op": "expire"})
        frame.is_overdue = call.inbox is not None
        if frame.is_overdue and not call.has_own_thread:
            frame.timer = self.loop.call_later(_OVERDUE_SECONDS, self._leave_thread, frame, call)

    def _leave_thread(self, frame: Frame, call: Call) -> None:
        """Nothing can stop a thread. So once the timeout is stored, and no other step would be cut, the job moves.

        A request or plain message would lose its steps, and so it fails.
        """
        stuck: set[Call | None] = {None}
        for one in self._frames.values():
            outer = one.call if one.is_overdue else None
            while outer is not None:
                stuck.add(outer)
                outer = outer.frame.call
        if self.is_over or call.inbox is None:
            return
        if call.inbox.empty() or any(one.call not in stuck for one in self._frames.values()):
            frame.timer = self.loop.call_later(_OVERDUE_SECONDS / 10, self._leave_thread, frame, call)
        elif not self.is_job:
            problem = f"Step {call.members['name']!r} took longer than its timeout of {call.members['timeout']} ms"
            error = MeshTimeout("ERR_TIMEOUT", f"{problem}, and still holds the thread of its handler.")
            self._abandon_threads()
            self._abandon(self.root, self._describe(self.root, error))
        else:
            message = "Step %r of job %r still holds its thread after its timeout, so the job is replayed in another."
            log.warning(message, call.members["name"], self.pulled["event"]["id"])
            self._abandon_threads()
            self.leave("now")

    def _abandon_threads(self) -> bool:
        overdue = [frame.call for frame in self._frames.values() if frame.is_overdue and frame.call is not None]
        for call in overdue:
            call.is_abandoned = True
        return bool(overdue)

    def _deliver(self, call: Call, event: Event) -> None:
        if call.inbox is not None:
            self._reacting_threads += 1
            call.inbox.put(event)
        elif call.future is not None and not call.future.done():
            call.future.set_result(event)
        else:
            self._pass_on(event)

    def _pass_on(self, event: Event) -> None:
        """A notification whose wait was cancelled just too late goes to the next wait for its name."""
        if "name" not in event:
            return
        heir = next((call for call in self._waits.values() if event["name"] in call.members.get("names", ())), None)
        if heir is None:
            return self._unclaimed.append(event)
        self.drop(heir)
        self._deliver(heir, event)

    def error_in(self, call: Call, event: Event) -> BaseException:
        """Any thread may call this."""
        if "error" not in event:
            return Interrupted()
        is_own = event.get("own") and isinstance(call.thrown, Exception)
        error = call.thrown if is_own and call.thrown is not None else _thrown.restore(event["error"])
        call.thrown = None
        if "call" in event:
            self._errors.add(error, call.id)
        return error

    def _note_reaction(self, frame: Frame) -> None:
        frame.is_reacting = True
        self._reacting.append(frame)

    def thread_began(self) -> None:
        self._reacting_threads += 1

    def thread_reacted(self, is_thread: bool = True) -> None:
        self._reacting_threads -= is_thread
        if self._awaits_threads and self._reacting_threads <= 0:
            self._wake()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    async def _frames_ended(self) -> None:
        while self._frames:
            self._waiter = self.loop.create_future()
            await self._waiter

    # ---- the end -----------------------------------------------------------------------------------------------------

    def _cancel(self, frame: Frame) -> None:
        if frame.must_finish:
            return
        frame.set_cancelled()
        if frame.task is not None and frame.has_begun:
            frame.task.cancel()

    def _stop(self) -> None:
        self.is_over = True
        self.root.set_cancelled()
        for frame in list(self._frames.values()):
            self._cancel(frame)
        for call in self._open.values():
            self._deliver(call, {"kind": "error"})
        self._open.clear()
        self._waits.clear()

    async def _undo_unstored(self, late: Event) -> None:
        """The step has returned after the end of its job, so no other worker knows of it."""
        call = self._undoable.get(late["call"])
        if call is not None and call.returned:
            event = {"kind": "undo", "idempotencyKey": late["idempotencyKey"], "data": call.returned[0]}
            self._start(Frame(self, f"{call.id}.undo", call), event)
            await self._frames_ended()
