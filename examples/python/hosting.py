"""Hosts an agent through one gateway, or through a load balancer in front of several."""

import asyncio
import collections
import concurrent.futures
import contextlib
import contextvars
import email.utils
import functools
import inspect
import itertools
import json
import re
import signal
import sys
import threading
import time
import traceback
import types

import mesh

GONE = 410
FAILED = 409
# A retry would pay for the same value again: it is too large, or it is not JSON.
UNSTORABLE = (413, 422)
# A job's requests are repeated for as long as it may run.
PATIENCE_SECONDS = 1800
# The gateway keeps 32 KiB of an error.
MAX_FIELD_SIZE = 8192
MAX_DELAY_MS = 86_400_000
# For how long no slot may change hands while jobs wait, before they are taken to wait for each other.
STALL_SECONDS = 60
# The stored form of an integer that JavaScript would round is an object with this one member.
LARGE_INTEGER = "$integer"
# The network errors of the standard library, requests, httpx, openai and anthropic.
NETWORK_CLASSES = {
    "ConnectionError", "TimeoutError", "gaierror", "IncompleteRead", "Timeout", "ChunkedEncodingError",
    "NetworkError", "TimeoutException", "RemoteProtocolError", "APIConnectionError",
}
# An error in the middle of a stream has one of these types, and no error status.
OVERLOAD_TYPES = ("overloaded_error", "api_error", "rate_limit_error", "server_error")


class Postpone(Exception):
    """Raise it to run a message or replicated job again later, without using a retry."""

    def __init__(self, seconds):
        super().__init__(f"postponed by {seconds} s")
        self.seconds = seconds


def describe_error(error):
    """An exception as JSON, with its classes and attributes. An attribute that is not plain data becomes None."""
    message = str(error)[:MAX_FIELD_SIZE]
    attributes = {key: value if is_plain(value) else None for key, value in vars(error).items()}
    # Programs that use requests or httpx branch on this.
    response_status = plain_attribute(error, "response", "status_code")
    return {
        "name": type(error).__name__,
        "message": message,
        "code": plain_attribute(error, "code"),
        "status": status_of(error),
        "requestId": plain_attribute(error, "request_id"),
        "python": {
            "classes": [[kind.__module__, *kind.__qualname__.split(".")] for kind in type(error).__mro__],
            "args": error.args if is_plain(error.args) else [message],
            "attributes": attributes,
            "responseStatus": response_status,
        },
    }


def status_of(error):
    own = plain_attribute(error, "status_code") or plain_attribute(error, "status")
    return own or plain_attribute(error, "response", "status_code")


def classify(error):
    """The members of a failure that say whether waiting can fix it. The text of an error decides nothing."""
    for _ in range(16):
        transient = is_transient(error)
        if transient is not None:
            return {"transient": transient, **(retry_delay(error) if transient else {})}
        # urllib keeps a network error in `reason`.
        error = error.__cause__ or vars(error).get("reason")
        if not isinstance(error, BaseException):
            break
    return {"transient": False}


def is_transient(error):
    """Returns None if only the error's cause can tell."""
    own = error.problem.get("retryable") if isinstance(error, mesh.MeshError) else plain_attribute(error, "retryable")
    if isinstance(own, bool):
        return own
    labels = [plain_attribute(error, "code"), plain_attribute(error, "type")]
    with contextlib.suppress(Exception):
        labels.append(error.body["error"]["type"])
    if "insufficient_quota" in labels:
        return False
    if header_of(error, "x-should-retry") in ("true", "false"):
        return header_of(error, "x-should-retry") == "true"
    status = status_of(error)
    if status in range(400, 600):
        return status in (408, 429) or (status >= 500 and status != 501)
    is_network = any(kind.__name__ in NETWORK_CLASSES for kind in type(error).__mro__)
    return is_network or any(label in OVERLOAD_TYPES for label in labels) or None


def retry_delay(error):
    """The member `delay`, if the response asks for one."""
    after = header_of(error, "retry-after")
    for to_ms in (
        lambda: float(header_of(error, "retry-after-ms")),
        lambda: float(after) * 1000,
        lambda: (email.utils.parsedate_to_datetime(after).timestamp() - time.time()) * 1000,
    ):
        with contextlib.suppress(Exception):
            return {"delay": min(max(0, round(to_ms())), MAX_DELAY_MS)}
    return {}


