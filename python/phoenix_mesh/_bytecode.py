"""Answers questions about the control flow of a function, such as whether a loop assigns one of its variables."""

import bisect
import dis
import functools
from collections import deque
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
_STATEMENT_ENDS = ("STORE_", "POP_TOP", "RETURN_VALUE")
_OPERANDS = {"STORE_ATTR": 2, "STORE_SUBSCR": 3}
_LOADS = ("LOAD_FAST", "LOAD_DEREF", "LOAD_CLOSURE")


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
        self._previous: list[list[int]] = [[] for _ in self._instructions]
        for place in range(len(self._instructions)):
            for later in self._next[place] + self._on_error[place]:
                self._previous[later].append(place)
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

    def opname_of(self, place: int) -> str:
        return self._instructions[place].opname

    def is_awaited(self, offset: int) -> bool:
        """Whether the code awaits the value of the call at this offset at once, or is in that wait."""
        place = self.place_of(offset)
        return place in self.awaits or place + 1 in self.awaits or self.opname_of(place + 1) == "GET_AWAITABLE"

    def is_join(self, place: int) -> bool:
        return len(self._previous[place]) > 1

    def loaded_at(self, place: int) -> tuple[str, ...]:
        """The variables that it reads, or gives to an inner function. Since Python 3.13, there may be two."""
        one = self._instructions[place]
        if one.opname == "STORE_FAST_LOAD_FAST":
            return (one.argval[1],)
        if not one.opname.startswith(_LOADS) or one.opname == "LOAD_FAST_AND_CLEAR":
            return ()
        return one.argval if isinstance(one.argval, tuple) else (one.argval,)

    def global_at(self, place: int) -> str | None:
        one = self._instructions[place]
        return str(one.argval) if one.opname in ("LOAD_GLOBAL", "STORE_GLOBAL") else None

    def stored_at(self, place: int) -> str | None:
        one = self._instructions[place]
        if not one.opname.startswith(("STORE_FAST", "STORE_DEREF")):
            return None
        return str(one.argval[0] if isinstance(one.argval, tuple) else one.argval)

    def loads(self, name: str) -> set[int]:
        return {place for place in range(len(self._instructions)) if name in self.loaded_at(place)}

    def stores(self, name: str) -> set[int]:
        return {place for place in range(len(self._instructions)) if name == self.stored_at(place)}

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

    def operand_of(self, place: int) -> range:
        """The places that compute the value that this one takes. For the end of a `with`, that is the whole block."""
        if place in self.awaits:
            place = next((at for at in range(place, 0, -1) if self.opname_of(at).startswith("GET_")), place)
        depths, count = self._depths, _OPERANDS.get(self.opname_of(place), 1)
        return range(next((at for at in range(place - 1, -1, -1) if depths[at] <= depths[place] - count), place), place)

    @functools.cached_property
    def statements(self) -> list[range]:
        """Each ends with the place that assigns, returns or discards a value."""
        ends = (at for at, one in enumerate(self._instructions) if one.opname.startswith(_STATEMENT_ENDS))
        return [range(self.operand_of(end).start, end + 1) for end in ends]

    @functools.cached_property
    def _depths(self) -> list[int]:
        """The size of the stack before each place. Only differences within a statement have a meaning."""
        depths: dict[int, int] = {}
        todo = deque([(0, 0)])
        while todo:
            place, depth = todo.pop()
            if place not in depths:
                depths[place], one = depth, self._instructions[place]
                todo.extendleft((handler, depth) for handler in self._on_error[place])
                for later in self._next[place]:
                    is_jump = later != place + 1 or one.opname in _GOTOS
                    todo.append((later, depth + dis.stack_effect(one.opcode, one.arg, jump=is_jump)))
        return [depths.get(place, 0) for place in range(len(self._instructions))]

    def statement_at(self, place: int) -> range:
        return min((one for one in self.statements if place in one), key=len, default=range(place, place + 1))

    def after_for(self, loop: set[int]) -> set[int] | None:
        """The places that follow the regular end of a `for` loop. None for any other loop."""
        head = min(loop)
        head += self.opname_of(head) == "EXTENDED_ARG"
        if self.opname_of(head) == "SETUP_FINALLY" and self.opname_of(head + 1) == "GET_ANEXT":
            head += 1
        if self.opname_of(head) not in ("FOR_ITER", "GET_ANEXT"):
            return None
        ends = set(self._on_error[head][-1:] if self.opname_of(head) == "GET_ANEXT" else self._next[head]) - loop
        return ends.union(*(self.reached_from(end, loop) for end in ends)) - loop

    def loop_around(self, place: int, others: Collection[int]) -> set[int]:
        """The innermost loop that has this place and one of the others. It is empty if there is none."""
        loop: set[int] = set()
        heads: set[int] = set()
        while True:
            later, todo = self.reached_from(place, heads) - heads, [place]
            inner: set[int] = set()
            for at in todo:
                todo += (new := later.intersection(self._previous[at]) - inner)
                inner |= new
            if place not in inner or inner.isdisjoint(others):
                return loop
            loop = inner
            heads.add(min(loop))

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
