"""Builds an application's types from JSON. It is the reverse of `json_encoding`."""

from __future__ import annotations

import json
import reprlib
import sys
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from typing import Any

from .json_instances import create_dataclass
from .json_model_input import ModelInput, create_model, reads_text, suspects_of
from .json_models import attributes_of, set_field
from .json_numbers import Numbers
from .json_paths import PartError, PartTypeError, Step, public_error
from .json_stamps import restore_stamps
from .json_types import (
    FROM_ARRAY,
    FROM_TEXT,
    UNTYPED,
    Array,
    Constants,
    DataclassRecord,
    Dictionary,
    EmbeddedJSON,
    Enumeration,
    Field,
    FixedTuple,
    ModelRecord,
    NamedTupleRecord,
    OneOf,
    Record,
    Scalar,
    Shape,
    Text,
    TypedDictRecord,
    Unsupported,
    Untyped,
    shape_of,
)
from .json_unions import Reading, choose
from .json_values import is_written_as


def parse_json(text: bytes, into: Any) -> Any:
    """Return a JSON text as the type `into`.

    A ValueError means that the text is wrong, and a TypeError that the type is not supported.
    """
    try:
        shape = shape_of(into)
        if isinstance(shape, ModelRecord) and reads_text(shape):
            with suppress(ValueError):  # the decoder tells invalid JSON from an invalid value
                return shape.cls.model_validate_json(text)
        return decode_plain(json.loads(text), shape, text)
    except PartError as error:
        failure = public_error(error)
    except RecursionError:
        failure = ValueError(
            f"body is nested too deeply for Python's recursion limit of {sys.getrecursionlimit()}; "
            "send a flatter value"
        )
    raise failure


def decode_plain(
    body: Any, shape: Shape, text: bytes | None = None, *, is_checked: bool = False
) -> Any:
    """Decode parsed JSON. Its `text` has the digits that did not fit into floats."""
    if type(body) in shape.kept:
        return body

    decoder = _Decoder(Numbers(body, text), is_checked)
    value = decoder.decode(body, shape)

    if decoder.reading.tie:
        raise decoder.reading.tie
    return value


