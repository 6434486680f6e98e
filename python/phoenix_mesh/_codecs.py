"""The codecs that a program has registered for its own types."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, TypeVar, get_origin

from ._classes import name_of
from .errors import MeshError

T = TypeVar("T")

_RESERVED = (object, type(None), bool, int, float, str, bytes, list, dict)


@dataclass(frozen=True)
class Codec:
    kind: type
    name: str
    encode: Callable[[Any], Any]
    decode: Callable[[Any], Any]

    def encoded(self, value: Any) -> Any:
        """Raises a ValueError whose text continues the value's path."""
        try:
            encoded = self.encode(value)
            is_kept = type(value) is self.kind or isinstance(self.decode(encoded), type(value))
        except Exception as error:
            raise ValueError(f"was refused by the codec {self.name!r}: {error!r}") from error
        if not is_kept:
            raise ValueError(f"is a {type(value).__qualname__}, which the codec {self.name!r} does not give back")
        return encoded


BY_CLASS: dict[type, Codec] = {}
BY_NAME: dict[str, Codec] = {}


def register_codec(
    kind: type[T], encode: Callable[[T], Any], decode: Callable[[Any], T], *, name: str | None = None
) -> None:
    """Lets instances of a class and of its subclasses be values of steps, data and results.

    `encode` returns a value that the package supports, and `decode` builds the instance from it. Steps store `name`,
    which defaults to "module:Class". If the class moves, pass its old name.
    """
    if not isinstance(kind, type) or get_origin(kind) or kind in _RESERVED:
        raise MeshError("ERR_CONFIG", f"register_codec() needs a class other than those of JSON, but has {kind!r}.")
    if not callable(encode) or not callable(decode):
        raise MeshError("ERR_CONFIG", "register_codec() needs two functions, `encode` and `decode`.")
    if name is not None and not (isinstance(name, str) and name and name.isprintable()):
        raise MeshError("ERR_CONFIG", f"The `name` of a codec must be text that is not empty, but is {name!r}.")
    codec = Codec(kind, name or name_of(kind), encode, decode)
    other = BY_NAME.get(codec.name, codec).kind
    # A module that is loaded again has a new class of the same name.
    if name_of(other) != name_of(kind):
        raise MeshError("ERR_CONFIG", f"The codec {codec.name!r} is already registered for {name_of(other)}.")
    BY_CLASS[kind] = BY_NAME[codec.name] = codec


def codec_for(kind: Any) -> Codec | None:
    """The codec of the class or of its nearest base class."""
    if not BY_CLASS or not isinstance(kind, type):
        return None
    return next((BY_CLASS[base] for base in kind.__mro__ if base in BY_CLASS), None)
