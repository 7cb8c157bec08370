"""What the SDK reads from Pydantic's classes. It never imports Pydantic."""

from __future__ import annotations

import dataclasses
import math
from collections import deque
from collections.abc import Mapping, Set
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache
from typing import Any, get_args
from uuid import UUID

from .json_paths import PartError, Step, not_finite_error, secret_error

Location = tuple[Any, ...]
"""The keys and indexes that lead to a field in a model's JSON. Only an AliasPath has several."""

_MASK = "**********"
_ALWAYS_READABLE = frozenset({str, int, bool, type(None), date, datetime, Decimal, UUID})


def is_model(cls: object) -> bool:
    return isinstance(cls, type) and hasattr(cls, "__pydantic_generic_metadata__")


@lru_cache(maxsize=1024)  # a model class is slow to report a missing attribute
def is_secret(cls: type) -> bool:
    return hasattr(cls, "get_secret_value")


def is_json_marker(hint: object) -> bool:
    cls = hint if isinstance(hint, type) else type(hint)
    return (cls.__module__, cls.__name__) == ("pydantic.types", "Json")


@lru_cache(maxsize=1024)
def is_root_model(cls: type) -> bool:
    return getattr(cls, "__pydantic_root_model__", False)


@lru_cache(maxsize=1024)
def overrides_model_validate(cls: type) -> bool:
    owners = [base for base in cls.__mro__ if "model_validate" in vars(base)]
    return len(owners) > 1


def is_untyped_version(cls: Any, other: Any) -> bool:
    """Return whether `cls` is a model such as `Page[Any]`, and `other` is any kind of `Page`."""
    if not is_model(cls):
        return False
    generic = cls.__pydantic_generic_metadata__
    return cls is not other and Any in generic["args"] and issubclass(other, generic["origin"])


def model_fields(cls: Any) -> dict[str, Any]:
    """Return the FieldInfo of each field of a model or Pydantic dataclass, or else nothing."""
    if not is_model(cls):
        return getattr(cls, "__pydantic_fields__", {})

    if not cls.__pydantic_complete__:  # it refers to a class that was defined after it
        cls.model_rebuild(raise_errors=False)
    return dict(cls.model_fields)


def _config(cls: type) -> Mapping[str, Any]:
    return getattr(cls, "model_config" if is_model(cls) else "__pydantic_config__", {})


def decorated(cls: type, kind: str) -> list[Any]:
    """Return a class's methods with one kind of decorator, such as "field_validators"."""
    decorators = getattr(cls, "__pydantic_decorators__", None)
    return list(getattr(decorators, kind).values()) if decorators else []


def _decorated_fields(cls: type, methods: list[Any]) -> set[str]:
    names = {name for method in methods for name in method.info.fields}
    return set(model_fields(cls)) if "*" in names else names


def stored_fields(record: Any) -> dict[str, Any]:
    """Return the value of each field of a model, dataclass or NamedTuple."""
    cls: Any = type(record)
    if isinstance(record, tuple):
        return dict(zip(cls._fields, record, strict=True))
    if not is_model(cls):
        return {name: getattr(record, name, None) for name in attributes_of(cls)}

    # `getattr` would warn of a deprecated field, and find a method for an extra field named "copy".
    values = vars(record)
    fields = {name: values.get(name) for name in read_locations(cls)}
    return fields | (record.__pydantic_extra__ or {})


def set_field(instance: object, name: str, value: object) -> None:
    object.__setattr__(instance, name, value)  # the class may be frozen


@lru_cache(maxsize=1024)
def attributes_of(cls: type) -> list[str]:
    """Return the fields of a dataclass that are sent: also with `init=False`, but no `InitVar`."""
    return [field.name for field in dataclasses.fields(cls)]


def takes_other_keys(cls: type) -> bool:
    """Return whether a model's own JSON can have keys that are not those of its fields."""
    return bool(decorated(cls, "model_serializers")) or _config(cls).get("extra") == "allow"


@lru_cache(maxsize=1024)
def read_locations(cls: type) -> dict[str, list[Location]]:
    """Return where validation looks for each field, in the order in which it looks."""
    config = _config(cls)
    reads_aliases = config.get("validate_by_alias", True)
    reads_names = config.get("validate_by_name") or config.get("populate_by_name")

    locations = {}
    for name, field in model_fields(cls).items():
        alias = field.validation_alias if reads_aliases else None
        choices = getattr(alias, "choices", [alias]) if alias else []
        if reads_names or not choices:
            choices = [*choices, name]
        locations[name] = [tuple(getattr(choice, "path", [choice])) for choice in choices]
    return locations


@lru_cache(maxsize=1024)
def _dumped_fields(cls: type) -> dict[str, tuple[str, Location | None]]:
    """For each key of `model_dump(by_alias=True)`, return its field, and where to move it."""
    names = getattr(cls, "__dataclass_fields__", ())
    dumped: dict[str, tuple[str, Location | None]] = {name: (name, None) for name in names}
    dumped |= {key: (name, None) for name, key in computed_keys(cls).items()}

    for name, field in model_fields(cls).items():
        # A name that the model reads is kept, because consumers in other languages know it.
        key, locations = field.serialization_alias or name, read_locations(cls)[name]
        dumped[key] = (name, None if (key,) in locations else min(locations, key=len))
    return dumped


@lru_cache(maxsize=1024)
def computed_keys(cls: type) -> dict[str, str]:
    """Return the key of each computed field, which is written, but never read."""
    computed = decorated(cls, "computed_fields")
    return {one.cls_var_name: one.info.alias or one.cls_var_name for one in computed}


