from collections import deque
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, TypeVar
from uuid import UUID, uuid4

import pydantic
import pytest
from json_support import assert_arrives, sent, written
from pydantic import (
    AfterValidator,
    AliasChoices,
    AliasGenerator,
    AliasPath,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    Field,
    HttpUrl,
    Json,
    PlainSerializer,
    PlainValidator,
    PrivateAttr,
    RootModel,
    Secret,
    SecretBytes,
    SecretStr,
    ValidationError,
    WrapSerializer,
    computed_field,
    create_model,
    field_serializer,
    model_serializer,
)
from pydantic.alias_generators import to_camel
from typing_extensions import TypeAliasType

from nekoq._core.job_output import encode_output
from nekoq._core.json_model_input import ModelInput

T = TypeVar("T")
DIGITS = "0.1234567890123456789010"


class Ship(BaseModel):
    order: int


class Refund(Ship):
    amount: int


class Page(BaseModel, Generic[T]):
    rows: list[T]


class Login(BaseModel):
    password: SecretStr


@dataclass
class Parcel:
    weight: Decimal


@dataclass
class Envelope(Generic[T]):
    page: Page[T]


def model(hint: Any, field: Any = ..., **config: Any) -> Any:
    """Return a model whose only field is `item_count`."""
    return create_model("Model", __config__=config, item_count=(hint, field))  # type: ignore[call-overload]


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (SecretStr, "blue"),
        (SecretBytes, b"blue"),
        (Secret[int], 7),
        (list[SecretStr | None], [None, "blue"]),
        (set[SecretStr], {"blue"}),
        (dict[SecretStr, int], {"blue": 1}),
        (deque[Login], [{"password": "blue"}]),
        (RootModel[SecretStr], "blue"),
        (Any, {"a": (SecretStr("blue"),)}),
    ],
)
def test_secret_is_rejected(hint: object, value: object) -> None:
    with pytest.raises(TypeError, match=r"body\[0\]\.item_count\S* is a secret") as caught:
        sent([model(hint)(item_count=value)])
    assert "blue" not in str(caught.value)


def test_secret_outside_of_a_field_is_rejected() -> None:
    for body in ({"a": SecretStr("blue")}, model(int, 0, extra="allow")(copy=SecretStr("blue"))):
        with pytest.raises(TypeError, match="send its get_secret_value"):
            sent(body)


def test_secret_that_its_serializer_reveals_is_sent() -> None:
    revealed = Annotated[SecretStr, PlainSerializer(lambda one: one.get_secret_value())]
    assert_arrives(model(revealed)(item_count="blue"))


def test_job_result_keeps_a_secret_masked() -> None:
    assert encode_output(Login(password=SecretStr("blue"))) == '{"password":"**********"}'


@pytest.mark.parametrize(
    ("cls", "text"),
    [
        (model(int, Field(1, alias="n")), '{"n":7}'),
        (model(int, Field(1, alias="n"), populate_by_name=True), '{"n":7}'),
        (model(int, Field(1, serialization_alias="n")), '{"item_count":7}'),
        (
            model(int, Field(1, serialization_alias="n"), serialize_by_alias=True),
            '{"item_count":7}',
        ),
        (model(int, Field(1, validation_alias="n")), '{"n":7}'),
        (model(int, Field(1, validation_alias="n"), populate_by_name=True), '{"item_count":7}'),
        (model(int, Field(1, alias="n"), validate_by_alias=False), '{"item_count":7}'),
        (model(int, Field(1, validation_alias=AliasChoices("m", "n"))), '{"m":7}'),
        (model(int, Field(1, validation_alias=AliasPath("a", 1, "b"))), '{"a":[null,{"b":7}]}'),
        (model(int, 1, alias_generator=to_camel), '{"itemCount":7}'),
        (model(int, 1, alias_generator=AliasGenerator(to_camel, str.upper)), '{"ITEM_COUNT":7}'),
    ],
)
def test_field_is_written_under_a_name_that_is_read(cls: Any, text: str) -> None:
    value = cls().model_copy(update={"item_count": 7})
    assert sent(value).text == text
    assert_arrives(value)
    assert_arrives(model(dict[str, list[cls]])(item_count={"a": [value]}))


