"""Reads an application's type annotations, and describes them as shapes.

A shape has no type variables, aliases or qualifiers left, so the code that uses it needs to know
nothing of the `typing` module, which differs in each version of Python.
"""

from __future__ import annotations

import dataclasses
import inspect
from base64 import b64decode
from collections import abc
from collections.abc import Callable, Iterable
from dataclasses import InitVar, dataclass
from datetime import date, datetime, time
from decimal import Decimal
from enum import Enum
from functools import cached_property, lru_cache
from pathlib import Path
from types import NoneType, UnionType
from typing import Any, Literal, TypeVar, Union, get_args, get_origin, get_type_hints
from uuid import UUID

from .encoding import parse_time
from .json_models import (
    Location,
    attributes_of,
    is_json_marker,
    is_model,
    model_fields,
    read_locations,
)

FROM_TEXT: dict[object, Callable[[str], object]] = {
    bytes: lambda text: b64decode(text, validate=True),
    datetime: parse_time,
    date: date.fromisoformat,
    time: time.fromisoformat,
    Decimal: Decimal,
    Path: Path,
    UUID: UUID,
}
FROM_ARRAY: dict[object, Callable[[list[Any]], Any]] = {
    list: list,
    tuple: tuple,
    set: set,
    frozenset: frozenset,
    abc.Sequence: list,
    abc.Set: set,
}

_SCALARS = (NoneType, bool, int, float, str)

# These are matched by name, because Python 3.10 has some of them only in typing_extensions.
_QUALIFIERS = ("Annotated", "Final", "NotRequired", "ReadOnly", "Required")


@dataclass(eq=False)
class Shape:
    kind: Any
    """The class of the values, for `isinstance`. It is `object` if the type names none."""

    @property
    def name(self) -> str:
        return "None" if self.kind is NoneType else str(self.kind.__name__)

    @cached_property
    def kept(self) -> frozenset[type]:
        """The classes of JSON values that fit as they are, so that the decoder can skip them."""
        return _kept_classes(self)


class Untyped(Shape):
    """`Any`, or a type variable without an argument."""


class Scalar(Shape):
    """None, bool, int, float or str."""


class Text(Shape):
    """A type that JSON holds as a string."""


class Enumeration(Shape):
    """An enum or a flag."""

    @cached_property
    def has_plain_values(self) -> bool:
        members = self.kind.__members__.values()
        return all(type(member.value) in _SCALARS for member in members)


@dataclass(eq=False)
class Unsupported(Shape):
    hint: Any


@dataclass(eq=False)
class Constants(Shape):
    """A `Literal`."""

    values: tuple[Any, ...]

    @property
    def name(self) -> str:
        return " or ".join(map(repr, self.values))


@dataclass(eq=False)
class Array(Shape):
    item: Shape


@dataclass(eq=False)
class FixedTuple(Shape):
    items: list[Shape]


@dataclass(eq=False)
class Dictionary(Shape):
    key: Shape
    item: Shape

    @property
    def has_text_keys(self) -> bool:
        return self.key is UNTYPED or self.key.kind is str


@dataclass(eq=False)
class OneOf(Shape):
    """A union, or an alias from a `type` statement, which is a union of one."""

    hint: Any

    @cached_property
    def options(self) -> list[Shape]:
        # They are read on first use, because an alias can contain itself.
        alias = get_origin(self.hint) or self.hint
        if not _is_alias(alias):
            return options_of(map(shape_of, get_args(self.hint)))

        bindings = _bind(alias.__type_params__, get_args(self.hint))
        return options_of([shape_of(_substitute(alias.__value__, bindings))])

    @cached_property
    def non_null_options(self) -> list[Shape]:
        return [option for option in self.options if option.kind is not NoneType]

    @property
    def name(self) -> str:
        return " or ".join(option.name for option in self.options)


@dataclass(eq=False)
class EmbeddedJSON(Shape):
    """Pydantic's `Json[...]`, which a model writes as a value, but reads from a string."""

    content: Shape


