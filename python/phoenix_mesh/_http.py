"""Connections to a gateway, and the query strings of its routes."""

import contextlib
import ipaddress
import json
import math
import os
import re
import ssl
from collections.abc import Mapping
from datetime import datetime, timedelta, timezone
from http.cookiejar import CookieJar
from typing import Any, Literal, TypeAlias, TypedDict
from urllib.parse import quote, urlencode

import httpx

from ._uploads import prepare, prepare_async
from .errors import MeshError, error_of

Duration: TypeAlias = float | timedelta
"""A number is in seconds."""

Verify: TypeAlias = bool | str | os.PathLike[str] | ssl.SSLContext
"""Whether to check the gateway's certificate, the file of its CA, or a context, which may have a client certificate."""

DEFAULT_URL = "http://127.0.0.1:8080"
# A gateway holds a request for 20 s by default, and sends a comment on an event stream every 15 s.
DEFAULT_TIMEOUT = httpx.Timeout(45, connect=5)

_DURATIONS = frozenset(
    {"ttl", "timeout", "delay", "retry_delay", "max_retry_delay", "retry_for", "max_delay", "lease", "max_duration"}
)


class _WorkOptions(TypedDict, total=False):
    type: str | None
    """Selects the handler."""
    priority: Literal["low", "normal", "high", "critical"] | None
    ttl: Duration | None
    """For how long the work may still be started."""


class MessageOptions(_WorkOptions, total=False):
    subject: str | None


class JobOptions(_WorkOptions, total=False):
    key: str | None
    """Jobs with the same key run one at a time, in order."""
    delivery: Literal["at-least-once", "exactly-once"] | None
    max_retries: int | None
    retry_strategy: Literal["fixed", "linear", "exponential"] | None
    retry_delay: Duration | None
    max_retry_delay: Duration | None
    retry_for: Duration | None
    """For how long transient errors cost no retry."""
    tenant: str | None
    budget: Mapping[str, float] | None
    """The most that the job and its descendants may use, such as {"tokens": 2_000_000}."""


class ChildOptions(JobOptions, total=False):
    subject: str | None
    delay: Duration | None
    at: datetime | None
    """When to start. It needs a time zone."""


class SubmitOptions(ChildOptions, total=False):
    id: str | None
    """Unique per agent. A repeat with equal data creates no second job."""
    rerun: bool | None
    """Queue the job with this id again if it has failed or was cancelled."""
    timeout: Duration | None
    """How long to wait for the job to be stored."""
    on_key: Literal["queue", "skip", "replace", "restart"] | None
    max_delay: Duration | None


class Gateway:
    """The address and credentials of a gateway, or of a load balancer in front of several."""

    def __init__(self, url: str | None = None, token: str | None = None, verify: Verify = True) -> None:
        self.url = _parse_url(url if url is not None else os.environ.get("MESH_URL") or DEFAULT_URL)
        # A token that was read from a file often ends with a line break.
        token = (token if token is not None else os.environ.get("MESH_TOKEN", "")).strip()
        if not re.fullmatch(r"[ -~]*", token):
            raise MeshError("ERR_CONFIG", "The token may contain only printable ASCII. Check `token` or MESH_TOKEN.")
        self._settings: dict[str, Any] = {
            "base_url": self.url,
            "headers": {"authorization": f"Bearer {token}"} if token else {},
            "verify": _ssl_context(verify),
            "trust_env": not _is_loopback(self.url.host),
            "timeout": DEFAULT_TIMEOUT,
            # Each held request occupies a connection, so a limit would make other requests wait for it.
            "limits": httpx.Limits(max_connections=None, max_keepalive_connections=20),
        }

    def client(self) -> httpx.Client:
        """A new client, which the caller closes."""
        return _Client(**self._settings)

    def async_client(self, cookies: CookieJar) -> httpx.AsyncClient:
        """A new client for one event loop, which the caller closes."""
        return _AsyncClient(**self._settings, cookies=cookies)

    def websocket(self, path: str) -> dict[str, Any]:
        """The arguments of websockets' connect()."""
        return {
            "uri": "ws" + str(self.url).removeprefix("http").removesuffix("/") + path,
            "additional_headers": self._settings["headers"],
            "proxy": self._settings["trust_env"] or None,
            **({"ssl": self._settings["verify"]} if self.url.scheme == "https" else {}),
        }


class _Client(httpx.Client):
    """httpx logs each request at INFO, and only a process-wide setting could stop that. So this goes past that code."""

    def send(self, request: httpx.Request, *, stream: bool = False, **_: Any) -> httpx.Response:
        _check_open(self)
        prepare(request)
        response = _received(self, request, self._transport_for_url(request.url).handle_request(request))
        if not stream:
            with contextlib.closing(response):
                response.read()
        return response


