import json
from dataclasses import InitVar, dataclass, make_dataclass
from datetime import date, datetime, timezone
from decimal import Decimal
from enum import Enum, IntEnum
from pathlib import Path
from typing import Any, Generic, Literal, NamedTuple, TypedDict, TypeVar, Union
from uuid import UUID

import pytest
from json_support import assert_arrives, assert_item_arrives, sent, written

T = TypeVar("T")
NOON = datetime(2030, 1, 2, 12, tzinfo=timezone.utc)


@dataclass
class Ship:
    order: int


@dataclass
class Cancel:
    order: int


@dataclass
class Refund:
    order: int
    amount: int

    def __post_init__(self) -> None:
        if self.amount < 0:
            raise ValueError("the amount is negative")


@dataclass
class Remind:
    order: int
    days: int = 1


@dataclass
class Opened:
    order: int
    note: str = ""
    kind: Literal["opened"] = "opened"


@dataclass
class Closed:
    order: int
    kind: Literal["closed"] = "closed"


class ShipDict(TypedDict):
    order: int


class RefundDict(ShipDict):
    amount: int


class Point(NamedTuple):
    x: int
    y: int


class Size(NamedTuple):
    width: int
    height: int


class Color(Enum):
    RED = "red"


class Status(str, Enum):
    OPEN = "open"


class Level(IntEnum):
    LOW = 1


class Rank(IntEnum):
    FIRST = 1


@dataclass
class Box(Generic[T]):
    item: T


def both_orders(first: Any, second: Any) -> list[Any]:
    return [first | second, second | first]


def holder(hint: object) -> Any:
    return make_dataclass("Holder", [("item", hint)])


@pytest.mark.parametrize(
    ("value", "own", "other"),
    [
        (Refund(17, 500), Refund, Ship),
        (Ship(17), Ship, Refund),
        (Remind(17), Remind, Ship),
        (Closed(17), Closed, Opened),
        (Opened(17), Opened, Closed),
        ({"order": 17, "amount": 500}, RefundDict, ShipDict),
        ({"order": 17}, ShipDict, dict[str, int]),
        ([Refund(17, 500)], list[Refund], list[Ship]),
        (Box(Refund(17, 500)), Box[Refund], Box[Ship]),
        ([], list[Ship], list[Refund]),
        ([1, 1], list[int], set[int]),
        (12, int, float),
        (1.5, float, int),
        (1.5, float, Decimal),
        (Decimal("1.5"), Decimal, float),
        (True, bool, int),
        (True, bool, Level),
        (True, Literal[True], Literal[1]),
        (1, Literal[1], Literal[True]),
        (None, type(None), list[int]),
        ("soon", str, datetime),
        ("2030-01-02T12:00:00Z", str, datetime),
        (UUID(int=7).hex, str, UUID),
        (NOON, datetime, date),
        (NOON.date(), date, datetime),
    ],
)
def test_option_that_was_sent_wins(value: object, own: Any, other: Any) -> None:
    for union in both_orders(own, other):
        assert_item_arrives(value, union)


@pytest.mark.parametrize(
    ("value", "own", "other"),
    [
        (Ship(17), Ship, Cancel),
        (Ship(17), Ship, Remind),
        (Ship(17), Ship, ShipDict),
        (Ship(17), Ship, dict[str, int]),
        (Point(1, 2), Point, Size),
        (Level.LOW, Level, Rank),
        ((1, 2), tuple[int, ...], list[int]),
        ({1}, set[int], list[int]),
        (NOON, datetime, str),
        (UUID(int=7), UUID, str),
        (Color.RED, Color, str),
        (Decimal(1), Decimal, str),
        (b"abc", bytes, str),
    ],
)
def test_tie_is_an_error(value: object, own: Any, other: Any) -> None:
    for union in both_orders(own, other):
        with pytest.raises(ValueError, match=r"body\['a'\] fits \w+ and \w+ equally well; remove"):
            sent({"a": value}).json(dict[str, union])  # type: ignore[valid-type]


def test_tie_does_not_let_a_worse_option_win() -> None:
    with pytest.raises(ValueError, match=r"body\.item fits"):
        sent(Box(Ship(17))).json(Box[Ship | Cancel] | make_dataclass("Empty", []))


