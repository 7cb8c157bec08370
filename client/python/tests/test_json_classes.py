import subprocess
import sys
from collections.abc import Sequence
from dataclasses import KW_ONLY, InitVar, dataclass, field, make_dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag
from pathlib import Path
from types import ModuleType
from typing import Annotated, Any, Final, Generic, Literal, NamedTuple, TypedDict, TypeVar
from uuid import uuid4
from zoneinfo import ZoneInfo

import pytest
from json_support import assert_arrives, assert_item_arrives, sent, written

import nekoq

T = TypeVar("T")
U = TypeVar("U")


@dataclass(frozen=True)
class Item:
    count: int


@dataclass(frozen=True)
class Gift(Item):
    note: str


class Address(TypedDict):
    city: str


@dataclass
class Cart:
    items: list[Item]


@dataclass
class Box(Generic[T]):
    content: T


@dataclass
class Labelled(Box[list[U]], Generic[T, U]):
    label: T | None


@dataclass
class ItemBox(Box[Item]):
    pass


@dataclass
class Tree(Generic[T]):
    value: T
    children: "list[Tree[T]]"


@pytest.mark.parametrize(
    ("value", "into"),
    [
        (Box(Item(1)), Box[Item]),
        (Box(Box({Item(1)})), Box[Box[set[Item]]]),
        (Box({"count": 1}), Box),
        (ItemBox(Item(1)), ItemBox),
        (Labelled([Item(1)], Decimal(2)), Labelled[Decimal, Item]),
        (Tree(Item(1), [Tree(Item(2), [])]), Tree[Item]),
    ],
)
def test_generics(value: object, into: object) -> None:
    assert_arrives(value, into)


if sys.version_info >= (3, 12):
    NEW_SYNTAX = """
@dataclass
class Page[T]:
    rows: list[T]
    next: "Page[T] | None" = None

class Pair[T](NamedTuple):
    left: T
    right: T

class Reply[T](TypedDict):
    result: T

class ItemReply(Reply[Item]):
    status: int

type Nested[T] = T | list[Nested[T]]

assert_arrives(Page([Item(1)], Page([Item(2)])), Page[Item])
assert_arrives(Pair(Item(1), Item(2)), Pair[Item])
assert_arrives({"result": Item(1), "status": 2}, ItemReply)
assert_arrives([Item(1), [[Gift(2, "a")]]], Nested[Item | Gift])
"""

    def test_type_parameter_syntax(monkeypatch: pytest.MonkeyPatch) -> None:
        module = ModuleType("new_syntax")
        monkeypatch.setitem(sys.modules, module.__name__, module)
        vars(module).update(globals(), __name__=module.__name__)
        exec(NEW_SYNTAX, vars(module))


@dataclass(frozen=True, slots=True)
class Payment:
    cents: Final[int]
    _: KW_ONLY
    note: Annotated[str, ["unhashable"]] = ""
    key: str = field(init=False, default_factory=lambda: uuid4().hex)


def test_field_without_init() -> None:
    assert_arrives(Payment(500, note="a"))
    assert len(sent({"cents": 500}).json(Payment).key) == 32
    with pytest.raises(ValueError, match=r"body\.key is 7; expected str"):
        sent({"cents": 500, "key": 7}).json(Payment)


@dataclass
class Price:
    cents: int
    history: list[str] = field(default_factory=list)
    currency: str = "EUR"
    discount: InitVar[int] = 0
    due: Any = field(init=False)

    def __post_init__(self, discount: int) -> None:
        self.cents = self.cents * 100 - discount
        self.history.append("created")
        self.currency = self.currency.upper()
        self.due = date(2030, 1, 2)


def test_constructor_changes_a_field_only_once() -> None:
    assert_arrives(Price(5, currency="usd", discount=1))


def test_constructor_normalizes_the_body_of_another_producer() -> None:
    assert sent({"cents": 0, "currency": "usd", "discount": 0}).json(Price).currency == "USD"


@pytest.mark.parametrize("default", [field(), field(default=0), field(default=100)])
def test_field_that_the_constructor_overwrites_gets_the_sent_value(default: Any) -> None:
    now = 100

    @dataclass
    class Event:
        name: str
        second: int = default
        day: Any = field(default=None, kw_only=True)

        def __post_init__(self) -> None:
            self.name = self.name.lower()
            self.second = now
            self.day = date(2030, 1, 2)

    event = Event("a", 0)
    message = sent(event)

    now = 200
    assert message.json(Event) == event
    assert sent(event).text == message.text
    assert sent({"name": "A", "second": 100}).json(Event) == event


def int_or_zero(value: Any) -> int:
    try:
        return int(value)
    except Exception:
        return 0


@pytest.mark.parametrize(
    ("normalize", "value"),
    [
        (lambda value: [] if value is None else value, None),
        (lambda value: value or 100, 0),
        (lambda value: max(value or 0, 1), -5),
        (lambda value: value if value in ("info", "error") else "info", "loud"),
        (lambda value: value if value in {"info", "error"} else "info", "loud"),
        (lambda value: value if isinstance(value, int) else 0, "many"),
        (lambda value: value if type(value) is list else [value], "a"),
        (lambda value: f"{value}", 7),
        (int_or_zero, "many"),
    ],
)
def test_normalization_is_kept(normalize: Any, value: object) -> None:
    @dataclass
    class Setting:
        value: Any = None

        def __post_init__(self) -> None:
            self.value = normalize(self.value)

    assert sent({"value": value}).json(Setting).value == normalize(value)


