"""Describes an exception for the gateway, and restores it so that a later attempt takes the same `except` branch.

The gateway decides from the description whether an error is transient. This module only translates: it puts a client
library's facts where the gateway looks for them, and marks the network errors, which Python tells by their classes.

A description has the exception in two members. `pythonCopy` is the whole copy. `python` is a short one for each level
of the description. It restores a cause that is raised on its own, an exception whose whole copy did not fit, and an
error that 0.4.0 has stored.
"""

import contextlib
import errno
import json
import re
import ssl
import traceback
import types
from collections.abc import Iterator
from typing import Any

from ._classes import name_of
from ._error_copy import RESTORED, attributes_of, is_validation_error, members_of, pack, rebuild_one, text_of, unpack
from ._responses import at, describe_part, provider_fields, text_at
from ._secrets import clean, redacted
from ._stored import encode
from .errors import JobFailed, MeshError, MeshTimeout, TransientError

# The gateway cuts an error to 32 KiB.
_MAX_BYTES = 31_000
# The part of it that is kept for what the gateway classifies.
_MAX_FACT_BYTES = 12_000
_CHARS = (4096, 2048, 1024, 512, 256, 128, 64, 32, 16)
_MAX_CAUSES = 6
# The gateway keeps the start of a stack, but the last frames matter most.
_MAX_STACK_CHARS = 1_600

_NETWORK_CLASSES = frozenset(
    {
        *("builtins.ConnectionError", "builtins.TimeoutError", "socket.gaierror", "ssl.SSLEOFError"),
        # Before Python 3.11, these are not the built-in class.
        *("asyncio.TimeoutError", "concurrent.TimeoutError"),
        *("http.IncompleteRead", "urllib.ContentTooShortError"),
        *("urllib3.ProtocolError", "urllib3.TimeoutError", "urllib3.NewConnectionError"),
        *("requests.ConnectionError", "requests.Timeout", "requests.ChunkedEncodingError"),
        *("httpx.NetworkError", "httpx.TimeoutException", "httpx.RemoteProtocolError"),
        *("httpx2.NetworkError", "httpx2.TimeoutException", "httpx2.RemoteProtocolError"),
        *("aiohttp.ClientConnectionError", "aiohttp.ClientPayloadError"),
        *("openai.APIConnectionError", "anthropic.APIConnectionError"),
        *("botocore.ConnectionError", "botocore.ConnectionClosedError", "botocore.ReadTimeoutError"),
        *("botocore.ResponseStreamingError", "botocore.IncompleteReadError"),
    }
)
# No request was sent, so the call has used nothing.
_UNCONNECTED = frozenset(
    {
        *("builtins.ConnectionRefusedError", "socket.gaierror", "ssl.SSLCertVerificationError"),
        *("urllib3.NewConnectionError", "urllib3.ConnectTimeoutError", "requests.ConnectTimeout"),
        *("aiohttp.ClientConnectorError", "aiohttp.ConnectionTimeoutError"),
        *("botocore.EndpointConnectionError", "botocore.ConnectTimeoutError"),
    }
    | {f"{name}.{kind}" for name in ("httpx", "httpx2") for kind in ("ConnectError", "ConnectTimeout", "PoolTimeout")}
)
# Clients wrap these mistakes in their network errors too.
_MISTAKES = frozenset(
    {"ssl.SSLCertVerificationError", "aiohttp.ServerFingerprintMismatch"}
    | {f"{name}.{kind}" for name in ("httpx", "httpx2") for kind in ("UnsupportedProtocol", "LocalProtocolError")}
)

_FRAME = re.compile(r'^  File "(.*)", line (\d+), in (.*)$', re.MULTILINE)


def describe(error: BaseException) -> dict[str, Any]:
    """The error as a JSON object of less than 32 KiB, without credentials. Never raises.

    Text that cannot be stored is also changed in the error itself, so that the handler gets what a later attempt gets.
    """
    if at(error, RESTORED):
        return _describe(error, 0, ())
    shortest = _largest_within(error, _MAX_FACT_BYTES, _CHARS[_CHARS.index(256) :])
    copy = pack(error, _MAX_BYTES - len(json.dumps(shortest)))
    if copy is None:
        return shortest
    return _largest_within(error, _MAX_BYTES - len(copy), _CHARS) | {"pythonCopy": copy}