def test_tie_in_a_losing_option_is_no_error() -> None:
    pair = make_dataclass("Pair", [("item", Ship), ("count", int)])
    assert_arrives(pair(Ship(17), 2), Box[Ship | Cancel] | pair)


def test_unknown_fields_are_ignored() -> None:
    assert sent({"order": 1, "amount": 2, "new": 3}).json(Ship | Refund) == Refund(1, 2)
    assert sent({"order": 1, "kind": "closed", "note": 3}).json(Opened | Closed) == Closed(1)


def test_invalid_refund_is_not_taken_for_a_shipment() -> None:
    with pytest.raises(ValueError, match=r"body\[0\].amount is '5'; expected int"):
        sent([{"order": 1, "amount": "5"}]).json(list[Ship] | list[Refund])
    with pytest.raises(ValueError, match="the amount is negative"):
        sent({"order": 1, "amount": -5}).json(Ship | Refund)

    scaled = make_dataclass("Scaled", [("order", int), ("amount", int), ("scale", InitVar[int])])
    with pytest.raises(ValueError, match=r"body\.scale is missing"):
        sent(scaled(1, 2, 3)).json(Ship | scaled)


@pytest.mark.parametrize(
    ("hint", "kept", "rejected"),
    [
        (str | datetime, NOON.isoformat(), NOON),
        (str | datetime, "noon", NOON.replace(tzinfo=None)),
        (str | date, "2030-01-02", NOON.date()),
        (UUID | str, str(UUID(int=7)), UUID(int=7)),
        (list[UUID] | list[str], [str(UUID(int=7))], [UUID(int=7)]),
        (dict[UUID | str, int], {str(UUID(int=7)): 1}, {UUID(int=7): 1}),
        (Color | str, "red", Color.RED),
        (str | Decimal, "1", Decimal(1)),
        (bytes | str, "YWJj", b"abc"),
        (Path | str, "a", Path("a")),
        (tuple[int, ...] | list[int], [1], (1,)),
        (list[int] | set[int], [1], {1}),
        (dict[int | str, int], {"1": 2}, {1: 2}),
        (dict[int | str, int] | ShipDict, {"1": 2}, {1: 2}),
        (Ship | dict[str, Any], Ship(1), {"order": 1}),
    ],
)
def test_producer_resolves_a_tie_in_a_field(hint: object, kept: object, rejected: object) -> None:
    cls = holder(hint)
    assert_arrives(cls(kept))
    complaint = r"but would arrive as (\w+); convert the value to \1, or drop \1 from the union"
    with pytest.raises(ValueError, match=rf"body\[0\]\.item\S* is of type \w+, {complaint}"):
        sent([cls(rejected)])


@pytest.mark.parametrize("hint", [Status | str, Status | str | Path])
def test_member_that_equals_its_text_is_sent(hint: object) -> None:
    cls = holder(hint)
    for value in (Status.OPEN, "open"):
        assert sent(cls(value)).json(cls) == cls(value)


def test_producer_cannot_resolve_a_tie_in_a_type_argument() -> None:
    with pytest.raises(ValueError, match="equally well"):
        sent(Box(str(UUID(int=7)))).json(Box[str | UUID])


@dataclass
class Left:
    next: Union["Left", "Right", None]

    created = 0

    def __post_init__(self) -> None:
        Left.created += 1
        assert Left.created <= 1000, "the work grows faster than the body"


@dataclass
class Right:
    next: Union[Left, "Right", None]
    side: int


def test_work_is_linear_in_the_depth_of_unions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Left, "created", 0)
    depth = 14
    body = '{"side":1,"next":' * depth + "null" + "}" * depth
    assert sent(written(body).json(Left | Right)).json() == json.loads(body)
    assert Left.created < 2 * depth

    # Without a cache of the failures, this would not end.
    with pytest.raises(ValueError, match="expected Left or Right"):
        written('{"side":1,"next":' * 60 + "0" + "}" * 60).json(Left | Right)


@pytest.mark.parametrize("depth", [900, 200_000])
def test_deep_body_is_undecodable(depth: int) -> None:
    with pytest.raises(ValueError, match="nested too deeply"):
        written('{"next":' * depth + "null" + "}" * depth).json(Left | Right)
