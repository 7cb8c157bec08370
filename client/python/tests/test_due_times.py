"""`at` and `delay`."""

import json
import time
from collections.abc import Callable, Iterator
from datetime import date, datetime, timedelta, timezone
from typing import Any

import pytest
from support import Proxy, eventually, make_queue

import nekoq

Send = Callable[..., object]
SENDERS: dict[str, Send] = {
    "enqueue": lambda client, name, **due: client.mq.enqueue(name, "x", **due),
    "publish": lambda client, name, **due: client.mq.publish(name, "x", **due),
    "publish_many": lambda client, name, **due: client.mq.publish_many(name, ["x"], **due),
    "step.enqueue": lambda c, name, **due: c.transact([nekoq.step.enqueue(name, "x", **due)]),
    "step.publish": lambda c, name, **due: c.transact([nekoq.step.publish(name, "x", **due)]),
}
each_sender = pytest.mark.parametrize("send", SENDERS.values(), ids=SENDERS)


@pytest.fixture
def far_from_utc() -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", "EAST-9")
        time.tzset()
        yield
    time.tzset()


@each_sender
@pytest.mark.usefixtures("far_from_utc")
@pytest.mark.parametrize("zone", [None, timezone(timedelta(hours=-3, seconds=-28))])
def test_future_time(
    nekoq_client: nekoq.Client, name: str, send: Send, zone: timezone | None
) -> None:
    make_queue(nekoq_client, name)
    at = datetime.now(zone).replace(microsecond=0) + timedelta(hours=1)
    send(nekoq_client, name, at=at)

    (message,) = nekoq_client.mq.peek(name)
    assert (message.state, message.due) == ("delayed", at.astimezone())


@each_sender
def test_past_means_now(nekoq_client: nekoq.Client, name: str, send: Send) -> None:
    make_queue(nekoq_client, name)
    for at in (datetime.now() - timedelta(seconds=2), datetime.min):
        send(nekoq_client, name, at=at)
    for delay in (-1, "-1h", timedelta(days=-1)):
        send(nekoq_client, name, delay=delay)
    assert [message.state for message in nekoq_client.mq.peek(name)] == ["ready"] * 5


@pytest.mark.parametrize("send", [*SENDERS.values(), lambda *_, **due: nekoq.Retry(**due)])
def test_mistakes(nekoq_client: nekoq.Client, name: str, send: Send) -> None:
    with pytest.raises(ValueError, match="use one of them"):
        send(nekoq_client, name, at=datetime.now(), delay=0)
    with pytest.raises(TypeError, match="pass it as at"):
        send(nekoq_client, name, delay=datetime.now())
    with pytest.raises(ValueError, match="100 years"):
        send(nekoq_client, name, at=datetime.max)
    for at in (60, "tomorrow", date.today()):
        with pytest.raises(TypeError, match="use a datetime"):
            send(nekoq_client, name, at=at)


def test_retry_too_far_ahead() -> None:
    with pytest.raises(ValueError, match=r"at is 9000-.*100 years"):
        nekoq.Retry(at=datetime(9000, 1, 1))


@pytest.mark.usefixtures("far_from_utc")
def test_retry_at_a_future_time() -> None:
    at = datetime.now() + timedelta(hours=1)
    assert nekoq.Retry(at=at).delay == pytest.approx(3600, abs=600)


@pytest.mark.parametrize("due", [{"at": datetime(2020, 1, 1)}, {"delay": -5}])
def test_retry_in_the_past_skips_the_back_off(
    proxied: nekoq.Client, proxy: Proxy, name: str, due: dict[str, Any]
) -> None:
    make_queue(proxied, name, back_off=["10m"])
    proxied.mq.enqueue(name, "x")

    def handle(message: nekoq.Message) -> None:
        if message.attempt == 1:
            raise nekoq.Retry(**due)

    with proxied.mq.consume(name, handle):
        eventually(lambda: proxy.requests("/receipts/ack"))
    assert json.loads(proxy.requests("/receipts/retry")[0].body)["delay"] == "0s"
