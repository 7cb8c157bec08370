"""The JSON form of an application's values, for message bodies and job results."""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Callable, Mapping, Set
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from pathlib import PurePath
from uuid import UUID

from .encoding import to_base64

_MAX_EXACT_FLOAT = 2**53


def format_json(value: object, substitute: Callable[[object], object] | None = None) -> str:
    """Return compact JSON. A part without a JSON form is an error, unless it has a substitute."""
    try:
        plain = _plain(value, substitute or _reject)
    except RecursionError:
        raise ValueError("a value that contains itself has no JSON form") from None
    return json.dumps(plain, separators=(",", ":"), ensure_ascii=False)


def _reject(value: object) -> object:
    if isinstance(value, float):
        raise ValueError(f"{value} has no JSON form; use None or a string")
    raise TypeError(
        f"a value of type {type(value).__name__} has no JSON form; "
        "use a dataclass, dict, list, string, number or bytes"
    )


def _plain(value: object, substitute: Callable[[object], object]) -> object:
    match value:
        case Enum():
            return _plain(value.value, substitute)
        case float() if not math.isfinite(value):
            return substitute(value)
        case float() if value.is_integer() and abs(value) <= _MAX_EXACT_FLOAT:
            return int(value)
        case None | str() | int() | float():
            return value
        case Mapping():
            return {_plain(key, substitute): _plain(one, substitute) for key, one in value.items()}
        case list() | tuple() | Set():
            return [_plain(item, substitute) for item in value]
        case bytes() | bytearray() | memoryview():
            return to_base64(bytes(value))
        case datetime():
            return (value if value.tzinfo else value.astimezone()).isoformat()
        case date() | time() | Decimal() | UUID() | PurePath():
            return str(value)
        case type():
            return substitute(value)

    if dataclasses.is_dataclass(value):
        fields = {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}
        return _plain(fields, substitute)
    if hasattr(value, "model_dump"):  # Pydantic, whose validation expects the aliases
        return _plain(value.model_dump(mode="json", by_alias=True), substitute)
    return substitute(value)