def header_of(error, name):
    with contextlib.suppress(Exception):
        headers = getattr(error, "headers", None) or error.response.headers
        return next(value for key, value in headers.items() if key.lower() == name)


def plain_attribute(owner, *path):
    try:
        value = functools.reduce(getattr, path, owner)
    except Exception:
        # A property may raise anything.
        return None
    return value if is_plain(value) else None


def is_plain(value):
    try:
        return len(json.dumps(value, allow_nan=False, ensure_ascii=False).encode()) < MAX_FIELD_SIZE
    except (TypeError, ValueError):
        return False


def restore_error(stored, message):
    """Rebuilds an exception as the nearest of its classes that this program has imported and that can be rebuilt."""
    python = stored.get("python", {})
    for module, *path in python.get("classes", []):
        with contextlib.suppress(Exception):
            kind = functools.reduce(getattr, path, sys.modules[module])
            if issubclass(kind, Exception):
                return rebuild_error(kind, python, message)
    return Exception(message)


def rebuild_error(kind, python, message):
    """Calls only the built-in constructor, which sets attributes such as errno. Others take unknown arguments."""
    base = next(one for one in kind.__mro__ if one.__module__ == "builtins")
    # A class may compute its text from attributes that were not stored.
    subclass = type(kind.__name__, (kind,), {"__module__": kind.__module__, "__str__": lambda _: message})
    error = base.__new__(subclass, *python["args"])
    with contextlib.suppress(TypeError):
        base.__init__(error, *python["args"])
    vars(error).update(python["attributes"])
    if python.get("responseStatus") is not None:
        vars(error)["response"] = types.SimpleNamespace(status_code=python["responseStatus"])
    return error


def stored_form(value):
    """The JSON of a step's value, as a gateway returns it after it has passed through JavaScript."""

    def copy(one):
        if isinstance(one, list):
            return [copy(item) for item in one]
        if isinstance(one, dict):
            indexes = [key for key in one if re.fullmatch("0|[1-9][0-9]{0,9}", key) and int(key) < 2**32 - 1]
            return {copy(key): copy(one[key]) for key in dict.fromkeys([*sorted(indexes, key=int), *one])}
        if isinstance(one, str):
            return re.sub("[\ud800-\udfff]", "\ufffd", one)
        if isinstance(one, float) and one.is_integer() and abs(one) < 1e21:
            one = int(one)
        return {LARGE_INTEGER: str(one)} if isinstance(one, int) and abs(one) >= 2**53 else one

    try:
        return copy(json.loads(mesh.encode(value)))
    except RecursionError:
        raise mesh.MeshError(422, "ERR_UNREPRESENTABLE", "The value is nested too deeply.") from None


def value_of(stored):
    def restore(members):
        return int(members[LARGE_INTEGER]) if [*members] == [LARGE_INTEGER] else members

    return json.loads(json.dumps(stored), object_hook=restore)


def chain_of(error):
    """The error, and those that it wraps."""
    seen = []
    while error is not None and not any(error is other for other in seen):
        seen.append(error)
        error = error.__cause__ or error.__context__
    return seen


class EventLoop:
    """Runs the async code of all jobs, so that they can share clients such as AsyncOpenAI."""

    def __init__(self):
        self._lock = threading.Lock()
        self._loop = self._thread = None

    def is_current(self):
        return threading.current_thread() is self._thread

    def finish(self, result):
        """Blocks another thread until an awaitable has its value. Any other result is the value."""
        return self.call(lambda: result) if inspect.isawaitable(result) else result

    def call(self, function):
        async def outcome():
            result = function()
            while inspect.isawaitable(result):
                result = await result
            return result

        with self._lock:
            if self._loop is None:
                self._loop = asyncio.new_event_loop()
                self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
                self._thread.start()
        return asyncio.run_coroutine_threadsafe(outcome(), self._loop).result()

    async def in_thread(self, function):
        """Unlike asyncio.to_thread(), it has no limit, which parents could use up while their children need one."""
        future = concurrent.futures.Future()
        future.set_running_or_notify_cancel()

        def call():
            try:
                future.set_result(function())
            except BaseException as error:
                future.set_exception(error)

        threading.Thread(target=contextvars.copy_context().run, args=(call,), daemon=True).start()
        # wrap_future() would replace a TimeoutError with a copy, which no step has raised.
        await asyncio.gather(asyncio.wrap_future(future), return_exceptions=True)
        return future.result()


LOOP = EventLoop()
SCOPE = contextvars.ContextVar("scope", default=None)


