"""Works out whether a loop can begin its next round while a function or step of the current one has yet to run."""

from collections.abc import Iterable
from types import CodeType
from typing import NamedTuple

from ._bytecode import Flow, cached_by_code, flow_of

_PURE = ("LOAD_", "BINARY_", "BUILD_TUPLE", "BUILD_STRING", "FORMAT_", "MAKE_FUNCTION", "SET_FUNCTION", "EXTENDED_ARG")


class Rounds(NamedTuple):
    """What the loop that assigns a variable does with a function or step that reads it."""

    timely: frozenset[int] | None = None
    """The places at which the variable has the value of the latest use. None if no round follows a use."""
    waits: bool = False
    """Each round awaits something that may be this function or step."""
    is_shared: bool = False
    """The variable is no item: all rounds give it the same value, or the function wants its latest one."""
    is_made_before: bool = False
    """The function was made before the loop."""
    may_be_correct: bool = False
    """The program may well get the right value after its round, or may never call the function then."""
    loops: frozenset[int] = frozenset()
    """The places within the loops that assign the variable."""
    is_target: bool = False
    """A `for` statement assigns the variable."""


@cached_by_code
def rounds_at(code: CodeType, name: str, offset: int) -> Rounds:
    """For the value of the call at this offset."""
    flow = flow_of(code)
    return _rounds(flow, flow.places("STORE_DEREF", name=name), flow.place_of(offset))


def rounds_of_function(code: CodeType, name: str, inner: CodeType) -> Rounds:
    flow = flow_of(code)
    stores, creation = flow.places("STORE_DEREF", name=name), flow.place_of(flow.creation_of(inner))
    loops = frozenset(at for store in stores for at in flow.loop_around(store, {store}))
    if not loops:
        return Rounds()
    loop = flow.loop_around(creation, stores)
    if _is_constant(flow, stores) or _wants_latest(flow, name, stores, loop, inner):
        return Rounds(is_shared=True)
    uses = _uses(flow, creation, stores, loop)
    found = {use: rounds for use in uses if (rounds := _rounds(flow, stores, use)).timely is not None}
    if not found:
        return Rounds(is_made_before=not loop)
    # A use that no round follows calls the function of the last round.
    last = frozenset(at for use in uses - found.keys() for at in flow.statement_at(use))
    if loop and (after := flow.after_for(loop)) is not None:
        last = last.union(*(flow.reached_from(use, loop) - after - loop for use in uses - found.keys() - after))
    waits = all(one.waits for one in found.values())
    if waits and loop:
        last = last.union(*(flow.reached_from(use, loop) - loop for use in uses - found.keys()))
    timely = last.union(*(one.timely or () for one in found.values()))
    may_be_correct = _ignores_item(flow, stores) or _is_only_kept(flow, creation, loop)
    return Rounds(timely, waits, False, not loop, may_be_correct, loops, _is_target(flow, stores))


def _uses(flow: Flow, creation: int, stores: set[int], loop: set[int]) -> set[int]:
    """Where a function is called or handed over. A mere definition is replaced by that of the next round."""
    statement = flow.statement_at(creation)
    name = flow.stored_at(statement[-1])
    if name is None or not _is_pure(flow, statement[:-1]):
        return {creation}
    loads = flow.loads(name) & flow.reached_from(creation)
    return {creation} if loop and not loads <= _fresh_loads(flow, name, stores, loop) else loads


def _is_constant(flow: Flow, stores: set[int]) -> bool:
    """Whether its only assignment has no call, no branch and no variable of the loop, as in `subject = data.title`."""
    store, *others = stores
    loop, operand = flow.loop_around(store, {store}), flow.operand_of(store)
    if others or flow.is_join(store) or not _is_pure(flow, operand):
        return False
    # The loop may change any object that it passes to a call.
    pure = {at for one in flow.statements if flow.stored_at(one[-1]) and _is_pure(flow, one[:-1]) for at in one[:-1]}
    changed = {one for at in loop - pure for one in (*flow.loaded_at(at), flow.global_at(at), flow.stored_at(at))}
    return (changed - {None}).isdisjoint(one for at in operand for one in (*flow.loaded_at(at), flow.global_at(at)))


def _is_only_kept(flow: Flow, creation: int, loop: set[int]) -> bool:
    """Whether the loop only assigns the function, as in `api.on_event = lambda: …`, so the next one replaces it."""
    end = flow.statement_at(creation)[-1]
    if not loop or not _is_pure(flow, flow.statement_at(creation)[:-1]):
        return False
    if flow.opname_of(end) == "STORE_ATTR":
        return not any(flow.stores(name) & loop for name in flow.loaded_at(end - 1))
    return (name := flow.stored_at(end)) is not None and flow.loads(name).isdisjoint(loop)


def _ignores_item(flow: Flow, stores: set[int]) -> bool:
    """Whether a `for` loop assigns the variable without any variable of its own, as in `client = get_client()`."""
    store, *others = stores
    loop, operand = flow.loop_around(store, {store}), flow.operand_of(store)
    if others or flow.after_for(loop) is None or flow.is_join(store) or _is_target(flow, stores):
        return False
    return not _takes(flow, operand, {name for at in loop if (name := flow.stored_at(at))})


def _is_target(flow: Flow, stores: set[int]) -> bool:
    heads = {flow.line_of(head) for head in flow.places("FOR_ITER", "GET_ANEXT")}
    return any(flow.line_of(store) in heads for store in stores)


