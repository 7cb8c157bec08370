"""Pydantic classes whose own code sets a field."""

import dataclasses
import threading
import time
from collections.abc import Callable
from datetime import datetime, timezone
from typing import Annotated, Any
from uuid import UUID, uuid4

import pydantic
import pytest
from json_support import assert_arrives, sent
from pydantic import (
    AfterValidator,
    AwareDatetime,
    BaseModel,
    Field,
    PrivateAttr,
    RootModel,
    ValidationInfo,
    create_model,
    field_validator,
    model_validator,
)

host = {"id": 1}
"""What differs between the producer and the consumer."""


class Named(BaseModel):
    name: str
    stamp: int = Field(0, alias="Stamp", validate_default=True)

    @field_validator("name")
    @classmethod
    def lower(cls, name: str) -> str:
        return name.lower()


class ByPostInit(Named):
    _cache: int = 0

    def model_post_init(self, _: Any) -> None:
        if not self.name:
            raise ValueError("no name")
        self.stamp = host["id"]


class ByAfter(Named):
    @model_validator(mode="after")
    def set_stamp(self, info: ValidationInfo) -> "ByAfter":
        self.stamp = info.context or host["id"]
        return self


class ByWrap(Named):
    @model_validator(mode="wrap")
    @classmethod
    def set_stamp(cls, data: Any, handler: Any) -> Any:
        instance = handler(data)
        instance.stamp = host["id"]
        return instance


class ByBefore(Named):
    @model_validator(mode="before")
    @classmethod
    def set_stamp(cls, data: Any) -> Any:
        return data | {"Stamp": host["id"]}


class ByField(Named):
    @field_validator("stamp")
    @classmethod
    def set_stamp(cls, _: int) -> int:
        return host["id"]


class ByAnnotation(Named):
    stamp: Annotated[int, AfterValidator(lambda _: host["id"])] = Field(0, validate_default=True)


class ByInit(Named):
    def __init__(self, **data: Any) -> None:
        super().__init__(**data | {"Stamp": host["id"]})


@dataclasses.dataclass
class Plain:
    name: str
    stamp: int = 0

    def __post_init__(self) -> None:
        self.name = self.name.lower()
        self.stamp = host["id"]


@pydantic.dataclasses.dataclass
class Validated(Plain):
    pass


MODELS = [ByPostInit, ByAfter, ByWrap, ByBefore, ByField, ByAnnotation, ByInit]


def holding(hint: Any, value: object) -> BaseModel:
    return create_model("Holder", content=(hint, ...)).model_construct(content=value)


PLACES: dict[str, Callable[[Any], Any]] = {
    "alone": lambda one: one,
    "optional": lambda one: holding(type(one) | None, one),
    "list": lambda one: holding(list[type(one)], [one]),  # type: ignore[misc]
    "dict": lambda one: holding(dict[int, tuple[type(one)]], {1: (one,)}),  # type: ignore[misc]
    "root": lambda one: RootModel[type(one)].model_construct(one),  # type: ignore[misc]
    "dataclass": lambda one: dataclasses.make_dataclass("Holder", [("content", type(one))])(one),
}


@pytest.mark.parametrize("place", PLACES)
@pytest.mark.parametrize("cls", [*MODELS, Plain, Validated])
def test_stamp_is_the_producers(cls: Any, place: str, monkeypatch: pytest.MonkeyPatch) -> None:
    value = PLACES[place](cls(name="a"))
    message = sent(value)

    monkeypatch.setitem(host, "id", 2)
    assert message.json(type(value)) == value


def test_stamp_in_a_root_models_content(monkeypatch: pytest.MonkeyPatch) -> None:
    class Counts(RootModel[dict[str, int]]):
        def model_post_init(self, _: Any) -> None:
            self.root["stamp"] = host["id"]

    message = sent(Counts({"a": 5}))

    monkeypatch.setitem(host, "id", 2)
    assert message.json(Counts).root == {"a": 5, "stamp": 1}


