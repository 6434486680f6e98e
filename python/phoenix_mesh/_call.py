"""One call of a client: its requests, its time limit, and the rules for repeating a request at another gateway."""

import json
import math
import random
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, TypeVar

import httpx

from . import _traces
from ._data import to_plain
from ._drivers import Open, Operation, Pause, Read
from ._http import Duration, Gateway, milliseconds
from ._thrown import has_permanent_cause
from ._uploads import DEADLINE, UploadTimeout
from .errors import MeshError, MeshTimeout, error_of

T = TypeVar("T")

# Without a timeout, a call fails after this long without a gateway's answer.
OUTAGE_SECONDS = 60.0
# If no gateway has ever answered, the URL is probably wrong.
FIRST_CONTACT_SECONDS = 5.0
# A gateway holds a request for up to 5 s while it joins, and then waits for the voters for up to 10 s.
ANSWER_SECONDS = 20.0
# Lets a gateway's own answer to a timeout arrive, which says more.
GRACE_SECONDS = 1.0
CONNECT_SECONDS = 5.0

# With these codes, another gateway or a later request may do better.
_OUTAGE_CODES = frozenset(
    {
        *("ERR_OVERLOADED", "ERR_STOPPED", "ERR_BOOTSTRAP", "ERR_LINK_CLOSED", "ERR_PEER_UNREACHABLE"),
        *("ERR_NO_QUORUM", "ERR_NOT_LEADER", "ERR_PROPOSAL_LOST", "ERR_INTERRUPTED", "ERR_WORKER_LOST"),
        "ERR_NOT_JOINED",
    }
)
_BYTES = "application/octet-stream"


@dataclass
class Session:
    """What the calls of one client share."""

    gateway: Gateway
    has_succeeded: bool = False


@dataclass
class Request:
    method: str
    url: str
    data: object = None
    headers: dict[str, str] = field(default_factory=dict)
    silence: float = ANSWER_SECONDS
    """For how many seconds the gateway may send nothing."""

    def __post_init__(self) -> None:
        self.plain: Any = None
        if isinstance(self.data, bytes | bytearray | memoryview):
            self.content, self.headers["content-type"] = bytes(self.data), _BYTES
        elif self.data is not None:
            self.plain = to_plain(self.data, "data")
            self.content = json.dumps(self.plain, ensure_ascii=False, separators=(",", ":")).encode()
            self.headers["content-type"] = "application/json"
        else:
            self.content = b""


