"""Prepares parsed JSON for a Pydantic model, and validates it."""

from __future__ import annotations

import json
from contextlib import suppress
from decimal import Decimal
from functools import lru_cache
from typing import Any

from .json_instances import copy_containers
from .json_models import (
    computed_keys,
    converted_fields,
    is_root_model,
    overrides_model_validate,
    read_locations,
    takes_other_keys,
)
from .json_numbers import Numbers
from .json_paths import PartError, Step
from .json_stamps import may_have_stamps, restore_stamps
from .json_types import (
    UNTYPED,
    Array,
    EmbeddedJSON,
    Enumeration,
    ModelRecord,
    Nested,
    Record,
    Shape,
    Text,
    Unsupported,
    item_shapes,
    options_of,
    shapes_within,
)


class ModelInput:
    """Follows a model's fields through a value, and changes what the model would misread.

    Only Pydantic knows which option of a union it will choose, so all are followed at once.
    """

    def __init__(self, numbers: Numbers, counts_unused: bool) -> None:
        self.unused: list[Step] = []
        """The fields that no option reads."""
        self._numbers = numbers
        self._counts_unused = counts_unused

    def prepare(self, value: Any, model: ModelRecord) -> Any:
        # The pass takes several times as long as the validation, and most bodies do not need it.
        needs_digits = _has_decimals(model) and self._numbers.has_lost_digits
        if needs_digits or self._counts_unused or _misreads_own_output(model):
            return self._prepare(value, [model])
        return value

    def _prepare(self, value: Any, options: list[Shape]) -> Any:
        options = _without_roots(options)
        embedded = [one.content for one in options if isinstance(one, EmbeddedJSON)]
        if embedded and not isinstance(value, str):
            is_absent = value is None and len(embedded) < len(options)
            return None if is_absent else json.dumps(self._prepare(value, options_of(embedded)))

        if type(value) is float:
            # Pydantic reads a number as a float first, which drops a Decimal's further digits.
            kinds = {option.kind for option in options}
            is_decimal = Decimal in kinds and not kinds & {float, object}
            return self._numbers.text_of(value) if is_decimal else value
        if options == [UNTYPED]:
            return value
        if type(value) is list:
            items = enumerate(value)
            return [self._prepare(item, item_shapes(options, index)) for index, item in items]
        if type(value) is dict:
            return self._prepare_object(value, options)
        return value

    def _prepare_object(self, value: dict[str, Any], options: list[Shape]) -> dict[str, Any]:
        records = [option for option in options if isinstance(option, Record)]
        others = [option for option in options if not isinstance(option, Record | Array)]
        computed = {key for record in records for key in computed_keys(record.cls).values()}
        allows_extra = any(takes_other_keys(record.cls) for record in records)

        prepared = {}
        for key, item in value.items():
            shapes = item_shapes(others, key)
            for record in records:
                shapes += _shapes_by_key(record).get(key, [])

            if shapes:
                prepared[key] = self._prepare(item, options_of(shapes))
            elif key not in computed:  # a model with extra="forbid" would reject its own output
                prepared[key] = item
                if not allows_extra:
                    self.unused.append(Step(value, key, is_field=True))
        return prepared


@lru_cache(maxsize=1024)
def reads_text(model: ModelRecord) -> bool:
    """Return whether Pydantic alone reads a body correctly, so that it need not be parsed first."""
    needs_help = (_has_decimals, _misreads_own_output, _has_string_union, may_have_stamps)
    return not overrides_model_validate(model.cls) and not any(test(model) for test in needs_help)


def create_model(model: ModelRecord, value: Any, prepared: Any) -> Any:
    instance = _validate(model, value, prepared)
    if may_have_stamps(model):
        restore_stamps(instance, prepared)
    return instance


def _validate(model: ModelRecord, value: Any, prepared: Any) -> Any:
    """The model's code gets copies, because a union's next option reads the value too."""
    # `model_validate_json` would skip the override, without which SQLModel validates no table.
    if overrides_model_validate(model.cls):
        return model.cls.model_validate(copy_containers(value))

    # In JSON, Pydantic would read "007" in a field of type `str | Decimal` as the number 7.
    if _has_string_union(model):
        with suppress(ValueError):  # a strict model accepts a time or a UUID only from JSON
            return model.cls.model_validate(copy_containers(prepared))

    return model.cls.model_validate_json(json.dumps(prepared))


def _without_roots(options: list[Shape]) -> list[Shape]:
    """Replace each RootModel by its content, which is all that its JSON has."""
    contents = []
    for option in options:
        if isinstance(option, ModelRecord) and is_root_model(option.cls):
            contents += _without_roots(item_shapes([option], "root"))
        else:
            contents.append(option)
    return contents


@lru_cache(maxsize=1024)
def _shapes_by_key(record: Record) -> dict[str, list[Shape]]:
    """Return the shapes in which a class reads each key of its JSON."""
    locations = read_locations(record.cls)

    shapes: dict[str, list[Shape]] = {}
    for name, field in record.fields.items():
        shape = UNTYPED if name in converted_fields(record.cls) else field.shape
        for key, *rest in locations.get(name, [(name,)]):
            shapes.setdefault(key, []).append(Nested(object, tuple(rest), shape) if rest else shape)
    return shapes


@lru_cache(maxsize=1024)
def _has_decimals(model: ModelRecord) -> bool:
    return any(shape.kind is Decimal for shape in shapes_within(model))


@lru_cache(maxsize=1024)
def _misreads_own_output(model: ModelRecord) -> bool:
    return any(
        isinstance(shape, EmbeddedJSON) or (isinstance(shape, Record) and computed_keys(shape.cls))
        for shape in shapes_within(model)
    )


@lru_cache(maxsize=1024)
def _has_string_union(model: ModelRecord) -> bool:
    """Return whether a union has `str`, and another type that may be read from a string."""
    for shape in shapes_within(model):
        options = options_of([shape])
        has_string = any(one.kind is str for one in options)
        if has_string and any(isinstance(one, Text | Enumeration | Unsupported) for one in options):
            return True
    return False


def suspects_of(error: PartError, value: Any) -> frozenset[tuple[int, object]]:
    """Return the fields of a value that made a model's validation fail."""
    cause: Any = error.cause
    details = cause.errors() if type(cause).__module__.startswith("pydantic_core") else []
    if not details or not all(detail["loc"] for detail in details):
        return error.suspects

    # A missing field or another tag says that the value is of another class. Its remaining
    # fields are then not at fault.
    own = [detail for detail in details if len(detail["loc"]) == 1]
    if any(detail["type"] == "missing" for detail in own):
        return frozenset()
    tags = [detail for detail in own if detail["type"] == "literal_error"]

    suspects = set()
    for detail in tags or details:
        if detail["type"] == "extra_forbidden":
            continue  # the model does not know this field either

        part = value
        for key in detail["loc"]:  # it also has the names of the options of unions
            with suppress(LookupError, TypeError):
                container, part = part, part[key]
                suspects.add(Step(container, key).identity)
    return frozenset(suspects)
