"""Stops a helper that was made in a loop, and that calls its job with the item of a later round."""

import asyncio
import itertools
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from types import FrameType
from typing import Any, NoReturn

from ._attempt import Frame
from ._bytecode import flow_of
from ._closures import is_bound_by_step
from ._late import Read, is_certain, is_late
from ._stacks import callers_in, stack_of
from ._variables import Owner, owners_of, reads_between

_YIELD_SECONDS = 0.002
_MAX_YIELDS = 500


class Callers:
    """Checks the free variables of the functions that call a job. Any thread may use it."""

    __slots__ = ("_most_seen", "_on_time", "_seen")

    def __init__(self) -> None:
        self._seen: dict[tuple[FrameType, str], tuple[Any, int]] = {}
        """The value that a running helper had in its own round, and the offset of its latest call."""
        self._most_seen = 8
        self._on_time: set[tuple[int, str]] = set()
        """The helpers that have begun within their rounds, so that the last one may begin after the loop."""

    def check(self, frame: Frame, fail: Callable[[str], NoReturn]) -> None:
        """Call it on the stack of the user's call."""
        stack = stack_of(sys._getframe(2))
        for at in callers_in(stack):
            for owner in owners_of(at.f_code, at.f_globals, stack) if at.f_code.co_freevars else ():
                if owner is None or owner.rounds.timely is None or owner.is_outside or is_bound_by_step(owner, frame):
                    continue
                if self._is_stale(at, owner, frame, stack) and is_certain(owner):
                    problem = f"{at.f_code.co_name}() reads the variable {owner.name!r}, but its loop has gone on."
                    fail(f"{problem} Give the function its item as a parameter, such as {owner.name}={owner.name}.")

    def _is_stale(self, at: FrameType, owner: Owner, frame: Frame, stack: list[FrameType]) -> bool:
        name, code, offset = owner.name, at.f_code, at.f_lasti
        is_direct, is_thread = any(one.f_code is owner.code for one in stack), asyncio._get_running_loop() is None
        if not reads_between(code, name, 0, offset):
            return False
        value = at.f_locals.get(name)
        # The loop cannot go on while it calls the helper, unless that is the start of an eager task.
        if is_direct and (is_thread or owner.rounds.waits):
            return is_late(Read(owner, code, value), frame, stack)
        if (seen := self._seen.get((at, name))) is not None:
            self._seen[at, name] = (seen[0], offset)
            return value is not seen[0] and reads_between(code, name, seen[1], offset)
        if is_thread:
            _let_go_on(owner)
        if is_late(Read(owner, code, value), frame, stack) or at.f_locals.get(name) is not value:
            if (id(code), name) not in self._on_time or _may_have_waited(at):
                return True
            self._on_time.discard((id(code), name))
        elif not is_thread and not is_direct:
            self._on_time.add((id(code), name))
        self._remember(at, name, value)
        return False

    def _remember(self, at: FrameType, name: str, value: Any) -> None:
        if len(self._seen) >= self._most_seen:
            for key in list(self._seen):
                if (flow := flow_of(key[0].f_code)).place_of(key[0].f_lasti) in flow.returns:
                    self._seen.pop(key, None)
            self._most_seen = 8 + 2 * len(self._seen)
        self._seen[at, name] = (value, at.f_lasti)


def _may_have_waited(at: FrameType) -> bool:
    flow = flow_of(at.f_code)
    return any(flow.place_of(at.f_lasti) in flow.reached_from(place) for place in flow.awaits)


def _let_go_on(owner: Owner) -> None:
    """Lets a loop in another thread reach its next round unless it waits, so that its first helper fails too."""
    for _ in range(_MAX_YIELDS):
        time.sleep(_YIELD_SECONDS)
        pairs = (pair for top in sys._current_frames().values() for pair in itertools.pairwise(stack_of(top)))
        if not any(caller.f_code is owner.code and _is_handover(called) for called, caller in pairs):
            return


def _is_handover(at: FrameType) -> bool:
    return any(
        at.f_code is getattr(one, "__code__", None) for one in (threading.Thread.start, ThreadPoolExecutor.submit)
    )