class Scope:
    """A handler, or a running step. The calls in a step are named within it, because a later attempt may skip them."""

    def __init__(self, job, name=None, work=None):
        self.job = job
        self.name = name
        self.used = collections.Counter()
        self.open_calls = 0
        self._code = getattr(work, "__code__", None)
        self._older_threads = set(threading.enumerate())

    def owns_thread(self):
        """Whether this thread has started during the step, or runs a function that is defined inside the step's."""
        codes = [self._code] if self._code else []
        for code in codes:
            codes += [one for one in code.co_consts if inspect.iscode(one)]
        is_inner = any(frame.f_code in codes[1:] for frame, _ in traceback.walk_stack(inspect.currentframe()))
        return is_inner or threading.current_thread() not in self._older_threads


class Job:
    """The second argument of a handler. `cancelled` is set once the result is no longer wanted.

    In an `async def` function, await `step()` and `child()`.
    """

    def __init__(self, pulled, slots):
        self.attempt = pulled["attempt"]
        self.event = pulled["event"]
        self.cancelled = threading.Event()
        self._id = pulled["id"]
        self._lease_seconds = pulled["lease"] / 1000
        self._kind = pulled["kind"]
        self._indexes = itertools.count()
        self._output = threading.Lock()
        self._slots = slots
        self._names = collections.Counter()
        self._failures = []
        self._root = Scope(self)
        self._thread = None
        # The steps that the handler's own thread is in, outermost first.
        self._stack = []
        # The lock of the slots guards these.
        self._steps = set()
        self._children = 0
        self._has_ended = False

    def step(self, name, work, uses=None):
        """Calls work(idempotency_key), unless an earlier attempt of this replicated job has stored its value or error.

        It returns the stored copy of the value, which must be JSON. It first waits until the limits have room for
        `uses`, an estimate such as {"tokens": 4000}.
        """
        outer, name = self._begin(name)
        if LOOP.is_current():
            return LOOP.in_thread(lambda: self._step(outer, name, lambda key: LOOP.call(lambda: work(key)), uses))
        return self._step(outer, name, work, uses)

    def _step(self, outer, name, work, uses):
        query = {"name": name, "uses": uses or {}, "errors": "true"}
        try:
            status = 202
            while status == 202:
                status, headers, value = self.call("step", **query)
        except mesh.MeshError as answer:
            if "error" not in answer.problem:
                raise
            stored = answer.problem["error"]
            raise self._failed(name, restore_error(stored, stored.get("message", answer.problem["detail"]))) from None
        if status != 204:
            return value_of(value)
        scope = Scope(self, name, work)
        try:
            with self._open(outer, scope):
                value = stored_form(LOOP.finish(work(headers["idempotency-key"])))
            self.store("store", value, name=name, used=scope.used)
        except Exception as error:
            if not isinstance(error, Postpone) and not self.cancelled.is_set():
                # A 429 holds the step's resources for as long as it asks.
                verdict = classify(error)
                hold = {"retryable": verdict["transient"], "retryAfter": verdict.get("delay")} if uses else {}
                self.call("store", {**describe_error(error), **hold}, name=name, failed="true", used=scope.used)
            raise self._failed(name, error)
        return value_of(value)

    def used(self, amounts):
        """Reports what the running step has really used, such as {"tokens": 1234}. Repeated reports add up."""
        scope = self._scope()
        if scope is None or scope is self._root:
            raise mesh.MeshError(400, "ERR_CONFIG", "job.used() must be called inside a step.")
        with self._slots.changed:
            scope.used.update(amounts)

    def child(self, name, agent, data, **options):
        """Runs a replicated job once, and returns its result. The worker takes other jobs meanwhile."""
        outer, name = self._begin(name)

        def wait():
            try:
                with self._open(outer):
                    while True:
                        status, _, value = self.call("child", data, name=name, agent=agent, **options)
                        if status == 200:
                            return value
            except mesh.MeshError as error:
                raise self._failed(name, error)

        return LOOP.in_thread(wait) if LOOP.is_current() else wait()

    def progress(self, value):
        if self._kind == "message":
            self._emit("progress", value)
        if LOOP.is_current():
            # Async code may await it, and need not.
            done = asyncio.get_running_loop().create_future()
            done.set_result(None)
            return done

    def part(self, value):
        self._emit("parts", value)

    def _emit(self, action, value):
        step = (self._scope() or self._root).name
        # A value that is refused here takes no index. The gateway ignores an index that arrives after a later one.
        mesh.encode(value)
        with self._output:
            self.call(action, value, index=next(self._indexes), **({"step": step} if step else {}))

    def extend(self, hold=True):
        """Gives up on a silent gateway early enough to reach another one within the lease."""
        self._request("extend", None, self._lease_seconds / 6 if hold else 0, self._lease_seconds / 3)

    def call(self, action, data=None, **query):
        return self._request(f"{action}?{mesh.query_of(query)}", data, 10, mesh.TIMEOUT_SECONDS)

    def store(self, action, value, **query):
        try:
            self.call(action, value, **query)
        except mesh.MeshError as error:
            if error.code != "ERR_MALFORMED":
                raise
            raise mesh.MeshError(422, "ERR_UNREPRESENTABLE", error.problem["detail"]) from error

    def _request(self, action, data, wait, timeout):
        """Any gateway takes the request, so it is repeated until one answers."""
        try:
            headers = {"prefer": f"wait={wait:.3f}"}
            return mesh.insist(f"/jobs/{self._id}/{action}", data, headers, seconds=PATIENCE_SECONDS, timeout=timeout)
        except mesh.MeshError as error:
            if error.status == GONE:
                self.cancelled.set()
            raise

    def blame(self, error):
        """The members of a failure that name the step or child whose error this is or wraps."""
        for cause in chain_of(error):
            for name, failure in reversed(self._failures):
                if failure is cause:
                    return {"step": name}
        return {}

    def _failed(self, name, error):
        self._failures.append((name, error))
        return error

    def _scope(self):
        """The caller's step or handler. Returns None in a thread without a context, unless a step owns that thread."""
        scope = SCOPE.get()
        if scope is not None and scope.job is self:
            return scope
        return next((step for step in self._stack[::-1] if step.owns_thread()), None)

    def _begin(self, name):
        """Returns the scope of a new call, and its name among all calls of the job."""
        outer = self._scope()
        name = f"{outer.name} / {name}" if outer and outer.name else name
        with self._slots.changed:
            self._names[name] += 1
            count = self._names[name]
        if count == 2 and outer is None:
            print(f"Threads repeat the name {name!r}. Use unique names, or a retry may mix them up.", file=sys.stderr)
        return outer, name if count == 1 else f"{name}#{count}"

    @contextlib.contextmanager
    def _open(self, outer, step=None):
        """Counts a running step, or else a child. Any running step may be waiting for an unknown thread's child."""
        with self._slots.changed:
            waiting = [outer] if outer else [] if step else list(self._steps)

        def count(change):
            with self._slots.changed:
                for scope in waiting:
                    scope.open_calls += change
                if step is None:
                    self._children += change
                else:
                    (self._steps.add if change > 0 else self._steps.remove)(step)
                self._slots.update(self)

        stack = self._stack if step and threading.current_thread() is self._thread else []
        stack.append(step)
        token = SCOPE.set(step)
        count(1)
        try:
            yield
        finally:
            SCOPE.reset(token)
            stack.pop()
            count(-1)

    def _needs_slot(self):
        """A job that has children gives its slot up, unless one of its steps does something else than wait."""
        is_working = self._children == 0 or any(step.open_calls == 0 for step in self._steps)
        return is_working and not self._has_ended


