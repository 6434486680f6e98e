"""Copies a step's exception, so that the handler catches the same one in every attempt.

The attempt in which the step fails catches the original, with its live objects. A later one catches the copy. Two rules
keep them from taking different branches:

- Text that is too long, and a credential within a text, are changed in the original too.
- Any other part that is not stored becomes `Unavailable` in the copy.

A copy has a record for each exception that the first refers to, and a list of their long texts, which are often
repeated. A value in a record is a form and its content. The forms are stored data, and 0.4.0 has written single records
with the forms "value", "part" and "error".
"""

import base64
import contextlib
import json
import logging
import sys
import types
import zlib
from collections.abc import Callable
from typing import Any, AnyStr

from ._classes import find, name_of
from ._hidden_parts import MAX_DEPTH, described_part, named_items, restored_part, without_credentials
from ._responses import at, provider_fields, text_at
from ._secrets import is_secret_name, masked, redacted
from ._stored import decode, encode
from ._unavailable import SECRET, Unavailable, stored_form

# On a restored exception: its description, and its `retryable` at that time.
RESTORED = "__mesh_restored__"
RAISED = "__mesh_raised__"

# The longest text or value of each try to make a copy fit.
_LIMITS = (2**22, 2**20, 2**18, 2**17, 2**16, 3 * 2**14, 2**15, 3 * 2**13, 2**14, 2**13, 2**12, 2**10, 2**8)
_CUT = "\n[... cut, because the exception is too large to store ...]\n"
_LONG_TEXT = 128
_SECRET = stored_form(SECRET, "text")
_CONTAINERS = {"list": list, "tuple": tuple}

_log = logging.getLogger("phoenix_mesh")