@pytest.mark.parametrize("extra", ["forbid", "allow", "ignore"])
def test_computed_field_is_written_and_not_read(extra: Any) -> None:
    class Square(BaseModel):
        model_config = ConfigDict(extra=extra)
        side: int

        @computed_field(alias="Area")  # type: ignore[prop-decorator]
        @property
        def area(self) -> int:
            return self.side**2

    assert sent(Square(side=3)).text == '{"side":3,"Area":9}'
    assert_arrives(Page[Square](rows=[Square(side=3)]))


@pytest.mark.parametrize(
    ("hint", "value"),
    [
        (datetime, datetime(2030, 1, 2, tzinfo=timezone.utc)),
        (datetime, datetime(2030, 1, 2)),
        (timedelta, timedelta(days=-999_999, microseconds=1)),
        (tuple[UUID, Decimal, float], (UUID(int=7), Decimal("1.10"), 12.0)),
        (set[int], {1, 2}),
        (dict[int, bytes], {1: "é".encode()}),
        (int, 10**40),
        (HttpUrl, "https://example.com/"),
        (Json[list[int]], "[1]"),
        (Json[Refund] | None, '{"order":1,"amount":2}'),
        (Json[Refund] | None, None),
        (Json, '{"a":1}'),
        (RootModel[list[Ship]], RootModel[list[Ship]]([Ship(order=1)])),
        (Parcel, Parcel(Decimal("1.5"))),
        (Ship | Refund, Refund(order=1, amount=2)),
    ],
)
def test_strict_model(hint: object, value: object) -> None:
    original = model(hint, strict=True)(item_count=value)
    assert sent(original).json(type(original)) == original


@pytest.mark.parametrize(
    ("cls", "value", "complaint"),
    [
        (model(int, Field(1, exclude=True)), 7, "has exclude=True"),
        (model(str | None, Field(None, exclude=True)), "a", "has exclude=True"),
        (model(Annotated[int, AfterValidator(lambda n: n * 2)]), 7, "with another value"),
        (model(bytes, ser_json_bytes="base64"), b"abc", "with another value"),
        (model(Json), '"12"', "with another value"),
        (model(dict[Any, int]), {1: 1, "1": 2}, "with another value"),
        (model(Ship), Refund(order=1, amount=2), "of type Refund, but would arrive as Ship"),
        (model(str | Decimal), Decimal(7), "of type Decimal, but would arrive as str"),
        (model(float | None), float("inf"), "is inf, which has no JSON form"),
        (model(Any), float("nan"), "is nan, which has no JSON form"),
    ],
)
def test_field_that_would_change_is_rejected(cls: Any, value: object, complaint: str) -> None:
    with pytest.raises(ValueError, match=rf"body\.item_count .*{complaint}"):
        sent(cls(item_count=value))


def test_binary_data_needs_base64() -> None:
    with pytest.raises(ValueError, match="set ser_json_bytes and val_json_bytes"):
        sent(model(bytes)(item_count=b"\xff"))
    assert_arrives(
        model(bytes, ser_json_bytes="base64", val_json_bytes="base64")(item_count=b"\xff")
    )


def test_untyped_field_gets_the_json_form() -> None:
    cls = model(Any)
    value = cls(item_count=[timedelta(1), b"a", (Ship(order=1),), datetime(2030, 1, 2)])
    assert sent(value).json(cls).item_count == ["P1D", "a", [{"order": 1}], "2030-01-02T00:00:00"]


def test_class_without_equality_is_left_to_its_serializer() -> None:
    class Vector:
        def __init__(self, items: list[int]) -> None:
            self.items = items

    hint = Annotated[Vector, PlainValidator(Vector), PlainSerializer(lambda one: one.items)]
    cls = model(hint)
    assert sent(cls(item_count=[1])).json(cls).item_count.items == [1]


