"""Recognises credentials in an exception, which the voters would store and the dashboard would show."""

import base64
import re
from typing import Any, AnyStr

MASK = "***"

_SECRET = r"(?:api[-_]?key|token|secret|password|passwd|credentials?|signature|authorization|cookie)"
_NAME = re.compile(rf"(?:{_SECRET}|(?:secret|access|private)[-_]?key)$", re.IGNORECASE)
_HEADER = re.compile(
    r"(?!.*(?:rate-?limit|-authenticate$)).*(?:auth|cookie|token|key|secret|session|sign|credential|pass|jwt)", re.I
)
# Each starts with fixed characters, which makes the search in a long output fast.
_TEXTS = (
    re.compile(r"(://)[^/\s@'\"]+(?=@)"),
    re.compile(rf"([?&](?i:[\w-]{{0,32}}{_SECRET}|key|sig)=)[^&\s'\"]+"),
    re.compile(r"([Bb](?<!\w.)(?i:earer) )[\w.~+/=-]{8,}"),
)


def is_secret_name(name: object) -> bool:
    return isinstance(name, str) and _NAME.search(name) is not None


def is_secret_header(name: str) -> bool:
    return _HEADER.match(name) is not None


def masked(text: AnyStr) -> AnyStr:
    """The text without the passwords and keys of URLs, and without bearer tokens."""
    if isinstance(text, bytes):
        return masked(text.decode("latin-1")).encode("latin-1")
    for pattern in _TEXTS:
        text = pattern.sub(rf"\1{MASK}", text)
    return text


def clean(text: str, chars: int | None = None) -> str:
    """The start of the masked text, as valid Unicode."""
    # The cut comes last, because it could separate a password from the "@" that marks it.
    return masked(text[: chars and chars + 4096])[:chars].encode(errors="replace").decode()


def redacted(data: Any, name: str = "", stand_in: Any = None) -> Any:
    """JSON without credentials. A `stand_in` replaces each value that has one, which is otherwise masked."""
    if isinstance(data, str):
        text = MASK if data and is_secret_name(name) else clean(data)
        return stand_in if stand_in and (text != data or (data and is_secret_name(name))) else text
    if isinstance(data, list):
        is_pair = len(data) == 2 and isinstance(data[0], str)
        return [redacted(one, data[0] if is_pair and at else name, stand_in) for at, one in enumerate(data)]
    if not isinstance(data, dict):
        return data
    # The stored form of a value, such as bytes, cannot be read with a replacement for its text.
    if "$py" in data and isinstance(content := data.get("value"), str):
        own: Any = base64.b64decode(content) if data["$py"] in ("bytes", "bytearray", "str") else content
        if is_secret_name(name) or masked(own) != own:
            return stand_in or MASK
    if stand_in and any(masked(key) != key for key in data):
        return stand_in
    return {masked(key): redacted(one, name if key == "value" else key, stand_in) for key, one in data.items()}
