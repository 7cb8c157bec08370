"""The text that a job's result is stored as. It is the same in all SDKs."""

from __future__ import annotations

from .encoding import describe
from .json_encoding import format_json
from .transport import log


def encode_output(result: object) -> str:
    """Return a string as it is, nothing for None, and compact JSON for any other value."""
    if result is None or isinstance(result, str):
        return result or ""
    try:
        return format_json(result, _substitute)
    except Exception as error:
        # The work is done, so the run must not fail and be repeated.
        log.warning("a job's result has no JSON form, and is stored as text: %s", describe(error))
        return describe(result, str)


def _substitute(value: object) -> str | None:
    """Return null for NaN and the infinities, and the text of any other value."""
    return None if isinstance(value, float) else str(value)
