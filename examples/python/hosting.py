"""Hosts an agent through one gateway, or through a load balancer in front of several."""

import collections
import contextlib
import email.utils
import functools
import inspect
import itertools
import json
import signal
import sys
import threading
import time
import traceback
import types

import mesh

GONE = 410
# A retry would meet these again: a child has failed, or a value is too large.
FINAL = (409, 413)
# A job's requests are repeated for as long as it may run.
PATIENCE_SECONDS = 1800
# The gateway keeps 32 KiB of an error.
MAX_FIELD_SIZE = 8192
MAX_DELAY_MS = 86_400_000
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


class Job:
    """The second argument of a handler. `cancelled` is set once the result is no longer wanted."""

    def __init__(self, pulled, slots):
        self.attempt = pulled["attempt"]
        self.event = pulled["event"]
        self.cancelled = threading.Event()
        self._id = pulled["id"]
        self._lease_seconds = pulled["lease"] / 1000
        self._kind = pulled["kind"]
        self._indexes = itertools.count()
        self._slots = slots
        self._names = collections.Counter()
        self._stores_errors = pulled.get("stepErrors", False)
        self._failures = []
        self._local = threading.local()

    def step(self, name, work, uses=None):
        """Calls work(idempotency_key), unless an earlier attempt of this replicated job has stored its value or error.

        It first waits until the limits have room for `uses`, an estimate such as {"tokens": 4000}.
        """
        name = self._unique(name)
        query = {"name": name, "uses": uses or {}, **({"errors": "true"} if self._stores_errors else {})}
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
            return value
        outer, used = dict(vars(self._local)), collections.Counter()
        vars(self._local).update(step=name, used=used)
        try:
            value = work(headers["idempotency-key"])
        except Exception as error:
            if self._stores_errors and not isinstance(error, Postpone) and not self.cancelled.is_set():
                # A 429 holds the step's resources for as long as it asks.
                verdict = classify(error)
                hold = {"retryable": verdict["transient"], "retryAfter": verdict.get("delay")} if uses else {}
                self.call("store", {**describe_error(error), **hold}, name=name, failed="true", used=used)
            raise self._failed(name, error)
        finally:
            vars(self._local).update(step=outer.get("step"), used=outer.get("used"))
        self.call("store", value, name=name, used=used)
        return value

    def used(self, amounts):
        """Reports what the running step has really used, such as {"tokens": 1234}. Repeated reports add up."""
        self._local.used.update(amounts)

    def child(self, name, agent, data, **options):
        """Runs a replicated job once, and returns its result. The worker takes other jobs meanwhile."""
        name = self._unique(name)
        self._slots.release()
        try:
            while True:
                status, _, value = self.call("child", data, name=name, agent=agent, **options)
                if status == 200:
                    return value
        except mesh.MeshError as error:
            raise self._failed(name, error)
        finally:
            self._slots.reclaim()

    def progress(self, value):
        if self._kind == "message":
            step = getattr(self._local, "step", None)
            self.call("progress", value, index=next(self._indexes), **({"step": step} if step else {}))

    def part(self, value):
        self.call("parts", value, index=next(self._indexes))

    def extend(self, hold=True):
        """Gives up on a silent gateway early enough to reach another one within the lease."""
        self._request("extend", None, self._lease_seconds / 6 if hold else 0, self._lease_seconds / 3)

    def call(self, action, data=None, **query):
        return self._request(f"{action}?{mesh.query_of(query)}", data, 10, mesh.TIMEOUT_SECONDS)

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
        seen = []
        while error is not None and self._stores_errors and not any(error is other for other in seen):
            for name, failure in reversed(self._failures):
                if failure is error:
                    return {"step": name}
            seen.append(error)
            error = error.__cause__ or error.__context__
        return {}

    def _failed(self, name, error):
        self._failures.append((name, error))
        return error

    def _unique(self, name):
        self._names[name] += 1
        return name if self._names[name] == 1 else f"{name}#{self._names[name]}"


class Slots:
    """Counts the jobs that are running. A parent takes its slot back at once, even beyond the limit."""

    def __init__(self, limit):
        self._free = limit
        self._changed = threading.Condition()

    def acquire(self, timeout):
        with self._changed:
            is_free = self._changed.wait_for(lambda: self._free > 0, timeout)
            self._free -= is_free
            return is_free

    def reclaim(self):
        with self._changed:
            self._free -= 1

    def release(self):
        with self._changed:
            self._free += 1
            self._changed.notify()


def keep_lease(job):
    """The gateway holds each request, and answers at once on cancellation."""
    while not job.cancelled.is_set():
        try:
            job.extend()
        except (mesh.MeshError, *mesh.NETWORK_ERRORS):
            job.cancelled.wait(1)


def run(job, handler):
    """Returns False if the handler has failed."""
    try:
        job.extend(hold=False)
        threading.Thread(target=keep_lease, args=(job,), daemon=True).start()
        try:
            result = handler(job.event.get("data"), job)
            if inspect.isgenerator(result):
                for part in result:
                    job.part(part)
                result = None
            job.call("reply", result)
        except Postpone as postponement:
            job.call("postpone", {"delay": postponement.seconds * 1000})
    except Exception as error:
        if job.cancelled.is_set():
            return True
        traceback.print_exc()
        is_final = isinstance(error, mesh.MeshError) and error.status in FINAL
        failure = {"name": type(error).__name__, "message": str(error)[:MAX_FIELD_SIZE], "retry": not is_final}
        # A gateway of 0.3.0 stores no errors of steps, and refuses the member `transient`.
        job.call("fail", {**failure, **job.blame(error), **(classify(error) if job._stores_errors else {})})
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
            slots.release()

    streams = [name for name, handler in handlers.items() if inspect.isgeneratorfunction(handler)]
    path = mesh.agent_path(agent, "jobs", type=list(handlers), stream=streams, confirm=True, **options)
    while not stopping.is_set():
        if not slots.acquire(timeout=0.2):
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
        if pulled is None:
            slots.release()
        else:
            threading.Thread(target=work, args=(Job(pulled, slots),)).start()