@dataclass(eq=False)
class Nested(Shape):
    """An object or array, out of which Pydantic's `AliasPath` picks one field."""

    location: Location
    content: Shape


@dataclass
class Field:
    shape: Shape
    is_required: bool
    is_concrete: bool = False
    """Whether the class of an instance tells the field's type. It does not tell type arguments."""
    alias: str | None = None
    """The key that other producers use for a field of a Pydantic dataclass."""


@dataclass(eq=False)
class Record(Shape):
    """A class with fields. They are read on first use, because a class can contain itself."""

    cls: Any
    arguments: tuple[Any, ...]

    @property
    def name(self) -> str:
        return str(self.cls.__name__)

    @cached_property
    def fields(self) -> dict[str, Field]:
        """The tags come first, so that they rule a class out before any other field is decoded."""
        fields = self._read_fields()
        tags = {name: one for name, one in fields.items() if isinstance(one.shape, Constants)}
        return tags | fields

    @cached_property
    def own_keys(self) -> dict[str, str]:
        """The key of each field in the SDK's own JSON."""
        return {name: name for name in self.fields}

    @cached_property
    def _hints(self) -> dict[str, tuple[Any, Any]]:
        return _field_hints(self.cls, self.arguments)

    def _read_fields(self) -> dict[str, Field]:
        raise NotImplementedError

    def _field(self, name: str, is_required: bool) -> Field:
        declared, hint = self._hints.get(name, (Any, Any))
        return Field(shape_of(hint), is_required, is_concrete=hint == declared)


class NamedTupleRecord(Record):
    def _read_fields(self) -> dict[str, Field]:
        return {name: self._field(name, is_required=True) for name in self.cls._fields}


class TypedDictRecord(Record):
    def _read_fields(self) -> dict[str, Field]:
        fields = {}
        for name, (_, hint) in self._hints.items():
            # With postponed annotations, __required_keys__ overlooks the qualifiers.
            qualifiers = _qualifiers(hint)
            is_required = "Required" in qualifiers or name in self.cls.__required_keys__
            fields[name] = Field(shape_of(hint), is_required and "NotRequired" not in qualifiers)
        return fields


class DataclassRecord(Record):
    @cached_property
    def parameters(self) -> dict[str, bool]:
        """Whether each parameter of the constructor is required."""
        # The signature of a Pydantic dataclass has aliases in place of the fields' names.
        if fields := model_fields(self.cls):
            return {
                name: field.is_required()
                for name, field in fields.items()
                if getattr(field, "init", None) is not False
            }

        return {
            name: one.default is one.empty
            for name, one in inspect.signature(self.cls).parameters.items()
            if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)
        }

    @cached_property
    def aliases(self) -> dict[str, Location]:
        """Where the constructor of a Pydantic dataclass expects each field."""
        return {name: min(choices, key=len) for name, choices in read_locations(self.cls).items()}

    @cached_property
    def is_validated(self) -> bool:
        """Whether it is a Pydantic dataclass."""
        return bool(model_fields(self.cls))

    @cached_property
    def has_own_constructor(self) -> bool:
        """Whether the constructor runs code that can change the fields."""
        code = getattr(self.cls.__init__, "__code__", None)
        is_generated = code is not None and code.co_filename == "<string>"
        return hasattr(self.cls, "__post_init__") or not is_generated

    def _read_fields(self) -> dict[str, Field]:
        required = dict.fromkeys(attributes_of(self.cls), False) | self.parameters
        fields = {name: self._field(name, is_required) for name, is_required in required.items()}
        for name, (key, *rest) in self.aliases.items():
            fields[name].alias = None if rest or key in fields else key
        return fields


class ModelRecord(Record):
    """A Pydantic model."""

    def _read_fields(self) -> dict[str, Field]:
        return {
            name: Field(shape_of(field.rebuild_annotation()), field.is_required())
            for name, field in model_fields(self.cls).items()
        }


