"""Answers questions about the control flow of a function, such as whether a loop assigns one of its variables."""

import bisect
import dis
import functools
from collections.abc import Callable, Collection, Iterator
from types import CodeType
from typing import Any, TypeVar, cast

F = TypeVar("F", bound=Callable[..., Any])

_MAX_CACHED = 16_384
_JUMPS = frozenset(getattr(dis, "hasjump", None) or (*dis.hasjrel, *dis.hasjabs))
_RETURNS = ("RETURN_VALUE", "RETURN_CONST")
_GOTOS = ("JUMP_FORWARD", "JUMP_ABSOLUTE", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT")
_AWAITS = ("SEND", "YIELD_FROM")
_COMPREHENSIONS = ("<listcomp>", "<setcomp>", "<dictcomp>", "<genexpr>")


def cached_by_code(function: F) -> F:
    """Like functools.cache, but it goes by the identity of the first argument, because hashing code is slow."""
    results: dict[tuple[Any, ...], tuple[CodeType, Any]] = {}

    @functools.wraps(function)
    def cached(code: CodeType, *args: Any) -> Any:
        key = (id(code), *args)
        if (found := results.get(key)) is None:
            if len(results) >= _MAX_CACHED:
                results.clear()
            found = results[key] = (code, function(code, *args))
        return found[1]

    return cast(F, cached)


def inner_codes(code: CodeType) -> Iterator[CodeType]:
    return (one for one in code.co_consts if isinstance(one, CodeType))


def is_comprehension(code: CodeType) -> bool:
    return code.co_name in _COMPREHENSIONS


@cached_by_code
def names_of(code: CodeType, opname: str) -> frozenset[str]:
    """The names that an operation such as STORE_GLOBAL has in the code, or in a function within it."""
    own = {one.argval for one in dis.get_instructions(code) if one.opname == opname}
    return frozenset(own).union(*(names_of(inner, opname) for inner in inner_codes(code)))


class Flow:
    """The control flow graph of one function. A *place* is the index of an instruction."""

    def __init__(self, code: CodeType) -> None:
        bytecode = dis.Bytecode(code)
        self._instructions = list(bytecode)
        self._offsets = [one.offset for one in self._instructions]
        self._next: list[list[int]] = [[] for _ in self._instructions]
        self._on_error: list[list[int]] = [[] for _ in self._instructions]
        guarded = [(one.start, one.end, one.target) for one in getattr(bytecode, "exception_entries", ())]
        for place, one in enumerate(self._instructions):
            # Python 3.10 has instructions in place of an exception table.
            if one.opcode in _JUMPS and one.opname.startswith("SETUP_"):
                guarded.append((one.offset, one.argval, one.argval))
            elif one.opcode in _JUMPS:
                self._next[place].append(self.place_of(one.argval))
            if one.opname not in (*_RETURNS, *_GOTOS, "RAISE_VARARGS", "RERAISE") and place + 1 < len(self._next):
                self._next[place].append(place + 1)
        for start, end, target in guarded:
            for place in range(self.place_of(start), self.place_of(end - 1) + 1):
                self._on_error[place].append(self.place_of(target))
        self._lines = [0] * len(self._instructions)
        for start, end, line in code.co_lines():
            for place in range(self.place_of(start), self.place_of(end - 1) + 1):
                self._lines[place] = line or 0
        self.has_handlers = bool(guarded)
        self.awaits = self.places(*_AWAITS)
        self.returns = self.places(*_RETURNS)

    def place_of(self, offset: int) -> int:
        return max(0, bisect.bisect_right(self._offsets, offset) - 1)

    def line_of(self, place: int) -> int:
        return self._lines[place]

    def places(self, *opnames: str, name: str | None = None) -> set[int]:
        found = enumerate(self._instructions)
        return {place for place, one in found if one.opname in opnames and (name is None or one.argval == name)}

    def creation_of(self, inner: CodeType) -> int:
        """The offset at which a function with this code is made."""
        return next((one.offset for one in self._instructions if one.argval is inner), 0)

    def statement_end(self, place: int) -> int:
        """The place at which the statement assigns or discards its value."""
        ends = (at for at, one in enumerate(self._instructions) if one.opname.startswith(("STORE_", "POP_TOP")))
        return next((at for at in ends if at > place), place)

    def reached_from(self, place: int, stops: Collection[int] = (), by_errors: bool = True) -> set[int]:
        """The places that may come later. The search includes the `stops`, but does not go beyond them."""
        reached: set[int] = set()
        todo = [place]
        while todo:
            at = todo.pop()
            for one in self._next[at] + self._on_error[at] if by_errors else self._next[at]:
                if one not in reached and one not in stops:
                    todo.append(one)
                reached.add(one)
        return reached


@cached_by_code
def flow_of(code: CodeType) -> Flow:
    return Flow(code)
