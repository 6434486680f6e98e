"""Gives a step's function the variables that it had at the call of step(). Python would look them up when it runs."""

import asyncio
import functools
import inspect
import sys
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import CellType, CodeType, FrameType, FunctionType, MethodType
from typing import Any, NamedTuple

from ._attempt import Call, Frame, Interrupted, Misuse
from ._bytecode import flow_of, names_of
from ._late import Read, is_certain, is_late, is_later_item, is_shared, warn_if_alive, warn_once
from ._logs import log
from ._references import UNSET, content_of, functions_within
from ._rounds import rounds_at
from ._stacks import ASYNC, callers_in, is_branch_of, stack_of, stacks_of_job
from ._variables import Kind, Owner, is_part_of, looped_globals, owners_of, readers_of_items, use_of

_CALLABLES = (FunctionType, MethodType, functools.partial)
_PLACEHOLDERS = (type(None), int, float, str, bytes, tuple, list, dict, set)

# The functions from outside a job that have passed their check.
_accepted: "weakref.WeakSet[FunctionType]" = weakref.WeakSet()


@dataclass(slots=True)
class Variable:
    cell: CellType
    value: Any
    is_item: bool


Results = dict[int, Variable]
"""By the id of its cell, each variable that an undo reads and that gets its value only after the call of step()."""


class Held(NamedTuple):
    """A variable of a function within a list or an object, which cannot get its old value back."""

    read: Read
    variable: Variable
    frame: FrameType | None
    """That of the owner, if it was on the stack."""
    offset: int
    """Where the owner was at the call of step()."""
    follows_others: bool
    """An earlier step has had another item of its loop."""


