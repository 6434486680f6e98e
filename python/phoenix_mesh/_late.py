"""Decides whether a function that reads the item of a loop is used after its own round."""

import asyncio
import gc
import inspect
import sys
from collections.abc import Iterator, Sequence
from types import CodeType, FrameType, FunctionType
from typing import Any, NamedTuple

from ._attempt import FRAME, Frame
from ._bytecode import cached_by_code, flow_of
from ._logs import log
from ._references import has_siblings
from ._stacks import ASYNC, is_branch_of, stack_of, stack_of_task, stacks_of_job
from ._variables import Owner


class Read(NamedTuple):
    """A function's use of a variable of the code around it."""

    owner: Owner
    code: CodeType
    value: Any


def is_late(read: Read, frame: Frame, stack: Sequence[FrameType], is_branch: bool | None = None) -> bool:
    """The place of the loop shows that it has left a round. Once it is over, only a second round makes that a fault."""
    owner = read.owner
    code, rounds = owner.code, owner.rounds
    if rounds.timely is None:
        return False
    found = [at for at in stack if at.f_code is code]
    if found and rounds.is_made_before:
        return False
    is_parallel = not found
    # The functions of earlier rounds may have ended in other threads.
    has_moved = is_parallel and asyncio._get_running_loop() is None and is_later_item(read, frame, id(code))
    found = found or [at for at in stacks_of_job(frame) if at.f_code is code]
    if not found and rounds.waits:
        return False
    found = found or [at for at in _other_stacks(owner, frame) if at.f_code is code]
    # A generator makes its next function only on demand, and is on no stack meanwhile.
    if not found and code.co_flags & (inspect.CO_GENERATOR | inspect.CO_ASYNC_GENERATOR):
        return is_shared(read, may_be_lazy=not (is_branch_of(frame) if is_branch is None else is_branch))
    places = {flow_of(code).place_of(at.f_lasti) for at in found}
    if places & rounds.timely:
        # A loop that pauses in a later round is at the same place.
        if is_parallel and not rounds.waits and places & rounds.loops:
            warn_once(code, owner.name)
        return False
    if has_moved or places & rounds.loops or is_shared(read):
        return True
    warn_once(code, owner.name)
    return False


def is_later_item(read: Read, frame: Frame, loop: object) -> bool:
    """Whether an earlier call has seen this loop with another item."""
    return frame.attempt.items.setdefault((loop, read.owner.name), read.value) is not read.value


def is_shared(read: Read, may_be_lazy: bool = False) -> bool:
    """Whether several rounds have made a function for the one variable. It scans the heap, so ask only on suspicion."""
    owner, code, value = read
    return has_siblings((code, owner.inner), owner.name, value, owner.code if may_be_lazy else None)


def is_certain(owner: Owner) -> bool:
    """Whether a late read of the variable is a fault. If the program may be correct, it only gets a warning."""
    if owner.rounds.may_be_correct:
        warn_once(owner.code, owner.name)
    return not owner.rounds.may_be_correct


@cached_by_code
def warn_if_alive(reader: CodeType, owner: CodeType, name: str) -> None:
    """A step may reach a function that it does not hold, for example through a global. This scans the heap once."""
    if any(type(one) is FunctionType for one in gc.get_referrers(reader)):
        warn_once(owner, name)


@cached_by_code
def warn_once(code: CodeType, name: str) -> None:
    log.warning(
        "A function from a loop in %s() may read the variable %r after the loop has gone on, and then gets its latest "
        "value. Bind the variable with a default argument, or assign it before the loop if it never changes.",
        code.co_name,
        name,
    )


def _other_stacks(owner: Owner, frame: Frame) -> Iterator[FrameType]:
    if not owner.code.co_flags & ASYNC:
        for top in sys._current_frames().values():
            yield from stack_of(top)
        return
    for task in asyncio.all_tasks(frame.attempt.loop):
        # Before Python 3.12, a task does not tell its job.
        other = task.get_context().get(FRAME) if hasattr(task, "get_context") else None
        if other is None or other.attempt is frame.attempt:
            yield from stack_of_task(task)
