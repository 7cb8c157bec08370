"""Sends random values of random types, and decodes each into its own type."""

import dataclasses
from collections import Counter
from collections.abc import Callable
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from pathlib import Path
from random import Random
from typing import Any, Generic, Literal, NamedTuple, TypeVar, Union
from uuid import UUID

import pydantic
import pytest
from json_support import sent
from typing_extensions import TypedDict  # Pydantic needs this one before Python 3.12

T = TypeVar("T")
TYPES_PER_SEED = 100
VALUES_PER_TYPE = 4


class Color(Enum):
    RED = "red"
    ONE = "1"


class Access(Flag):
    READ = 1
    WRITE = 2


@dataclasses.dataclass
class Box(Generic[T]):
    a: T


class Sample(NamedTuple):
    """A type, and a source of its values."""

    hint: Any
    make: Callable[[], Any]


NOON = datetime(2030, 1, 2, 12, 0, 0, 1, timezone(timedelta(hours=8)))
KEYS: dict[Any, list[Any]] = {
    int: [0, 1, -7, 10**30],
    # Most of these look like values of other types.
    str: ["", "é\n", "1", "red", "YWJj", "true", "2030-01-02", NOON.isoformat(), str(UUID(int=7))],
    UUID: [UUID(int=7)],
    date: [NOON.date()],
    Color: list(Color),
}
SCALARS: dict[Any, list[Any]] = KEYS | {
    bool: [True, False],
    float: [0.1, 1.0, -2.5e-300, 1e22],
    bytes: [b"", b"abc"],
    Decimal: [Decimal(1), Decimal("0.1234567890123456789010")],
    datetime: [NOON],
    time: [time(1, 2, 3, 4)],
    Path: [Path("red")],
    Access: [Access.READ, Access.READ | Access.WRITE],
    Literal["red", 2]: ["red", 2],
}