@lru_cache(maxsize=1024)
def converted_fields(cls: type) -> set[str]:
    """Return the fields whose JSON goes to a validator of the application before it has a type."""
    names = set()
    for name, field in model_fields(cls).items():
        kinds = {type(one).__name__ for one in field.metadata}
        if kinds & {"BeforeValidator", "PlainValidator", "WrapValidator"}:
            names.add(name)

    methods = [one for one in decorated(cls, "field_validators") if one.info.mode != "after"]
    return names | _decorated_fields(cls, methods)


@lru_cache(maxsize=1024)
def _serialized_fields(cls: type) -> set[str]:
    """Return the fields that a serializer of the application writes, in whole or in part."""
    fields = model_fields(cls)
    if decorated(cls, "model_serializers"):
        return set(fields)

    encoded = tuple(_config(cls).get("json_encoders") or ())
    names = {
        name for name, one in fields.items() if _has_serializer(one.rebuild_annotation(), encoded)
    }
    return names | _decorated_fields(cls, decorated(cls, "field_serializers"))


def _has_serializer(hint: Any, encoded: tuple[Any, ...], aliases: tuple[Any, ...] = ()) -> bool:
    """`encoded` are the classes in `json_encoders`, and `aliases` those that led to this hint."""
    if type(hint).__name__ in ("PlainSerializer", "WrapSerializer"):
        return True
    if any(base in encoded for base in getattr(hint, "__mro__", ())):
        return True

    parts = get_args(hint)
    if hasattr(hint, "__value__") and hint not in aliases:  # an alias can contain itself
        parts, aliases = (*parts, hint.__value__), (*aliases, hint)
    return any(_has_serializer(part, encoded, aliases) for part in parts)


def is_rewritten(record: Any, name: str, plain: object) -> bool:
    """Return whether a serializer of the application writes a field as other JSON than `plain`."""
    cls: type = type(record)
    if name not in _serialized_fields(cls):
        return False

    dumped = record.__pydantic_serializer__.to_python(record, mode="json", by_alias=False)
    return not isinstance(dumped, dict) or name not in dumped or dumped[name] != plain


def is_excluded(cls: type, name: str) -> bool:
    field = model_fields(cls).get(name)
    return bool(field and field.exclude)


def put(target: dict[str, Any], location: Location, value: object) -> None:
    """Store a value, and create the objects and arrays that lead to it."""
    container: Any = target
    for position, key in enumerate(location):
        if isinstance(container, list):
            length = key + 1 if key >= 0 else -key
            container += [None] * (length - len(container))
        else:
            container.setdefault(key, None)

        if position == len(location) - 1:
            container[key] = value
        elif not isinstance(container[key], dict | list):
            container[key] = [] if isinstance(location[position + 1], int) else {}
        container = container[key]


def make_readable(value: Any, dumped: Any) -> Any:
    """Return what Pydantic dumped for a value, with each field under a name that its model reads.

    It also rejects the parts that Pydantic has replaced without an error.
    """
    cls: type = type(value)
    if cls in _ALWAYS_READABLE:
        return dumped
    if cls is list and _ALWAYS_READABLE.issuperset(map(type, value)):
        return dumped
    if cls is float and math.isfinite(value):
        return dumped
    if is_secret(cls) and dumped and dumped in (_MASK, str(value)):
        raise secret_error()
    if isinstance(value, float) and not math.isfinite(value) and not isinstance(dumped, str):
        raise not_finite_error(value)

    # A custom serializer can give a part any form. It is left alone where the two do not match.
    if is_root_model(cls):
        return make_readable(value.root, dumped)
    if isinstance(dumped, dict) and (is_model(cls) or dataclasses.is_dataclass(value)):
        return _readable_fields(value, dumped)
    if isinstance(dumped, dict) and isinstance(value, Mapping) and len(value) == len(dumped):
        return _readable_items(value, dumped)
    if isinstance(dumped, list) and isinstance(value, list | tuple | Set | deque):
        items = zip(value, dumped, strict=False)
        readable = [_readable(*pair, value, index) for index, pair in enumerate(items)]
        return readable + dumped[len(readable) :]
    return dumped


def _readable(value: Any, dumped: Any, container: Any, key: Any, is_field: bool = False) -> Any:
    try:
        return make_readable(value, dumped)
    except PartError as error:
        raise error.within(Step(container, key, is_field)) from None


def _readable_items(value: Mapping[Any, Any], dumped: dict[str, Any]) -> dict[str, Any]:
    readable = {}
    for key, text in zip(value, dumped, strict=True):
        _readable(key, text, value, key)
        item = value[text if text in value else key]  # a serializer may have sorted the keys
        readable[text] = _readable(item, dumped[text], value, key)
    return readable


def _readable_fields(value: Any, dumped: dict[str, Any]) -> dict[str, Any]:
    cls: type = type(value)
    fields = _dumped_fields(cls)

    # `getattr` would warn of a deprecated field, and find a method for an extra field named "copy".
    stored = getattr(value, "__dict__", {}) | (getattr(value, "__pydantic_extra__", None) or {})

    readable: dict[str, Any] = {}
    for key, item in dumped.items():
        name, location = fields.get(key, (key, None))
        original = stored[name] if name in stored else getattr(value, name, None)
        if type(original) not in _ALWAYS_READABLE:
            item = _readable(original, item, value, name, is_field=True)

        if location:
            put(readable, location, item)
        else:
            readable[key] = item
    return readable