def _wants_latest(flow: Flow, name: str, stores: set[int], loop: set[int], inner: CodeType) -> bool:
    """The target of a `for` is always an item. Any other variable is state for a function from before the loop.

    So is a sum for a function that gets its item as an argument.
    """
    if _is_target(flow, stores):
        return False
    if not loop:
        return True
    is_sum = all(
        name in flow.loaded_at(flow.operand_of(store).start)
        and flow.opname_of(store - 1).startswith(("BINARY_", "INPLACE_"))
        for store in stores & loop
    )
    return is_sum and flow.after_for(loop) is not None and inner.co_argcount + inner.co_kwonlyargcount > 0


def _rounds(flow: Flow, stores: set[int], place: int) -> Rounds:
    loop = flow.loop_around(place, stores)
    stores = stores & loop
    rest = flow.reached_from(place, stores) | {place}
    if not stores & flow.reached_from(place, by_errors=False):
        return Rounds()
    handles, collections = _holders(flow, place, stores, loop)
    waits = _waits(flow, place, loop, handles, collections)
    is_async = bool(flow.awaits)
    does_wait = is_async and (place in waits or not stores & flow.reached_from(place, waits, by_errors=False))
    after = flow.after_for(loop)
    if does_wait or (not is_async and after is not None):
        # This includes the way to a `break` or `return`.
        timely = rest - (after or set())
    else:
        # A loop that awaits its collection only in some rounds has several items in it.
        batches = (at for at in flow.awaits if _takes(flow, flow.operand_of(at), collections))
        timely = (rest & loop).difference(*(range(at - 1, at + 3) for at in batches))
    fresh = (flow.statement_at(at) for name in handles for at in _fresh_loads(flow, name, stores, loop) - loop)
    return Rounds(frozenset(timely).union(*filter(loop.isdisjoint, fresh)), does_wait)


def _holders(flow: Flow, place: int, stores: set[int], loop: set[int]) -> tuple[set[str], set[str]]:
    """The variables that hold this place's value for one round, and those that collect it, as in `all.append(task)`."""
    holders: set[str] = set()
    kept: set[str] = set()
    for statement in flow.statements:
        end = statement[-1]
        if end not in loop or end < place or not (place in statement or _takes(flow, statement, holders)):
            continue
        if (target := flow.stored_at(end)) is not None:
            holders.add(target)
        elif flow.opname_of(end) != "POP_TOP":
            # It is `a.b = …` or `a[b] = …`.
            loaded = [name for at in statement for name in flow.loaded_at(at)]
            is_key = flow.opname_of(end) == "STORE_SUBSCR" and bool(flow.loaded_at(end - 1))
            kept.update(loaded[-2:-1] if is_key else loaded[-1:])
        elif flow.awaits.isdisjoint(statement):
            kept.update(flow.loaded_at(statement.start)[:1])
        holders |= kept

    def is_renewed(name: str) -> bool:
        own = {at for at in flow.stores(name) & loop if not _takes(flow, flow.operand_of(at), {name})}
        return bool(own) and (name not in kept or all(place not in flow.reached_from(at, own, False) for at in stores))

    handles = set(filter(is_renewed, holders))
    return handles, holders - handles


def _waits(flow: Flow, place: int, loop: set[int], handles: set[str], collections: set[str]) -> set[int]:
    """The places at which a round may wait for the value of this place."""
    found = set()
    for at in loop:
        opname = flow.opname_of(at)
        if at in flow.awaits or opname == "GET_ITER":
            operand = flow.operand_of(at)
            is_own = operand.start <= place <= at + 1 or _takes(flow, operand, handles | collections)
            if is_own or (at in flow.awaits and _is_signal(flow, operand)):
                found.add(at)
        elif "JUMP" in opname and "_IF_" in opname:
            # As in `while not task.done()` and `if tasks`, but not in `if len(tasks) == 10`.
            operand = flow.operand_of(at)
            if _takes(flow, operand, handles | collections if len(operand) <= 2 else handles):
                found.add(at)
    # A `with` has a copy of its end for each way out of the block.
    lines = {flow.line_of(at) for at in found & flow.awaits}
    return found | {at for at in flow.awaits & loop if flow.line_of(at) in lines}


def _is_signal(flow: Flow, operand: range) -> bool:
    """Whether it calls a variable's method without arguments, as in `await done.wait()`."""
    rest = (flow.opname_of(at) for at in operand[1:])
    is_call = all(one.startswith(("LOAD_ATTR", "LOAD_METHOD", "PRECALL", "CALL")) for one in rest)
    return is_call and len(operand) > 2 and bool(flow.loaded_at(operand.start))


def _fresh_loads(flow: Flow, name: str, stores: set[int], loop: set[int]) -> set[int]:
    """The places that read a variable while it has its value of the latest round."""
    own = flow.stores(name) & loop
    others = (flow.stores(name) - loop) & flow.reached_from(min(loop))
    outdated = [flow.reached_from(store, own, by_errors=False) for store in stores & loop]
    outdated += [flow.reached_from(store, {min(loop)}, by_errors=False) for store in others]
    return flow.loads(name).difference(*outdated)


def _takes(flow: Flow, places: Iterable[int], names: set[str]) -> bool:
    return any(name in names for at in places for name in flow.loaded_at(at))


def _is_pure(flow: Flow, places: range) -> bool:
    return all(flow.opname_of(at).startswith(_PURE) for at in places)
