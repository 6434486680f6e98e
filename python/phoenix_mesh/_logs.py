"""What a worker logs about its own state and about its handlers' failures."""

import contextlib
import json
import logging
import sys
import time
import traceback
from collections.abc import Hashable
from typing import Any

log = logging.getLogger("phoenix_mesh")

_TRACEBACK_INTERVAL_SECONDS = 600


def announce(message: str) -> None:
    """Logs at INFO. Python drops that level unless logging is configured, so the line then goes to standard error."""
    if log.hasHandlers() or log.level > logging.INFO:
        log.info(message)
    else:
        # A closed pipe must not prevent a drain.
        with contextlib.suppress(OSError, ValueError):
            print(message, file=sys.stderr, flush=True)


class FailureLog:
    """Logs every failed attempt, but each traceback only once per interval, because an outage fails all jobs alike."""

    def __init__(self) -> None:
        self._origins: set[Hashable] = set()
        self._since = time.monotonic()

    def write(self, pulled: dict[str, Any], error: BaseException) -> None:
        if time.monotonic() - self._since >= _TRACEBACK_INTERVAL_SECONDS:
            self._origins, self._since = set(), time.monotonic()
        lines = ((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(error.__traceback__))
        origin = (type(error), type(error.__cause__), *lines)
        log.error(
            "The %s has failed on %r in attempt %s: %s",
            _handler_of(pulled),
            pulled["event"]["id"],
            pulled["attempt"],
            "".join(traceback.format_exception_only(error)).strip(),
            exc_info=None if origin in self._origins else error,
        )
        self._origins.add(origin)


def _handler_of(pulled: dict[str, Any]) -> str:
    if "subscription" in pulled:
        return f"subscriber to the topic {json.loads(pulled['event']['phoenixrouting'])['topic']!r}"
    return f"handler for {pulled['event']['type']!r}"