class Closure:
    """A function with its arguments, and the values of those variables that are assigned again.

    The item of a loop is always the one at the call. Any other variable gets its old value back only if it has changed
    before the function starts, and not if it was a flag or a placeholder, because the function may be waiting for it.
    The function then runs as a copy, so the handler's own variables never change. A function within any other object
    cannot be replaced by a copy, so its step fails unless the variable keeps its value for as long as it is needed.
    """

    __slots__ = (
        "_args",
        "_function",
        "_globals",
        "_held",
        "_late",
        "_owners",
        "_placeholders",
        "_unsure",
        "_variables",
    )

    def __init__(
        self, function: Callable[..., Any], args: tuple[Any, ...], frame: Frame, results: Results | None = None
    ) -> None:
        """Call it on the stack of the user's call. `results` is given for an undo."""
        self._function = function
        self._args = args
        self._variables: dict[int, Variable] = {}
        self._globals: dict[int, dict[str, Any]] = {}
        self._owners: list[Owner] = []
        self._held: list[Held] = []
        self._placeholders: list[tuple[Owner, Variable]] = []
        self._late: list[Owner] = []
        """Their loops had gone on before the call of step()."""
        self._unsure: list[tuple[Read, CellType]] = []
        """Their loops may run in another thread."""
        stack = stack_of(sys._getframe(1))
        direct = dict.fromkeys(self._functions_in([function, *args]))
        for one in direct:
            self._capture(one, frame, stack, results, is_held=False)
            for at in stack:
                if at.f_globals is one.__globals__ and (names := looped_globals(at.f_code, at.f_lasti)):
                    read = names_of(one.__code__, "LOAD_GLOBAL") - names_of(one.__code__, "STORE_GLOBAL")
                    values = {name: at.f_globals[name] for name in names if name in read and name in at.f_globals}
                    self._globals[id(one)] = self._globals.get(id(one), {}) | values
        hidden = list(_hidden_readers(frame, stack, direct, results is not None))
        for one in functions_within([function, *args], is_complete=bool(hidden)):
            hidden = [reader for reader in hidden if reader[1] is not one.__code__]
            if one not in direct and one not in _accepted:
                self._capture(one, frame, stack, results, is_held=True)
        for code, reader, name in hidden:
            warn_if_alive(reader, code, name)

    def _capture(
        self, function: FunctionType, frame: Frame, stack: list[FrameType], results: Results | None, is_held: bool
    ) -> None:
        if function.__closure__ is None:
            return
        owners = owners_of(function.__code__, function.__globals__, stack)
        for cell, owner in zip(function.__closure__, owners, strict=True):
            if owner is None or (is_held and (owner.is_outside or owner.rounds.is_shared)):
                continue
            read = Read(owner, function.__code__, content_of(cell))
            at = next((at for at in stack if at.f_code is owner.code), None)
            if is_held and at is None:
                running = [at.f_code for at in (*callers_in(stack), *stacks_of_job(frame))]
                if not any(is_part_of(owner.code, code) for code in running):
                    self._check_foreign(function, read, {code.co_filename for code in running})
                    continue
            self._owners.append(owner)
            offset = owner.creation if at is None else at.f_lasti
            variable = self._variables.get(id(cell)) or self._variable_in(cell, owner, offset, results)
            if is_held and variable is not None and (variable.is_item or not owner.rounds.is_made_before):
                self._held.append(Held(read, variable, at, offset, at is not None and is_later_item(read, frame, at)))
            if owner.rounds.timely is None or is_bound_by_step(owner, frame):
                continue
            if at is None and not owner.code.co_flags & ASYNC:
                self._unsure.append((read, cell))
            elif is_held and at is not None and id(owner.inner) in frame.attempt.used_in_round:
                # The object may merely still hold a function that an earlier step has used.
                if flow_of(owner.code).place_of(offset) not in owner.rounds.timely:
                    warn_once(owner.code, owner.name)
            elif is_late(read, frame, stack):
                self._late.append(owner)
            elif is_held and at is not None and flow_of(owner.code).place_of(offset) in owner.rounds.loops:
                frame.attempt.used_in_round.add(id(owner.inner))

    def _check_foreign(self, function: FunctionType, read: Read, files: set[str]) -> None:
        """The job's running code has not made this function. It may be a part of a library that no step calls."""
        owner = read.owner
        if owner.rounds.timely is None:
            return
        if is_shared(read, may_be_lazy=True):
            if owner.rounds.is_target and owner.code.co_filename in files:
                self._late.append(owner)
                return
            warn_once(owner.code, owner.name)
        if not self._late:
            _accepted.add(function)

    def _variable_in(self, cell: CellType, owner: Owner, offset: int, results: Results | None) -> Variable | None:
        value = content_of(cell)
        kind, is_result = use_of(owner.code, owner.name, offset)
        variable = Variable(cell, value, kind is Kind.ITEM)
        if kind is Kind.SHARED:
            return None
        if results is not None and is_result:
            # The variable now holds the result of the previous step that has used it in this way.
            if (previous := results.get(id(cell))) is not None:
                previous.value = value
            variable.value, variable.is_item = UNSET, True
            results[id(cell)] = variable
        elif not variable.is_item and (type(value) is bool or (type(value) in _PLACEHOLDERS and not value)):
            # For an undo, None commonly stands for the result of a later step.
            if results is None or value is not None:
                self._placeholders.append((owner, variable))
            return None
        self._variables[id(cell)] = variable
        return variable

    def check(self, call: Call) -> None:
        """Raises an error if the function may see the item of a later round."""
        if not (self._late or self._unsure or self._held):
            return
        stale = [*self._late, *(held.read.owner for held in self._held if self._may_change(held, call))]
        for read, cell in self._unsure:
            if content_of(cell) is not read.value or is_late(read, call.frame, (), call.is_branch):
                stale.append(read.owner)
        for owner in stale:
            if not is_bound_by_step(owner, call.frame) and is_certain(owner):
                raise _rebound(owner.name)

    def _may_change(self, held: Held, call: Call) -> bool:
        read, variable, at, offset, follows_others = held
        owner = read.owner
        if variable.value is not UNSET and content_of(variable.cell) is not variable.value:
            return True
        rounds = rounds_at(owner.code, owner.name, offset) if at is not None else owner.rounds
        if not variable.is_item or rounds.timely is None:
            return False
        if self is call.undo:
            return not owner.rounds.is_made_before
        if not call.is_branch:
            return False
        now = at or next((one for one in stacks_of_job(call.frame) if one.f_code is owner.code), None)
        place = None if now is None else flow_of(owner.code).place_of(now.f_lasti)
        is_left_open = owner.code.co_flags & inspect.CO_COROUTINE and not rounds.waits
        if not is_left_open and (at is None or place in rounds.timely):
            return False
        # The last step of a loop has its item, but should have no effect if the steps before it fail.
        return place is None or place in owner.rounds.loops or follows_others

    def bound(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
        """The function to call now, and its arguments."""
        for owner, variable in self._placeholders:
            if content_of(variable.cell) is not variable.value:
                _warn_of_placeholder(owner.code, owner.name)
        if not self._variables and not self._globals:
            return self._function, self._args
        for read, variable, at, *_ in self._held:
            has_changed = variable.value is not UNSET and content_of(variable.cell) is not variable.value
            if at is not None and has_changed and is_certain(read.owner):
                raise _rebound(read.owner.name)
        values = {
            key: one.value
            for key, one in self._variables.items()
            if one.value is not UNSET and (one.is_item or one.value is not content_of(one.cell))
        }
        copies: dict[int, Any] = {}
        return self._copy(self._function, values, copies), tuple(self._copy(one, values, copies) for one in self._args)

    def release(self) -> None:
        """Lets go of the user's objects, once the function will not be called again."""
        self._function, self._args = _released, ()
        self._variables, self._globals, self._held, self._placeholders, self._unsure = {}, {}, [], [], []

    def _copy(self, value: Any, values: dict[int, Any], copies: dict[int, Any]) -> Any:
        def copy(part: Any) -> Any:
            return self._copy(part, values, copies)

        if id(value) in copies or not self._is_affected(value, values):
            return copies.get(id(value), value)
        if isinstance(value, functools.partial):
            keywords = {name: copy(one) for name, one in value.keywords.items()}
            return functools.partial(copy(value.func), *map(copy, value.args), **keywords)
        if isinstance(value, MethodType):
            return MethodType(copy(value.__func__), value.__self__)
        code, namespace, cells = value.__code__, value.__globals__, value.__closure__ or ()
        if old := self._old_globals(value):
            # Its assignments would go to the copy of the module.
            if names_of(code, "STORE_GLOBAL"):
                raise _rebound(next(iter(old)))
            namespace = namespace | old
        assigned = names_of(code, "STORE_DEREF")
        fresh = {
            id(cell): CellType()
            for name, cell in zip(code.co_freevars, cells, strict=True)
            if id(cell) in values or (name not in assigned and self._is_affected(content_of(cell), values))
        }
        closure = tuple(fresh.get(id(cell), cell) for cell in cells)
        made = copies[id(value)] = FunctionType(code, namespace, value.__name__, None, closure)
        made.__dict__ = value.__dict__
        made.__kwdefaults__ = value.__kwdefaults__ and {name: copy(one) for name, one in value.__kwdefaults__.items()}
        made.__defaults__ = value.__defaults__ and tuple(map(copy, value.__defaults__))
        for cell in cells:
            if id(cell) in fresh:
                fresh[id(cell)].cell_contents = copy(values.get(id(cell), content_of(cell)))
        return made

    def _is_affected(self, value: Any, values: dict[int, Any]) -> bool:
        return type(value) in _CALLABLES and any(
            any(id(cell) in values for cell in one.__closure__ or ()) or self._old_globals(one)
            for one in self._functions_in([value], values)
        )

    def _old_globals(self, function: FunctionType) -> dict[str, Any]:
        values = self._globals.get(id(function), {})
        return {name: old for name, old in values.items() if function.__globals__.get(name, UNSET) is not old}

    @staticmethod
    def _functions_in(todo: list[Any], values: dict[int, Any] | None = None) -> Iterator[FunctionType]:
        """These functions, and those that they hold."""
        seen: set[int] = set()
        for value in todo:
            if type(value) not in _CALLABLES or id(value) in seen:
                continue
            seen.add(id(value))
            if isinstance(value, functools.partial):
                todo += (value.func, *value.args, *value.keywords.values())
            elif isinstance(value, MethodType):
                todo.append(value.__func__)
            else:
                yield value
                todo += (*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values())
                for cell in value.__closure__ or ():
                    todo.append(values[id(cell)] if values and id(cell) in values else content_of(cell))


def is_bound_by_step(owner: Owner, frame: Frame) -> bool:
    """Whether a step or undo around this frame has already taken care of the variable."""
    while (call := frame.call) is not None:
        closure = call.undo if frame.is_undo else call.function
        if closure is not None and any(one.code is owner.code and one.name == owner.name for one in closure._owners):
            return True
        frame = call.frame
    return False


def _hidden_readers(
    frame: Frame, stack: list[FrameType], direct: dict[FunctionType, None], is_undo: bool
) -> Iterator[tuple[CodeType, CodeType, str]]:
    """The other functions that read the item of a loop which can go on before this one ends: owner, code and name."""
    is_async, is_branch = asyncio._get_running_loop() is not None, is_branch_of(frame)
    is_deferred = is_undo or is_branch
    for at in (*callers_in(stack), *(stacks_of_job(frame) if is_branch else ())):
        code = at.f_code
        is_deferred = is_deferred or (is_async and not flow_of(code).is_awaited(at.f_lasti))
        if is_deferred and code.co_cellvars and (readers := readers_of_items(code, at.f_lasti)):
            visible = {id(one.__code__) for one in direct} | {id(one.f_code) for one in stack}
            yield from ((code, reader, name) for reader, name in readers if id(reader) not in visible)


@functools.lru_cache(maxsize=1024)
def _warn_of_placeholder(code: CodeType, name: str) -> None:
    log.warning(
        "%s() has assigned the variable %r between a call of step() and the start of its function or undo, which gets "
        "the new value. For the value at the call, pass the variable as an argument of step().",
        code.co_name,
        name,
    )


def _released(*_: Any) -> None:
    raise Interrupted


def _rebound(name: str) -> Misuse:
    problem = f"A function of a step or its undo reads the variable {name!r}, but its loop goes on to the next item."
    advice = f"Pass the item as an argument, as in job.step(name, function, {name}), or add a last parameter"
    return Misuse(f"{problem} {advice} {name}={name}. An undo's first parameter is the step's value.")