def test_value_that_the_constructor_would_change_is_rejected() -> None:
    price = Price(5)
    price.currency = "usd"
    with pytest.raises(ValueError, match=r"body\.currency would arrive with another value"):
        sent(price)


def test_subclass_is_rejected_where_its_fields_would_be_lost() -> None:
    cart = Cart([Item(1), Gift(2, "a")])
    complaint = r"items\[1\] is of type Gift, but would arrive as Item; declare the field as Gift"
    for body in (cart, {"carts": [cart]}, Box(cart)):
        with pytest.raises(ValueError, match=complaint):
            sent(body)

    assert_arrives(Box(Gift(2, "a")), Box[Gift])


@dataclass
class Order(Generic[T]):
    item: Item
    extra: set[T]


def test_class_that_needs_its_type_arguments_is_still_checked() -> None:
    assert_arrives(Order(Item(1), {Item(2)}), Order[Item])
    with pytest.raises(ValueError, match=r"body\.item is of type Gift"):
        sent(Order(Gift(1, "a"), {Item(2)}))


@pytest.mark.parametrize(
    ("hint", "value", "received"),
    [
        (Any, {1: (date(2030, 1, 2), b"a")}, {"1": ["2030-01-02", "YQ=="]}),
        (Any, Item(1), {"count": 1}),
        (Sequence[int], (1, 2), [1, 2]),
        (list[int], (1, 2), [1, 2]),
        (list[int], None, []),
        (Item, {"count": 1}, Item(1)),
        (Address, {"city": "Oslo", "floor": 2}, {"city": "Oslo"}),
        (str, Path("a"), "a"),
        (datetime, datetime(2030, 1, 2), datetime(2030, 1, 2).astimezone()),
        (set[datetime], {datetime(2030, 1, 2)}, {datetime(2030, 1, 2).astimezone()}),
    ],
)
def test_conversion_that_the_type_asks_for(hint: Any, value: object, received: object) -> None:
    cls = make_dataclass("Holder", [("item", hint)])
    assert sent(cls(value)).json(cls).item == received


def test_class_that_python_cannot_decode_is_still_sent() -> None:
    cls = make_dataclass("Loose", [("count", int), ("owner", "NotImported")])
    assert sent(cls(1.5, None)).text == '{"count":1.5,"owner":null}'


class Corner(Enum):
    ORIGIN = (0, 0)
    NEW_YEAR = date(2030, 1, 1)


class Access(Flag):
    READ = 1
    WRITE = 2


class Range(NamedTuple):
    low: Decimal
    high: Decimal


@pytest.mark.parametrize(
    ("value", "into"),
    [
        (10**40, int),
        (2**53 + 1, float),
        (10**400, float),
        (1e300, float),
        (5e-324, float),
        (Corner.ORIGIN, Corner),
        (Corner.NEW_YEAR, Literal[Corner.NEW_YEAR]),
        (b"a", Literal[b"a"]),
        (Access.READ | Access.WRITE, Access),
        (Access(0), Access),
        ((), tuple[()]),
        (time(1, 2, 3, 4, timezone(timedelta(seconds=3601))), time),
        ({1.5: 1, 2.0: 2}, dict[float, int]),
        ({True: 1, None: 2}, dict[bool | None, int]),
        ({Access.READ: 1}, dict[Access, int]),
        (Range(Decimal("1.10"), Decimal("1E+30")), Range),
    ],
)
def test_scalars_and_keys(value: object, into: object) -> None:
    assert_item_arrives(value, into)


def test_time_in_a_repeated_hour_keeps_its_instant() -> None:
    cls = make_dataclass("Alarm", [("at", datetime)])
    at = datetime(2030, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Oslo"))
    assert sent(cls(at)).json(cls).at.timestamp() == at.timestamp()


def test_keys_that_collide() -> None:
    with pytest.raises(ValueError, match=r"body\['a'\]\['1'\] would replace another item"):
        sent({"a": {1: "x", "1": "y"}})
    with pytest.raises(ValueError, match="two keys that both mean 1"):
        written('{"1":1,"01":2}').json(dict[int, int])
    with pytest.raises(TypeError, match="use strings or numbers as keys"):
        sent({(1, 2): 3})


def test_decimal_keeps_the_digits_of_a_number() -> None:
    digits = "0.1234567890123456789010"
    message = written(f'[{digits}, {digits}, {{"a": {digits}}}, 1e400]')
    exact, rounded, untyped, large = message.json(tuple[Decimal, float, Any, Decimal])
    assert (str(exact), large) == (digits, Decimal("1e400"))
    assert repr((rounded, untyped)) == repr((float(digits), {"a": float(digits)}))


def test_error_names_the_part_without_a_json_form() -> None:
    with pytest.raises(ValueError, match=r"body\['a'\]\[1\]\.content is nan, which has no JSON"):
        sent({"a": [1, Box(float("nan"))]})


def test_sdk_does_not_import_pydantic() -> None:
    program = """
import dataclasses, sys, nekoq
Item = dataclasses.make_dataclass("Item", [("count", int)])
nekoq.step.publish("topic", Item(1))
nekoq.Message("1", b'{"count":1}').json(Item)
assert "pydantic" not in sys.modules
"""
    source = Path(nekoq.__file__).parents[1]
    subprocess.run([sys.executable, "-c", program], cwd=source, check=True)
