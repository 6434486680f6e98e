"""Reads the HTTP response in a client library's exception, and rebuilds it for a restored exception."""

import contextlib
import email.message
import functools
import importlib
import json
import types
from collections.abc import Mapping
from typing import Any

from ._secrets import MASK, is_secret_header, masked
from ._unavailable import Unavailable

# The gateway reads only these.
_HEADERS = ("retry-after", "retry-after-ms", "x-should-retry", "x-request-id", "request-id")
_BODY_MEMBERS = ("error", "code", "type", "message", "details", "error_code")
# botocore's response is a dict.
_AWS = "response.ResponseMetadata"
_UNREAD = Unavailable("a body that was too large or unread")
_SENT = Unavailable("the content of a request")


def at(owner: Any, path: str) -> Any:
    """The attribute or item at a dotted path, or None. A property may raise anything."""
    try:
        return functools.reduce(
            lambda one, name: one.get(name) if isinstance(one, dict) else getattr(one, name), path.split("."), owner
        )
    except Exception:
        return None


def text_at(owner: Any, *paths: str) -> str | None:
    return next((one for path in paths if isinstance(one := at(owner, path), str) and one), None)


def provider_fields(error: BaseException) -> dict[str, Any]:
    """What the error says about a failed request, under the names that the gateway reads. A missing one is None."""
    paths = ("status_code", "status", "response.status_code", "response.status", f"{_AWS}.HTTPStatusCode")
    # Reading the `code` of aiohttp's errors gives a DeprecationWarning.
    code = None if at(error, "request_info") else at(error, "code")
    statuses = [*(at(error, path) for path in paths), code]
    headers = (_headers_in(at(error, path)) for path in ("headers", "response.headers", f"{_AWS}.HTTPHeaders"))
    body = at(error, "body")
    if not isinstance(body, dict):
        with contextlib.suppress(Exception):
            body = json.loads(_content_of(at(error, "response")))
    return {
        "code": code if isinstance(code, str) else text_at(error, "response.Error.Code"),
        "status": next((int(one) for one in statuses if isinstance(one, int) and 100 <= one < 600), None),
        "type": text_at(error, "type"),
        "requestId": text_at(error, "request_id", f"{_AWS}.RequestId"),
        "error": _labels_in(body, 3) if isinstance(body, dict) else None,
        "headers": next(filter(None, headers), None),
    }


def _labels_in(value: Any, levels: int) -> Any:
    if isinstance(value, dict) and levels > 0:
        return {name: _labels_in(value[name], levels - 1) for name in _BODY_MEMBERS if name in value}
    return value[:200] if isinstance(value, str) else value if type(value) is int and abs(value) < 2**31 else None


def _headers_in(headers: Any) -> dict[str, str]:
    try:
        return {name.lower(): str(value)[:200] for name, value in headers.items() if name.lower() in _HEADERS}
    except Exception:
        return {}


def _content_of(response: Any) -> str:
    """The body, if it has been read. The public property of `requests` would read it from the network."""
    content = at(response, "_content")
    return content.decode(errors="replace") if isinstance(content, bytes) else ""


def describe_part(value: Any, max_chars: int, is_whole: bool = False) -> dict[str, Any] | None:
    """A response, a request or headers as JSON. Returns None for any other value."""
    library = next((name for kind in type(value).__mro__ if _is_known(name := kind.__module__.split(".")[0])), None)
    headers_in = _all_headers_in if is_whole else _headers_in
    if isinstance(value, email.message.Message) or (isinstance(value, Mapping) and type(value) is not dict):
        is_headers = isinstance(value, email.message.Message) or library is not None
        return {"headers": headers_in(value)} if is_headers else None
    if isinstance(status := at(value, "status_code"), int) and at(value, "headers") is not None:
        part = {"library": library, "status": int(status), "headers": headers_in(value.headers)}
        part |= _target_of(at(value, "request"), is_whole)
        if not is_whole:
            return part | {"content": content if len(content := _content_of(value)) <= max_chars else ""}
        body = at(value, "_content")
        # Latin-1 has a character for each byte.
        text = masked(body).decode("latin-1") if isinstance(body, bytes) and len(body) <= max_chars else None
        return part | {
            "body": text,
            "reason": text_at(value, "reason", "reason_phrase"),
            "encoding": text_at(value, "encoding"),
        }
    target = _target_of(value, is_whole) if library else None
    return {"library": library, **target} if target else None


def _all_headers_in(headers: Any) -> dict[str, str]:
    try:
        return {name: MASK if is_secret_header(name) else masked(str(value)) for name, value in headers.items()}
    except Exception:
        return {}


def _is_known(library: str) -> bool:
    return library in ("httpx", "httpx2", "requests", "multidict")


def _target_of(request: Any, is_whole: bool) -> dict[str, str]:
    method, url = text_at(request, "method"), at(request, "url")
    if not (method and url):
        return {}
    return {"method": method, "url": masked(str(url)) if is_whole else str(url).partition("?")[0][:200]}


def restore_part(part: dict[str, Any]) -> Any:
    """An object of the original library if that is httpx or requests, and otherwise one with the same attributes."""
    headers = email.message.Message()
    for name, value in part.get("headers", {}).items():
        headers[name] = value
    if "library" not in part:
        return headers
    body = part.get("body")
    content = part["content"].encode() if "content" in part else _UNREAD if body is None else body.encode("latin-1")
    with contextlib.suppress(Exception):
        library: Any = importlib.import_module(part["library"]) if _is_known(part["library"]) else None
        request = library.Request(part["method"], part["url"]) if "url" in part else None
        if request is not None:
            vars(request).update(headers=_SENT, _content=_SENT, body=_SENT)
        if "status" not in part:
            return request
        if part["library"] == "requests":
            response = library.Response()
            vars(response).update(status_code=part["status"], request=request, url=part.get("url"))
            vars(response).update(reason=part.get("reason"), _content_consumed=True)
        else:
            # The body is already decoded, so the constructor must not see a content-encoding.
            extensions = {"reason_phrase": part["reason"].encode()} if part.get("reason") else {}
            response = library.Response(part["status"], request=request, extensions=extensions)
        response.headers.update(
            library.Headers(part["headers"], "utf-8") if hasattr(library, "Headers") else part["headers"]
        )
        response._content = content
        if part.get("encoding"):
            response.encoding = part["encoding"]
        return response
    return types.SimpleNamespace(status_code=part.get("status"), headers=headers, content=content)
