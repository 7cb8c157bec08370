"""Creates dataclass instances that have the values that were sent."""

from __future__ import annotations

from typing import Any

from .json_models import put
from .json_types import DataclassRecord
from .json_values import is_same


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
            set_field(instance, name, copy_containers(arguments[name]))
    return instance


def set_field(instance: object, name: str, value: object) -> None:
    object.__setattr__(instance, name, value)  # the class may be frozen


def _construct(record: DataclassRecord, arguments: dict[str, Any]) -> Any:
    """Call the constructor with copies, because it may change a list in place."""
    keywords: dict[str, Any] = {}
    for name, value in arguments.items():
        put(keywords, record.aliases.get(name, (name,)), copy_containers(value))
    return record.cls(**keywords)


def copy_containers(value: Any) -> Any:
    """Copy the built-in containers, but not the objects in them."""
    kind = type(value)
    if kind is dict:
        return {key: copy_containers(item) for key, item in value.items()}
    if kind in (list, tuple, set):
        return kind(map(copy_containers, value))
    return value