class _Decoder:
    """Decodes one body."""

    def __init__(self, numbers: Numbers, is_checked: bool) -> None:
        self.reading = Reading()
        """How well the body has fitted so far, or in a union, how well the current option has."""
        self._numbers = numbers
        self._is_in_union = False
        self._is_checked = is_checked  # whether the producer knew the current type, see `choose`
        self._choices: dict[tuple[int, Shape, bool], Reading | PartError] = {}

    def decode(self, value: Any, shape: Shape) -> Any:
        return _METHODS[type(shape)](self, value, shape)

    def _item(self, container: Any, key: Any, shape: Shape, is_field: bool = False) -> Any:
        item = container[key]
        if type(item) in shape.kept:
            return item

        earlier_tie = self.reading.tie
        try:
            item = _METHODS[type(shape)](self, item, shape)
        except PartError as error:
            raise error.within(Step(container, key, is_field)) from None

        if self.reading.tie and not earlier_tie:
            self.reading.tie = self.reading.tie.within(Step(container, key, is_field))
        return item

    def _field(self, container: Any, key: str | int, field: Field) -> Any:
        was_checked = self._is_checked
        self._is_checked = was_checked or field.is_concrete
        try:
            return self._item(container, key, field.shape, is_field=isinstance(key, str))
        finally:
            self._is_checked = was_checked

    def _untyped(self, value: Any, _: Shape) -> Any:
        return value

    def _unsupported(self, _: Any, shape: Shape) -> Any:
        raise PartTypeError(
            f"cannot be decoded into {getattr(shape, 'hint', 'Json')!r}; "
            "use a dataclass, TypedDict, NamedTuple, Pydantic model or built-in type"
        )

    def _scalar(self, value: Any, shape: Scalar) -> Any:
        if type(value) is shape.kind:
            return value
        if shape.kind is not float or type(value) is not int:
            raise _mismatch(value, shape.name)

        # All SDKs write 1.0 as 1. An integer that a float would round is kept.
        is_exact = abs(value) <= sys.float_info.max and float(value) == value
        return float(value) if is_exact else value

    def _from_text(self, value: Any, shape: Text) -> Any:
        text = value
        if shape.kind is Decimal and type(value) in (int, float):
            text = self._numbers.text_of(value)
        if type(text) is not str:
            raise _mismatch(value, shape.name)

        try:
            result = FROM_TEXT[shape.kind](text)
        except (ValueError, ArithmeticError):
            raise _mismatch(value, shape.name) from None

        self._count_conversion(value, result)
        return result

    def _count_conversion(self, value: Any, result: object) -> None:
        if not self._is_in_union:
            return
        is_naive = isinstance(result, datetime) and result.tzinfo is None
        if is_naive or not is_written_as(result, value):
            self.reading.conversions += 1

    def _constant(self, value: Any, shape: Constants) -> Any:
        matches = [constant for constant in shape.values if is_written_as(constant, value)]
        if not matches:
            raise _mismatch(value, shape.name)
        return self._only(value, matches)

    def _member(self, value: Any, shape: Enumeration) -> Any:
        # The value of a member can be of any type, such as a tuple, which JSON does not keep.
        if not shape.has_plain_values:
            members = dict.fromkeys(shape.kind.__members__.values())
            if matches := [member for member in members if is_written_as(member, value)]:
                return self._only(value, matches)

        try:
            member = shape.kind(value)
        except (ValueError, TypeError):
            raise _mismatch(value, shape.name) from None

        self._count_conversion(value, member)
        return member

    def _only(self, value: Any, matches: list[Any]) -> Any:
        """Return the one constant that is written as `value`."""
        if len(matches) == 1:
            return matches[0]
        readings = [Reading(match) for match in matches]
        return self._accept(choose(value, readings, [], self._is_checked))

    def _array(self, value: Any, shape: Array) -> Any:
        if value is None and shape.kind is not tuple:
            value = self._nil([])
        if type(value) is not list:
            raise _mismatch(value, "an array")

        items = value
        if not shape.item.kept.issuperset(map(type, value)):
            items = [self._item(value, index, shape.item) for index in range(len(value))]

        try:
            result = FROM_ARRAY[shape.kind](items)
        except TypeError:
            raise _mismatch(value, "items that a set can hold; declare their type") from None

        self.reading.conversions += len(items) - len(result)  # duplicates in a set
        return result

    def _nil(self, empty: Any) -> Any:
        """Go writes a nil slice or map as null."""
        self.reading.conversions += 1
        return empty

    def _fixed_tuple(self, value: Any, shape: FixedTuple) -> Any:
        _require_length(value, len(shape.items))
        return tuple(self._item(value, index, item) for index, item in enumerate(shape.items))

    def _dictionary(self, value: Any, shape: Dictionary) -> Any:
        if value is None:
            value = self._nil({})
        if type(value) is not dict:
            raise _mismatch(value, "an object")

        has_text_keys = shape.has_text_keys
        if has_text_keys and shape.item.kept.issuperset(map(type, value.values())):
            return value

        result = {}
        for text in value:
            key = text if has_text_keys else self._key(text, shape.key)
            if key in result:
                raise PartError(f"has two keys that both mean {reprlib.repr(key)}; send only one")
            result[key] = self._item(value, text, shape.item)
        return result

    def _key(self, text: str, shape: Shape) -> Any:
        """JSON has only strings as keys, so the key "1" may have been a number."""
        attempts = [self._attempt(text, shape)]
        with suppress(ValueError):
            scalar = _parse_scalar(text)
            attempt = self._attempt(scalar, shape)
            if isinstance(attempt, Reading) and json.dumps(scalar) != text:
                attempt.conversions += 1
            attempts.append(attempt)

        readings = [attempt for attempt in attempts if isinstance(attempt, Reading)]
        if readings:
            return self._accept(choose(text, readings, [], self._is_checked))
        if isinstance(attempts[0], PartTypeError):
            raise attempts[0]
        raise PartError(f"has the key {reprlib.repr(text)}; expected {shape.name}")

    def _union(self, value: Any, union: OneOf) -> Any:
        is_optional = len(union.non_null_options) < len(union.options)
        if UNTYPED in union.options or (value is None and is_optional):
            return value
        if len(union.non_null_options) == 1:
            shape = union.non_null_options[0]
            return _METHODS[type(shape)](self, value, shape)  # its error names the field

        if type(value) not in (dict, list):
            return self._accept(self._choose(value, union))

        # Each option of an outer union comes here again. Without the cache, the work would double
        # with each level of a body such as {"next": {"next": ...}}.
        key = (id(value), union, self._is_checked)
        if key not in self._choices:
            try:
                self._choices[key] = self._choose(value, union)
            except PartError as error:
                self._choices[key] = error

        choice = self._choices[key]
        if isinstance(choice, PartError):
            raise choice
        return self._accept(choice)

    def _choose(self, value: Any, union: OneOf) -> Reading:
        readings, errors = [], []
        for option in union.non_null_options:
            attempt = self._attempt(value, option)
            if isinstance(attempt, Reading):
                readings.append(attempt)
            else:
                errors.append(attempt)

        if readings:
            return choose(value, readings, errors, self._is_checked)

        # A fault in the application's types or code is not the body's, so it must not be hidden.
        for error in errors:
            if isinstance(error, PartTypeError) or not isinstance(error.cause, ValueError | None):
                raise error
        suspects = frozenset().union(*(error.suspects for error in errors))
        raise PartError(_mismatch(value, union.name).problem, suspects=suspects)

    def _attempt(self, value: Any, shape: Shape) -> Reading | PartError:
        outer = self.reading, self._is_in_union
        self.reading, self._is_in_union = Reading(), True
        try:
            self.reading.value = _METHODS[type(shape)](self, value, shape)
            return self.reading
        except PartError as error:
            return error.with_traceback(None)
        finally:
            self.reading, self._is_in_union = outer

    def _accept(self, reading: Reading) -> Any:
        self.reading.include(reading)
        return reading.value

    def _named_tuple(self, value: Any, record: NamedTupleRecord) -> Any:
        names = record.cls._fields
        _require_length(value, len(names))

        items = [self._field(value, index, record.fields[name]) for index, name in enumerate(names)]
        return _call(value, record.cls, *items)

    def _typed_dict(self, value: Any, record: TypedDictRecord) -> Any:
        fields = {}
        for name in self._match_fields(value, record):
            item, field = value[name], record.fields[name]
            fields[name] = (
                item if type(item) in field.shape.kept else self._field(value, name, field)
            )
        return fields

    def _dataclass(self, value: Any, record: DataclassRecord) -> Any:
        keys = self._match_fields(value, record)

        arguments = {}
        fields, parameters = record.fields, record.parameters
        for name, key in keys.items():
            item, field = value[key], fields[name]
            if name in parameters:
                is_kept = type(item) in field.shape.kept
                arguments[name] = item if is_kept else self._field(value, key, field)
            elif isinstance(field.shape, Constants):
                self._field(value, key, field)  # the constructor must not run for another tag
        instance = _call(value, create_dataclass, record, arguments)
        if record.is_validated:
            restore_stamps(instance, value)
        if len(arguments) == len(keys):
            return instance

        # These fields have init=False. If the constructor has derived the same value again, its
        # own is kept, which may have a more exact type than the annotation.
        for name, key in keys.items():
            if name not in arguments and not _has_field(instance, name, value[key]):
                set_field(instance, name, self._field(value, key, record.fields[name]))
        return instance

    def _match_fields(self, value: Any, record: Record) -> dict[str, str]:
        """Return the key of each field that an object has.

        Unknown fields are ignored, so that a producer can add one before its consumers know it.
        """
        if type(value) is not dict:
            raise _mismatch(value, record.name)
        if value.keys() == record.own_keys.keys():
            return record.own_keys

        keys = {}
        for name, field in record.fields.items():
            key = field.alias if field.alias and name not in value else name
            if key in value:
                keys[name] = key
            elif field.is_required:
                raise _missing(value, record, name)

        if self._is_in_union and len(keys) < len(value):
            used = set(keys.values())
            self.reading.unused += [Step(value, key) for key in value if key not in used]
        return keys

    def _model(self, value: Any, record: ModelRecord) -> Any:
        model_input = ModelInput(self._numbers, counts_unused=self._is_in_union)
        prepared = model_input.prepare(value, record)
        self.reading.unused += model_input.unused

        try:
            return _call(value, create_model, record, value, prepared)
        except PartError as error:
            if self._is_in_union:
                error.suspects = suspects_of(error, value)
            raise


