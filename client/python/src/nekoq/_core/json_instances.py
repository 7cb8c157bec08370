"""Creates dataclass instances that have the values that were sent, and compares decoded values."""

from __future__ import annotations

from enum import Enum
from typing import Any

from .json_models import put
from .json_types import DataclassRecord


def is_equal(one: object, other: object) -> bool:
    try:
        return one is other or bool(one == other)
    except Exception:  # a signalling NaN, or the application's own __eq__
        return False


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
    return is_equal(one, other)


def create_dataclass(record: DataclassRecord, arguments: dict[str, Any]) -> Any:
    """Call the constructor, and undo the changes that the producer's constructor already made.

    A `__post_init__` that multiplies a price by 100 would otherwise do it twice. One that
    normalizes, such as by `lower()`, must still apply to the bodies of other producers. A second
    call tells them apart: a normalization leaves its own result as it is.
    """
    if not record.has_own_constructor:
        return record.cls(**arguments)

    instance = _construct(record, arguments)
    changes = {
        name: getattr(instance, name)
        for name in record.attributes
        if name in arguments and not is_same(arguments[name], getattr(instance, name))
    }
    if not changes:
        return instance

    try:
        second = _construct(record, arguments | changes)
    except Exception:
        return instance  # it converts its arguments to another type

    for name, value in changes.items():
        if not is_same(value, getattr(second, name)):
            set_field(instance, name, _copy(arguments[name]))
    return instance


def set_field(instance: object, name: str, value: object) -> None:
    object.__setattr__(instance, name, value)  # the class may be frozen


def _construct(record: DataclassRecord, arguments: dict[str, Any]) -> Any:
    """Call the constructor with copies, because it may change a list in place."""
    keywords: dict[str, Any] = {}
    for name, value in arguments.items():
        put(keywords, record.aliases.get(name, (name,)), _copy(value))
    return record.cls(**keywords)


def _copy(value: Any) -> Any:
    """Copy the built-in containers, but not the objects in them."""
    kind = type(value)
    if kind is dict:
        return {key: _copy(item) for key, item in value.items()}
    if kind in (list, tuple, set):
        return kind(map(_copy, value))
    return value
