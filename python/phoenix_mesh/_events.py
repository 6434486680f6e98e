"""Parses server-sent events."""

from typing import NamedTuple

# A gateway sends a comment this often.
HEARTBEAT_SECONDS = 15.0
STREAM_SILENCE_SECONDS = 3 * HEARTBEAT_SECONDS


class Event(NamedTuple):
    name: str
    id: str
    data: bytes


class EventParser:
    """Only a line feed ends a line, because JSON may contain Unicode's other line breaks as they are."""

    def __init__(self) -> None:
        self._line = bytearray()
        self._fields: dict[bytes, bytes] = {}

    def push(self, chunk: bytes) -> list[Event]:
        """Returns the events that this chunk completes. A gateway's events have one line of data."""
        events = []
        *ends, rest = chunk.split(b"\n")
        for end in ends:
            line, self._line = bytes(self._line + end).removesuffix(b"\r"), bytearray()
            name, _, value = line.partition(b":")
            if name:
                self._fields[name] = value.removeprefix(b" ")
            elif not line and self._fields:
                kind, id, data = (self._fields.get(name, b"") for name in (b"event", b"id", b"data"))
                events.append(Event(kind.decode(errors="replace"), id.decode(errors="replace"), data))
                self._fields = {}
        self._line += rest
        return events