_METHODS: dict[type[Shape], Callable[[_Decoder, Any, Any], Any]] = {
    Untyped: _Decoder._untyped,
    Scalar: _Decoder._scalar,
    Text: _Decoder._from_text,
    Constants: _Decoder._constant,
    Enumeration: _Decoder._member,
    Array: _Decoder._array,
    FixedTuple: _Decoder._fixed_tuple,
    Dictionary: _Decoder._dictionary,
    OneOf: _Decoder._union,
    NamedTupleRecord: _Decoder._named_tuple,
    TypedDictRecord: _Decoder._typed_dict,
    DataclassRecord: _Decoder._dataclass,
    ModelRecord: _Decoder._model,
    EmbeddedJSON: _Decoder._unsupported,  # only a model can read it
    Unsupported: _Decoder._unsupported,
}


def _mismatch(value: object, expected: str) -> PartError:
    return PartError(f"is {reprlib.repr(value)}; expected {expected}")


def _missing(value: dict[str, Any], record: Record, name: str) -> PartError:
    path = (Step(value, name, is_field=True),)
    if isinstance(record, DataclassRecord) and name not in attributes_of(record.cls):
        problem = "is missing, because only fields are sent; make it a field, or give it a default"
        return PartError(problem, path, suspects=_all_fields(value))
    return PartError("is missing", path)


def _require_length(value: object, length: int) -> None:
    if type(value) is not list:
        raise _mismatch(value, "an array")
    if len(value) != length:
        raise _mismatch(value, f"{length} items")


def _call(value: object, create: Callable[..., object], *arguments: object) -> Any:
    """Run the application's constructor or validators for a part of the body."""
    try:
        return create(*arguments)
    except RecursionError:
        raise
    except Exception as error:
        raise PartError("is invalid", cause=error, suspects=_all_fields(value)) from None


def _all_fields(value: object) -> frozenset[tuple[int, object]]:
    keys = value if isinstance(value, dict) else ()
    return frozenset(Step(value, key).identity for key in keys)


def _has_field(instance: object, name: str, value: object) -> bool:
    return hasattr(instance, name) and is_written_as(getattr(instance, name), value)


def _parse_scalar(key: str) -> object:
    """Return the number, boolean or None that a key spells."""
    constants = {"true": True, "false": False, "null": None}
    if key in constants:
        return constants[key]
    with suppress(ValueError):
        return int(key)
    return float(key)
