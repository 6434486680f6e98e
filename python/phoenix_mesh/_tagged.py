"""Turns the tagged forms of an event's data into the plain JSON that the gateway's other routes send."""

import base64
import math
import re
import struct
from typing import Any

_ESCAPED = re.compile(r"\$\$+(bytes|bigint|date|map|set|object|number|undefined)")
_UNDEFINED = {"$undefined": True}
_NOT_FINITE = {"nan": "NaN", "inf": "Infinity", "-inf": "-Infinity"}
# The formats of `struct`. The other typed arrays have bytes as their elements.
_ELEMENTS = {
    **{"Int8Array": "b", "Int16Array": "h", "Int32Array": "i", "BigInt64Array": "q", "Float32Array": "f"},
    **{"Uint16Array": "H", "Uint32Array": "I", "BigUint64Array": "Q", "Float64Array": "d"},
}


def untagged(value: Any) -> Any:
    if isinstance(value, list):
        return [untagged(item) for item in value]
    if not isinstance(value, dict):
        return value
    match list(value.items()):
        case [("$undefined", _)]:
            return None
        case [("$number", "-0")]:
            return 0
        case [("$bytes" | "$date" | "$number" | "$map" | "$set", inner)]:
            return untagged(inner)
        case [("$bigint", digits)]:
            return int(digits, 16)
        case [("$typedArray", [str(kind), {"$bytes": str(text)}])]:
            numbers = struct.iter_unpack(f"<{_ELEMENTS.get(kind, 'B')}", base64.b64decode(text))
            return [one if math.isfinite(one) else _NOT_FINITE[str(one)] for (one,) in numbers]
        case [("$object", members)]:
            pass
        case [(key, inner)] if _ESCAPED.fullmatch(key):
            members = [(key[1:], inner)]
        case members:
            pass
    return {key: untagged(inner) for key, inner in members if inner != _UNDEFINED}
