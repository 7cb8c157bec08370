"""Creates dataclass instances that have the values that were sent."""

from __future__ import annotations

import copy
import dataclasses
from typing import Any

from .json_models import attributes_of, put, set_field, stored_fields
from .json_probes import Probe, is_overwritten
from .json_types import DataclassRecord
from .json_values import is_same, is_written_as, plain_form


def create_dataclass(record: DataclassRecord, arguments: dict[str, Any]) -> Any:
    """Call the constructor, and undo the changes that the producer's constructor already made.

    A `__post_init__` would otherwise multiply a price by 100 twice, or replace the producer's
    timestamp with the consumer's. One that normalizes, such as by `lower()`, must still apply to
    the bodies of other producers. A normalization reads its field, and leaves its own result as
    it is.
    """
    if not record.has_own_constructor:
        return record.cls(**arguments)

    instance = _construct(record, arguments)
    changes = {
        name: getattr(instance, name)
        for name in attributes_of(record.cls)
        if name in arguments and _is_changed(arguments[name], getattr(instance, name))
    }
    if not changes:
        return instance

    repeated = _changed_again(record, arguments, changes)
    for name, value in changes.items():
        probe = _probe(record, arguments, name)
        if name in repeated or is_overwritten(probe, arguments[name], value):
            set_field(instance, name, copy_containers(arguments[name]))
    return instance


def _is_changed(argument: object, value: object) -> bool:
    """Another type for the same JSON, such as a date in a field of type `Any`, is no change."""
    return not is_same(argument, value) and not is_written_as(value, plain_form(argument))


def _changed_again(
    record: DataclassRecord, arguments: dict[str, Any], changes: dict[str, Any]
) -> list[str]:
    """Return the fields in which the constructor changes its own result."""
    try:
        second = _construct(record, arguments | changes)
    except Exception:
        return []  # it converts its arguments to another type
    return [name for name, value in changes.items() if not is_same(value, getattr(second, name))]


def _probe(record: DataclassRecord, arguments: dict[str, Any], name: str) -> Probe:
    def run(inputs: dict[str, Any]) -> object:
        return getattr(_construct(record, inputs), name)

    return Probe(run, arguments, name)


def _construct(record: DataclassRecord, arguments: dict[str, Any]) -> Any:
    """Call the constructor with copies, because it may change a list in place."""
    keywords: dict[str, Any] = {}
    for name, value in arguments.items():
        put(keywords, record.aliases.get(name, (name,)), copy_containers(value))
    return record.cls(**keywords)


def copy_containers(value: Any) -> Any:
    """Copy the built-in containers and the mutable dataclasses, but no other objects in them."""
    kind: Any = type(value)
    if kind is dict:
        return {key: copy_containers(item) for key, item in value.items()}
    if kind in (list, tuple, set):
        return kind(map(copy_containers, value))

    # A dataclass has a hash if it is frozen, or if a copy would not be equal.
    if kind.__hash__ is not None or not dataclasses.is_dataclass(kind):
        return value

    duplicate = copy.copy(value)
    for name, item in stored_fields(value).items():
        set_field(duplicate, name, copy_containers(item))
    return duplicate
