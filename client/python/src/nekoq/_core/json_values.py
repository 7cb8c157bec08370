"""Turns an application's values into plain ones: the dicts, lists and scalars that JSON has."""

from __future__ import annotations

import dataclasses
import json
import math
from collections.abc import Callable, Iterable, Mapping, Set
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from functools import lru_cache
from pathlib import PurePath
from typing import Any
from uuid import UUID

from .encoding import to_base64
from .json_models import attributes_of, is_model, is_secret, make_readable
from .json_paths import PartError, PartTypeError, Step, not_finite_error, secret_error

_MAX_EXACT_FLOAT = 2**53
_UNCHANGED = frozenset({str, int, bool, type(None)})
# Each container around a part that is not plain is checked again. This bounds how often.
_MAX_PLAIN_DEPTH = 8


def is_record(value: object) -> bool:
    """Return whether a value's class declares the types of its fields."""
    return _is_record_class(type(value))


def _is_record_class(cls: type) -> bool:
    if issubclass(cls, tuple):
        return hasattr(cls, "_fields")
    return dataclasses.is_dataclass(cls) or is_model(cls)


def plain_form(value: object) -> Any:
    """Return the plain form of a value, for a comparison. A part that has none becomes None."""
    return Flattener(lambda _: None).flatten(value)


def is_same(one: Any, other: Any) -> bool:
    """Like `==`, but the NamedTuples or the enum members of two classes always differ."""
    if one is other:
        return True
    if isinstance(one, list | tuple):
        is_alike = type(one) is type(other) and len(one) == len(other)
        return is_alike and all(map(is_same, one, other))
    if isinstance(one, dict) and isinstance(other, dict):
        return one.keys() == other.keys() and all(is_same(one[key], other[key]) for key in one)
    if isinstance(one, Enum) and isinstance(other, Enum):
        return False

    try:
        return bool(one == other)
    except Exception:  # a signalling NaN, or the application's own __eq__
        return False


def is_written_as(value: object, plain: object) -> bool:
    """Return whether `plain` is the plain form of a value. In Python, True equals 1."""
    form = value if type(value) in _UNCHANGED else plain_form(value)
    return bool(form == plain) and isinstance(form, bool) == isinstance(plain, bool)


def _are_plain(values: Iterable[Any], depth: int = _MAX_PLAIN_DEPTH) -> bool:
    """Return whether flattening would leave the values as they are."""
    if depth == 0:
        return False

    for value in values:
        kind = type(value)
        if kind in _UNCHANGED:
            continue

        if kind is dict:
            for key in value:
                if type(key) is not str:
                    return False
            is_plain = _are_plain(value.values(), depth - 1)
        elif kind is list:
            is_plain = _are_plain(value, depth - 1)
        else:
            is_plain = kind is float and 0.0 < value % 1.0 < 1.0  # not whole, infinite or NaN

        if not is_plain:
            return False
    return True


class Flattener:
    """Flattens one value. A part without a JSON form is an error, unless it has a substitute.

    A list or dict that is already plain is not copied, so the result must not be changed.
    """

    def __init__(self, substitute: Callable[[object], object] | None = None) -> None:
        self.records: list[tuple[object, Any]] = []
        """The outermost records in the value, each with its plain form."""
        self._substitute = substitute

    def flatten(self, value: Any) -> Any:
        kind: type = type(value)
        if kind in _UNCHANGED:
            return value
        return _method_for(kind)(self, value)

    def _list(self, value: list[Any]) -> list[Any]:
        return value if _are_plain(value) else self._array(value)

    def _dict(self, value: dict[Any, Any]) -> dict[str, Any]:
        return value if _are_plain((value,)) else self._mapping(value)

    def _member(self, value: Enum) -> Any:
        return self.flatten(value.value)

    def _float(self, value: float) -> object:
        value = float.__float__(value)
        if not math.isfinite(value):
            return self._formless(value)
        return int(value) if value.is_integer() and abs(value) <= _MAX_EXACT_FLOAT else value

    def _array(self, items: Iterable[object]) -> list[Any]:
        plain: list[Any] = []
        try:
            for item in items:
                plain.append(self.flatten(item))
        except PartError as error:
            raise error.within(Step(items, len(plain))) from None
        return plain

    def _mapping(self, value: Mapping[Any, object]) -> dict[str, Any]:
        plain = {}
        for key, item in value.items():
            try:
                text = key if type(key) is str else self._key(key)
                if text in plain and not self._substitute:
                    raise PartError(f"would replace another item with the key {text!r}; rename one")
                plain[text] = self.flatten(item)
            except PartError as error:
                raise error.within(Step(value, key)) from None
        return plain

    def _key(self, key: object) -> str:
        plain = self.flatten(key)
        if isinstance(plain, list | dict):
            raise PartTypeError("has a key that has no JSON form; use strings or numbers as keys")
        return plain if isinstance(plain, str) else json.dumps(plain)

    def _record(self, value: Any) -> Any:
        earlier = len(self.records)
        if isinstance(value, tuple):
            plain: Any = self._array(value)
        elif is_model(type(value)):
            plain = self._model(value)
        else:
            plain = self._dataclass(value)

        self.records[earlier:] = [(value, plain)]  # in place of the records inside it
        return plain

    def _dataclass(self, value: Any) -> dict[str, Any]:
        cls: type = type(value)
        plain = {}
        for name in attributes_of(cls):
            item = getattr(value, name)
            try:
                plain[name] = item if type(item) in _UNCHANGED else self.flatten(item)
            except PartError as error:
                raise error.within(Step(value, name, is_field=True)) from None
        return plain

    def _model(self, value: Any) -> Any:
        try:
            dumped = value.model_dump(mode="json", by_alias=True)
        except UnicodeDecodeError:
            raise PartError(
                "has bytes that are not UTF-8; "
                'set ser_json_bytes and val_json_bytes to "base64" in its model_config'
            ) from None

        # A value with substitutes is only shown, and never decoded. Its secrets stay masked.
        return self.flatten(dumped if self._substitute else make_readable(value, dumped))

    def _formless(self, value: object) -> object:
        if self._substitute:
            return self._substitute(value)
        if isinstance(value, float):
            raise not_finite_error(value)
        cls: type = type(value)
        if is_secret(cls):
            raise secret_error()
        raise PartTypeError(
            f"is of type {cls.__name__}, which has no JSON form; "
            "use a dataclass, dict, list, string, number or bytes"
        )


def _format_time(_: Flattener, value: datetime) -> str:
    return (value if value.tzinfo else value.astimezone()).isoformat()


_Method = Callable[[Flattener, Any], Any]

# The first match applies. A subclass of str or int becomes the plain value, as in `json.dumps`.
_METHODS: list[tuple[Any, _Method]] = [
    (Enum, Flattener._member),
    (str, lambda _, value: str.__str__(value)),
    (int, lambda _, value: int.__int__(value)),
    (float, Flattener._float),
    (Mapping, Flattener._mapping),
    (list | tuple | Set, Flattener._array),
    (bytes | bytearray | memoryview, lambda _, value: to_base64(bytes(value))),
    (datetime, _format_time),
    (date | time | Decimal | UUID | PurePath, lambda _, value: str(value)),
]


@lru_cache(maxsize=1024)
def _method_for(cls: type) -> _Method:
    if cls is dict:
        return Flattener._dict
    if cls is list:
        return Flattener._list
    if issubclass(cls, tuple) and _is_record_class(cls):
        return Flattener._record
    for base, method in _METHODS:
        if issubclass(cls, base):
            return method
    return Flattener._record if _is_record_class(cls) else Flattener._formless