class Types:
    """Generates types. Unless `is_tricky` is set, JSON has room for all of their values."""

    def __init__(self, seed: int, is_tricky: bool) -> None:
        self.random = Random(seed)
        self.is_tricky = is_tricky
        self.is_in_model = False

    def any(self, depth: int) -> Sample:
        if depth == 0:
            return self.scalar(SCALARS)

        kinds = [self.array, self.mapping, self.optional, self.record, self.record, self.tagged]
        if self.is_tricky:
            kinds += [self.union, self.union, self.union, self.subclassed]
        return self.random.choice(kinds)(self.random.randrange(depth))

    def scalar(self, choices: dict[Any, list[Any]]) -> Sample:
        hint = self.random.choice(list(choices))
        return Sample(hint, lambda: self.random.choice(choices[hint]))

    def array(self, depth: int) -> Sample:
        kind: Any = self.random.choice([list, tuple, set, frozenset])
        item = self.any(depth) if kind in (list, tuple) else self.scalar(SCALARS)
        hint = kind[item.hint, ...] if kind is tuple else kind[item.hint]
        return Sample(hint, lambda: kind(item.make() for _ in self.some()))

    def mapping(self, depth: int) -> Sample:
        key, item = self.scalar(KEYS), self.any(depth)
        if self.is_tricky:
            key = self.one_of([key, self.scalar(KEYS)])

        kind: Any = dict
        hint = kind[key.hint, item.hint]
        return Sample(hint, lambda: {key.make(): item.make() for _ in self.some()})

    def optional(self, depth: int) -> Sample:
        return self.one_of([self.any(depth), Sample(None, lambda: None)])

    def union(self, depth: int) -> Sample:
        return self.one_of([self.any(depth) for _ in range(3)])

    def one_of(self, options: list[Sample]) -> Sample:
        hint = Union[tuple(option.hint for option in options)]  # type: ignore[valid-type]  # noqa: UP007
        return Sample(hint, lambda: self.random.choice(options).make())

    def some(self) -> range:
        return range(self.random.randrange(3))

    def fields(self, depth: int) -> dict[str, Sample]:
        """The classes share names, and often types, so that one's JSON can fit another."""
        number = Sample(int, lambda: self.random.randrange(3))
        names = "abc"[: self.random.randint(1, 3)]
        return {name: self.random.choice([number, self.any(depth)]) for name in names}

    def record(self, depth: int) -> Sample:
        kinds = [self.dataclass, self.typed_dict, self.named_tuple, self.generic, self.model]
        return self.random.choice(kinds)(depth)

    def tagged(self, depth: int) -> Sample:
        kind = self.random.choice([self.dataclass, self.typed_dict, self.model])
        first = kind(depth, tag=Sample(Literal["first"], lambda: "first"))
        second = kind(depth, tag=Sample(Literal["second"], lambda: "second"))
        return self.one_of([first, second])

    def dataclass(self, depth: int, **more: Sample) -> Sample:
        fields = self.fields(depth) | more
        specs: list[Any] = [(name, field.hint) for name, field in fields.items()]

        # Pydantic does not restore such a field, so the SDK rejects it inside a model.
        if self.random.random() < 0.3 and (self.is_tricky or not self.is_in_model):
            stamp = dataclasses.field(init=False, default_factory=self.random.random)
            specs.append(("stamp", float, stamp))

        methods = {}
        if self.is_tricky and self.random.random() < 0.3:
            methods["__post_init__"] = _double_a
        frozen, slots, kw_only = (self.random.random() < 0.5 for _ in range(3))
        cls = dataclasses.make_dataclass(
            "Data", specs, namespace=methods, frozen=frozen, slots=slots, kw_only=kw_only
        )
        return _instances(cls, fields)

    def typed_dict(self, depth: int, **more: Sample) -> Sample:
        fields = self.fields(depth) | more
        create: Any = TypedDict
        return _instances(create("Dict", {name: one.hint for name, one in fields.items()}), fields)

    def named_tuple(self, depth: int) -> Sample:
        fields = self.fields(depth)
        create: Any = NamedTuple
        return _instances(create("Row", [(name, one.hint) for name, one in fields.items()]), fields)

    def generic(self, depth: int) -> Sample:
        content = self.any(depth)
        box: Any = Box
        return Sample(box[content.hint], lambda: Box(content.make()))

    def model(self, depth: int, **more: Sample) -> Sample:
        was_in_model, self.is_in_model = self.is_in_model, True
        fields = self.fields(depth) | more
        self.is_in_model = was_in_model

        specs: dict[str, Any] = {}
        for name, field in fields.items():
            option = self.random.choice(
                ["title", "alias", "serialization_alias", "validation_alias"]
            )
            options: Any = {option: name.upper()}
            specs[name] = (field.hint, pydantic.Field(**options))
        cls = pydantic.create_model("Model", **specs)

        # Validation would already change some of the values here.
        empty = cls.model_construct()
        return Sample(cls, lambda: empty.model_copy(update=_values(fields)))

    def subclassed(self, depth: int) -> Sample:
        """A dataclass with a field that sometimes holds a subclass of its type."""
        fields = self.fields(depth)
        base = dataclasses.make_dataclass(
            "Base", [(name, one.hint) for name, one in fields.items()]
        )
        derived = dataclasses.make_dataclass("Derived", [("z", int, 0)], bases=(base,))
        content = Sample(base, lambda: self.random.choice([base, derived])(**_values(fields)))
        return self.dataclass(0, content=content)


def _double_a(instance: Any) -> None:
    if type(instance.a) in (int, list):
        object.__setattr__(instance, "a", instance.a * 2)


def _values(fields: dict[str, Sample]) -> dict[str, Any]:
    return {name: field.make() for name, field in fields.items()}


def _instances(cls: Any, fields: dict[str, Sample]) -> Sample:
    return Sample(cls, lambda: cls(**_values(fields)))


def outcomes(seed: int, is_tricky: bool) -> Counter[str]:
    """Assert that no value arrives changed, and count how they end."""
    types = Types(seed, is_tricky)
    counts = Counter[str]()
    for _ in range(TYPES_PER_SEED):
        sample = types.any(depth=4)
        for _ in range(VALUES_PER_TYPE):
            value = [sample.make()]  # a string alone is not sent as JSON
            side = "producer"
            try:
                message = sent(value)
                side = "consumer"
                received = message.json(list[sample.hint])  # type: ignore[name-defined]
            except ValueError:
                if not is_tricky:
                    raise
                counts[side] += 1
            else:
                assert received == value, f"{message.text} as {sample.hint}"
                counts["equal"] += 1
    return counts


@pytest.mark.parametrize("seed", range(3))
def test_ordinary_values_arrive_equal(seed: int) -> None:
    assert outcomes(seed, is_tricky=False) == {"equal": TYPES_PER_SEED * VALUES_PER_TYPE}


@pytest.mark.filterwarnings("ignore:Pydantic serializer warnings")
@pytest.mark.parametrize("seed", range(3))
def test_other_values_arrive_equal_or_fail(seed: int) -> None:
    counts = outcomes(seed, is_tricky=True)
    assert counts.keys() == {"equal", "producer", "consumer"}
    assert counts["equal"] > 0.7 * counts.total()
