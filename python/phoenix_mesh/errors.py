"""The exceptions of this package."""

import math
from collections.abc import Mapping
from datetime import timedelta
from typing import Any

# The retryable codes that this package raises by itself. A gateway's problem says whether its code is retryable.
_RETRYABLE_CODES = frozenset({"ERR_TIMEOUT", "ERR_LINK_CLOSED", "ERR_PEER_UNREACHABLE"})


class MeshError(Exception):
    """An operation of the mesh has failed. Branch on `code`, which is stable."""

    code: str
    message: str
    status: int | None
    """The HTTP status, if there was a response."""
    problem: dict[str, Any]
    """The whole body of the gateway's response, or an empty dict."""
    retryable: bool
    """The same call may succeed later. This does not say that the failed call had no effect."""

    def __init__(
        self, code: str, message: str, *, status: int | None = None, problem: Mapping[str, Any] | None = None
    ) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message
        self.status = status
        self.problem = dict(problem or {})
        self.retryable = self.problem.get("retryable", code in _RETRYABLE_CODES) is True

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.code, self.message), vars(self)


class JobFailed(MeshError):
    """A job or a child has failed or was cancelled. `code` and `message` are those of its error."""

    def __init__(
        self, code: str, message: str, *, status: int | None = None, problem: Mapping[str, Any] | None = None
    ) -> None:
        super().__init__(code, message, status=status, problem=problem)
        # The job has used its own retries.
        self.retryable = False

    @property
    def name(self) -> str:
        """The class name of the job's error, such as "ValueError"."""
        return str(self.problem.get("name") or self.problem.get("title") or "Error")

    @property
    def child(self) -> dict[str, str] | None:
        """The `agent` and `id` of the child that has failed, if the error is a child's."""
        return self.problem.get("child")


class MeshTimeout(MeshError, TimeoutError):
    """A time limit has passed. The code is ERR_TIMEOUT, and the handler may have run."""


class TransientError(Exception):
    """Raise it for a failure that waiting can fix. The job then runs again without using a retry."""

    retry_after: float | None
    """The least time until the next attempt, in seconds."""

    def __init__(self, message: str = "", retry_after: float | timedelta | None = None) -> None:
        super().__init__(message)
        seconds = retry_after.total_seconds() if isinstance(retry_after, timedelta) else retry_after
        if seconds is not None and not (isinstance(seconds, int | float) and math.isfinite(seconds)):
            raise MeshError("ERR_CONFIG", f"retry_after must be seconds or a timedelta, but is {retry_after!r}.")
        self.retry_after = None if seconds is None else max(0, seconds)


def error_of(status: int, problem: Mapping[str, Any]) -> MeshError:
    """The exception for a gateway's problem details. A response without them comes from a proxy, and is ERR_HTTP."""
    code, detail = problem.get("code"), problem.get("detail")
    if not isinstance(code, str) or not isinstance(detail, str):
        error = MeshError(
            "ERR_HTTP",
            f"The server answered {status} and is no gateway, or is a proxy that reaches none.",
            status=status,
        )
        error.retryable = status in (408, 429) or (status >= 500 and status != 501)
        return error
    # A refused cancellation or retry also has a `state`, but is retryable.
    has_failed = problem.get("state") in ("failed", "cancelled") and not problem.get("retryable")
    if has_failed or problem.get("child"):
        return JobFailed(code, detail, status=status, problem=problem)
    return (MeshTimeout if code == "ERR_TIMEOUT" else MeshError)(code, detail, status=status, problem=problem)


def path_to(path: str, key: object) -> str:
    """The path of a member or an item, for the message of an error."""
    return f"{path}.{key}" if isinstance(key, str) and key.isidentifier() else f"{path}[{key!r}]"


def unrepresentable(path: str, problem: str) -> MeshError:
    return MeshError("ERR_UNREPRESENTABLE", f"Cannot send the value as JSON: {path} {problem}.")
