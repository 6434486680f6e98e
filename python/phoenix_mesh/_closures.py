"""Gives a step's function the variables that it had at the call of step(). Python would look them up when it runs."""

import functools
import inspect
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from types import CellType, CodeType, FrameType, FunctionType, MethodType
from typing import Any, NamedTuple

from ._attempt import FRAME, Call, Frame, Misuse
from ._bytecode import cached_by_code, flow_of, names_of
from ._logs import log
from ._references import functions_within
from ._rounds import rounds_at
from ._stacks import ASYNC, callers_in, is_branch_of, is_late, stack_of, stacks_of_job
from ._variables import Kind, Owner, is_part_of, looped_globals, owners_of, rebinds_cells, use_of

_MAX_FUNCTIONS = 64
_UNSET: Any = object()
_CALLABLES = (FunctionType, MethodType, functools.partial)
_PLACEHOLDERS = (type(None), int, float, str, bytes, tuple, list, dict, set)

# The functions that a step has found within an object during their own round.
_used_in_round: dict[tuple[int, int], Owner] = {}


@dataclass(slots=True)
class Variable:
    cell: CellType
    value: Any
    is_item: bool


Results = dict[int, Variable]
"""By the id of its cell, each variable that an undo reads and that gets its value only after the call of step()."""


class Held(NamedTuple):
    """A variable of a function within a list or an object, which cannot get its old value back."""

    owner: Owner
    variable: Variable
    frame: FrameType | None
    """That of the owner, if it was on the stack."""
    offset: int
    """Where the owner was at the call of step()."""


class Closure:
    """A function with its arguments, and the values of those variables that are assigned again.

    The item of a loop is always the one at the call. Any other variable gets its old value back only if it has changed
    before the function starts, and not if it was a flag or a placeholder, because the function may be waiting for it.
    The function then runs as a copy, so the handler's own variables never change. A function within any other object
    cannot be replaced by a copy, so its step fails unless the variable keeps its value for as long as it is needed.
    """

    __slots__ = ("_args", "_function", "_globals", "_held", "_late", "_owners", "_unsure", "_variables")

    def __init__(self, function: Callable[..., Any], args: tuple[Any, ...], results: Results | None = None) -> None:
        """Call it on the stack of the user's call. `results` is given for an undo."""
        self._function = function
        self._args = args
        self._variables: dict[int, Variable] = {}
        self._globals: dict[int, dict[str, Any]] = {}
        self._owners: list[Owner] = []
        self._held: list[Held] = []
        self._late: list[Owner] = []
        """Their loops had gone on before the call of step()."""
        self._unsure: list[tuple[Owner, Variable, bool]] = []
        """Their loops may run in another thread. The flag is set for a function within an object."""
        stack = stack_of(sys._getframe(1))
        direct = list(self._functions_in([function, *args]))
        for one in direct:
            self._capture(one, stack, results, is_held=False)
            for at in stack:
                if at.f_globals is one.__globals__ and (names := looped_globals(at.f_code, at.f_lasti)):
                    read = names_of(one.__code__, "LOAD_GLOBAL") - names_of(one.__code__, "STORE_GLOBAL")
                    values = {name: at.f_globals[name] for name in names if name in read and name in at.f_globals}
                    self._globals[id(one)] = self._globals.get(id(one), {}) | values
        if _may_rebind(stack):
            for one in functions_within([function, *args]):
                if one not in direct:
                    self._capture(one, stack, results, is_held=True)

    def _capture(self, function: FunctionType, stack: list[FrameType], results: Results | None, is_held: bool) -> None:
        if function.__closure__ is None:
            return
        owners = owners_of(function.__code__, function.__globals__, stack)
        for cell, owner in zip(function.__closure__, owners, strict=True):
            if owner is None or (is_held and (owner.is_outside or owner.rounds.is_shared)):
                continue
            self._owners.append(owner)
            frame = next((at for at in stack if at.f_code is owner.code), None)
            offset = owner.creation if frame is None else frame.f_lasti
            variable = self._variables.get(id(cell)) or self._variable_in(cell, owner, offset, results)
            if is_held and variable is not None and (variable.is_item or not owner.rounds.is_made_before):
                self._held.append(Held(owner, variable, frame, offset))
            if owner.rounds.timely is None:
                continue
            if frame is None and not owner.code.co_flags & ASYNC:
                self._unsure.append((owner, Variable(cell, _content(cell), True), is_held))
            elif is_late(owner, FRAME.get(), stack) and not (is_held and _is_left_over(owner, FRAME.get(), stack)):
                self._late.append(owner)
            elif is_held:
                _used_in_round[id(owner.code), owner.creation] = owner

    def _variable_in(self, cell: CellType, owner: Owner, offset: int, results: Results | None) -> Variable | None:
        value = _content(cell)
        kind, is_result = use_of(owner.code, owner.name, offset)
        variable = Variable(cell, value, kind is Kind.ITEM)
        if kind is Kind.SHARED:
            return None
        if results is not None and is_result:
            # The variable now holds the result of the previous step that has used it in this way.
            if (previous := results.get(id(cell))) is not None:
                previous.value = value
            variable.value, variable.is_item = _UNSET, True
            results[id(cell)] = variable
        elif not variable.is_item and (type(value) is bool or (type(value) in _PLACEHOLDERS and not value)):
            return None
        self._variables[id(cell)] = variable
        return variable

    def check(self, call: Call) -> None:
        """Raises an error if the function may see the item of a later round."""
        if not (self._late or self._unsure or self._held):
            return
        stale = [*self._late, *(held.owner for held in self._held if self._may_change(held, call))]
        for owner, variable, is_held in self._unsure:
            if is_held and _is_left_over(owner, call.frame, []):
                continue
            if _content(variable.cell) is not variable.value or is_late(owner, call.frame, (), call.is_branch):
                stale.append(owner)
        for owner in stale:
            if not is_bound_by_step(owner, call.frame) and is_certain(owner):
                raise _rebound(owner.name)

    def _may_change(self, held: Held, call: Call) -> bool:
        owner, variable, frame, offset = held
        if frame is None and _is_left_over(owner, call.frame, []):
            return False
        if variable.value is not _UNSET and _content(variable.cell) is not variable.value:
            return True
        rounds = rounds_at(owner.code, owner.name, offset) if frame is not None else owner.rounds
        if not variable.is_item or rounds.timely is None:
            return False
        if self is call.undo:
            return not owner.rounds.is_made_before
        if call.is_branch and owner.code.co_flags & inspect.CO_COROUTINE and not rounds.waits:
            return True
        return call.is_branch and frame is not None and flow_of(owner.code).place_of(frame.f_lasti) not in rounds.timely

    def bound(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
        """The function to call now, and its arguments."""
        if not self._variables and not self._globals:
            return self._function, self._args
        for owner, variable, frame, _ in self._held:
            has_changed = variable.value is not _UNSET and _content(variable.cell) is not variable.value
            if frame is not None and has_changed and is_certain(owner):
                raise _rebound(owner.name)
        values = {
            key: one.value
            for key, one in self._variables.items()
            if one.value is not _UNSET and (one.is_item or one.value is not _content(one.cell))
        }
        copies: dict[int, Any] = {}
        return self._copy(self._function, values, copies), tuple(self._copy(one, values, copies) for one in self._args)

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
            if id(cell) in values or (name not in assigned and self._is_affected(_content(cell), values))
        }
        closure = tuple(fresh.get(id(cell), cell) for cell in cells)
        made = copies[id(value)] = FunctionType(code, namespace, value.__name__, None, closure)
        made.__dict__ = value.__dict__
        made.__kwdefaults__ = value.__kwdefaults__ and {name: copy(one) for name, one in value.__kwdefaults__.items()}
        made.__defaults__ = value.__defaults__ and tuple(map(copy, value.__defaults__))
        for cell in cells:
            if id(cell) in fresh:
                fresh[id(cell)].cell_contents = copy(values.get(id(cell), _content(cell)))
        return made

    def _is_affected(self, value: Any, values: dict[int, Any]) -> bool:
        return type(value) in _CALLABLES and any(
            any(id(cell) in values for cell in one.__closure__ or ()) or self._old_globals(one)
            for one in self._functions_in([value], values)
        )

    def _old_globals(self, function: FunctionType) -> dict[str, Any]:
        values = self._globals.get(id(function), {})
        return {name: old for name, old in values.items() if function.__globals__.get(name, _UNSET) is not old}

    @staticmethod
    def _functions_in(todo: list[Any], values: dict[int, Any] | None = None) -> Iterator[FunctionType]:
        """These functions, and those that they hold."""
        seen: set[int] = set()
        for value in todo:
            if type(value) not in _CALLABLES or id(value) in seen or len(seen) == _MAX_FUNCTIONS:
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
                    todo.append(values[id(cell)] if values and id(cell) in values else _content(cell))