def test_private_attributes_are_not_sent() -> None:
    class Session(BaseModel):
        _id: UUID = PrivateAttr(default_factory=uuid4)
        _visits: int = 0

    session = Session()
    session._visits = 1
    assert sent(session).text == "{}"


Rounded = Annotated[float, PlainSerializer(lambda number: round(number, 2))]
Doubled = Annotated[int, AfterValidator(lambda number: number * 2)]
INSTANT = datetime(2030, 1, 2, 3, 4, 5, 678901, timezone.utc)


@pytest.mark.parametrize(
    ("hint", "value", "received"),
    [
        (Rounded, 0.123, 0.12),
        (dict[str, list[Rounded | None]], {"a": [0.123]}, {"a": [0.12]}),
        (set[Rounded], {0.123, 0.124}, {0.12}),
        (TypeAliasType("Amount", Rounded), 0.123, 0.12),
        (RootModel[Rounded], 0.123, RootModel[Rounded](0.12)),
        (Annotated[str, WrapSerializer(lambda text, _: "*" + text[-2:])], "1234", "*34"),
    ],
)
def test_loss_by_an_annotated_serializer(hint: Any, value: object, received: object) -> None:
    cls = model(hint)
    assert sent(cls(item_count=value)).json(cls).item_count == received


@pytest.mark.filterwarnings("ignore:`json_encoders` is deprecated")
def test_loss_by_a_serializer_of_the_class() -> None:
    class ByField(BaseModel):
        at: datetime

        @field_serializer("at")
        def write(self, at: datetime) -> int:
            return int(at.timestamp())

    class ByModel(BaseModel):
        at: datetime

        @model_serializer
        def write(self) -> dict[str, str]:
            return {"at": self.at.isoformat(timespec="seconds")}

    class ByConfig(BaseModel):
        model_config = ConfigDict(json_encoders={datetime: lambda at: int(at.timestamp())})
        at: datetime | None

    classes: list[Any] = [ByField, ByModel, ByConfig]
    for cls in classes:
        assert sent(cls(at=INSTANT)).json(cls).at == INSTANT.replace(microsecond=0)


def test_serializer_excuses_only_its_own_loss() -> None:
    class Sparse(BaseModel):
        count: Doubled = 0
        event: Ship | None = None
        hidden: int = Field(0, exclude=True)

        @model_serializer(mode="wrap")
        def write(self, handler: Any) -> dict[str, Any]:
            return {key: value for key, value in handler(self).items() if value is not None}

    with pytest.raises(ValueError, match=r"body\.count would arrive with another value"):
        sent(Sparse(count=1, hidden=0))
    with pytest.raises(ValueError, match=r"body\.event is of type Refund"):
        sent(Sparse(event=Refund(order=1, amount=2), hidden=0))
    with pytest.raises(ValueError, match=r"body\.hidden has exclude=True"):
        sent(Sparse(hidden=1))


def test_validator_may_reorder_a_list() -> None:
    cls = model(Annotated[list[int], AfterValidator(lambda items: list(set(items)))])
    value = cls(item_count=[7, 15])  # they collide in a set, so each validation swaps them
    assert sent(value).json(cls).item_count == value.item_count[::-1]

    with pytest.raises(ValueError, match=r"body\.item_count\[0\] would arrive with another value"):
        sent(model(list[Doubled])(item_count=[1, 2]))


def test_decimal_keeps_the_digits_of_a_number() -> None:
    class Invoice(BaseModel):
        total: Decimal = Field(validation_alias=AliasPath("sums", 0))
        parcels: dict[str, Parcel | None]
        rate: float
        note: Any
        rounded: Annotated[Decimal, BeforeValidator(lambda number: round(number, 2))]

    text = '{"sums":[N],"parcels":{"a":{"weight":N}},"rate":N,"note":N,"rounded":N}'
    invoice = written(text.replace("N", DIGITS)).json(Invoice)
    assert str(invoice.total) == DIGITS
    assert invoice.parcels == {"a": Parcel(Decimal(DIGITS))}
    assert invoice.rate == invoice.note == float(DIGITS)
    assert invoice.rounded == Decimal("0.12")


