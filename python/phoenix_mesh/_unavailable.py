"""Stands for a part of a restored exception that was not stored."""

from collections.abc import Collection
from typing import Any, NoReturn

from .errors import MeshError

SECRET = "a secret"


class Unavailable:
    """The attempt in which the step failed had the real value. Any stand-in could make a later attempt take another
    branch, so this one raises an error at each use. It can be logged and tested for truth, and it is not None.
    """

    __slots__ = ("_is_true", "_names", "_what")

    def __init__(self, what: str, names: Collection[str] | None = None, is_true: bool = True) -> None:
        """`names` are the public attributes of the real value, if they are known."""
        self._what, self._names, self._is_true = what, names, is_true

    def _refuse(self, *_: object) -> NoReturn:
        problem = (
            f"This part of a step's exception is {self._what}, so it was not stored, and the job has since resumed."
        )
        raise MeshError(
            "ERR_UNREPRESENTABLE", f"{problem} Catch the exception inside the step, and return what you need."
        )

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_") or (self._names is not None and name not in self._names):
            raise AttributeError(name)
        self._refuse()

    def __bool__(self) -> bool:
        return self._is_true

    def __repr__(self) -> str:
        return f"<{self._what}, not stored>"

    def __str__(self) -> str:
        return self._refuse() if self._what == SECRET else repr(self)

    def __eq__(self, other: object) -> bool:
        return other is not None and self._refuse()

    __hash__ = __len__ = __iter__ = __contains__ = __getitem__ = __call__ = __lt__ = __gt__ = _refuse


def stored_form(what: str, value: object = None) -> dict[str, Any]:
    """The form in which `_stored.decode()` reads a stand-in for the value."""
    try:
        names = None if value is None else [name for name in dir(value) if not name.startswith("_")][:200]
        # The truth of any other object may run a query.
        is_true = bool(value) if isinstance(value, str | bytes | list | tuple | dict) else True
    except Exception:
        names, is_true = None, True
    return {"$py": "unavailable", "value": [what, names, is_true]}
