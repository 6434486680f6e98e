"""A worker that interprets the programs of scripts/simulate/scenarios/interruptions. Handlers use the public API.

test/python/interruptions.spec.ts starts it, plays the paid service, and checks what the handlers see. Each line on the
standard output is an event, and each line on the standard input answers one. The first line starts the worker.
"""

import asyncio
import itertools
import json
import os
import queue
import sys
import threading
import time
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from typing import Any

from phoenix_mesh import AsyncJob, Interrupted, Job, JobFailed, MeshError, MeshTimeout, Notification, Worker
from phoenix_mesh._attempt import FRAME, Attempt, Call, Frame

# These repeat program.ts.
AGENT = "worker"
BUSY = 429
MAX_TRIES = 3
DELAY_SECONDS = 0.02
RETRY_AFTER_SECONDS = 3

Json = dict[str, Any]
Work = Callable[..., Coroutine[Any, Any, Any]]


class ServiceError(Exception):
    def __init__(self, path: str, status: int, has_retry_after: bool) -> None:
        super().__init__(path)
        self.code = f"E{status}"
        self.status = status
        self.headers = {"Retry-After": str(RETRY_AFTER_SECONDS)} if has_retry_after else {}


class HandlerError(Exception):
    pass


if sys.version_info >= (3, 11):
    Group = ExceptionGroup  # noqa: F821
else:

    class Group(Exception):
        def __init__(self, message: str, exceptions: list[Exception]) -> None:
            super().__init__(message)
            self.exceptions = exceptions


@dataclass(frozen=True)
class Place:
    path: str
    round: int

    def within(self, member: str | int) -> "Place":
        return Place(f"{self.path}.{member}", self.round)

    def iteration(self, index: int) -> "Place":
        return Place(f"{self.path}.{index}", self.round * MAX_TRIES + index)


class Pipe:
    """The connection to the test. The process ends when it closes."""

    def __init__(self) -> None:
        self._answers: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._lock = threading.Lock()
        threading.Thread(target=self._read, daemon=True).start()

    def send(self, event: Json, has_answer: bool) -> Any:
        with self._lock:
            sys.stdout.write(json.dumps(event) + "\n")
            sys.stdout.flush()
            return self.receive() if has_answer else None

    def receive(self) -> Any:
        return self._answers.get()

    def _read(self) -> None:
        # A thread that holds the lock of a buffered file would break the exit.
        with open(sys.stdin.fileno(), "rb", buffering=0) as lines:
            for line in lines:
                self._answers.put(json.loads(line))
        os._exit(1)


class Observer:
    """Calls the methods of `Observer` in interpreter.ts, for one attempt."""

    _numbers = itertools.count()

    def __init__(self, pipe: Pipe, job: Job | AsyncJob) -> None:
        self._pipe = pipe
        self._number = next(self._numbers)
        self.aborted = job.cancelled

    def tell(self, method: str, *args: Any) -> None:
        self._pipe.send(self._event(method, args), has_answer=False)

    def ask(self, method: str, *args: Any) -> bool:
        return bool(self._pipe.send({**self._event(method, args), "hasAnswer": True}, has_answer=True))

    def _event(self, method: str, args: tuple[Any, ...]) -> Json:
        return {"attempt": self._number, "isAborted": self.aborted.is_set(), "method": method, "args": args}


class AsyncRuntime:
    def __init__(self, job: AsyncJob) -> None:
        self.job = job

    def function(self, work: Work) -> Callable[..., Any]:
        return work

    async def outcome(self, returned: Any) -> Any:
        return await returned

    async def pause(self, seconds: float) -> None:
        await asyncio.sleep(seconds)

    async def until_cancelled(self) -> None:
        try:
            await asyncio.Event().wait()
        except asyncio.CancelledError:
            return


class PlainRuntime:
    """Blocks instead of suspending, so that a sequential program runs on its handler's thread, without a loop."""

    def __init__(self, job: Job) -> None:
        self.job = job

    def function(self, work: Work) -> Callable[..., Any]:
        def run(*args: Any) -> Any:
            try:
                work(*args).send(None)
            except StopIteration as end:
                return end.value
            raise AssertionError("A sequential program has suspended.")

        return run

    async def outcome(self, returned: Any) -> Any:
        return returned

    async def pause(self, seconds: float) -> None:
        time.sleep(seconds)

    async def until_cancelled(self) -> None:
        self.job.cancelled.wait()