class Call:
    """`action` is the subject of the call's errors. A call that `runs_handler` leaves its timeout to the gateway."""

    def __init__(self, session: Session, action: str, timeout: Duration | None, runs_handler: bool = False) -> None:
        self._session = session
        self._action = action
        self._runs_handler = runs_handler
        self._seconds = math.inf if timeout is None else milliseconds(timeout, "`timeout`") / 1000
        self.restart()
        self.trace = _traces.current()
        self.is_uncertain = False
        """A request has failed that may have had its effect."""

    def restart(self) -> None:
        """Restarts the timeout and the limit on an outage."""
        self._deadline = time.monotonic() + self._seconds
        self._outage_start: float | None = None
        self._failures = 0

    @property
    def left(self) -> float:
        """The seconds until the timeout."""
        return max(0.0, self._deadline - time.monotonic())

    def timed_out(self, reason: str) -> MeshTimeout:
        return MeshTimeout("ERR_TIMEOUT", f"{self._action} timed out after {self._seconds:g} s. {reason}")

    def ask(self, request: Request, is_safe: bool = True) -> Operation[tuple[int, Any]]:
        """Returns the status and the body. See `repeat()` for `is_safe`."""
        return self.repeat(lambda: self.fetch(request), is_safe)

    def repeat(self, attempt: Callable[[], Operation[T]], is_safe: bool = True) -> Operation[T]:
        """Repeats the attempt during an outage. Unless that `is_safe`, it does so only if the attempt had no effect."""
        while True:
            try:
                return (yield from attempt())
            except MeshError as error:
                if not is_safe and not _had_no_effect(error):
                    raise
                yield from self.outlast(error)

    def outlast(self, error: MeshError) -> Operation[None]:
        """Pauses before the next request. Raises if the error is no outage, or if the outage has lasted too long."""
        if not self._is_outage(error):
            raise error
        self.is_uncertain |= not _had_no_effect(error)
        if self.left == 0:
            raise error if error.code == "ERR_TIMEOUT" else self.timed_out(f"Its last error was {error}") from error
        now = time.monotonic()
        self._outage_start = self._outage_start or now
        is_unknown = error.status is None and error.code != "ERR_TIMEOUT" and not self._session.has_succeeded
        if self.left == math.inf and now - self._outage_start > (
            FIRST_CONTACT_SECONDS if is_unknown else OUTAGE_SECONDS
        ):
            raise error
        self._failures += 1
        yield Pause(min(self.left, random.uniform(0.5, 1) * min(0.025 * 2 ** min(self._failures, 8), 1)))

    def _is_outage(self, error: MeshError) -> bool:
        if error.problem.get("thrown") or error.status == 409 or has_permanent_cause(error):
            return False
        if error.code == "ERR_HTTP":
            return error.status in (502, 503, 504)
        if error.code == "ERR_TIMEOUT":
            return not (self._runs_handler and error.problem)
        # A gateway that started during an outage of the voters has not heard of them yet.
        return error.code in _OUTAGE_CODES or (error.code == "ERR_NO_CONSENSUS" and self._session.has_succeeded)

    def note_success(self) -> None:
        self._session.has_succeeded = True
        self._outage_start, self._failures = None, 0

    def fetch(self, request: Request) -> Operation[tuple[int, Any]]:
        """Makes one request."""
        response = yield from self.open(request)
        body = yield from self._body()
        if response.headers.get("content-type") == _BYTES:
            value: Any = body
        else:
            value = parse(body or b"null", response.status_code)
        self.note_success()
        return response.status_code, value

    def open(self, request: Request) -> Operation[httpx.Response]:
        """Makes one request, and returns a successful response whose body is unread."""
        silence = min(request.silence, self.left + GRACE_SECONDS)
        timeout = httpx.Timeout(silence, connect=min(silence, CONNECT_SECONDS))
        extensions = {DEADLINE: self._deadline + GRACE_SECONDS}
        headers = {**self.trace, **request.headers}
        response: httpx.Response = yield from self._perform(
            Open(request.method, request.url, headers, request.content, timeout, extensions)
        )
        if response.is_success:
            return response
        body = yield from self._body()
        try:
            problem = json.loads(body)
        except ValueError:
            problem = None
        raise error_of(response.status_code, problem if isinstance(problem, dict) else {})

    def read(self) -> Operation[bytes | None]:
        chunk: bytes | None = yield from self._perform(Read())
        return chunk

    def _body(self) -> Operation[bytes]:
        chunks = []
        while (chunk := (yield from self.read())) is not None:
            chunks.append(chunk)
        return b"".join(chunks)

    def _perform(self, effect: Open | Read) -> Operation[Any]:
        try:
            return (yield effect)
        except (httpx.ConnectError, httpx.ConnectTimeout, httpx.ProxyError) as error:
            problem = f"{self._action} cannot connect to {self._session.gateway.url}: {error!r}."
            failure = MeshError("ERR_PEER_UNREACHABLE", f"{problem} Check the URL, and that a gateway runs there.")
            failure.retryable = not has_permanent_cause(error)
            raise failure from error
        except UploadTimeout as error:
            raise self.timed_out(str(error)) from error
        except httpx.TimeoutException as error:
            raise MeshTimeout("ERR_TIMEOUT", f"{self._action} got no answer in time. It may have run.") from error
        except httpx.RequestError as error:
            raise self.broken(repr(error)) from error

    def broken(self, reason: str) -> MeshError:
        return MeshError("ERR_LINK_CLOSED", f"{self._action} lost its connection: {reason}. It may have run.")


def parse(text: bytes, status: int = 200) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        raise error_of(status, {}) from None


def _had_no_effect(error: MeshError) -> bool:
    """A proxy's 502 or 503 does not say whether a gateway got the request."""
    return error.code == ("ERR_PEER_UNREACHABLE" if error.status is None else "ERR_OVERLOADED")