def _largest_within(error: BaseException, max_bytes: int, lengths: tuple[int, ...]) -> dict[str, Any]:
    for chars in lengths:
        with contextlib.suppress(Exception):
            described = _describe(error, chars, ())
            if len(json.dumps(described, allow_nan=False)) <= max_bytes:
                return described
    python = json.dumps({"classes": [name_of(kind)[:200] for kind in type(error).__mro__[:16]]})
    return {"name": type(error).__name__[:200], "message": _message_of(error, 100), "python": python}


def _describe(error: BaseException, chars: int, outer: tuple[BaseException, ...]) -> dict[str, Any]:
    """`chars` bounds each text and attribute."""
    if restored := at(error, RESTORED):
        described, retryable = restored
        if at(error, "retryable") is not retryable:
            described = described | {"retryable": at(error, "retryable") is True}
        if not outer:
            return dict(described)
        # A large one is described again, as far as there is room.
        described = {name: one for name, one in described.items() if name != "pythonCopy"}
        if "python" not in described or len(json.dumps(described)) <= 4 * chars:
            return described
    outer = (*outer, error)

    def nested(other: Any) -> dict[str, Any] | None:
        is_new = isinstance(other, BaseException) and not any(other is one for one in outer)
        return _describe(other, max(16, chars // 2), outer) if is_new and len(outer) <= _MAX_CAUSES else None

    members = members_of(error, chars // 64 + 3)
    facts = _mesh_fields(error) if isinstance(error, MeshError) else provider_fields(error)
    described = {
        "name": type(error).__name__,
        "retryable": _is_retryable(error),
        "retryAfter": _retry_after(error),
        **facts,
        "code": facts["code"] or _system_code(error),
        "syscall": "connect" if _is_one_of(error, _NETWORK_CLASSES) and _wraps(error, _UNCONNECTED) else None,
    }
    described = redacted({name: one[:200] if isinstance(one, str) else one for name, one in described.items()})
    described |= {
        "message": clean(error.message, chars) if isinstance(error, MeshError) else _summary_of(error, chars),
        "stack": _stack_of(error, min(chars, _MAX_STACK_CHARS)),
        # The gateway would judge a group by its cause. urllib keeps a network error in `reason`.
        "cause": None if members else nested(error.__cause__ if error.__cause__ is not None else at(error, "reason")),
        "errors": list(filter(None, map(nested, members))) or None,
        # It is text, because the gateway drops members such as `request` and cuts deep objects.
        "python": json.dumps(_python_of(error, chars), separators=(",", ":")),
    }
    return {name: one for name, one in described.items() if one is not None}


def _mesh_fields(error: MeshError) -> dict[str, Any]:
    """A gateway's status is left out, because its 429 is no provider's rate limit."""
    return {"code": error.code, **({"name": error.name, "child": error.child} if isinstance(error, JobFailed) else {})}


def _system_code(error: BaseException) -> str | None:
    is_system = isinstance(error, OSError) and not isinstance(error, ssl.SSLError)
    return errno.errorcode.get(at(error, "errno")) if is_system else None


def _retry_after(error: BaseException) -> int | None:
    seconds = error.retry_after if isinstance(error, TransientError) else None
    return None if seconds is None else round(min(seconds, 2**31) * 1000)


def _is_retryable(error: BaseException) -> bool | None:
    """None leaves the decision to the gateway."""
    if isinstance(own := at(error, "retryable"), bool):
        return own
    if isinstance(error, TransientError):
        return True
    return not has_permanent_cause(error) if _is_one_of(error, _NETWORK_CLASSES) else None


def has_permanent_cause(error: BaseException) -> bool:
    """Whether a network error comes from a mistake that waiting cannot fix, such as an untrusted certificate."""
    return _wraps(error, _MISTAKES)


def _wraps(error: BaseException, names: frozenset[str]) -> bool:
    errors = [error]
    for one in errors:
        inner = (one.__cause__, at(one, "reason"), at(one, "kwargs.error"), *one.args)
        errors += [other for other in inner if isinstance(other, BaseException) and len(errors) < 256]
    return any(_is_one_of(one, names) for one in errors)


def _is_one_of(error: BaseException, names: frozenset[str]) -> bool:
    return any(f"{kind.__module__.split('.')[0]}.{kind.__name__}" in names for kind in type(error).__mro__)


def _message_of(error: BaseException, chars: int) -> str:
    return clean(text_of(error), chars)


def _summary_of(error: BaseException, chars: int) -> str:
    """The message for a job's record, which names a group's causes. A restored error has its own text instead."""
    causes = [clean(": ".join(filter(None, (type(one).__name__, text_of(one)))), chars) for one in _leaves_of(error)]
    text = _message_of(error, chars) or type(error).__name__
    return clean(f"{text}: {'; '.join(dict.fromkeys(causes))}", chars) if causes else text


def _leaves_of(group: BaseException) -> list[BaseException]:
    """The first errors within a group and its inner groups."""
    errors = members_of(group, _MAX_CAUSES)
    for one in errors:
        if len(errors) < 256:
            errors += members_of(one, _MAX_CAUSES)
    return [one for one in errors if not members_of(one, _MAX_CAUSES)][:_MAX_CAUSES]


def _stack_of(error: BaseException, chars: int) -> str | None:
    frames = [clean(frame, 400) for frame in traceback.format_tb(error.__traceback__, -20)]
    while frames and sum(map(len, frames)) > chars:
        del frames[0]
    last = f"{type(error).__name__}: {_message_of(error, 300)}"
    return f"Traceback (most recent call last):\n{''.join(frames)}{last}" if frames else None


def _python_of(error: BaseException, chars: int) -> dict[str, Any]:
    attributes = attributes_of(error)
    python: dict[str, Any] = {
        "classes": [name_of(kind) for kind in type(error).__mro__ if issubclass(kind, Exception)][:-1],
        "text": _message_of(error, chars),
        "args": [_describe_value(one, "", chars) for one in error.args[:8]],
        "attributes": {name: _describe_value(one, name, chars) for name, one in list(attributes.items())[: chars // 8]},
    }
    if is_validation_error(type(error)):
        problems = at(error, "errors")()[: chars // 128 + 1]
        python["title"] = text_at(error, "title")
        python["problems"] = [[one["type"], clean(one["msg"], 200), one["loc"]] for one in problems]
    return python


def _describe_value(value: Any, name: str, chars: int) -> list[Any] | None:
    """A form and its content, or None for a value that is too large or cannot be stored."""
    with contextlib.suppress(Exception):
        if isinstance(value, BaseException):
            return ["error", _python_of(value, chars // 4)] if chars > 64 else None
        if part := describe_part(value, chars):
            return ["part", redacted(part)]
        if isinstance(value, str):
            return ["value", redacted(clean(value, chars), name)]
        encoded = encode(value[: chars // 2] if isinstance(value, bytes) else value)
        if len(json.dumps(encoded)) <= max(chars, 256):
            return ["value", redacted(encoded, name)]
    return None


def restore(described: dict[str, Any]) -> Exception:
    """An instance of the error's class, or of the nearest base class that still exists.

    An error of the gateway or of a handler in another language becomes a MeshError.
    """
    try:
        error = unpack(described["pythonCopy"])
    except Exception:
        error = _restore_levels(described)
    _attach(error, described)
    return error


def _restore_levels(described: dict[str, Any]) -> Exception:
    members = described.get("errors")
    try:
        errors = [restore(one) for one in members if isinstance(one, dict)] if isinstance(members, list) else []
        error: Exception = rebuild_one(json.loads(described["python"]), errors)
    except Exception:
        error = _foreign(described)
    if isinstance(described.get("cause"), dict):
        BaseException.__setattr__(error, "__cause__", restore(described["cause"]))
    return error


def _attach(error: BaseException, described: dict[str, Any]) -> None:
    """Gives a restored error and its causes their descriptions, and the tracebacks that those have."""
    vars(error)[RESTORED] = (described, at(error, "retryable"))
    trace = None
    for file, line, function in reversed(_FRAME.findall(text_at(described, "stack") or "")):
        with contextlib.suppress(Exception):
            names = {"co_filename": file, "co_name": f"{function} (in an earlier attempt)"}
            # Only a call creates a frame. That of a generator does not refer to its caller.
            generator = types.FunctionType(_no_code.__code__.replace(**names), {})()
            trace = types.TracebackType(trace, generator.gi_frame, -1, int(line))
    BaseException.with_traceback(error, trace)
    if error.__cause__ is not None and isinstance(described.get("cause"), dict):
        _attach(error.__cause__, described["cause"])


def _no_code() -> Iterator[None]:
    yield


def _foreign(described: dict[str, Any]) -> MeshError:
    code, status = text_at(described, "code") or "ERR_HANDLER", described.get("status")
    kind = JobFailed if described.get("child") else MeshTimeout if code == "ERR_TIMEOUT" else MeshError
    message = str(described.get("message", ""))
    return kind(code, message, status=status if isinstance(status, int) else None, problem=described)
