"""The text that a job's result is stored as. It is the same in all SDKs."""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Mapping, Set
from datetime import datetime
from enum import Enum

from .encoding import describe, to_base64
from .transport import log

_MAX_EXACT_FLOAT = 2**53


def encode_output(result: object) -> str:
    """Return a string as it is, nothing for None, and compact JSON for any other value."""
    if result is None or isinstance(result, str):
        return result or ""
    try:
        return json.dumps(_plain(result), separators=(",", ":"), ensure_ascii=False)
    except Exception as error:
        # The work is done, so the run must not fail and be repeated.
        log.warning("a job's result has no JSON form, and is stored as text: %s", describe(error))
        return describe(result, str)


def _plain(value: object) -> object:
    match value:
        case Enum():
            return _plain(value.value)
        case float() if not math.isfinite(value):
            return None
        case float() if value.is_integer() and abs(value) <= _MAX_EXACT_FLOAT:
            return int(value)
        case None | str() | int() | float():
            return value
        case Mapping():
            return {_plain(key): _plain(member) for key, member in value.items()}
        case list() | tuple() | Set():
            return [_plain(item) for item in value]
        case bytes() | bytearray():
            return to_base64(bytes(value))
        case datetime():
            return (value if value.tzinfo else value.astimezone()).isoformat()

    if dataclasses.is_dataclass(value):
        return {one.name: _plain(getattr(value, one.name)) for one in dataclasses.fields(value)}
    return str(value)  # such as a Decimal, UUID or date