def is_bound_by_step(owner: Owner, frame: Frame) -> bool:
    """Whether a step or undo around this frame has already taken care of the variable."""
    while (call := frame.call) is not None:
        closure = call.undo if frame.is_undo else call.function
        if closure is not None and any(one.code is owner.code and one.name == owner.name for one in closure._owners):
            return True
        frame = call.frame
    return False


def is_certain(owner: Owner) -> bool:
    """Whether a late read of the variable is a fault. If the program may be correct, it only gets a warning."""
    if owner.rounds.may_be_correct:
        _warn_once(owner.code, owner.name)
    return not owner.rounds.may_be_correct


@cached_by_code
def _warn_once(code: CodeType, name: str) -> None:
    log.warning(
        "A function from a loop in %s() may read the variable %r after the loop has gone on, and then gets its latest "
        "value. Bind the variable with a default argument, or assign it before the loop if it never changes.",
        code.co_name,
        name,
    )


def _may_rebind(stack: list[FrameType]) -> bool:
    """Whether a search of the arguments can find anything. A thread without a context cannot tell."""
    frame = FRAME.get()
    if frame is None or any(rebinds_cells(at.f_code) for at in callers_in(stack)):
        return True
    return is_branch_of(frame) and any(rebinds_cells(at.f_code) for at in stacks_of_job(frame))


def _is_left_over(owner: Owner, frame: Frame | None, stack: list[FrameType]) -> bool:
    """Whether an object may merely still hold the function: from before the job, or from steps within its loop."""
    running = (*callers_in(stack), *stacks_of_job(frame))
    if not any(is_part_of(owner.code, at.f_code) for at in running):
        return True
    return (id(owner.code), owner.creation) in _used_in_round and any(at.f_code is owner.code for at in stack)


def _content(cell: CellType) -> Any:
    try:
        return cell.cell_contents
    except ValueError:
        return _UNSET


def _rebound(name: str) -> Misuse:
    problem = f"A function of a step or its undo reads the variable {name!r}, but its loop goes on to the next item."
    advice = f"Pass the item as an argument, as in job.step(name, function, {name}), or bind it with {name}={name}."
    return Misuse(f"{problem} {advice}")
