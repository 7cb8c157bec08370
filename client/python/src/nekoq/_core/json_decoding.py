"""Builds an application's types from parsed JSON. It is the reverse of `json_encoding`."""

from __future__ import annotations

import dataclasses
import inspect
import json
import reprlib
from base64 import b64decode
from collections import abc
from collections.abc import Callable, Mapping
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from functools import cache
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from .encoding import parse_time

_FROM_TEXT: dict[object, Callable[[str], object]] = {
    bytes: lambda text: b64decode(text, validate=True),
    datetime: parse_time,
    date: date.fromisoformat,
    time: time.fromisoformat,
    Decimal: Decimal,
    Path: Path,
    UUID: UUID,
}
_FROM_ARRAY: dict[object, Callable[[list[Any]], object]] = {
    list: list,
    set: set,
    frozenset: frozenset,
    abc.Sequence: list,
    abc.Set: set,
}


@cache
def _field_types(kind: type) -> dict[str, Any]:
    return get_type_hints(kind, include_extras=True)


def parse_json(text: bytes, into: Any) -> Any:
    """Return a JSON text as the type `into`."""
    return decode(json.loads(text), into)


def decode(value: Any, into: Any, path: str = "body") -> Any:
    """Return a parsed value as the type `into`. `path` names the value in errors.

    A ValueError means that the value is wrong, and a TypeError that the type is not supported.
    """
    kind, arguments = get_origin(into) or into, get_args(into)
    if into is Any or into is object or isinstance(into, TypeVar):
        return value
    if hasattr(into, "__supertype__"):  # a NewType
        return decode(value, into.__supertype__, path)
    if _qualifier(into):
        return decode(value, arguments[0], path)
    if kind in (Union, UnionType):
        return _decode_union(value, into, path)
    if kind is Literal:
        _require(value in arguments, value, into, path)
        return value

    if kind in (NoneType, bool, int, float, str):
        return _decode_scalar(value, kind, path)
    if kind in _FROM_TEXT or (isinstance(kind, type) and issubclass(kind, Enum)):
        return _convert(value, kind, path)

    # Go writes a nil slice or map as null.
    if kind in _FROM_ARRAY:
        value = [] if value is None else value
        return _FROM_ARRAY[kind](_decode_items(value, (*(arguments or [Any]), ...), path))
    if kind in (dict, abc.Mapping):
        return _decode_mapping({} if value is None else value, arguments or (Any, Any), path)

    if kind is tuple:
        return tuple(_decode_items(value, arguments or (Any, ...), path))
    return _decode_class(value, kind, path)


def _qualifier(hint: object) -> str:
    """Return the name of a wrapper such as `NotRequired[int]`, which Python 3.10 does not have."""
    name = getattr(get_origin(hint), "__name__", "")
    return name if name in ("Annotated", "NotRequired", "ReadOnly", "Required") else ""


def _require(fits: bool, value: object, into: object, path: str) -> None:
    if not fits:
        raise _mismatch(value, into, path)


def _mismatch(value: object, into: object, path: str) -> ValueError:
    expected = into.__name__ if isinstance(into, type) else into
    return ValueError(f"{path} is {reprlib.repr(value)}; expected {expected}")


def _decode_union(value: Any, union: Any, path: str) -> Any:
    if type(value) in get_args(union):
        return value  # so that `float | int` keeps an integer

    options = [option for option in get_args(union) if option is not NoneType]
    if len(options) == 1:
        return decode(value, options[0], path)  # its error names the field
    for option in options:
        with suppress(ValueError):
            return decode(value, option, path)
    raise _mismatch(value, union, path)


def _decode_scalar(value: Any, kind: type, path: str) -> Any:
    if kind is float and type(value) is int:
        return float(value)  # all SDKs write 1.0 as 1
    _require(type(value) is kind, value, kind, path)
    return value


def _convert(value: Any, kind: Any, path: str) -> Any:
    """Return the member of an enumeration, or a value that JSON holds as a string."""
    if kind is Decimal and type(value) in (int, float):
        value = str(value)
    _require(isinstance(value, str) or kind not in _FROM_TEXT, value, kind, path)
    try:
        return _FROM_TEXT.get(kind, kind)(value)
    except (ValueError, ArithmeticError):
        raise _mismatch(value, kind, path) from None


def _decode_items(value: Any, types: tuple[Any, ...], path: str) -> list[Any]:
    """Decode an array. `types` are as in `tuple[int, str]` or `tuple[int, ...]`."""
    _require(isinstance(value, list), value, "an array", path)
    if types[-1] is ...:
        types = types[:1] * len(value)
    _require(len(value) == len(types), value, f"{len(types)} items", path)
    return [decode(item, types[index], f"{path}[{index}]") for index, item in enumerate(value)]


def _decode_mapping(value: Any, types: tuple[Any, ...], path: str) -> dict[Any, Any]:
    _require(isinstance(value, dict), value, "an object", path)
    key_type, item_type = types
    return {
        _decode_key(key, key_type, path): decode(item, item_type, f"{path}[{key!r}]")
        for key, item in value.items()
    }


def _decode_key(key: str, into: Any, path: str) -> Any:
    """JSON has only strings as keys, so an integer key arrives as one."""
    with suppress(ValueError):
        return decode(key, into)
    with suppress(ValueError):
        return decode(int(key), into)
    raise _mismatch(key, into, f"a key of {path}")


def _decode_class(value: Any, kind: Any, path: str) -> Any:
    if hasattr(kind, "model_validate"):  # Pydantic
        return kind.model_validate(value)
    if hasattr(kind, "_fields"):  # a NamedTuple, which is sent as an array
        types = tuple(_field_types(kind).get(name, Any) for name in kind._fields)
        return kind(*_decode_items(value, types, path))

    if hasattr(kind, "__required_keys__"):  # a TypedDict
        return _decode_fields(value, kind, _keys(kind), path)
    if dataclasses.is_dataclass(kind) and isinstance(kind, type):
        return kind(**_decode_fields(value, kind, _parameters(kind), path))

    raise TypeError(
        f"cannot decode JSON into {kind!r}; use a dataclass, TypedDict, NamedTuple, "
        "Pydantic model or built-in type"
    )


@cache
def _keys(kind: Any) -> dict[str, bool]:
    """Return whether each key of a TypedDict is required."""
    # With postponed annotations, __required_keys__ overlooks the qualifiers.
    qualified = {"Required": True, "NotRequired": False}
    return {
        name: qualified.get(_qualifier(hint), name in kind.__required_keys__)
        for name, hint in _field_types(kind).items()
    }


@cache
def _parameters(kind: type) -> dict[str, bool]:
    """Return whether each parameter of a constructor is required."""
    parameters = inspect.signature(kind).parameters
    return {name: one.default is one.empty for name, one in parameters.items()}


def _decode_fields(
    value: Any, kind: type, required: Mapping[str, bool], path: str
) -> dict[str, Any]:
    """Unknown fields are ignored, so that a producer can add one before its consumers know it."""
    _require(isinstance(value, dict), value, kind, path)

    fields = {}
    for name, is_required in required.items():
        if name in value:
            fields[name] = decode(value[name], _field_types(kind).get(name, Any), f"{path}.{name}")
        elif is_required:
            raise ValueError(f"{path}.{name} is missing")
    return fields
