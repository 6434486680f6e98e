"""Reads the HTTP response in a client library's exception, and rebuilds it for a restored exception."""

import contextlib
import email.message
import functools
import importlib
import json
import types
from collections.abc import Mapping
from typing import Any

# The gateway reads only these. Others may hold credentials.
_HEADERS = ("retry-after", "retry-after-ms", "x-should-retry", "x-request-id", "request-id")
_BODY_MEMBERS = ("error", "code", "type", "message", "details", "error_code")
# botocore's response is a dict.
_AWS = "response.ResponseMetadata"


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


def describe_part(value: Any, max_chars: int) -> dict[str, Any] | None:
    """A response, a request or headers as JSON. Returns None for any other value."""
    library = next((name for kind in type(value).__mro__ if _is_known(name := kind.__module__.split(".")[0])), None)
    if isinstance(value, email.message.Message) or (isinstance(value, Mapping) and type(value) is not dict):
        is_headers = isinstance(value, email.message.Message) or library is not None
        return {"headers": _headers_in(value)} if is_headers else None
    if isinstance(status := at(value, "status_code"), int) and at(value, "headers") is not None:
        content = _content_of(value)
        return {
            "library": library,
            "status": int(status),
            "headers": _headers_in(value.headers),
            "content": content if len(content) <= max_chars else "",
            **_target_of(at(value, "request")),
        }
    return {"library": library, **_target_of(value)} if library and _target_of(value) else None


def _is_known(library: str) -> bool:
    return library in ("httpx", "httpx2", "requests", "multidict")


def _target_of(request: Any) -> dict[str, str]:
    method, url = text_at(request, "method"), at(request, "url")
    return {"method": method, "url": str(url).partition("?")[0][:200]} if method and url else {}


def restore_part(part: dict[str, Any]) -> Any:
    """An object of the original library if that is httpx or requests, and otherwise one with the same attributes."""
    headers = email.message.Message()
    for name, value in part.get("headers", {}).items():
        headers[name] = value
    if "library" not in part:
        return headers
    content = part.get("content", "").encode()
    with contextlib.suppress(Exception):
        library: Any = importlib.import_module(part["library"]) if _is_known(part["library"]) else None
        request = library.Request(part["method"], part["url"]) if "url" in part else None
        if "status" not in part:
            return request
        if part["library"] != "requests":
            return library.Response(part["status"], headers=part["headers"], content=content, request=request)
        response = library.Response()
        response.headers.update(part["headers"])
        vars(response).update(status_code=part["status"], _content=content, request=request, url=part.get("url"))
        return response
    return types.SimpleNamespace(status_code=part.get("status"), headers=headers, content=content)
