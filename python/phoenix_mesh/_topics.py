"""Reads a topic's server-sent events. The position is in the last event id, so any gateway can continue from it."""

import base64
import contextlib
import hashlib
import inspect
import json
import logging
import socket
import time
from collections import OrderedDict
from collections.abc import Callable
from typing import Any

from ._call import GRACE_SECONDS, Call, Request, Session, parse
from ._data import from_plain
from ._drivers import Emit, Operation
from ._events import HEARTBEAT_SECONDS, STREAM_SILENCE_SECONDS, Event, EventParser
from ._http import Duration, segment
from ._tagged import untagged
from .errors import MeshError, error_of
from .records import Publication

# For how many publications a repeat is recognised.
MAX_REMEMBERED = 10_000

_log = logging.getLogger("phoenix_mesh")


class TopicReader:
    """The state of a subscription. It outlives each operation, so that a new one continues after any exception."""

    def __init__(
        self,
        session: Session,
        pattern: str,
        returns: Any,
        timeout: Duration | None,
        on_error: Callable[[MeshError], object] | None,
    ) -> None:
        if on_error is not None and (not callable(on_error) or inspect.iscoroutinefunction(on_error)):
            raise MeshError("ERR_CONFIG", f"`on_error` must be a plain function, but is {on_error!r}.")
        self._path = f"/topics/{segment(pattern, 'The pattern')}"
        self._name = f'The subscription to "{pattern}"'
        self._call = Call(session, self._name, timeout)
        self._returns = returns or Any
        self.on_error = on_error or (lambda error: _log.warning("%s continues after %s", self._name, error))
        self._last_id = ""
        self._stream: Any = None
        self._connections = 0
        # The number of the connection that brought each recent publication, by its digest.
        self._seen: OrderedDict[bytes, int] = OrderedDict()
        self.is_closed = False

    def follow(self) -> Operation[None]:
        """Emits None when the subscription is first in place, and then publications and the errors for `on_error`."""
        self._call.restart()
        while not self.is_closed:
            yield from self._call.repeat(self._read)
            if self._call.left == 0 and not self.is_closed:
                raise self._call.timed_out("Nothing has arrived.")

    def interrupt(self) -> None:
        """Ends the read of another thread, which closing the socket would not."""
        with contextlib.suppress(AttributeError, OSError):
            self._stream.get_extra_info("socket").shutdown(socket.SHUT_RDWR)

    def _read(self) -> Operation[None]:
        """Reads one response. Its read timeout is fixed, so it ends early if that would pass the call's timeout."""
        call = self._call
        if self.is_closed:
            return
        silence = min(STREAM_SILENCE_SECONDS, max(call.left, GRACE_SECONDS))
        # Without `accept`, a gateway answers with the status of an outage, and not with an empty stream.
        headers = {"last-event-id": self._last_id} if self._last_id else {}
        response = yield from call.open(Request("GET", self._path, None, headers, silence))
        self._stream = response.extensions.get("network_stream")
        self._connections += 1
        # Even with a very short timeout, the backlog gets time to arrive.
        parser, earliest_end = EventParser(), time.monotonic() + GRACE_SECONDS
        try:
            while not self.is_closed and (chunk := (yield from call.read())) is not None:
                call.note_success()
                for event in parser.push(chunk):
                    yield from self._take(event)
                is_due = call.left == 0 or call.left + GRACE_SECONDS < min(silence, HEARTBEAT_SECONDS)
                if is_due and time.monotonic() > earliest_end:
                    return
        except TimeoutError:
            return
        finally:
            self._stream = None
        raise call.broken("the stream has closed")

    def _take(self, event: Event) -> Operation[None]:
        """A gateway begins with an event that has only an id."""
        is_first, self._last_id = not self._last_id, event.id or self._last_id
        items: list[object] = [None] if is_first else []
        if event.name == "gap":
            problem = parse(event.data)
            items.append(error_of(problem["status"], problem))
        elif event.data and not event.name and not self._is_repeat(attributes := parse(event.data)):
            items.append(self._publication(attributes))
        for item in items:
            yield Emit(item)
            self._call.restart()

    def _is_repeat(self, event: dict[str, Any]) -> bool:
        """Only a resume repeats events. A publisher may reuse an id, so the time and the data count too."""
        identity = [event.get(name) for name in ("source", "id", "time", "type", "subject", "data", "data_base64")]
        digest = hashlib.blake2b(json.dumps([_topic_of(event), identity]).encode(), digest_size=16).digest()
        is_repeat = self._seen.setdefault(digest, self._connections) != self._connections
        if len(self._seen) > MAX_REMEMBERED:
            self._seen.popitem(last=False)
        return is_repeat

    def _publication(self, event: dict[str, Any]) -> Publication[Any] | MeshError:
        topic, data = _topic_of(event), event.pop("data", None)
        if "data_base64" in event:
            data = base64.b64decode(event.pop("data_base64"))
        elif event.pop("phoenixdata", None) == "tagged":
            data = untagged(data)
        try:
            return Publication(topic, from_plain(data, self._returns), event["id"], event["type"], event)
        except MeshError as error:
            if error.code != "ERR_VALIDATION":
                raise
            summary = f'Publication "{event["id"]}" on "{topic}" was skipped. {error.message}'
            return MeshError(error.code, summary, problem={"topic": topic, "event": {**event, "data": data}})


def _topic_of(event: dict[str, Any]) -> str:
    """The subject is the topic only by default."""
    return str(json.loads(event["phoenixrouting"])["topic"])
