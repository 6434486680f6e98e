"""Makes the timeouts of httpx follow the progress of an upload.

httpx applies its write timeout to a whole body, and starts its read timeout once the socket's buffer has the last byte.
So a large body is written in slices, and the socket takes a slice only when it has sent the previous one.
"""

import contextlib
import math
import socket
import sys
import time
from collections.abc import AsyncIterator, Iterator
from typing import Any

import httpx

# Two seconds at 256 kbit/s.
SLICE_BYTES = 64 * 1024
# Some builds of Python lack the constant, and Windows lacks the option.
_TCP_NOTSENT_LOWAT = {"linux": 25, "darwin": 0x201}.get(sys.platform)
DEADLINE = "phoenix_deadline"
"""The extension of a request that has the monotonic time of the caller's hard limit."""


class UploadTimeout(httpx.WriteTimeout):
    """The caller's time limit has passed during the upload."""


class _Slices(httpx.ByteStream):
    def __init__(self, body: bytes, deadline: float) -> None:
        self._body = body
        self._deadline = deadline

    def __iter__(self) -> Iterator[bytes]:
        for sent in range(0, len(self._body), SLICE_BYTES):
            if time.monotonic() > self._deadline:
                raise UploadTimeout(f"{sent} of {len(self._body)} bytes had been sent.")
            yield self._body[sent : sent + SLICE_BYTES]

    async def __aiter__(self) -> AsyncIterator[bytes]:
        for piece in self:
            yield piece


def prepare(request: httpx.Request) -> None:
    """A request hook."""
    # A transport with socket options would make httpx ignore the proxies of the environment.
    request.extensions["trace"] = _limit_unsent
    if len(request.content) > SLICE_BYTES:
        request.stream = _Slices(request.content, request.extensions.get(DEADLINE, math.inf))


async def prepare_async(request: httpx.Request) -> None:
    prepare(request)
    request.extensions["trace"] = _limit_unsent_async


def _limit_unsent(event: str, info: dict[str, Any]) -> None:
    if event.endswith("connect_tcp.complete"):
        limit_unsent(info["return_value"].get_extra_info("socket"))


def limit_unsent(connection: Any) -> None:
    if _TCP_NOTSENT_LOWAT is not None:
        with contextlib.suppress(AttributeError, OSError):
            connection.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, SLICE_BYTES)


async def _limit_unsent_async(event: str, info: dict[str, Any]) -> None:
    _limit_unsent(event, info)