UNTYPED = Untyped(object)


def shape_of(hint: Any) -> Shape:
    try:
        hash(hint)
    except TypeError:  # the metadata of `Annotated` can be anything
        return _read_shape(hint)
    return _cached_shape(hint)


def options_of(shapes: Iterable[Shape]) -> list[Shape]:
    """Return the shapes with each union replaced by its options, and without duplicates."""
    options = []
    for shape in shapes:
        options += shape.options if isinstance(shape, OneOf) else [shape]
    return list(dict.fromkeys(options))


def item_shapes(options: Iterable[Shape], key: Any) -> list[Shape]:
    """Return the shapes that these containers give to the item with a key, name or index."""
    shapes = []
    for shape in options:
        match shape:
            case Array() | Dictionary():
                shapes.append(shape.item)
            case FixedTuple() if key in range(len(shape.items)):
                shapes.append(shape.items[key])
            case NamedTupleRecord() if key in range(len(shape.fields)):
                shapes.append(shape.fields[shape.cls._fields[key]].shape)
            case Record() if key in shape.fields:
                shapes.append(shape.fields[key].shape)
            case Nested(location=(first, *rest)) if key == first:
                shapes.append(Nested(object, tuple(rest), shape.content) if rest else shape.content)
            case Untyped() | Unsupported():
                shapes.append(UNTYPED)
    return options_of(shapes)


def shapes_within(outer: Shape) -> set[Shape]:
    """Return a shape, and those of its parts at any depth."""
    seen: set[Shape] = set()
    pending: list[Shape] = [outer]
    while pending:
        shape = pending.pop()
        if shape not in seen:
            seen.add(shape)
            pending += _parts(shape)
    return seen


def _parts(shape: Shape) -> list[Shape]:
    match shape:
        case Array():
            return [shape.item]
        case Dictionary():
            return [shape.key, shape.item]
        case FixedTuple():
            return shape.items
        case OneOf():
            return shape.options
        case Record():
            return [field.shape for field in shape.fields.values()]
    return []


def _kept_classes(shape: Shape) -> frozenset[type]:
    match shape:
        case Untyped():
            return frozenset({*_SCALARS, list, dict})
        case Scalar():
            return frozenset({shape.kind})
        case Dictionary(item=Untyped()) if shape.has_text_keys:
            return frozenset({dict})
        case OneOf() if len(shape.non_null_options) == 1:
            return frozenset().union(*(option.kept for option in shape.options))
    return frozenset()


def _read_shape(hint: Any) -> Shape:
    hint = NoneType if hint is None else hint
    kind: Any = get_origin(hint) or hint
    arguments = get_args(hint)

    if hint is Any or hint is object or isinstance(hint, TypeVar):
        return UNTYPED
    if hasattr(hint, "__supertype__"):  # a NewType
        return shape_of(hint.__supertype__)
    if isinstance(hint, InitVar):
        return shape_of(hint.type)
    if is_json_marker(hint):
        return EmbeddedJSON(object, UNTYPED)
    if _qualifiers(hint):
        content = shape_of(arguments[0])
        return EmbeddedJSON(object, content) if any(map(is_json_marker, arguments[1:])) else content

    if kind in (Union, UnionType) or _is_alias(kind):
        return OneOf(object, hint)
    if kind is Literal:
        return Constants(tuple(map(type, arguments)), arguments)
    if not isinstance(kind, type):
        return Unsupported(object, hint)
    return _class_shape(hint, kind, arguments)


_cached_shape = lru_cache(maxsize=4096)(_read_shape)


