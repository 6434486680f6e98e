"""Describes an exception for the gateway, and restores it so that a later attempt takes the same `except` branch.

The gateway decides from the description whether an error is transient. This module only translates: it puts a client
library's facts where the gateway looks for them, and marks the network errors, which Python tells by their classes.
"""

import contextlib
import errno
import json
import re
import ssl
import sys
import traceback
import types
from typing import Any

from ._classes import find, name_of
from ._responses import at, describe_part, provider_fields, restore_part, text_at
from ._stored import decode, encode
from .errors import JobFailed, MeshError, MeshTimeout, TransientError

# The gateway cuts an error to 32 KiB.
_MAX_BYTES = 24_000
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

_SECRET = r"(?:api[-_]?key|token|secret|password|passwd|credentials?|signature|authorization|cookie)"
_SECRET_NAME = re.compile(rf"(?:{_SECRET}|(?:secret|access|private)[-_]?key)$", re.IGNORECASE)
_SECRET_TEXT = re.compile(
    rf"(://)[^/\s@'\"]+(?=@)|([?&](?:[\w-]{{0,32}}{_SECRET}|key|sig)=)[^&\s'\"]+|(\bBearer )[\w.~+/=-]{{8,}}",
    re.IGNORECASE,
)
# On a restored exception: its description, and its `retryable` at that time.
_RESTORED = "__mesh_restored__"


def describe(error: BaseException) -> dict[str, Any]:
    """The error as a JSON object of less than 32 KiB, without credentials. Never raises."""
    for chars in (4096, 2048, 1024, 512, 256, 128, 64, 32, 16):
        with contextlib.suppress(Exception):
            described = _describe(error, chars, ())
            if len(json.dumps(described, allow_nan=False)) <= _MAX_BYTES:
                return described
    python = json.dumps({"classes": [name_of(kind)[:200] for kind in type(error).__mro__[:16]]})
    return {"name": type(error).__name__[:200], "message": _message_of(error, 500), "python": python}