class Slots:
    """Bounds the jobs that run at a time. A parent that goes on after its children comes before new jobs."""

    def __init__(self, limit):
        self.changed = threading.Condition()
        self._limit = limit
        self._holders = set()
        self._arriving = set()
        self._returning = []
        self._changed_at = time.monotonic()

    def _capacity(self):
        """The jobs in the slots may be waiting for a lock of a returning parent, or for a child that needs a slot."""
        is_stalled = time.monotonic() - self._changed_at > STALL_SECONDS
        is_awaited = self._returning or any(job._children for job in self._holders)
        return self._limit * (2 if is_stalled and is_awaited else 1)

    def has_room(self, timeout):
        with self.changed:
            jobs = (self._holders, self._arriving, self._returning)
            return self.changed.wait_for(lambda: sum(map(len, jobs)) < self._capacity(), timeout)

    def arrive(self, job):
        with self.changed:
            self._arriving.add(job)

    def update(self, job):
        """Takes or frees the job's slot. Even a new job may wait, if a parent has returned during its pull."""
        with self.changed:
            is_new = job in self._arriving
            if not is_new:
                self._returning.append(job)
            while job._needs_slot() and job not in self._holders:
                if len(self._holders) < self._capacity() and not (is_new and self._returning):
                    self._holders.add(job)
                    self._changed_at = time.monotonic()
                else:
                    self.changed.wait(1)
            if job in self._holders and not job._needs_slot():
                self._holders.remove(job)
                self._changed_at = time.monotonic()
            (self._arriving if is_new else self._returning).remove(job)
            self.changed.notify_all()

    def leave(self, job):
        with self.changed:
            job._has_ended = True
            self.update(job)


