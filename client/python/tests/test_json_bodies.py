import enum
import sys
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone
from decimal import Decimal
from queue import Queue
from typing import Annotated, Any, Literal, NamedTuple, TypedDict
from uuid import UUID

import pytest
from json_support import sent
from support import PATIENCE, eventually, make_queue

import nekoq


class Size(enum.Enum):
    SMALL = "s"


class Point(NamedTuple):
    x: float
    y: float


class Address(TypedDict):
    city: str


@dataclass
class Line:
    count: Annotated[int, "pieces"]
    price: Decimal = Decimal(0)


@dataclass
class Order:
    id: UUID
    lines: list[Line]
    size: Size
    to: Address | None
    at: tuple[datetime, date, Point]
    stock: dict[int, set[str]]
    photo: bytes
    kind: Literal["gift", "sale"]
    notes: list[int | str] = field(default_factory=list)


def test_every_way_to_publish_takes_objects(client: nekoq.Client, name: str) -> None:
    make_queue(client, name)
    client.mq.enqueue(name, {"é<": [1.0, 2.5, None, True, b"\x01\x02", 1 << 63]})
    client.mq.publish(name, Line(2))
    client.mq.publish_many(
        name, [[1], nekoq.NewMessage(None), "a", bytearray(b"b"), memoryview(b"c")]
    )
    client.transact([nekoq.step.publish(name, {"a"})])

    received = Queue[nekoq.Message]()
    client.mq.consume(name, received.put)
    assert [received.get(timeout=PATIENCE).text for _ in range(8)] == [
        '{"é<":[1,2.5,null,true,"AQI=",9223372036854775808]}',
        '{"count":2,"price":"0"}',
        *["[1]", "null", "a", "b", "c", '["a"]'],
    ]


def test_typed_round_trip() -> None:
    at = (datetime.now(timezone.utc), date(2030, 1, 2), Point(1.0, 2.5))
    lines = [Line(1, Decimal("1.10"))]
    order = Order(UUID(int=7), lines, Size.SMALL, {"city": "Oslo"}, at, {4: {"a"}}, b"\xff", "gift")
    assert repr(sent(order).json(into=Order)) == repr(order)
    assert sent([{"count": 1, "newer": 2}]).json(list[Line]) == [Line(1)]


def test_nil_slices_and_maps_of_go() -> None:
    into = tuple[list[int], dict[str, int], list[int] | None]
    assert sent([None, None, None]).json(into) == ([], {}, None)


if sys.version_info >= (3, 11):
    from typing import NotRequired

    class Postponed(TypedDict):
        note: "NotRequired[str]"

    def test_optional_key() -> None:
        assert sent([{}, {"note": "a"}]).json(list[Postponed]) == [{}, {"note": "a"}]


@pytest.mark.parametrize(
    ("body", "into", "complaint"),
    [
        ({}, Line, "body.count is missing"),
        ([{"count": "1"}], list[Line], r"body\[0\].count is '1'; expected int"),
        ({"count": True}, Line, "expected int"),
        ({"count": 1, "price": "free"}, Line, "expected Decimal"),
        ([1], Line, "expected Line"),
        ([1], Point, "expected 2 items"),
        ({"city": None}, Address | None, "body.city is None"),
        (["xl"], list[Size], "expected Size"),
        ({"a": 1}, dict[int, int], "body has the key 'a'; expected int"),
    ],
)
def test_body_that_does_not_fit(body: object, into: object, complaint: str) -> None:
    with pytest.raises(ValueError, match=complaint):
        sent(body).json(into)


def test_values_without_a_json_form() -> None:
    cycle: list[object] = []
    cycle.append(cycle)
    for value in (float("nan"), float("inf"), cycle, print, object(), Line, timedelta(1), iter("")):
        with pytest.raises((TypeError, ValueError), match="has no JSON form"):
            sent({"field": value})
    with pytest.raises(TypeError, match="pass its body"):
        sent(nekoq.NewMessage("text"))


def test_one_body_is_no_batch(nekoq_client: nekoq.Client, name: str) -> None:
    for body in ({"a": 1}, bytearray(b"ab")):
        with pytest.raises(TypeError, match="must be a list"):
            nekoq_client.mq.publish_many(name, body)


def test_only_an_undecodable_body_is_a_dead_letter(client: nekoq.Client, name: str) -> None:
    def handle(message: nekoq.Message) -> None:
        raise ValueError(message.json(into=Line))

    def dead_letters() -> Any:
        letters = client.call("mq-dead-list", {"queue": name})["messages"]
        return len(letters) >= 2 and letters

    make_queue(client, name, ack_wait="10m")
    client.mq.publish_many(name, [Line(1), "not JSON", {"count": "1"}])
    client.mq.consume(name, handle)

    letters = eventually(dead_letters)
    assert [letter["text"] for letter in letters] == ["not JSON", '{"count":"1"}']
    assert "cannot decode the body: body.count is '1'; expected int" in str(letters[1])


def test_json_without_a_type_fails_like_any_error(client: nekoq.Client, name: str) -> None:
    deliveries = []

    def handle(message: nekoq.Message) -> None:
        deliveries.append(message.id)
        message.json()

    make_queue(client, name, back_off=["1ms"], max_deliveries=3)
    client.mq.publish(name, "not JSON")
    client.mq.consume(name, handle)

    eventually(lambda: client.call("mq-dead-list", {"queue": name})["messages"])
    assert len(deliveries) == 3
