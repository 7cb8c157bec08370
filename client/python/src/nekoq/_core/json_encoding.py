"""The JSON form of an application's values, for message bodies and job results.

Decoded into the type that was sent, a body is equal to what was sent, or one side fails.
JSON does not name types, so that takes both sides:

- `json_decoding` rejects a body that two options of a union could have written.
- `json_round_trip` rejects an object that would be decoded as a different one. Only the producer
  can see that a field holds a subclass, for example.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import cache
from typing import Any

from .json_paths import PartError, public_error
from .json_values import Flattener

_dumps = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, check_circular=False).encode


def format_json(value: object, substitute: Callable[[object], object] | None = None) -> str:
    """Return compact JSON. A part that has no JSON form, or would arrive changed, is an error.

    With `substitute`, the JSON is only for display: it may lose detail, and the function supplies
    the parts that have no JSON form.
    """
    flattener = Flattener(substitute)
    try:
        text = _dumps(flattener.flatten(value))
        if flattener.records and substitute is None:
            _round_trip_check()(value, text, flattener.records)
    except PartError as error:
        raise public_error(error) from None
    except RecursionError:
        raise ValueError(
            "a value that contains itself, or is nested too deeply, has no JSON form"
        ) from None
    return text


@cache
def _round_trip_check() -> Callable[[object, str, list[tuple[object, Any]]], None]:
    """Load the check on first use, because plain values need neither it nor the decoder."""
    from .json_round_trip import check_round_trips

    return check_round_trips
