"""Decodes each object of a body before it is sent, and rejects one that would arrive changed."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Mapping, Set
from typing import Any

from .json_decoding import decode_plain
from .json_model_input import reads_text
from .json_models import is_excluded, is_rewritten, is_untyped_version, stored_fields
from .json_paths import PartError, Step
from .json_types import (
    UNTYPED,
    DataclassRecord,
    Dictionary,
    EmbeddedJSON,
    ModelRecord,
    NamedTupleRecord,
    Record,
    Shape,
    TypedDictRecord,
    item_shapes,
    options_of,
    shape_of,
)
from .json_values import Flattener, is_record, is_same, is_written_as, plain_form

_ARRAYS = (list, tuple, Set, deque)

# The values are left out, because they may be confidential.
_CHANGED = (
    "would arrive with another value, because its class does not read back what it writes; "
    "check its validators, configuration and __post_init__, or send a dict"
)
_EXCLUDED = (
    "has exclude=True, so it would arrive with its default; "
    'remove the exclusion, or send model_dump(mode="json") if the loss is intended'
)


class _ClassError(PartError):
    """A record would arrive as one of another class, which no serializer excuses."""


def check_round_trips(body: object, text: str, records: list[tuple[object, Any]]) -> None:
    """Check the records of a body, whose JSON is `text`. Each comes with its plain form."""
    for record, plain in records:
        try:
            _check(record, plain, text if record is body else None)
        except PartError as error:
            path = _path_to(record, body) or []
            raise PartError(error.problem, (*path, *error.path)) from None


def _check(record: object, plain: Any, text: str | None = None) -> None:
    shape = shape_of(type(record))
    try:
        if text and isinstance(shape, ModelRecord) and reads_text(shape):
            received = shape.cls.model_validate_json(text)
        else:
            received = decode_plain(plain, shape)
    except Exception:
        # That is no reason to reject the body, which a consumer in another language can read.
        # A Python consumer may succeed too, because it knows the type arguments.
        if isinstance(shape, DataclassRecord | NamedTupleRecord):
            _check_each_field(record, shape)
    else:
        _compare(record, received, [shape])


def _check_each_field(record: object, shape: Record) -> None:
    try:
        fields = shape.fields
    except Exception:
        return  # its annotations cannot be evaluated, so `json` fails

    for name, value in stored_fields(record).items():
        plain, options = Flattener().flatten(value), item_shapes([shape], name)
        try:
            received = decode_plain(plain, fields[name].shape, is_checked=fields[name].is_concrete)
        except Exception:
            received, options = plain, [UNTYPED]
        _compare_item(Step(record, name, is_field=True), value, received, options)


def _check_alone(record: object) -> None:
    """Check a record in a field such as `Any`, which a consumer may decode in a second step."""
    try:
        plain = Flattener().flatten(record)
    except PartError:
        return  # it is inside a model, and only Pydantic can write it
    _check(record, plain)


def _compare(sent: Any, received: Any, options: list[Shape]) -> None:
    """Raise an error for a difference, unless the annotation or the JSON form asks for it.

    `options` are what the annotation allows. A value that is none of them, such as a tuple in a
    field of type `list`, is meant to arrive as the declared type. So is a tuple in a `Sequence`.
    """
    if is_same(sent, received):
        return

    options = options_of(one.content if isinstance(one, EmbeddedJSON) else one for one in options)
    declared = [option for option in options if isinstance(sent, option.kind)]
    if declared and not any(isinstance(received, option.kind) for option in declared):
        is_option = any(isinstance(received, option.kind) for option in options)
        raise _other_option(sent, received) if is_option else _other_type(sent, received)

    if is_record(sent):
        _compare_records(sent, received, declared)
    elif isinstance(sent, Mapping) and isinstance(received, Mapping):
        _compare_mappings(sent, received, declared or options)
    elif isinstance(sent, _ARRAYS) and isinstance(received, _ARRAYS):
        _compare_arrays(sent, received, declared or options)
    elif declared and not _is_harmless_change(sent, received, declared):
        raise PartError(_CHANGED)


def _compare_item(step: Step, sent: Any, received: Any, options: list[Shape]) -> None:
    try:
        _compare(sent, received, options)
    except PartError as error:
        raise error.within(step) from None


def _other_option(sent: object, received: object) -> PartError:
    name, other = type(sent).__name__, type(received).__name__
    return PartError(
        f"is of type {name}, but would arrive as {other}; "
        f"convert the value to {other}, or drop {other} from the union"
    )


def _other_type(sent: object, received: object) -> PartError:
    name, other = type(sent).__name__, type(received).__name__
    kind = _ClassError if is_record(sent) and is_record(received) else PartError
    return kind(
        f"is of type {name}, but would arrive as {other}; "
        f"declare the field as {name}, convert the value to {other}, or send a dict"
    )


def _is_harmless_change(sent: object, received: object, declared: list[Shape]) -> bool:
    is_untyped = all(option.kind is object for option in declared)
    is_converted = type(sent) is not type(received) and type(sent) not in (str, int, float)
    if is_untyped and is_converted and sent is not None and received is not None:
        return True  # `Any` gets the JSON form

    # Times differ in Python if one is naive or in a repeated hour, even at the same instant.
    form = plain_form(sent)
    if form is not None:
        return is_written_as(received, form)

    # A model can have its own serializer for a class that `==` cannot judge, such as an array.
    return type(sent) is type(received) and not _is_comparable(sent)


def _is_comparable(value: object) -> bool:
    has_equality = type(value).__eq__ is not object.__eq__
    return has_equality and isinstance(value == value, bool)


def _compare_records(sent: Any, received: Any, declared: list[Shape]) -> None:
    if not is_record(received) or is_untyped_version(type(received), type(sent)):
        _check_alone(sent)
        return
    if type(received) is not type(sent):
        raise _other_type(sent, received)

    shapes = declared or [shape_of(type(sent))]
    sent_fields, received_fields = stored_fields(sent), stored_fields(received)
    for name in sent_fields | received_fields:
        value, options = sent_fields.get(name), item_shapes(shapes, name) or [UNTYPED]
        try:
            _compare(value, received_fields.get(name), options)
        except PartError as error:
            step = Step(sent, name, is_field=True)
            if is_excluded(type(sent), name):
                raise PartError(_EXCLUDED, (step,)) from None

            # A serializer that rounds or masks a value asks for that loss.
            if isinstance(error, _ClassError) or not is_rewritten(sent, name, plain_form(value)):
                raise error.within(step) from None


def _compare_mappings(
    sent: Mapping[Any, Any], received: Mapping[Any, Any], options: list[Shape]
) -> None:
    # A TypedDict ignores the keys that it does not know.
    if any(isinstance(option, TypedDictRecord) for option in options):
        sent = {key: sent[key] for key in sent if key in received or item_shapes(options, key)}
    if len(sent) != len(received):
        raise PartError(_CHANGED)

    # A key that has changed is found by its position.
    received_keys = sent if sent.keys() == received.keys() else received
    key_options = options_of(one.key for one in options if isinstance(one, Dictionary))
    for key, received_key in zip(sent, received_keys, strict=True):
        step = Step(sent, key)
        if UNTYPED not in key_options:  # an untyped key arrives as a string
            _compare_item(step, key, received_key, key_options)
        _compare_item(step, sent[key], received[received_key], item_shapes(options, key))


def _compare_arrays(sent: Any, received: Any, options: list[Shape]) -> None:
    if len(sent) != len(received):
        raise PartError(_CHANGED)
    if isinstance(received, Set):
        sent, received = _sorted(sent), _sorted(received)

    try:
        _compare_in_order(sent, received, options)
    except PartError:
        if not _is_reordered(sent, received):
            raise
        _compare_in_order(_sorted(sent), _sorted(received), options)


def _compare_in_order(sent: Any, received: Any, options: list[Shape]) -> None:
    for index, (item, received_item) in enumerate(zip(sent, received, strict=True)):
        _compare_item(Step(sent, index), item, received_item, item_shapes(options, index))


def _is_reordered(sent: Any, received: Any) -> bool:
    """A validator such as `list(set(tags))` gives its own result another order at random."""
    keys, received_keys = list(map(_sort_key, sent)), list(map(_sort_key, received))
    is_moved = isinstance(received, list) and keys != received_keys
    return is_moved and sorted(keys) == sorted(received_keys)


def _sorted(items: Any) -> list[Any]:
    return sorted(items, key=_sort_key)


def _sort_key(value: object) -> str:
    return repr(plain_form(value))


def _path_to(record: object, container: object) -> list[Step] | None:
    """Return the path of one of the outermost records."""
    if container is record:
        return []

    items: Iterable[tuple[object, object]] = ()
    if isinstance(container, Mapping):
        items = container.items()
    elif isinstance(container, _ARRAYS):
        items = enumerate(container)

    for key, item in items:
        path = _path_to(record, item)
        if path is not None:
            return [Step(container, key), *path]
    return None