def keep_lease(job):
    """The gateway holds each request, and answers at once on cancellation."""
    while not job.cancelled.is_set():
        try:
            job.extend()
        except (mesh.MeshError, *mesh.NETWORK_ERRORS):
            job.cancelled.wait(1)


async def send_parts(job, parts):
    try:
        async for part in parts:
            await LOOP.in_thread(functools.partial(job.part, part))
    finally:
        await parts.aclose()


def run(job, handler):
    """Returns False if the handler has failed."""
    try:
        job.extend(hold=False)
        threading.Thread(target=keep_lease, args=(job,), daemon=True).start()
        job._slots.update(job)
        if job.cancelled.is_set():
            return True
        job._thread = threading.current_thread()
        SCOPE.set(job._root)
        try:
            result = LOOP.finish(handler(job.event.get("data"), job))
            if inspect.isasyncgen(result):
                result = LOOP.finish(send_parts(job, result))
            elif inspect.isgenerator(result):
                for part in result:
                    job.part(part)
                result = None
            job.store("reply", result)
        except Postpone as postponement:
            job.call("postpone", {"delay": postponement.seconds * 1000})
    except Exception as error:
        if job.cancelled.is_set():
            return True
        traceback.print_exc()
        statuses = [one.status if isinstance(one, mesh.MeshError) else None for one in chain_of(error)]
        is_final = statuses[0] == FAILED or any(status in UNSTORABLE for status in statuses)
        failure = {"name": type(error).__name__, "message": str(error)[:MAX_FIELD_SIZE], "retry": not is_final}
        job.call("fail", {**failure, **job.blame(error), **classify(error)})
        return False
    finally:
        job.cancelled.set()
    return True


def host(agent, handlers, concurrency=1, **options):
    """Runs handlers[type](data, job) for each job, until SIGTERM or SIGINT. Running jobs then finish.

    The options are query parameters of the pull, such as lease and idempotent.
    """
    stopping = threading.Event()
    slots = Slots(concurrency)
    failures = 0
    threads = []
    for name in (signal.SIGTERM, signal.SIGINT):
        signal.signal(name, lambda *_: stopping.set())

    def work(job):
        nonlocal failures
        try:
            failures = 0 if run(job, handlers[job.event["type"]]) else failures + 1
            # A broken worker fails quickly, and would otherwise take most jobs from the healthy ones.
            if failures > 2:
                stopping.wait(min(2 ** (failures - 3), 30))
        except (mesh.MeshError, *mesh.NETWORK_ERRORS) as error:
            print(f"The failure was not reported: {error}", file=sys.stderr)
        finally:
            slots.leave(job)

    kinds = (inspect.isgeneratorfunction, inspect.isasyncgenfunction)
    streams = [name for name, handler in handlers.items() if any(is_kind(handler) for is_kind in kinds)]
    path = mesh.agent_path(agent, "jobs", type=list(handlers), stream=streams, confirm=True, **options)
    while not stopping.is_set():
        if not slots.has_room(timeout=0.2):
            continue
        pulled = None
        try:
            # The short wait bounds the time to stop. Breaking off a pull could drop a job that is on its way.
            _, _, pulled = mesh.insist(path, headers={"prefer": "wait=2"}, seconds=1, timeout=10)
        except (mesh.MeshError, *mesh.NETWORK_ERRORS) as error:
            if getattr(error, "status", None) in (400, 401, 403):
                sys.exit(str(error))
            print(f"{error}; pulling again in 1 s", file=sys.stderr)
            time.sleep(1)
        if pulled is not None:
            job = Job(pulled, slots)
            slots.arrive(job)
            threads = [*filter(threading.Thread.is_alive, threads), threading.Thread(target=work, args=(job,))]
            threads[-1].start()
    # Once the main thread has ended, Python starts no threads for the running jobs, and their executors take no work.
    for thread in threads:
        thread.join()