def pack(error: BaseException, max_chars: int) -> str | None:
    """The compressed copy, or None if none fits. It may shorten and mask the text of the error and of its causes."""
    has_cut, masked_ids = False, set[int]()
    # The exception that was being handled is left out before any text is cut.
    for limit, has_context in ((_LIMITS[0], True), *((limit, False) for limit in _LIMITS)):
        recorder = _Recorder(limit, has_context, masked_ids)
        with contextlib.suppress(Exception):
            text = json.dumps(recorder.record_all(error), separators=(",", ":"), ensure_ascii=False)
            if packed := _compressed(text.encode(errors="surrogatepass"), max_chars * 4 // 5):
                if has_cut or recorder.has_cut:
                    _log.warning("A %s is too large to store, so it was shortened.", type(error).__name__)
                return base64.b85encode(packed).decode()
        has_cut |= recorder.has_cut
    return None


def _compressed(data: bytes, max_bytes: int) -> bytes | None:
    """Gives up as soon as the output is too long, because this runs on the event loop."""
    compressor, packed = zlib.compressobj(), b""
    for start in range(0, len(data), 2**15):
        packed += compressor.compress(data[start : start + 2**15])
        if len(packed) > max_bytes:
            return None
    packed += compressor.flush()
    return packed if len(packed) <= max_bytes else None


def unpack(packed: str) -> Exception:
    copy = json.loads(zlib.decompress(base64.b85decode(packed)).decode(errors="surrogatepass"))
    return _rebuild(copy["records"], copy["texts"])


def attributes_of(error: BaseException) -> dict[str, Any]:
    slots = [name for kind in type(error).__mro__ for name, one in vars(kind).items() if _is_slot(name, one)]
    attributes = {name: one for name in slots if (one := at(error, name)) is not None} | vars(error)
    return {name: one for name, one in attributes.items() if name not in (RESTORED, RAISED)}


def _is_slot(name: str, member: object) -> bool:
    """The `obj` of an AttributeError may be any object of the program."""
    return isinstance(member, types.MemberDescriptorType) and not name.startswith("__") and name != "obj"


def members_of(error: BaseException, limit: int) -> list[BaseException]:
    """The errors of a group. If not all fit, repeats go first, because one permanent error decides for the group."""
    members: list[BaseException] = list(at(error, "exceptions")) if _group_base(type(error)) else []
    if len(members) > limit:
        labels = ("status", "code", "type")
        members = list({(type(one), *map(provider_fields(one).get, labels)): one for one in members}.values())
    return members[:limit]


def _group_base(kind: type) -> Any:
    """Python 3.10 has the class only in the package exceptiongroup."""
    return next((base for base in kind.__mro__ if base.__name__ == "BaseExceptionGroup"), None)


def is_validation_error(kind: type) -> bool:
    return issubclass(kind, getattr(sys.modules.get("pydantic_core"), "ValidationError", ()))


def text_of(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return type(error).__name__


def _shortened(text: AnyStr, limit: int) -> AnyStr:
    """Keeps the start and the end, because the output of a program has its verdict there."""
    if len(text) <= limit:
        return text
    half = (limit - len(_CUT)) // 2
    return text[:half] + (_CUT.encode() if isinstance(text, bytes) else _CUT) + text[-half:]


def _stored_text(text: AnyStr, limit: int) -> AnyStr:
    # The cut comes last, because it could separate a password from the "@" that marks it.
    return _shortened(masked(_shortened(text, limit + 8192)), limit)


def _set(error: BaseException, name: str, value: Any) -> None:
    """Works for a frozen dataclass too."""
    with contextlib.suppress(AttributeError, TypeError):
        BaseException.__setattr__(error, name, value)


def _mask_text(error: BaseException) -> None:
    """A class may compute its text from a part that keeps its credential, such as its `token`."""
    if (text := masked(own := text_of(error))) != own:
        with contextlib.suppress(Exception):
            _set(error, "__class__", _subclass([type(error)], __str__=lambda _: text, __slots__=()))


class _Recorder:
    """One try, in which no text or value is longer than `limit`."""

    def __init__(self, limit: int, has_context: bool, masked_ids: set[int]) -> None:
        self.has_cut = False
        self._limit = limit
        self._has_context = has_context
        # The exceptions that this try or an earlier one has masked.
        self._masked = masked_ids
        self._max_errors = min(max(limit // 64, 8), 4096)
        # Ends a try that cannot fit.
        self._chars_left = min(max(32 * limit, 2**18), 2**23)
        self._errors: list[BaseException] = []
        self._indexes: dict[int, int] = {}
        self._texts: dict[str, int] = {}

    def record_all(self, error: BaseException) -> dict[str, Any]:
        self._index(error)
        records = [self._record(one) for one in self._errors]
        # The text of an exception may include that of another, which had to change first.
        for one, record in reversed([*zip(self._errors, records, strict=True)]):
            _mask_text(one)
            record["text"] = self._text(_stored_text(text_of(one), self._limit))
        return {"records": records, "texts": list(self._texts)}

    def _text(self, text: str | bytes) -> list[Any]:
        # Latin-1 has a character for each byte, and unlike base64 it can be compressed.
        form, text = ("bytes", text.decode("latin-1")) if isinstance(text, bytes) else ("text", text)
        if text not in self._texts:
            self._spend(len(text))
        return [form, self._texts.setdefault(text, len(self._texts))]

    def _index(self, error: BaseException | None) -> int | None:
        if error is not None and id(error) not in self._indexes and len(self._errors) < self._max_errors:
            self._indexes[id(error)] = len(self._errors)
            self._errors.append(error)
        self.has_cut |= error is not None and id(error) not in self._indexes
        return self._indexes.get(id(error))

    def _spend(self, chars: int) -> None:
        self._chars_left -= chars
        if self._chars_left < 0:
            raise OverflowError

    def _record(self, error: BaseException) -> dict[str, Any]:
        self._adjust(error)
        kind, members = type(error), members_of(error, self._max_errors - len(self._errors) or 1)
        self.has_cut |= bool(members) and len(members) < len(at(error, "exceptions"))
        record = {
            "classes": [name_of(one) for one in kind.__mro__ if issubclass(one, BaseException)],
            "limit": self._limit,
            "members": [index for one in members if (index := self._index(one)) is not None],
            "cause": self._index(error.__cause__),
            "args": [self._value(one) for one in (error.args[:1] if members else error.args)],
        }
        attributes = {
            name: self._value(one, name)
            for name, one in attributes_of(error).items()
            if not (members and name.lstrip("_") == "exceptions")
        }
        context = self._index(error.__context__) if self._has_context else self._indexes.get(id(error.__context__))
        record |= {"attributes": attributes, "context": context, "suppresses": error.__suppress_context__}
        if isinstance(error, AttributeError) and (owner := at(error, "obj")) is not None:
            attributes["obj"] = ["value", stored_form(f"a live {type(owner).__name__}", owner)]
        return record | (self._problems_of(error) if is_validation_error(kind) else {})

    def _adjust(self, error: BaseException) -> None:
        """Gives the original the text that its copy will have."""

        is_masked = id(error) in self._masked
        self._masked.add(id(error))

        def adjusted(value: Any, name: str = "") -> Any:
            if type(value) not in (str, bytes) or len(value) <= self._limit:
                return value if is_masked else without_credentials(value, name)
            self.has_cut = True
            return _stored_text(value, self._limit)

        for name, value in attributes_of(error).items():
            if (new := adjusted(value, name)) is not value:
                _set(error, name, new)
        _set(error, "args", tuple(map(adjusted, error.args)))

    def _problems_of(self, error: Any) -> dict[str, Any]:
        is_hidden = "input_value=" not in text_of(error)
        problems = []
        for one in error.errors()[: self._max_errors]:
            name = str(one["loc"][-1]) if one["loc"] else ""
            given = ["value", _SECRET] if is_hidden else self._value(one["input"], name)
            problems.append([one["type"], masked(one["msg"]), one["loc"], given, self._value(one.get("ctx"))])
        return {"title": text_at(error, "title"), "problems": problems, "hides": is_hidden}

    def _value(self, value: Any, name: str = "") -> list[Any]:
        left, texts = self._chars_left, len(self._texts)
        described = self._describe(value, name, ())
        if type(value) in (str, bytes) or described[0] == "part" or left - self._chars_left <= self._limit:
            return described
        self._chars_left = left
        while len(self._texts) > texts:
            self._texts.popitem()
        return ["value", stored_form("too large", value)]

    def _describe(self, value: Any, name: str, parents: tuple[int, ...]) -> list[Any]:
        kind = type(value)
        if kind is Unavailable:
            return ["value", stored_form("", value)]
        if isinstance(value, BaseException):
            index = self._index(value)
            return ["value", stored_form("too large", value)] if index is None else ["index", index]
        if kind in (dict, list, tuple):
            if len(value) > self._limit // 8 or len(parents) > MAX_DEPTH or id(value) in parents:
                return ["value", stored_form("too large", value)]
            parents = (*parents, id(value))
            if kind is dict:
                items = [
                    [self._describe(key, "", parents), self._describe(one, key, parents)] for key, one in value.items()
                ]
                return ["dict", items]
            return [kind.__name__, [self._describe(one, key, parents) for key, one in named_items(value, name)]]
        if isinstance(value, str | bytes) and len(value) > self._limit:
            return ["value", stored_form("too large", value)]
        # A text that still has a credential could not be changed in the original.
        if kind in (str, bytes) and len(value) >= _LONG_TEXT and not is_secret_name(name):
            return self._text(value) if masked(value) == value else ["value", _SECRET]
        try:
            described = ["value", redacted(encode(value), name, _SECRET)]
        except Exception:
            part = described_part(value, self._limit)
            described = ["part", part] if part else ["value", stored_form(f"a live {kind.__name__}", value)]
        self._spend(len(json.dumps(described[1], ensure_ascii=False)))
        return described


def _rebuild(records: list[dict[str, Any]], texts: list[str]) -> Exception:
    """The first exception, as an instance of its class or of the nearest base class that still exists."""
    errors: dict[int, Any] = {}

    def error_at(index: int) -> Any:
        if index not in errors:
            errors[index] = Unavailable("part of a cycle")
            members = [error_at(one) for one in records[index].get("members", ())]
            errors[index] = rebuild_one(records[index], members, forms, BaseException if index else Exception)
        return errors[index]

    forms = {"index": error_at, "text": texts.__getitem__, "bytes": lambda index: texts[index].encode("latin-1")}
    first: Exception = error_at(0)
    for index, record in enumerate(records):
        for name in ("cause", "context"):
            if record[name] is not None:
                _set(error_at(index), f"__{name}__", error_at(record[name]))
        _set(error_at(index), "__suppress_context__", record["suppresses"])
    return first


def rebuild_one(
    record: dict[str, Any], members: list[Any], forms: dict[str, Any] | None = None, base: type = Exception
) -> Any:
    def value_of(described: Any) -> Any:
        # 0.4.0 has written null for what it could not store.
        if described is None:
            return None
        try:
            form, content = described
            if form in _CONTAINERS:
                return _CONTAINERS[form](map(value_of, content))
            if form == "dict":
                return {value_of(key): value_of(one) for key, one in content}
            if form == "error":
                return rebuild_one(content, [])
            return {"value": decode, "part": restored_part, **(forms or {})}[form](content)
        except Exception:
            return Unavailable("not readable by this program")

    text = value_of(record["text"]) if forms else record.get("text", "")
    args = tuple(map(value_of, record.get("args", ())))
    attributes = {name: value_of(one) for name, one in record.get("attributes", {}).items()}

    def has_text(error: BaseException) -> bool:
        own = text_of(error)
        return bool(text == (_stored_text(own, record["limit"]) if "limit" in record else masked(own)))

    for name in record["classes"]:
        with contextlib.suppress(Exception):
            kind = _exception_class(name, base)
            if is_validation_error(kind):
                error = _validation_error(kind, record, text, value_of)
                vars(error).update(attributes)
                return error
            error = _instantiate(kind, args, attributes, members)
            if _group_base(kind) or has_text(error):
                return error
            # The class computes its text from something that was not stored.
            return _instantiate(_subclass([kind], __str__=lambda _: text), args, attributes, members)
    return _instantiate(Exception, args if args and has_text(Exception(*args)) else (text,), attributes, [])


def _exception_class(name: str, base: type) -> Any:
    """botocore creates a class of one name for each service and session. The result then extends all of them."""
    kinds = [one for one in find(name, base) if isinstance(one, type) and issubclass(one, base)]
    kinds = [one for one in kinds if RESTORED not in vars(one)]
    with contextlib.suppress(TypeError):
        if len(kinds) > 1:
            return _subclass(kinds)
    return kinds[0]


def _subclass(bases: list[type], **members: Any) -> type:
    names = {"__module__": bases[0].__module__, "__qualname__": bases[0].__qualname__, RESTORED: None}
    return type(bases[0].__name__, tuple(bases), names | members)


def _instantiate(kind: Any, args: tuple[Any, ...], attributes: dict[str, Any], members: list[Any]) -> Any:
    """Calls no constructor of the class, because its arguments are unknown."""
    if group := _group_base(kind):
        args = (args[0], members)
        error = group.__new__(kind, *args)
        attributes = {name: one for name, one in attributes.items() if name.lstrip("_") != "exceptions"}
    else:
        base = kind
        while not isinstance(base.__new__, types.BuiltinFunctionType):
            base = base.__base__
        error = OSError.__new__(kind) if issubclass(kind, OSError) else base.__new__(kind)
    for name, value in {"args": args, **attributes}.items():
        _set(error, name, value)
    return error


def _validation_error(kind: Any, record: dict[str, Any], text: str, value_of: Callable[[Any], Any]) -> Any:
    """A problem of a known type gets its message from Pydantic, in words that depend on the kind of input."""
    core = sys.modules["pydantic_core"]
    candidates = []
    for input_type in ("python", "json"):
        problems = []
        for code, message, path, *details in record["problems"]:
            given, context = map(value_of, details or (None, None))
            problem = {"type": code, "loc": tuple(path), "input": given, **({"ctx": context} if context else {})}
            try:
                is_known = kind.from_exception_data("", [problem], input_type).errors()[0]["msg"] == message
            except Exception:
                is_known = False
            problems.append(
                problem if is_known else problem | {"type": core.PydanticCustomError(code, message, context)}
            )
        candidates.append(kind.from_exception_data(record["title"], problems, input_type, record.get("hides", False)))
    return next((one for one in candidates if masked(text_of(one)) == text), candidates[0])
