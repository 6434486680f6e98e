"""Reads annotations one at a time, so that a name that exists only for type checkers matters only where it is used."""

import contextlib
import dataclasses
import functools
import inspect
import operator
import sys
import types
import typing
from collections.abc import Callable
from typing import Any

from .errors import MeshError

if sys.version_info >= (3, 14):
    import annotationlib

    _SIGNATURE: dict[str, Any] = {"annotation_format": annotationlib.Format.FORWARDREF}
    _own_annotations = functools.partial(annotationlib.get_annotations, format=annotationlib.Format.FORWARDREF)
else:
    _SIGNATURE: dict[str, Any] = {}
    _own_annotations = inspect.get_annotations

_QUALIFIERS = ("Required", "NotRequired", "ReadOnly", "Final")


def signature_of(function: Callable[..., Any], follow_wrapped: bool = True) -> inspect.Signature:
    """Unlike `inspect.signature()`, it accepts lazy annotations with undefined names."""
    return inspect.signature(function, follow_wrapped=follow_wrapped, **_SIGNATURE)


def resolve(hint: Any, subject: str, globals: dict[str, Any], locals: dict[str, Any]) -> Any:
    """Evaluates the names in an annotation. Raises ERR_CONFIG."""

    def evaluate(hint: Any) -> Any:
        holder = type("Holder", (), {"__annotations__": {"hint": hint}})
        return complete(typing.get_type_hints(holder, globals, locals, include_extras=True)["hint"])

    def complete(hint: Any) -> Any:
        # Python 3.10 leaves the name in `list["Order"]` as it is.
        if isinstance(hint, str):
            return evaluate(hint)
        arguments = typing.get_args(hint)
        if sys.version_info < (3, 11) and isinstance(hint, types.UnionType):
            return functools.reduce(operator.or_, map(complete, arguments))
        is_alias = isinstance(hint, types.GenericAlias) and arguments
        return hint.__origin__[tuple(map(complete, arguments))] if is_alias else hint

    try:
        return evaluate(hint)
    except (NameError, AttributeError) as error:
        advice = "Define or import it at the top level of the module, outside `if TYPE_CHECKING`"
        raise MeshError("ERR_CONFIG", f"Cannot read the annotation of {subject}: {error}. {advice}.") from error


def unwrapped(annotation: Any) -> Any:
    """The type within `Annotated`, a qualifier such as `Required`, a `NewType` or the alias of a `type` statement."""
    origin, arguments = typing.get_origin(annotation), typing.get_args(annotation)
    if origin is typing.Annotated or getattr(origin, "_name", None) in _QUALIFIERS:
        return unwrapped(arguments[0])
    if isinstance(annotation, dataclasses.InitVar):
        return unwrapped(annotation.type)
    for name in ("__supertype__", "__value__"):
        if hasattr(origin or annotation, name):
            return unwrapped(getattr(origin or annotation, name))
    return type(None) if annotation is None else annotation


def is_any(annotation: Any) -> bool:
    return annotation in (Any, object, inspect.Parameter.empty) or isinstance(annotation, typing.TypeVar)


def is_union(annotation: Any) -> bool:
    return typing.get_origin(annotation) in (typing.Union, types.UnionType)


def is_record(kind: Any) -> bool:
    """Whether this is a dataclass, a TypedDict or a NamedTuple."""
    is_declared = dataclasses.is_dataclass(kind) or hasattr(kind, "__required_keys__") or hasattr(kind, "_fields")
    return isinstance(kind, type) and is_declared


def members_of(kind: Any) -> dict[str, bool]:
    """The members that a record is built from, each with whether it is required."""
    if not hasattr(kind, "__required_keys__"):
        return {name: one.default is one.empty for name, one in signature_of(kind).parameters.items()}
    return {name: _is_required(kind, name, hint) for name, hint in _own_annotations(kind).items()}


def _is_required(kind: Any, name: str, hint: Any) -> bool:
    """A TypedDict does not see a qualifier in an annotation that is still text."""
    qualifier = getattr(hint, "__forward_arg__", "").partition("[")[0].rpartition(".")[2]
    return qualifier == "Required" or (qualifier != "NotRequired" and name in kind.__required_keys__)


@functools.lru_cache(maxsize=1024)
def member_type(kind: type, name: str) -> Any:
    """The annotation of a record's member. Raises ERR_CONFIG."""
    for owner in kind.__mro__:
        if name in (hints := _own_annotations(owner)):
            # A class in a function may refer to itself.
            scope = {key: one for key, one in vars(owner).items() if isinstance(one, type)} | {owner.__name__: owner}
            scope |= {one.__name__: one for one in getattr(owner, "__type_params__", ())}
            module = getattr(sys.modules.get(owner.__module__), "__dict__", {})
            return resolve(hints[name], f"{kind.__name__}.{name}", module, scope)
    return Any


def is_model(kind: Any) -> bool:
    """Whether this is a Pydantic model. It does not import Pydantic."""
    base = getattr(sys.modules.get("pydantic.main"), "BaseModel", None)
    return base is not None and hasattr(base, "model_dump") and base in getattr(kind, "__mro__", ())


def types_in(annotation: Any, enters_models: bool) -> list[Any]:
    """The annotation, its arguments and the types of its members, at any depth."""
    found = [annotation]
    for each in found:
        inner = unwrapped(each)
        kind = typing.get_origin(inner) or inner
        parts = [kind, *(() if kind is typing.Literal else typing.get_args(inner))]
        if is_model(kind):
            parts += [one.annotation for one in kind.model_fields.values() if enters_models]
        elif is_record(kind):
            for name in members_of(kind):
                with contextlib.suppress(MeshError):
                    parts.append(member_type(kind, name))
        found += [one for one in parts if one not in found]
    return found


def late_fields(kind: Any) -> list[str]:
    """The fields of a dataclass that its constructor does not take."""
    if not (isinstance(kind, type) and dataclasses.is_dataclass(kind)):
        return []
    return [one.name for one in dataclasses.fields(kind) if False in (one.init, getattr(one.default, "init", True))]
