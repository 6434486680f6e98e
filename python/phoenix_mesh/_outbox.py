"""Batches the items of a channel, and keeps large ones from delaying other attempts on a slow link."""

import math
import time
from collections.abc import Callable

from ._uploads import SLICE_BYTES

_SHORT_ITEM_BYTES = 2048
_MIN_WINDOW_BYTES = 32 * 2**10
_MAX_WINDOW_BYTES = 4 * 2**20
# The window doubles or halves if a pong takes less or more than this much longer than the quickest one.
_GROW_SECONDS = 0.1
_SHRINK_SECONDS = 0.5


class Outbox:
    """Nothing can overtake the data in a socket's buffers, so after a window of large items the next ones await a pong.

    Invariant: an item overtakes waiting ones only if it is short and about an attempt that has none among them.
    """

    def __init__(self, send: Callable[[bytes], None], ping: Callable[[], None]) -> None:
        self.written_at = 0.0
        self._send = send
        self._ping = ping
        self._batch: list[bytes] = []
        self._batch_bytes = 0
        self._waiting: list[tuple[bytes, int | None]] = []
        self._waiting_jobs: set[int | None] = set()
        self._window = self._room = _MIN_WINDOW_BYTES
        self._pinged_at: float | None = None
        self._quickest = math.inf

    def add(self, item: bytes, job: int | None) -> None:
        is_large = len(item) > _SHORT_ITEM_BYTES
        follows_waiting = self._waiting and (job is None or job in self._waiting_jobs)
        if follows_waiting or (is_large and self._pinged_at is not None):
            self._waiting.append((item, job))
            self._waiting_jobs.add(job)
            return
        if self._batch_bytes + len(item) > SLICE_BYTES:
            self.write()
        self._batch.append(item)
        self._batch_bytes += len(item)
        if is_large:
            self._room -= len(item)
            if self._room <= 0:
                self.write()
                self._pinged_at = time.monotonic()
                self._ping()

    def write(self, even_if_empty: bool = False) -> None:
        if self._batch or even_if_empty:
            self._send(b"[%s]" % b",".join(self._batch))
            self._batch, self._batch_bytes = [], 0
            self.written_at = time.monotonic()

    def on_pong(self) -> None:
        assert self._pinged_at is not None
        seconds = time.monotonic() - self._pinged_at
        self._quickest = min(self._quickest, seconds)
        if seconds > self._quickest + _SHRINK_SECONDS:
            self._window = max(_MIN_WINDOW_BYTES, self._window // 2)
        elif seconds < self._quickest + _GROW_SECONDS and self._waiting:
            self._window = min(_MAX_WINDOW_BYTES, 2 * self._window)
        waiting, self._waiting, self._waiting_jobs = self._waiting, [], set()
        self._room, self._pinged_at = self._window, None
        for item, job in waiting:
            self.add(item, job)
        self.write()