@pytest.mark.parametrize("number", ["0.1", "1.50", "2.0", "1.5e-07", "7", '"1.50"', DIGITS])
def test_decimal_keeps_its_scale(number: str) -> None:
    received = written(f'{{"item_count":{number}}}').json(model(Decimal, strict=True))
    assert received.item_count.as_tuple() == Decimal(number.strip('"')).as_tuple()


def test_decimals_that_are_strings_need_no_preparation(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delattr(ModelInput, "_prepare")
    assert_arrives(model(tuple[Decimal, float])(item_count=(DIGITS, 0.1)))


class Versioned(BaseModel):
    @classmethod
    def model_validate(cls, obj: Any, **options: Any) -> Any:
        if "euros" in obj:
            obj["cents"] = round(obj.pop("euros") * 100)
        return super().model_validate(obj, **options)


class Payment(Versioned):
    cents: int = 0


def test_override_of_model_validate_is_called() -> None:
    assert written('{"euros":5.50}').json(Payment) == Payment(cents=550)
    assert written('[{"euros":5}]').json(list[Payment | Ship]) == [Payment(cents=500)]
    assert_arrives(Payment(cents=7))


def test_override_does_not_change_the_body_for_the_next_option() -> None:
    cash = create_model("Cash", euros=(int, ...))
    assert written('{"euros":5}').json(Payment | cash) == cash(euros=5)


def test_unions_of_models() -> None:
    assert_arrives([Ship(order=1), Refund(order=1, amount=2)], list[Ship | Refund])
    assert_arrives(Page[Refund](rows=[Refund(order=1, amount=2)]), Page[Ship] | Page[Refund])

    with pytest.raises(ValueError, match="fits Ship and Cancel equally well"):
        sent(Ship(order=1)).json(Ship | create_model("Cancel", order=(int, ...)))
    with pytest.raises(ValidationError, match="amount"):
        sent({"order": 1, "amount": "all"}).json(Ship | Refund)


@pytest.mark.parametrize("value", [UUID(int=7), INSTANT, Decimal(7), Path("a"), timedelta(1)])
def test_string_wins_a_tie_in_a_field(value: object) -> None:
    kind: Any = type(value)
    text = pydantic.TypeAdapter(kind).dump_python(value, mode="json")

    for cls in (model(kind | str), model(str | kind)):
        assert_arrives(cls(item_count=text))
        with pytest.raises(
            ValueError, match="convert the value to str, or drop str from the union"
        ):
            sent(cls(item_count=value))


def test_strict_model_with_a_string_in_a_union() -> None:
    assert_arrives(model(tuple[UUID, UUID | str], strict=True)(item_count=(UUID(int=7), "a")))


def test_tag_rules_out_a_model() -> None:
    class Opened(BaseModel):
        kind: Literal["opened"]
        note: str

    class Closed(BaseModel):
        kind: Literal["closed"]

    assert sent({"kind": "closed", "note": 3}).json(Opened | Closed) == Closed(kind="closed")


def test_generic_model_in_a_generic_dataclass() -> None:
    assert_arrives(Envelope(Page[Ship](rows=[Ship(order=1)])), Envelope[Ship])


def test_pydantic_dataclass() -> None:
    @pydantic.dataclasses.dataclass
    class Order:
        item_count: int = Field(1, alias="itemCount", gt=0)

    order = Order(itemCount=7)
    assert sent(order).text == '{"item_count":7}'
    assert_arrives(order)
    assert_arrives(model(Order)(item_count=order))
    assert sent({"itemCount": 7}).json(Order) == order
    with pytest.raises(ValidationError, match="greater than 0"):
        sent({"item_count": 0}).json(Order)