def _describe(error: BaseException, chars: int, outer: tuple[BaseException, ...]) -> dict[str, Any]:
    """`chars` bounds each text and attribute."""
    if restored := at(error, _RESTORED):
        described, retryable = restored
        is_changed = at(error, "retryable") is not retryable
        return {**described, **({"retryable": at(error, "retryable") is True} if is_changed else {})}
    outer = (*outer, error)

    def nested(other: Any) -> dict[str, Any] | None:
        is_new = isinstance(other, BaseException) and not any(other is one for one in outer)
        return _describe(other, max(16, chars // 2), outer) if is_new and len(outer) <= _MAX_CAUSES else None

    members = _members_of(error, chars // 64 + 3)
    facts = _mesh_fields(error) if isinstance(error, MeshError) else provider_fields(error)
    described = {
        "name": type(error).__name__,
        "retryable": _is_retryable(error),
        "retryAfter": _retry_after(error),
        **facts,
        "code": facts["code"] or _system_code(error),
        "syscall": "connect" if _is_one_of(error, _NETWORK_CLASSES) and _wraps(error, _UNCONNECTED) else None,
    }
    described = _redact({name: one[:200] if isinstance(one, str) else one for name, one in described.items()})
    described |= {
        "message": _clean(error.message, chars) if isinstance(error, MeshError) else _message_of(error, chars),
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


def _members_of(error: BaseException, limit: int) -> list[BaseException]:
    """The errors of a group. If not all fit, repeats go first, because one permanent error decides for the group."""
    members: list[BaseException] = list(at(error, "exceptions")) if _group_base(type(error)) else []
    if len(members) > limit:
        labels = ("status", "code", "type")
        members = list({(type(one), *map(provider_fields(one).get, labels)): one for one in members}.values())
    return members[:limit]


def _group_base(kind: type) -> Any:
    """Python 3.10 has the class only in the package exceptiongroup."""
    return next((base for base in kind.__mro__ if base.__name__ == "BaseExceptionGroup"), None)


def _message_of(error: BaseException, chars: int) -> str:
    try:
        return _clean(str(error), chars)
    except Exception:
        return type(error).__name__


def _stack_of(error: BaseException, chars: int) -> str | None:
    frames = [_clean(frame, 400) for frame in traceback.format_tb(error.__traceback__, -20)]
    while frames and sum(map(len, frames)) > chars:
        del frames[0]
    last = f"{type(error).__name__}: {_message_of(error, 300)}"
    return f"Traceback (most recent call last):\n{''.join(frames)}{last}" if frames else None


def _clean(text: str, chars: int | None = None) -> str:
    # The cut comes last, because it could separate a password from the "@" that marks it.
    text = _SECRET_TEXT.sub(lambda match: f"{match[1] or match[2] or match[3]}***", text[: chars and chars + 4096])
    return text[:chars].encode(errors="replace").decode()


def _redact(data: Any, name: str = "") -> Any:
    if isinstance(data, str):
        return "***" if _SECRET_NAME.search(name) else _clean(data)
    if isinstance(data, list):
        is_pair = len(data) == 2 and isinstance(data[0], str)
        return [_redact(one, data[0] if is_pair and index else name) for index, one in enumerate(data)]
    if isinstance(data, dict):
        return {key: _redact(one, name if key == "value" else key) for key, one in data.items()}
    return data


def _python_of(error: BaseException, chars: int) -> dict[str, Any]:
    slots = [name for kind in type(error).__mro__ for name, one in vars(kind).items() if _is_slot(name, one)]
    attributes = {name: one for name in slots if (one := at(error, name)) is not None} | vars(error)
    python: dict[str, Any] = {
        "classes": [name_of(kind) for kind in type(error).__mro__ if issubclass(kind, Exception)][:-1],
        "text": _message_of(error, chars),
        "args": [_describe_value(one, "", chars) for one in error.args[:8]],
        "attributes": {name: _describe_value(one, name, chars) for name, one in list(attributes.items())[: chars // 8]},
    }
    if _is_validation_error(type(error)):
        problems = at(error, "errors")()[: chars // 128 + 1]
        python["title"] = text_at(error, "title")
        python["problems"] = [[one["type"], _clean(one["msg"], 200), one["loc"]] for one in problems]
    return python


def _is_slot(name: str, member: object) -> bool:
    """The `obj` of an AttributeError may be any object of the program."""
    return isinstance(member, types.MemberDescriptorType) and not name.startswith("__") and name != "obj"


def _is_validation_error(kind: type) -> bool:
    return kind is getattr(sys.modules.get("pydantic_core"), "ValidationError", None)


def _describe_value(value: Any, name: str, chars: int) -> list[Any] | None:
    """A form and its content, or None for a value that is too large or cannot be stored."""
    with contextlib.suppress(Exception):
        if isinstance(value, BaseException):
            return ["error", _python_of(value, chars // 4)] if chars > 64 else None
        if part := describe_part(value, chars):
            return ["part", _redact(part)]
        if isinstance(value, str):
            return ["value", _redact(_clean(value, chars), name)]
        encoded = encode(value[: chars // 2] if isinstance(value, bytes) else value)
        if len(json.dumps(encoded)) <= max(chars, 256):
            return ["value", _redact(encoded, name)]
    return None


def restore(described: dict[str, Any]) -> Exception:
    """An instance of the error's class, or of the nearest base class that still exists.

    An error of the gateway or of a handler in another language becomes a MeshError.
    """
    members = described.get("errors")
    try:
        errors = [restore(one) for one in members if isinstance(one, dict)] if isinstance(members, list) else []
        error = _rebuild(json.loads(described["python"]), errors)
    except Exception:
        error = _foreign(described)
    if isinstance(described.get("cause"), dict):
        BaseException.__setattr__(error, "__cause__", restore(described["cause"]))
    vars(error)[_RESTORED] = (described, at(error, "retryable"))
    if stack := text_at(described, "stack"):
        vars(error)["__notes__"] = [*(at(error, "__notes__") or ()), f"The step's original error:\n{stack}"]
    return error


def _foreign(described: dict[str, Any]) -> MeshError:
    code, status = text_at(described, "code") or "ERR_HANDLER", described.get("status")
    kind = JobFailed if described.get("child") else MeshTimeout if code == "ERR_TIMEOUT" else MeshError
    message = str(described.get("message", ""))
    return kind(code, message, status=status if isinstance(status, int) else None, problem=described)


def _rebuild(python: dict[str, Any], members: list[Exception]) -> Exception:
    text = python.get("text", "")
    args = tuple(map(_restore_value, python.get("args", ())))
    attributes = {name: _restore_value(one) for name, one in python.get("attributes", {}).items()}
    for name in python["classes"]:
        with contextlib.suppress(Exception):
            kind = _exception_class(name)
            if _is_validation_error(kind):
                return _validation_error(kind, python)
            error = _instantiate(kind, args, attributes, members)
            if _group_base(kind) or _message_of(error, len(text) + 1) == text:
                return error
            # The class computes its text from something that was not stored.
            return _instantiate(_subclass([kind], __str__=lambda _: text), args, attributes, members)
    return _instantiate(Exception, args if args and str(Exception(*args)) == text else (text,), attributes, [])


def _exception_class(name: str) -> Any:
    """botocore creates a class of one name for each service and session. The result then extends all of them."""
    kinds = [one for one in find(name, Exception) if isinstance(one, type) and issubclass(one, Exception)]
    kinds = [one for one in kinds if _RESTORED not in vars(one)]
    with contextlib.suppress(TypeError):
        if len(kinds) > 1:
            return _subclass(kinds)
    return kinds[0]


def _subclass(bases: list[type[Exception]], **members: Any) -> type:
    names = {"__module__": bases[0].__module__, "__qualname__": bases[0].__qualname__, _RESTORED: None}
    return type(bases[0].__name__, tuple(bases), names | members)


def _instantiate(kind: Any, args: tuple[Any, ...], attributes: dict[str, Any], members: list[Exception]) -> Exception:
    """Calls no constructor of the class, because its arguments are unknown."""
    if group := _group_base(kind):
        args = (args[0], members)
        error: Exception = group.__new__(kind, *args)
        attributes = {name: one for name, one in attributes.items() if name.lstrip("_") != "exceptions"}
    else:
        base = kind
        while not isinstance(base.__new__, types.BuiltinFunctionType):
            base = base.__base__
        error = OSError.__new__(kind) if issubclass(kind, OSError) else base.__new__(kind)
    for name, value in {"args": args, **attributes}.items():
        with contextlib.suppress(AttributeError, TypeError):
            BaseException.__setattr__(error, name, value)
    return error


def _restore_value(described: Any) -> Any:
    with contextlib.suppress(Exception):
        form, content = described
        return (
            _rebuild(content, []) if form == "error" else restore_part(content) if form == "part" else decode(content)
        )
    return None


def _validation_error(kind: Any, python: dict[str, Any]) -> Exception:
    custom = sys.modules["pydantic_core"].PydanticCustomError
    problems = [
        {"type": custom(code, text), "loc": tuple(path), "input": None} for code, text, path in python["problems"]
    ]
    error: Exception = kind.from_exception_data(python["title"], problems)
    return error