def _class_shape(hint: Any, kind: type, arguments: tuple[Any, ...]) -> Shape:
    if kind in _SCALARS:
        return Scalar(kind)
    if kind in FROM_TEXT:
        return Text(kind)
    if issubclass(kind, Enum):
        return Enumeration(kind)

    if kind is tuple and hasattr(hint, "__args__") and ... not in arguments:
        # Python 3.10 gives `tuple[()]` one argument.
        return FixedTuple(kind, [shape_of(one) for one in arguments if one != ()])
    if kind in FROM_ARRAY:
        return Array(kind, shape_of(arguments[0]) if arguments else UNTYPED)
    if kind in (dict, abc.Mapping):
        key, item = arguments or (Any, Any)
        return Dictionary(kind, shape_of(key), shape_of(item))

    if is_model(kind):
        return ModelRecord(kind, kind, arguments)
    if issubclass(kind, tuple) and hasattr(kind, "_fields"):
        return NamedTupleRecord(kind, kind, arguments)
    if hasattr(kind, "__required_keys__"):
        return TypedDictRecord(dict, kind, arguments)
    if dataclasses.is_dataclass(kind):
        return DataclassRecord(kind, kind, arguments)

    # `isinstance` raises an error for most protocols.
    return Unsupported(object if getattr(kind, "_is_protocol", False) else kind, hint)


def _is_alias(hint: object) -> bool:
    return type(hint).__name__ == "TypeAliasType"


def _qualifiers(hint: object) -> list[str]:
    """Return the names of the wrappers in a hint such as `ReadOnly[NotRequired[int]]`."""
    origin = get_origin(hint)
    name = getattr(origin, "__name__", "")
    if name not in _QUALIFIERS or not origin.__module__.startswith("typing"):
        return []
    return [name, *_qualifiers(get_args(hint)[0])]


def _field_hints(cls: Any, arguments: tuple[Any, ...]) -> dict[str, tuple[Any, Any]]:
    """Return the hint of each field as it was declared, and with the type arguments filled in."""
    bindings = _bind(getattr(cls, "__parameters__", ()), arguments)
    declared = get_type_hints(cls, include_extras=True)
    hints = {name: (hint, _substitute(hint, bindings)) for name, hint in declared.items()}

    # A base has its own type arguments, even if it uses the same variable as its subclass.
    own = () if hasattr(cls, "__required_keys__") else inspect.get_annotations(cls)
    for base in reversed(vars(cls).get("__orig_bases__", cls.__bases__)):
        base_class = get_origin(base) or base
        if not isinstance(base_class, type):  # NamedTuple and TypedDict are functions
            continue

        base_arguments = tuple(_substitute(one, bindings) for one in get_args(base))
        for name, inherited in _field_hints(base_class, base_arguments).items():
            if name in declared and name not in own and inherited[0] == declared[name]:
                hints[name] = inherited
    return hints


def _bind(variables: tuple[Any, ...], arguments: tuple[Any, ...]) -> dict[Any, Any]:
    """Return the type of each variable: its argument, its default, or else `Any`."""
    if arguments and not all(isinstance(variable, TypeVar) for variable in variables):
        raise TypeError(f"cannot decode JSON into a type with the parameters {variables}")

    bindings = dict(zip(variables, arguments, strict=False))
    for variable in variables[len(arguments) :]:
        has_default = hasattr(variable, "has_default") and variable.has_default()
        bindings[variable] = _substitute(variable.__default__, bindings) if has_default else Any
    return bindings


def _substitute(hint: Any, bindings: dict[Any, Any]) -> Any:
    """Return a hint with types in place of its variables."""
    if isinstance(hint, TypeVar):
        return bindings.get(hint, Any)
    if isinstance(hint, InitVar):
        return _substitute(hint.type, bindings)
    if is_model(hint):
        # Pydantic makes `Page[T]` a class, in which `typing` sees no arguments.
        variables = hint.__pydantic_generic_metadata__["parameters"]
        is_bound = any(variable in bindings for variable in variables)
        return hint[tuple(bindings.get(one, Any) for one in variables)] if is_bound else hint

    arguments = get_args(hint)
    filled = tuple(_substitute(argument, bindings) for argument in arguments)
    if filled == arguments:
        return hint

    origin: Any = Union if get_origin(hint) is UnionType else get_origin(hint)
    return origin[filled if len(filled) > 1 else filled[0]]