_timeout_reports: dict[Frame | None, Callable[[], None]] = {}
_expire = Attempt._expire


def _report_timeout(frame: Frame | None) -> None:
    if report := _timeout_reports.pop(frame, None):
        report()


def _expire_after_report(attempt: Attempt, frame: Frame, call: Call) -> None:
    """A function hears of its timeout after the gateway. A crash in between would hide a stored failure."""
    _report_timeout(frame)
    _expire(attempt, frame, call)


Attempt._expire = _expire_after_report  # type: ignore[assignment]

# The event loop does not keep a task alive.
_branches: set["asyncio.Task[Any]"] = set()


def start_branch(work: Coroutine[Any, Any, Any]) -> "asyncio.Task[Any]":
    def forget(task: "asyncio.Task[Any]") -> None:
        _branches.remove(task)
        if not task.cancelled():
            task.exception()

    task = asyncio.create_task(work)
    task.add_done_callback(forget)
    _branches.add(task)
    return task


class Interpreter:
    """Runs a program as one attempt of a job."""

    def __init__(self, runtime: AsyncRuntime | PlainRuntime, pipe: Pipe) -> None:
        self._runtime = runtime
        self._job = runtime.job
        self._observer = Observer(pipe, runtime.job)
        self._failed_outers: set[str] = set()
        self._is_over = False
        self._has_seen_error = False

    async def run(self, data: Json) -> Any:
        self._observer.tell("started", self._job.id, data)
        try:
            result = await self._evaluate(data["program"]["body"], Place(data["path"], data["round"]))
        except Exception:
            self._finish("throw")
            raise
        except asyncio.CancelledError:
            if not self._is_over:
                self._observer.tell("interrupted")
            raise
        self._finish("return")
        return result

    def _finish(self, how: str, path: str | None = None) -> None:
        if not self._is_over:
            self._observer.tell("ended", how, path)
        self._is_over = True

    async def _evaluate(self, expression: Json, place: Place, caught: Exception | None = None) -> Any:
        def branches() -> list[Awaitable[Any]]:
            return [self._evaluate(item, place.within(index), caught) for index, item in enumerate(expression["items"])]

        match expression["kind"]:
            case "step" | "outer" | "child" | "wait":
                call = self._begin(expression, place)
                return await self._settle(call, self._start(expression, place, call))
            case "constant":
                return expression["value"]
            case "timer":
                await self._runtime.pause(expression["ms"] / 1000)
                return "late"
            case "sequence":
                items = enumerate(expression["items"])
                return [await self._evaluate(item, place.within(index), caught) for index, item in items]
            case "all":
                return await self._all(branches(), place)
            case "allSettled":
                return await self._all_settled(branches(), expression["throws"])
            case "race":
                return await self._race(expression, place)
            case "catch":
                return await self._catch(expression, place, caught)
            case "loop":
                return await self._loop(expression, place)
            case "throw":
                if expression["error"] == "caught" and caught is not None:
                    raise caught
                raise HandlerError(place.path) from (caught if expression["error"] == "wrapped" else None)
            case "end":
                return self._end(expression["verdict"], place.path)
            case "once":
                is_first = self._observer.ask("isFirstVisit", place.path)
                return await self._evaluate(expression["body"], place.within("body"), caught) if is_first else "ready"
        raise AssertionError(f"Unknown expression: {expression}")

    def _end(self, verdict: str, path: str) -> None:
        if self._is_over:
            raise Interrupted
        self._finish(verdict, path)
        if verdict == "term":
            self._job.term("given up")
        (self._job.postpone if verdict == "postpone" else self._job.nak)(DELAY_SECONDS)

    # ---- calls -------------------------------------------------------------------------------------------------------

    def _begin(self, expression: Json, place: Place) -> Json:
        call = {**vars(place), "kind": expression["kind"], "name": expression["name"]}
        self._observer.tell("called", call)
        return call

    async def _settle(self, call: Json, outcome: Awaitable[Any]) -> Any:
        try:
            value = await outcome
        except Exception as error:
            if self._is_refused(call["path"], error):
                await self._runtime.until_cancelled()
                raise Interrupted from None
            self._observer.tell("rejected", call, fields_of(error))
            self._has_seen_error = True
            raise
        self._observer.tell("settled", call, {"status": "fulfilled", "value": value})
        return value

    def _is_refused(self, path: str, error: Exception) -> bool:
        """A branch that has outlived the failed function of an outer step cannot begin a call, and stops there."""
        is_stale = any(path.startswith(f"{outer}.body.") for outer in self._failed_outers)
        return is_stale and type(error) is MeshError and error.code == "ERR_ABORTED"

    async def _start(self, expression: Json, place: Place, call: Json) -> Any:
        runtime, kind, name = self._runtime, expression["kind"], expression["name"]
        if kind == "wait":
            return await self._wait(expression, call, [])
        if kind == "child":
            program = expression["program"]
            data = {**vars(place.within("job")), "program": program}
            child = self._job.child(
                name,
                AGENT,
                data,
                type=program["type"],
                max_retries=program["maxRetries"],
                retry_delay=0.01,
                max_retry_delay=0.04,
            )
            return await runtime.outcome(child)
        work = self._pay if kind == "step" else self._enter
        undo = expression.get("undo")
        step = self._job.step(
            name,
            runtime.function(work),
            expression,
            place,
            call,
            retries=expression.get("retries", 0),
            timeout=seconds_in(expression, "timeout"),
            undo=undo and runtime.function(lambda value: self._undo(undo, place, value)),
        )
        return await runtime.outcome(step)

    async def _wait(self, wait: Json, call: Json, rivals: list[str]) -> Json | None:
        self._observer.tell("waits", wait, call, rivals)
        if wait["isAnnounced"]:
            self._job.progress(f"{call['path']} waits")
        names = [name if wait["sharesNames"] else f"{name}-{call['round']}" for name in wait["names"]]
        if not names:
            await self._runtime.outcome(self._job.sleep(wait["name"], wait["ms"] / 1000))
            return None
        taken: Notification[str] | None = await self._runtime.outcome(self._job.wait_for(names, seconds_in(wait, "ms")))
        return None if taken is None else {"name": taken.name, "data": taken.data}

    async def _enter(self, outer: Json, place: Place, call: Json) -> Any:
        self._observer.tell("entered", call)
        has_retries = outer.get("retries", 0) > 0
        try:
            return await self._evaluate(outer["body"], place.within("body"))
        except Exception as error:
            if has_retries:
                self._failed_outers.add(place.path)
            self._observer.ask("threw", call, fields_of(error), has_retries)
            raise
        finally:
            self._observer.tell("left", call)

    async def _pay(self, step: Json, place: Place, call: Json) -> str:
        fails = self._observer.ask("pay", step, call, self._job.idempotency_key)
        tokens = [f"{place.path} {index}" for index in range(step["tokens"])]
        if fails and "timeout" in step:
            return await self._answer_late(call, tokens)
        for token in [*tokens, None]:
            if step["ms"] > 0:
                await self._runtime.pause(step["ms"] / 1000 / (len(tokens) + 1))
            if token is not None and not (fails and step["failsSilently"]):
                self._job.progress(token)
        # A retry's delay counts from when the test reads of the failure, so the gateway must not hear of it earlier.
        (self._observer.ask if fails else self._observer.tell)("failed" if fails else "returned", call)
        if fails:
            raise ServiceError(place.path, step["status"], step.get("retries", 0) > 0 and step["status"] == BUSY)
        return place.path

    async def _answer_late(self, call: Json, tokens: list[str]) -> str:
        """Ignores the cancellation at its timeout. Neither the tokens nor the value may reach anyone."""
        frame = FRAME.get()

        def report() -> None:
            if not self._observer.aborted.is_set():
                self._observer.tell("timedOut", call)

        _timeout_reports[frame] = report
        await self._runtime.until_cancelled()
        _report_timeout(frame)
        for token in tokens:
            self._job.progress(token)
        return str(call["path"])

    async def _undo(self, undo: Json, place: Place, value: Any) -> None:
        fails = self._observer.ask("undo", place.path, value, self._job.idempotency_key)
        await self._runtime.pause(undo["ms"] / 1000)
        self._observer.tell("undone", place.path)
        if fails:
            raise RuntimeError(f"The undo of {place.path} has failed.")

    # ---- control flow ------------------------------------------------------------------------------------------------

    async def _all(self, branches: list[Awaitable[Any]], place: Place) -> Any:
        failed: list[int] = []

        async def tagged(index: int, branch: Awaitable[Any]) -> Any:
            try:
                return await branch
            except Exception:
                failed.append(index)
                raise

        try:
            return await asyncio.gather(*itertools.starmap(tagged, enumerate(branches)))
        except Exception:
            self._observer.tell("decided", place.path, failed[0], False)
            raise

    async def _all_settled(self, branches: list[Awaitable[Any]], throws: bool) -> Any:
        outcomes = await asyncio.gather(*branches, return_exceptions=True)
        if any(isinstance(one, asyncio.CancelledError) for one in outcomes):
            raise Interrupted
        errors = [one for one in outcomes if isinstance(one, Exception)]
        if throws and errors:
            raise Group(",".join(map(label_of, errors)), errors)
        return [{"caught": label_of(one)} if isinstance(one, Exception) else one for one in outcomes]

    async def _race(self, race: Json, place: Place) -> Any:
        items: list[Json] = race["items"]
        places = [place.within(index) for index in range(len(items))]
        waits: dict[int, Json] = {}

        async def contend(index: int) -> Any:
            if items[index]["kind"] != "wait":
                return await self._evaluate(items[index], places[index])
            # Only the winner's outcome is reported, so a loser that has taken a notification has swallowed it.
            waits[index] = self._begin(items[index], places[index])
            return await self._wait(items[index], waits[index], [one.path for one in places])

        tasks = [start_branch(contend(index)) for index in range(len(items))]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for task, item in zip(tasks, items, strict=True):
                if item["kind"] in ("wait", "timer"):
                    task.cancel()
        winner = next(index for index, task in enumerate(tasks) if task.done())
        if winner in waits:
            await self._settle(waits[winner], tasks[winner])
        is_final = tasks[winner].exception() is None and items[winner]["kind"] != "timer"
        self._observer.tell("decided", place.path, winner, is_final)
        first = tasks[winner].result()
        # A retry that runs an earlier failed call again also forgets which timers have won since.
        is_final = not self._has_seen_error
        value = await self._evaluate(race["next"][winner], place.within(f"next{winner}"))
        self._observer.tell("decided", place.path, winner, is_final)
        return [first, value]

    async def _catch(self, expression: Json, place: Place, caught: Exception | None) -> Any:
        try:
            return await self._evaluate(expression["body"], place.within("body"), caught)
        except Exception as error:
            block = "busy" if isinstance(error, ServiceError) and error.status == BUSY else "other"
            value = await self._evaluate(expression[block], place.within(block), error)
            return {"caught": label_of(error), "value": value}

    async def _loop(self, loop: Json, place: Place) -> Any:
        caught: list[str] = []
        while True:
            try:
                return {"caught": caught, "value": await self._evaluate(loop["body"], place.iteration(len(caught)))}
            except Exception as error:
                caught.append(label_of(error))
                if len(caught) == loop["tries"]:
                    raise


def seconds_in(expression: Json, member: str) -> float | None:
    return expression[member] / 1000 if member in expression else None


def label_of(error: Exception) -> str:
    if isinstance(error, JobFailed):
        return "child"
    return "timeout" if isinstance(error, MeshTimeout) else str(error.args[0])


def fields_of(error: BaseException) -> Json:
    """The name is that of the class, which a replayed error must have too."""
    return {
        "name": type(error).__name__,
        "message": str(error),
        **{name: getattr(error, name) for name in ("code", "status", "child") if getattr(error, name, None)},
        **({} if error.__cause__ is None else {"cause": fields_of(error.__cause__)}),
    }


def main() -> None:
    pipe = Pipe()
    worker = Worker(AGENT, **pipe.receive())

    @worker.handler("received")
    async def run_async(data: Json, job: AsyncJob) -> Any:
        return await Interpreter(AsyncRuntime(job), pipe).run(data)

    @worker.handler("handled")
    def run_plain(data: Json, job: Job) -> Any:
        runtime = PlainRuntime(job)
        return runtime.function(Interpreter(runtime, pipe).run)(data)

    worker.run()


if __name__ == "__main__":
    main()
