"""Stands for a part of a step's exception or value that was not stored."""

from collections.abc import Collection
from typing import Any, NoReturn

from .errors import MeshError

SECRET = "a secret"

_PLAIN = (str, bytes, list, tuple, dict, set, frozenset)


class Unavailable:
    """The attempt in which the step failed had the real value. Any stand-in could make a later attempt take another
    branch, so this one raises an error at each use. It has a `repr()` for logs, and it is not None.
    """

    __slots__ = ("_has_text", "_is_true", "_names", "_what")

    def __init__(
        self, what: str, names: Collection[str] | None = None, is_true: bool | None = True, has_text: bool = True
    ) -> None:
        """`names` are the public attributes of the real value, and `is_true` its truth, if they are known.

        Without `has_text`, the real value's `str()` only described it, so that of the stand-in may do so too.
        """
        self._what, self._names, self._is_true, self._has_text = what, names, is_true, has_text

    def _problem(self) -> str:
        problem = f"This part of a step's exception is {self._what}, so it was not stored, and the job has resumed."
        return f"{problem} Catch the exception inside the step, and return what you need."

    def _refuse(self, *_: object) -> NoReturn:
        raise MeshError("ERR_UNREPRESENTABLE", self._problem())

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or (self._names is not None and name not in self._names):
            raise AttributeError(name)
        self._refuse()

    def __bool__(self) -> bool:
        return self._refuse() if self._is_true is None else self._is_true

    def __repr__(self) -> str:
        return f"<{self._what}, not stored>"

    def __str__(self) -> str:
        return self._refuse() if self._has_text else repr(self)

    def __eq__(self, other: object) -> bool:
        return other is not None and self._refuse()

    __hash__ = __len__ = __iter__ = __contains__ = __getitem__ = __call__ = __lt__ = __gt__ = _refuse
    __enter__ = __exit__ = __aenter__ = __aexit__ = _refuse


class LeftOut(Unavailable):
    """Stands for an attribute of a step's value, which would otherwise silently have its default."""

    __slots__ = ()

    def _problem(self) -> str:
        return f"{self._what} of a step's value could not be stored. Assign it again after the step."


def stored_form(what: str, value: object = None) -> dict[str, Any]:
    """The form in which `_stored.decode()` reads a stand-in for the value."""
    if isinstance(value, Unavailable):
        details = [value._what, value._names, value._is_true, value._has_text]
        return {"$py": "unavailable", "value": details}
    kind: Any = type(value)
    try:
        names = None if value is None else [name for name in dir(value) if not name.startswith("_")][:200]
        # The truth of any other object may run a query.
        is_unknown = value is not None and (hasattr(kind, "__bool__") or hasattr(kind, "__len__"))
        is_true = bool(value) if isinstance(value, _PLAIN) else None if is_unknown else True
    except Exception:
        names, is_true = None, None
    has_text = value is None or kind.__str__ is not object.__str__ or kind.__eq__ is not object.__eq__
    return {"$py": "unavailable", "value": [what, names, is_true, has_text]}
