"""Names a class in stored data, and finds it again in another process. The caller checks what kind of class it is."""

import contextlib
import functools
import importlib
import inspect
import operator
import sys
import types
import typing
from typing import Any


def name_of(kind: Any) -> str:
    return f"{kind.__module__}:{getattr(kind, '__qualname__', None) or kind.__name__}"


def find(name: str, base: type = object) -> list[Any]:
    """What has this name, the best match first. Only a class that its module does not export can have several."""
    module, _, path = name.partition(":")
    if "<locals>" not in path:
        # Importing a package's __main__ would run its program.
        with contextlib.suppress(Exception):
            is_skipped = module in sys.modules and module.endswith("__main__")
            if is_skipped or not module.endswith("__main__"):
                owner = sys.modules[module] if is_skipped else importlib.import_module(module)
                return [functools.reduce(getattr, path.split("."), owner)]
    return _in_callers(name) or _among_subclasses(name, base)


def _in_callers(name: str) -> list[type]:
    """A function creates new classes in each call, so concurrent jobs have different classes of one name."""
    variable = name.rpartition("<locals>.")[2].split(".")
    frame = inspect.currentframe()
    while frame is not None:
        code = frame.f_code
        if variable[0] in (*code.co_varnames, *code.co_cellvars, *code.co_freevars):
            with contextlib.suppress(AttributeError, KeyError):
                kind = functools.reduce(getattr, variable[1:], frame.f_locals[variable[0]])
                if isinstance(kind, type) and name_of(kind) == name:
                    return [kind]
        frame = frame.f_back
    return []


def _among_subclasses(name: str, base: type) -> list[type]:
    """The newest class comes first."""
    path = name.partition(":")[2]
    classes, seen = [base], set()
    for kind in classes:
        for subclass in type.__subclasses__(kind):
            if id(subclass) not in seen:
                seen.add(id(subclass))
                classes.append(subclass)
    return [kind for kind in reversed(classes) if kind.__qualname__ == path and name_of(kind) == name]


def describe_type(annotation: Any) -> Any:
    """A type argument of a generic model as JSON: a name, or a list of an origin and its arguments."""
    generic = getattr(annotation, "__pydantic_generic_metadata__", None) or {}
    origin = generic.get("origin") or typing.get_origin(annotation)
    arguments = generic.get("args") or typing.get_args(annotation)
    if origin is typing.Literal and all(type(one) is str for one in arguments):
        return ["literal", *arguments]
    if origin is not None:
        name = "|" if origin is types.UnionType else "Union" if origin is typing.Union else name_of(origin)
        return [name, *map(describe_type, arguments)]
    if annotation is None or annotation is type(None):
        return None
    if annotation is ...:
        return "..."
    return name_of(annotation) if isinstance(annotation, type | typing.TypeVar) else "typing:Any"


def find_type(described: Any) -> Any:
    """Raises an exception if a part of the type no longer exists."""
    if described is None or described == "...":
        return described and ...
    if isinstance(described, str):
        found = find(described)[0]
        if found is Any or isinstance(found, type | typing.TypeVar):
            return found
        raise TypeError(f"{described} is not a type")
    origin, *arguments = described
    if origin == "literal":
        return operator.getitem(typing.cast(Any, typing.Literal), tuple(arguments))
    if origin == "|":
        return functools.reduce(operator.or_, map(find_type, arguments))
    generic: Any = typing.Union if origin == "Union" else find_type(origin)
    return generic[tuple(map(find_type, arguments))]
