"""Gives a step's function the variables that it had at the call of step(). Python would look them up when it runs."""

import functools
import inspect
import sys
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from types import CellType, FrameType, FunctionType, MethodType
from typing import Any

from ._attempt import Call, Misuse
from ._bytecode import names_of
from ._variables import Kind, Owner, is_in_loop, looped_globals, owners_of, use_of

_MAX_FUNCTIONS = 64
_UNSET: Any = object()
_CALLABLES = (FunctionType, MethodType, functools.partial)
_PLACEHOLDERS = (type(None), int, float, str, bytes, tuple, list, dict, set)


@dataclass(slots=True)
class Variable:
    cell: CellType
    value: Any
    is_item: bool


Results = dict[int, Variable]
"""By the id of its cell, each variable that an undo reads and that gets its value only after the call of step()."""


class Closure:
    """A function with its arguments, and the values of those variables that are assigned again.

    The item of a loop is always the one at the call. Any other variable gets its old value back only if it has changed
    before the function starts, and not if it was a flag or a placeholder, because the function may be waiting for it.
    The function then runs as a copy, so the handler's own variables never change.
    """

    __slots__ = ("_args", "_cells", "_function", "_globals", "_stale", "_variables")

    def __init__(self, function: Callable[..., Any], args: tuple[Any, ...], results: Results | None = None) -> None:
        """Call it on the stack of the user's call. `results` is given for an undo."""
        self._function = function
        self._args = args
        self._variables: dict[int, Variable] = {}
        self._globals: dict[int, dict[str, Any]] = {}
        self._stale: list[tuple[Owner, Variable]] = []
        self._cells: list[CellType] = []
        """Those of its copies, which no loop assigns."""
        stack = _stack(sys._getframe(1))
        for one in self._functions_in([function, *args]):
            if one.__closure__ is not None:
                for cell, owner in zip(one.__closure__, owners_of(one, (at.f_code for at in stack)), strict=True):
                    if owner is not None and id(cell) not in self._variables:
                        self._capture(cell, owner, stack, results)
            for at in stack:
                if at.f_globals is one.__globals__ and (names := looped_globals(at.f_code, at.f_lasti)):
                    read = names_of(one.__code__, "LOAD_GLOBAL") - names_of(one.__code__, "STORE_GLOBAL")
                    values = {name: at.f_globals[name] for name in names if name in read and name in at.f_globals}
                    self._globals[id(one)] = self._globals.get(id(one), {}) | values

    def _capture(self, cell: CellType, owner: Owner, stack: list[FrameType], results: Results | None) -> None:
        value = _content(cell)
        offset = next((at.f_lasti for at in stack if at.f_code is owner.code), None)
        kind, is_result = use_of(owner.code, owner.name, owner.creation if offset is None else offset)
        variable = Variable(cell, value, kind is Kind.ITEM)
        if owner.runs_ahead and not _is_making(owner, stack):
            self._stale.append((owner, variable))
        if kind is Kind.SHARED:
            return
        if results is not None and is_result:
            # The variable now holds the result of the previous step that has used it in this way.
            if (previous := results.get(id(cell))) is not None:
                previous.value = value
            variable.value, variable.is_item = _UNSET, True
            results[id(cell)] = variable
        elif not variable.is_item and (type(value) is bool or (type(value) in _PLACEHOLDERS and not value)):
            return
        self._variables[id(cell)] = variable

    def check(self, call: Call) -> None:
        """Raises an error if a loop may have gone on to its next item even before the call of step()."""
        for owner, variable in self._stale:
            # A generator makes its next function only on demand.
            if owner.code.co_flags & inspect.CO_GENERATOR and not call.is_branch:
                continue
            if any(cell is variable.cell for outer in _closures_around(call) for cell in outer._cells):
                continue
            is_waiting = any(_is_making(owner, _stack(top)) for top in sys._current_frames().values())
            if not is_waiting or _content(variable.cell) is not variable.value:
                raise _rebound(owner.name)

    def bound(self) -> tuple[Callable[..., Any], tuple[Any, ...]]:
        """The function to call now, and its arguments."""
        if not self._variables and not self._globals:
            return self._function, self._args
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
        self._cells += fresh.values()
        closure = tuple(fresh.get(id(cell), cell) for cell in cells)
        made = copies[id(value)] = FunctionType(code, namespace, value.__name__, None, closure)
        made.__dict__, made.__kwdefaults__ = value.__dict__, value.__kwdefaults__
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
                todo += value.__defaults__ or ()
                for cell in value.__closure__ or ():
                    todo.append(values[id(cell)] if values and id(cell) in values else _content(cell))


def _closures_around(call: Call) -> Iterator[Closure]:
    outer = call.frame.call
    while outer is not None:
        yield from (closure for closure in (outer.function, outer.undo) if closure is not None)
        outer = outer.frame.call


def _stack(top: FrameType | None) -> list[FrameType]:
    frames = []
    while top is not None:
        frames.append(top)
        top = top.f_back
    return frames


def _is_making(owner: Owner, stack: Iterable[FrameType]) -> bool:
    """Whether the owner is still in the loop that has made the closure."""
    return any(at.f_code is owner.code and is_in_loop(owner.code, at.f_lasti, owner.creation) for at in stack)


def _content(cell: CellType) -> Any:
    try:
        return cell.cell_contents
    except ValueError:
        return _UNSET


def _rebound(name: str) -> Misuse:
    problem = f"A step's function reads the variable {name!r}, but its loop has gone on to the next item."
    return Misuse(f"{problem} Pass the item as an argument, as in job.step(name, function, {name}).")
