"""Gives Pydantic objects back the values that their own code has replaced with the consumer's.

A stamp is a field that a class sets without reading it, as in `self.id = uuid4()`. The producer's
check cannot find all of them, because `date.today()` gives it the same value twice.
"""

from __future__ import annotations

import copy
import dataclasses
import json
import operator
from collections import deque
from collections.abc import Iterator
from functools import lru_cache, partial, reduce
from typing import Any

from .json_instances import copy_containers
from .json_models import (
    Location,
    attributes_of,
    is_model,
    is_root_model,
    read_locations,
    set_field,
    stored_fields,
)
from .json_probes import Probe, is_derived, is_overwritten
from .json_types import ModelRecord, Record, Shape, shape_of, shapes_within
from .json_validators import (
    Wrapper,
    exposed_fields,
    field_validators,
    instance_hooks,
    type_adapter,
    wrappers,
)
from .json_values import is_same, is_written_as

_CONTAINERS = (dict, list)


@lru_cache(maxsize=1024)
def may_have_stamps(shape: Shape) -> bool:
    return any(isinstance(one, Record) and exposed_fields(one.cls) for one in shapes_within(shape))


def restore_stamps(value: Any, body: Any, *, is_item: bool = False) -> None:
    """Restore the stamps of all objects in a value that Pydantic has made from `body`."""
    if type(body) not in _CONTAINERS:
        return

    cls: type = type(value)
    if is_root_model(cls):
        _restore_fields(value, {"root": body}, is_item)
    elif is_model(cls) or dataclasses.is_dataclass(cls):
        _restore_fields(value, body, is_item)
    elif isinstance(value, (list, tuple, deque, dict)) and len(value) == len(body):
        for item, part in zip(_items(value), _items(body), strict=True):
            if type(part) in _CONTAINERS:
                restore_stamps(item, part, is_item=True)


def _items(container: Any) -> Any:
    return container.values() if isinstance(container, dict) else container


def _restore_fields(instance: Any, body: Any, is_item: bool) -> None:
    cls: type = type(instance)
    fields, parts = stored_fields(instance), _field_parts(_searched_locations(cls), body)
    for name, part in parts.items():
        if type(part) in _CONTAINERS:
            restore_stamps(fields[name], part, is_item=is_item)

    exposed = {name: parts[name] for name in exposed_fields(cls) if name in parts}
    changed = dict(_changed_fields(cls, fields, exposed))
    overwritten = {}
    for name, sent in changed.items():
        for probe in _stages(instance, body, name):
            if is_overwritten(probe, sent, fields[name]):
                overwritten[name] = probe
                break

    # A validator may have sorted another producer's list. An item that differs in other fields
    # could then get the stamp of its neighbour.
    if is_item and overwritten:
        all_parts = _field_parts(_locations(cls), body)
        if any(name not in overwritten for name, _ in _changed_fields(cls, fields, all_parts)):
            return

    for name in [name for name, probe in overwritten.items() if not is_derived(probe)]:
        restore_stamps(changed[name], parts[name])
        set_field(instance, name, changed[name])


def _field_parts(fields: dict[str, list[Location]], body: Any) -> dict[str, Any]:
    """Return the JSON of each field that the body has."""
    parts = {}
    for name, locations in fields.items():
        for location in locations:
            try:
                parts[name] = reduce(operator.getitem, location, body)
                break
            except (LookupError, TypeError):
                continue
    return parts


@lru_cache(maxsize=1024)
def _locations(cls: type) -> dict[str, list[Location]]:
    """The SDK writes a dataclass under its fields' names, even if it has aliases."""
    if is_model(cls):
        return read_locations(cls)
    return {name: [(name,), *read_locations(cls).get(name, [])] for name in attributes_of(cls)}


@lru_cache(maxsize=1024)
def _searched_locations(cls: type) -> dict[str, list[Location]]:
    """Leave out a model's fields that can neither be a stamp nor contain one."""
    shape = shape_of(cls)
    if not isinstance(shape, ModelRecord):
        return _locations(cls)  # a dataclass does not tell its type arguments

    holders = [name for name, field in shape.fields.items() if may_have_stamps(field.shape)]
    return {name: _locations(cls)[name] for name in [*holders, *exposed_fields(cls)]}


def _changed_fields(
    cls: type, fields: dict[str, Any], parts: dict[str, Any]
) -> Iterator[tuple[str, Any]]:
    """Yield each field that has another value than its JSON, with the value of the JSON."""
    for name, part in parts.items():
        value = fields[name]
        if is_written_as(value, part):
            continue

        try:
            sent = type_adapter(cls, name).validate_json(json.dumps(part))
        except Exception:
            continue  # only the application's validator can read it
        if not is_same(sent, value):
            yield name, sent


def _stages(instance: Any, body: Any, name: str) -> Iterator[Probe]:
    """Yield each stage of the validation that can set a field.

    They run apart, because the type check between them would reject a placeholder.
    """
    cls: type = type(instance)
    fields = stored_fields(instance)

    yield Probe(partial(_run_hooks, instance, name), fields, name)
    for validator in field_validators(cls, name):
        yield Probe(validator, fields, name)

    if is_root_model(cls):
        return  # its wrappers get the content, and not `body`

    keys = [key for key, *rest in _locations(cls)[name] if not rest and key in body]
    for wrapper in wrappers(cls) if keys else ():
        yield Probe(partial(_run_wrapper, wrapper, instance, name), body, keys[0])


def _run_hooks(instance: Any, name: str, fields: dict[str, Any]) -> object:
    cls: type = type(instance)
    duplicate = _duplicate(instance, fields)
    for hook in instance_hooks(cls):
        hook(duplicate)
    return stored_fields(duplicate)[name]


def _run_wrapper(wrapper: Wrapper, instance: Any, name: str, body: dict[str, Any]) -> object:
    cls: type = type(instance)
    fields = stored_fields(instance)
    duplicate = _duplicate(instance, fields)

    def validate(data: Any) -> object:
        for field, part in _field_parts(_locations(cls), data).items():
            # JSON cannot stand in for other types, such as a date.
            if field == name or type(fields[field]) in (str, int, float, bool):
                set_field(duplicate, field, part)
        return duplicate

    wrapper(duplicate, copy_containers(body), validate)
    return stored_fields(duplicate)[name]


def _duplicate(instance: Any, fields: dict[str, Any]) -> Any:
    """Return an instance with copies of these fields, which a validator may change in place.

    Private attributes are not copied deeply, because they often hold a lock or a connection.
    """
    cls: type = type(instance)
    duplicate = copy.copy(instance)
    for name in _locations(cls):
        set_field(duplicate, name, copy.deepcopy(fields[name]))

    if private := getattr(instance, "__pydantic_private__", None):
        set_field(duplicate, "__pydantic_private__", copy_containers(private))
    return duplicate