@pytest.mark.parametrize("cls", [*MODELS, Validated])
def test_body_of_another_producer(cls: Any) -> None:
    received = sent({"name": "A", "stamp": 7, "Stamp": 7}).json(cls)
    assert (received.name, received.stamp) == ("a", 7)
    assert sent({"name": "A"}).json(cls).stamp == host["id"]


def test_stamps_that_differ_at_each_call() -> None:
    class Event(BaseModel):
        name: str
        id: UUID | None = None
        key: str = ""
        at: AwareDatetime | None = None

        def model_post_init(self, _: Any) -> None:
            self.id = uuid4()
            self.key = f"{self.name}-{uuid4()}"
            self.at = datetime.now(timezone.utc)

    event = Event(name="a")
    assert sent(event).json(Event) == event


def test_stamp_that_also_depends_on_a_field(monkeypatch: pytest.MonkeyPatch) -> None:
    def after(seconds: int) -> int:
        return int(time.time()) + seconds

    class Offer(BaseModel):
        ttl: int
        expires: int = 0

        def model_post_init(self, _: Any) -> None:
            self.expires = after(self.ttl)

    offer = Offer(ttl=60)
    message = sent(offer)

    monkeypatch.setattr(time, "time", lambda: 0)
    assert message.json(Offer) == offer


@dataclasses.dataclass
class Origin:
    host: int = 0


def stamp_parts(event: Any, *_: object) -> None:
    event.labels["host"] = host["id"]
    event.origin.host = host["id"]


def test_stamp_inside_a_field(monkeypatch: pytest.MonkeyPatch) -> None:
    class Model(BaseModel, validate_assignment=True):
        labels: dict[str, int]
        origin: Origin
        model_post_init = stamp_parts

    @dataclasses.dataclass
    class Data:
        labels: dict[str, int]
        origin: Origin

        def __post_init__(self) -> None:
            stamp_parts(self)

    events = (Model(labels={"a": 7}, origin=Origin()), Data({"a": 7}, Origin()))
    message = sent(events)

    monkeypatch.setitem(host, "id", 2)
    assert message.json(tuple[Model, Data]) == events


def test_model_that_cannot_be_copied_deeply(monkeypatch: pytest.MonkeyPatch) -> None:
    class Locked(ByPostInit):
        _lock: Any = PrivateAttr(default_factory=threading.Lock)

    message = sent(Locked.model_validate({"name": "a"}))
    monkeypatch.setitem(host, "id", 2)
    assert message.json(Locked).stamp == 1


def test_validator_that_passes_its_field_to_pydantic() -> None:
    class Tagged(BaseModel):
        tags: dict[str, int]

        def model_post_init(self, _: Any) -> None:
            self.tags = RootModel[dict[str, int]](self.tags).root | {"count": 0}

    assert sent({"tags": {"a": 1}}).json(Tagged).tags == {"a": 1, "count": 0}


class Line(BaseModel):
    name: str = "a"
    price: int = 2
    count: int = 1
    total: int = 0
    slug: str = ""
    stamp: int = 0

    @model_validator(mode="after")
    def normalize(self) -> "Line":
        self.name = self.name.strip()
        self.count = max(self.count, 1)
        self.total = self.price * self.count
        self.slug = self.name.replace(" ", "-")
        self.stamp = host["id"]
        return self


def test_validator_normalizes_and_derives() -> None:
    body = {"name": " a b ", "count": -5, "total": 99, "slug": "", "stamp": 7}
    received = sent(body).json(Line)
    assert vars(received) == {
        "name": "a b",
        "price": 2,
        "count": 1,
        "total": 2,
        "slug": "a-b",
        "stamp": 7,
    }
    assert_arrives(received)


def test_sorted_items_do_not_swap_their_stamps() -> None:
    class Item(BaseModel):
        name: str
        stamp: Annotated[int, AfterValidator(lambda _: host["id"])]

    class Cart(BaseModel):
        lines: list[Item]

        def model_post_init(self, _: Any) -> None:
            self.lines.sort(key=lambda line: line.name)

    cart = sent({"lines": [{"name": "b", "stamp": 7}, {"name": "a", "stamp": 8}]}).json(Cart)
    assert [(line.name, line.stamp) for line in cart.lines] == [("a", 1), ("b", 1)]
