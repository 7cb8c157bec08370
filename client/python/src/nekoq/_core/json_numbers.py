"""Recovers the digits of a body's numbers, which a Decimal keeps and a float does not."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import cached_property
from typing import Any


class Numbers:
    """The numbers of one body. Only a body with a Decimal pays for parsing the text again."""

    def __init__(self, body: Any, text: bytes | None) -> None:
        self._body = body
        self._text = text

    def text_of(self, number: float) -> str:
        """Return a number as its producer wrote it."""
        if type(number) is int:
            return str(number)
        return self._float_texts.get(id(number)) or repr(number)

    @cached_property
    def has_lost_digits(self) -> bool:
        """Whether a float lacks digits of its text. Zeros at the end count, as in 1.50 or 2.0."""
        if self._text is None:
            return False

        texts: list[str] = []
        json.loads(self._text, parse_float=texts.append)
        return any(text.endswith("0") or text != repr(float(text)) for text in texts)

    @cached_property
    def _float_texts(self) -> dict[int, str]:
        """The text of each float, by its identity."""
        if self._text is None:
            return {}
        return dict(_pair_floats(self._body, json.loads(self._text, parse_float=str)))


def _pair_floats(value: Any, exact: Any) -> Iterator[tuple[int, str]]:
    """Yield the identity of each float, and the text that a second parse has in its place."""
    if type(value) is float and type(exact) is str:
        yield id(value), exact
    elif type(value) is dict:
        for key, item in value.items():
            yield from _pair_floats(item, exact[key])
    elif type(value) is list:
        for item, exact_item in zip(value, exact, strict=True):
            yield from _pair_floats(item, exact_item)