class _AsyncClient(httpx.AsyncClient):
    async def send(self, request: httpx.Request, *, stream: bool = False, **_: Any) -> httpx.Response:
        _check_open(self)
        await prepare_async(request)
        response = _received(self, request, await self._transport_for_url(request.url).handle_async_request(request))
        if not stream:
            async with contextlib.aclosing(response):
                await response.aread()
        return response


def _check_open(client: httpx.Client | httpx.AsyncClient) -> None:
    if client.is_closed:
        raise RuntimeError("Cannot send a request, because the client is closed.")


def _received(
    client: httpx.Client | httpx.AsyncClient, request: httpx.Request, response: httpx.Response
) -> httpx.Response:
    response.request = request
    if "set-cookie" in response.headers:
        client.cookies.extract_cookies(response)
    return response


_ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))


def to_json(value: Any) -> bytes:
    return _ENCODER.encode(value).encode(errors="backslashreplace")


def error_in(response: httpx.Response) -> MeshError:
    """The exception for an error response whose body has been read."""
    try:
        problem = response.json()
    except ValueError:
        problem = None
    return error_of(response.status_code, problem if isinstance(problem, dict) else {})


def milliseconds(duration: Duration, name: str = "A time") -> int:
    """`name` is the subject of the error for an invalid duration."""
    seconds = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(seconds, bool) or not isinstance(seconds, int | float) or not 0 <= seconds * 1000 < math.inf:
        raise MeshError("ERR_CONFIG", f"{name} must be seconds or a timedelta, from 0 up, but is {duration!r}.")
    return max(1, round(seconds * 1000)) if seconds > 0 else 0


def query_of(options: Mapping[str, Any]) -> str:
    """The query string, without "?". An option that is None is left out, and a list repeats its parameter."""
    pairs = [
        (re.sub(r"_(.?)", lambda match: match[1].upper(), name), text)
        for name, value in options.items()
        if value is not None
        for text in _texts_of(name, value)
    ]
    return urlencode(pairs, quote_via=quote, errors="surrogatepass")


def check_options(method: str, options: Mapping[str, Any], known: type) -> None:
    """`known` is a TypedDict."""
    for name in options:
        if name not in known.__annotations__:
            names = ", ".join(sorted(known.__annotations__))
            raise MeshError("ERR_CONFIG", f'`{method}()` has no option "{name}". Use one of {names}.')


def segment(name: str, what: str = "A name") -> str:
    """One segment of a path. Clients and proxies would resolve "." and "..", so these get a prefix."""
    if not isinstance(name, str) or not name:
        raise MeshError("ERR_CONFIG", f"{what} must be a string that is not empty, but is {name!r}.")
    return f"@{name}" if name in (".", "..") else quote(name, safe="", errors="surrogatepass")


def _texts_of(name: str, value: Any) -> list[str]:
    if name in _DURATIONS or isinstance(value, timedelta):
        return [str(milliseconds(value, f"`{name}`"))]
    if isinstance(value, bool):
        return ["true" if value else "false"]
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise MeshError("ERR_CONFIG", f"`{name}` needs a time zone, as in datetime.now(timezone.utc).")
        return [value.astimezone(timezone.utc).isoformat(timespec="milliseconds").replace("+00:00", "Z")]
    if isinstance(value, Mapping):
        return [f"{_text_of(resource)}:{amount}" for resource, amount in value.items()]
    return [_text_of(one) for one in (value if isinstance(value, list | tuple | set | frozenset) else [value])]


def _text_of(value: object) -> str:
    # `str()` of an Enum that extends str is its name.
    return str.__str__(value) if isinstance(value, str) else str(value)


def _parse_url(text: str) -> httpx.URL:
    try:
        url = httpx.URL(text)
        if url.scheme in ("http", "https") and url.host and not (url.query or url.fragment or url.userinfo):
            return url
    except (httpx.InvalidURL, TypeError):
        pass
    shown = re.sub(r"[^/]*@|\?.*", "…", str(text))
    raise MeshError("ERR_CONFIG", f"The gateway's URL must look like {DEFAULT_URL}, but is {shown!r}. Check MESH_URL.")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost" or host.endswith(".localhost")


def _ssl_context(verify: Verify) -> ssl.SSLContext:
    if isinstance(verify, ssl.SSLContext):
        return verify
    if isinstance(verify, bool):
        return httpx.create_ssl_context(verify=verify)
    try:
        return ssl.create_default_context(cafile=os.fspath(verify))
    except (OSError, TypeError) as error:
        raise MeshError("ERR_CONFIG", f"`verify` must be a file of CA certificates: {verify!r}: {error}") from error
