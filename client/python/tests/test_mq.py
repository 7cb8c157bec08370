import json
import queue
import threading
from datetime import timedelta
from typing import Any

import pytest
from support import PATIENCE, Bridge, Proxy, eventually, make_queue, queue_counts

import nekoq

TRACEPARENT = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
LONG = "10m"


def test_round_trip(client: nekoq.Client, name: str) -> None:
    make_queue(client, name, ack_wait=LONG)
    first = client.mq.publish(name, b"text as bytes", key="a.b", traceparent=TRACEPARENT, id="1")
    assert client.mq.publish(name, "a duplicate", id="1") == first
    batch = client.mq.publish_many(name, [b"\xff", "", nekoq.NewMessage("[1]", headers={"a": "b"})])

    received = queue.Queue[nekoq.Message]()
    with client.mq.consume(name, received.put):
        messages = [received.get(timeout=PATIENCE) for _ in range(4)]
    assert [message.id for message in messages] == [first, *batch]
    assert [message.body for message in messages] == [b"text as bytes", b"\xff", b"", b"[1]"]
    assert (messages[0].key, messages[0].headers) == ("a.b", {"traceparent": TRACEPARENT})
    assert (messages[3].json(), messages[3].headers) == ([1], {"a": "b"})
    assert queue_counts(client, name)["acked"] == 4


def test_enqueue_with_an_id_and_a_delay(client: nekoq.Client, name: str) -> None:
    client.mq.create_queue(name, dedupe_window=3600)
    first = client.mq.enqueue(name, "hello", id="a", delay=3600)
    assert client.mq.enqueue(name, "again", id="a") == first

    client.transact([nekoq.step.enqueue(name, "", id=id, delay=3600) for id in ("a", "b")])
    counts = queue_counts(client, name)
    assert (counts["waiting"], counts["delayed"]) == (0, 2)


def test_enqueue_to_any_name(client: nekoq.Client, name: str) -> None:
    for target in ("..", f"{name}/a b?c#%2F"):
        client.mq.create_queue(target, ack_wait=LONG)
        sent = client.mq.enqueue(target, "hello")

        received = queue.Queue[nekoq.Message]()
        with client.mq.consume(target, received.put):
            message = received.get(timeout=PATIENCE)
        assert (message.id, message.key) == (sent, target)
        client.mq.delete_queue(target)


def test_other_kinds_of_topic(nekoq_client: nekoq.Client, name: str) -> None:
    nekoq_client.call("mq-topic-set", {"topic": f"{name}-log", "kind": "log"})
    nekoq_client.call("mq-topic-set", {"topic": name, "level": "at_most_once"})
    assert nekoq_client.mq.publish(f"{name}-log", "x") == "1"
    assert nekoq_client.mq.publish(name, "x") == ""


def test_mistakes_are_reported_at_once(client: nekoq.Client, name: str) -> None:
    with pytest.raises(nekoq.NotFoundError):
        client.mq.consume(name, print)
    with pytest.raises(ValueError, match="concurrency"):
        client.mq.consume(name, print, concurrency=0)
    with pytest.raises(TypeError, match="list"):
        client.mq.publish_many(name, "abc")


def test_lost_responses(
    proxied: nekoq.Client, proxy: Proxy, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    make_queue(proxied, name, ack_wait=LONG)
    proxy.lose = ["/messages", "/receipts/ack"]
    proxied.mq.publish(name, "once")
    with proxied.mq.consume(name, lambda _: None) as consumer:
        eventually(lambda: len(proxy.requests("/receipts/ack")) == 2)

    assert consumer.wait() and not caplog.records
    counts = queue_counts(proxied, name)
    assert (counts["published"], counts["acked"]) == (1, 1)


def test_invalid_delay_fails_only_its_message(client: nekoq.Client, name: str) -> None:
    delays: list[Any] = [2**40, float("inf"), float("nan"), "soon", 100 * 365 * 86400]
    make_queue(client, name, ack_wait=LONG)
    client.mq.publish_many(name, ["x"] * (len(delays) + 1))

    def handle(_: nekoq.Message) -> None:
        if delays:
            raise nekoq.Retry(delay=delays.pop())

    with client.mq.consume(name, handle) as consumer:
        eventually(lambda: queue_counts(client, name)["acked"])
    assert consumer.wait()


def test_failures(client: nekoq.Client, name: str) -> None:
    make_queue(client, name, ack_wait=LONG)
    client.mq.publish_many(name, ["bug", "poison", "busy"])

    def handle(message: nekoq.Message) -> None:
        if message.text == "bug":
            raise ValueError("\udc80" + "é" * 1000)
        if message.text == "poison":
            raise nekoq.Reject("unreadable")
        if message.attempt == 1:
            raise nekoq.Retry(delay=0)

    with client.mq.consume(name, handle):
        eventually(lambda: queue_counts(client, name)["acked"])

    # The failed message waits out the queue's back-off.
    counts = queue_counts(client, name)
    assert (counts["delivered"], counts["dead"], counts["held"]) == (4, 1, 1)
    (dead,) = client.call("mq-dead-list", {"queue": name})["messages"]
    assert "unreadable" in json.dumps(dead)


def test_extends_until_the_message_is_lost(
    proxied: nekoq.Client, proxy: Proxy, nekoq_client: nekoq.Client, name: str
) -> None:
    make_queue(proxied, name, ack_wait="300ms")
    proxied.mq.publish_many(name, ["a", "b"])
    running, finish = queue.Queue[nekoq.Message](), threading.Event()

    def handle(message: nekoq.Message) -> None:
        running.put(message)
        finish.wait(PATIENCE)

    with proxied.mq.consume(name, handle, concurrency=2):
        a, b = (running.get(timeout=PATIENCE) for _ in range(2))
        eventually(lambda: len(proxy.requests("/receipts/extend")) >= 2)

        proxy.down = True
        take = {"queue": name, "wait": "60s", "ack_wait": LONG}
        (taken,) = nekoq_client.call("mq-take", take)["messages"]
        proxy.down = False
        eventually(lambda: (a if a.id == taken["id"] else b).lost)
        finish.set()


def test_fast_handlers_get_batches(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    make_queue(proxied, name, ack_wait=LONG)
    proxied.mq.publish_many(name, ["x"] * 200)
    with proxied.mq.consume(name, lambda _: None):
        eventually(lambda: queue_counts(proxied, name)["acked"] == 200)

    sizes = [json.loads(seen.body)["max"] for seen in proxy.requests("/take")]
    assert sizes[0] == 1 and len(sizes) < 150


@pytest.mark.parametrize(("prefetch", "most"), [(None, 2), (10, 10)])
def test_window_does_not_grow_with_a_single_delivery(
    proxied: nekoq.Client, proxy: Proxy, name: str, prefetch: int | None, most: int
) -> None:
    make_queue(proxied, name, ack_wait=LONG, max_deliveries=1)
    proxied.mq.publish_many(name, ["x"] * 30)
    with proxied.mq.consume(name, lambda _: None, concurrency=2, prefetch=prefetch):
        eventually(lambda: queue_counts(proxied, name)["acked"] == 30)

    assert max(json.loads(seen.body)["max"] for seen in proxy.requests("/take")) == most


def test_window_shrinks_when_the_queue_changes(
    client: nekoq.Client,
    proxied: nekoq.Client,
    proxy: Proxy,
    name: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("nekoq._core.consumer._STALL_SECONDS", 10 * PATIENCE)
    monkeypatch.setattr("nekoq._core.consumer._PREFETCH_SECONDS", 10 * PATIENCE)
    revision = client.mq.create_queue(name, ack_wait=LONG)["revision"]
    finish = threading.Event()

    def is_polling_for_many() -> bool:
        eventually(lambda: not client.mq.peek(name))
        take = proxy.requests("/take")[-1]
        if "wait=" in take.path and json.loads(take.body)["max"] > 10:
            return True
        client.mq.enqueue(name, "fast")
        return False

    with proxied.mq.consume(name, lambda message: message.text == "fast" or finish.wait(PATIENCE)):
        eventually(is_polling_for_many)
        client.mq.update_queue(name, revision, max_deliveries=1)
        client.mq.enqueue_many(name, ["slow"] * 10)
        eventually(lambda: proxy.requests("/receipts/return"))
        finish.set()
        eventually(lambda: not client.mq.peek(name))  # which would also list dead letters


def test_order_survives_concurrency_and_retries(client: nekoq.Client, name: str) -> None:
    make_queue(client, name, order_by="key", ack_wait=LONG)
    client.mq.publish_many(name, [nekoq.NewMessage(str(n), key="ab"[n % 2]) for n in range(20)])
    handled: dict[str, list[int]] = {"a": [], "b": []}

    def handle(message: nekoq.Message) -> None:
        if message.text == "4" and message.attempt == 1:
            raise nekoq.Retry(delay=0)
        handled[message.key].append(int(message.text))

    with client.mq.consume(name, handle, concurrency=4, prefetch=20):
        eventually(lambda: queue_counts(client, name)["acked"] == 20)
    assert handled == {"a": list(range(0, 20, 2)), "b": list(range(1, 20, 2))}


def test_stop_finishes_one_and_returns_the_rest(client: nekoq.Client, name: str) -> None:
    make_queue(client, name, ack_wait=LONG)
    client.mq.publish_many(name, ["1", "2", "3"])
    started, finish = threading.Event(), threading.Event()

    def handle(_: nekoq.Message) -> None:
        started.set()
        finish.wait(PATIENCE)

    consumer = client.mq.consume(name, handle, prefetch=3, grace=PATIENCE)
    assert started.wait(PATIENCE)
    consumer.stop()
    eventually(lambda: queue_counts(client, name)["waiting"] == 2)
    finish.set()
    assert consumer.wait(PATIENCE)

    rest = client.call("mq-take", {"queue": name, "max": 3})["messages"]
    assert [(message["text"], message["attempt"]) for message in rest] == [("2", 1), ("3", 1)]
    assert queue_counts(client, name)["acked"] == 1


def test_stop_in_a_backlog_holds_nothing(client: nekoq.Client, name: str) -> None:
    make_queue(client, name, ack_wait=LONG)
    client.mq.publish_many(name, ["x"] * 1000)
    handled = queue.Queue[nekoq.Message]()
    with client.mq.consume(name, handled.put, prefetch=2):
        for _ in range(10):
            handled.get(timeout=PATIENCE)

    counts = queue_counts(client, name)
    assert (counts["held"], counts["acked"]) == (0, 10 + handled.qsize())


def test_deleted_queue_ends_run_forever(client: nekoq.Client, name: str) -> None:
    make_queue(client, name)
    client.mq.publish(name, "x")
    client.mq.consume(name, lambda _: client.call("mq-queue-delete", {"queue": name}), prefetch=1)
    with pytest.raises(nekoq.NotFoundError):
        client.run_forever()


@pytest.mark.parametrize("prefetch", [None, 20])
def test_slow_handler_returns_the_rest(
    client: nekoq.Client, name: str, prefetch: int | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.consumer._STALL_SECONDS", 0.05)
    make_queue(client, name, order_by="key", ack_wait=LONG, max_deliveries=1)
    bodies = ["quick", "a1", "b1", "a2", "b2", "a3", "b3"]
    client.mq.publish_many(name, [nekoq.NewMessage(body, key=body[0]) for body in bodies])
    stuck, finish, handled = threading.Event(), threading.Event(), list[tuple[str, int]]()

    def handle(message: nekoq.Message) -> None:
        if message.text == "a1":
            stuck.set()
            finish.wait(2 * PATIENCE)
        handled.append((message.text, message.attempt))

    client.mq.consume(name, handle, prefetch=prefetch)
    assert stuck.wait(PATIENCE)
    client.mq.consume(name, handle)
    eventually(lambda: len(handled) >= 4)
    finish.set()
    eventually(lambda: len(handled) == len(bodies))
    assert handled == [(body, 1) for body in ["quick", "b1", "b2", "b3", "a1", "a2", "a3"]]


def test_unstored_messages_are_not_returned(
    proxied: nekoq.Client, proxy: Proxy, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.consumer._STALL_SECONDS", 0)
    make_queue(proxied, name)
    messages = [
        {"id": n, "receipt": f"direct-{n}", "topic": name, "attempt": 1, "ack_wait": "30ms"}
        for n in "12"
    ]
    head = b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n"
    proxy.canned = [head + json.dumps({"messages": messages}).encode()]
    handled = queue.Queue[str]()

    def handle(message: nekoq.Message) -> None:
        eventually(lambda: proxy.requests("/receipts/extend"))  # it follows the check for a stall
        handled.put(message.id)

    with proxied.mq.consume(name, handle):
        assert [handled.get(timeout=PATIENCE) for _ in messages] == ["1", "2"]


def test_message_is_lost_without_a_word_from_the_server(
    proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    make_queue(proxied, name, ack_wait=LONG)
    proxied.mq.publish(name, "a")
    running, finish = queue.Queue[nekoq.Message](), threading.Event()

    def handle(message: nekoq.Message) -> None:
        running.put(message)
        finish.wait(PATIENCE)
        raise nekoq.Reject("cancelled")

    with proxied.mq.consume(name, handle, ack_wait=1.5):
        message = running.get(timeout=PATIENCE)
        extension, *_ = eventually(lambda: proxy.requests("/receipts/extend"))
        assert json.loads(extension.body)["delay"] == "1.5s"

        proxy.down = True
        eventually(lambda: message.lost)
        proxy.down = False
        finish.set()

        retry, *_ = eventually(lambda: proxy.requests("/receipts/retry"))
        assert json.loads(retry.body)["reason"] == "the client disconnected"


@pytest.mark.parametrize("looks", [True, False])
def test_handler_that_has_seen_the_loss_acknowledges_nothing(
    proxied: nekoq.Client, proxy: Proxy, name: str, caplog: pytest.LogCaptureFixture, looks: bool
) -> None:
    make_queue(proxied, name, ack_wait=LONG)
    proxied.mq.publish(name, "a")
    started, finish = threading.Event(), threading.Event()

    def handle(message: nekoq.Message) -> None:
        started.set()
        finish.wait(PATIENCE)
        if looks:
            assert message.lost

    with proxied.mq.consume(name, handle, ack_wait=1.5):
        assert started.wait(PATIENCE)
        proxy.down = True
        eventually(lambda: "is overdue" in caplog.text)
        proxy.down = False
        finish.set()

        def settlements() -> list[str]:
            return [a for a in ("ack", "retry") if proxy.requests("/receipts/" + a)]

        was_cancelled = isinstance(proxied, Bridge)
        assert ("retry" in eventually(settlements)) == (looks or was_cancelled)


def test_message_of_a_lost_response_does_not_wait_for_its_deadline(
    client: nekoq.Client, proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    make_queue(client, name, ack_wait="10m")
    client.mq.publish(name, "x")
    proxy.lose = ["/take"]
    attempts: list[int] = []

    with proxied.mq.consume(name, lambda message: attempts.append(message.attempt)):
        assert eventually(lambda: attempts) == [1]


@pytest.mark.parametrize("stops", [True, False])
def test_interrupted_message_does_not_wait_for_the_back_off(
    client: nekoq.Client, name: str, stops: bool
) -> None:
    make_queue(client, name, back_off=["10m"])
    client.mq.publish(name, "x")
    started, finish = threading.Event(), threading.Event()

    def handle(message: nekoq.Message) -> None:
        started.set()
        eventually(lambda: finish.is_set() or (stops and message.lost))

    with client.mq.consume(name, handle, grace=0):
        assert started.wait(PATIENCE)
    finish.set()
    assert client.call("mq-take", {"queue": name, "wait": "20s"})["messages"]


def test_late_delivery_starts_no_handler(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    make_queue(proxied, name)
    message = {"id": "1", "receipt": "stale", "topic": name, "attempt": 1, "ack_wait": "1ms"}
    refusal = {"refused": [{"receipt": "stale", "code": "stale_token"}]}
    head = b"HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n"
    responses: list[object] = [{"messages": [message]}, *[refusal] * 10]
    proxy.canned = [head + json.dumps(body).encode() for body in responses]
    handled: list[nekoq.Message] = []

    with proxied.mq.consume(name, handled.append, prefetch=1):
        eventually(lambda: proxy.requests("/receipts/return"))
    assert not handled


def test_peek_retry_reject_and_redrive(client: nekoq.Client, name: str) -> None:
    make_queue(client, name, back_off=[LONG])
    failing = client.mq.enqueue(name, {"to": "nobody"})
    later = client.mq.enqueue(name, "later", delay="1h")

    def fail(message: nekoq.Message) -> None:
        raise OSError("no route")

    with client.mq.consume(name, fail):
        eventually(lambda: client.mq.peek(name, state="retrying"))
    first, second = client.mq.peek(name)
    assert (first.id, first.attempt, first.json()) == (failing, 1, {"to": "nobody"})
    assert "no route" in str(first.last_error)
    assert (second.id, second.state, second.attempt) == (later, "delayed", 0)
    assert second.due == second.since + timedelta(hours=1)
    assert [message.id for message in client.mq.peek(name, search="no route")] == [failing]
    assert len(client.mq.peek(name, limit=1)) == 1

    assert client.mq.retry(name, failing, later, "1-0") == 2
    assert client.mq.reject(name, failing, later, reason="given up") == 2
    assert client.mq.retry(name) == 0
    assert client.mq.redrive(name, later) == 1
    assert [message.state for message in client.mq.peek(name)] == ["ready", "dead"]
    with pytest.raises(ValueError, match="all=True"):
        client.mq.redrive(name, *[])
    with pytest.raises(ValueError, match="not both"):
        client.mq.redrive(name, later, all=True)
    assert client.mq.redrive(name, all=True) == 1
    with pytest.raises(nekoq.NotFoundError):
        client.mq.retry(name, "1-0")


def test_enqueue_many(client: nekoq.Client, name: str) -> None:
    client.mq.create_queue(name)
    urgent = nekoq.NewMessage("é", headers={"a": "b"}, id="once")
    ids = client.mq.enqueue_many(name, [b"\xff\0", "", {"n": 1}, urgent])
    messages = client.mq.peek(name)
    assert [message.id for message in messages] == ids
    assert [message.body for message in messages] == [b"\xff\0", b"", b'{"n":1}', "é".encode()]
    assert messages[3].headers == {"a": "b"}

    assert client.mq.enqueue_many(name, []) == []
    with pytest.raises(TypeError, match="use enqueue for one"):
        client.mq.enqueue_many(name, "text")
    with pytest.raises(nekoq.InvalidArgumentError, match="key"):
        client.mq.enqueue_many(name, ["fine", nekoq.NewMessage("x", key="routed")])
    with pytest.raises(nekoq.Error, match="1000"):
        client.mq.enqueue_many(name, iter(str, None))  # endless
    assert len(client.mq.peek(name)) == 4

    client.mq.enqueue_many(name, ["later"], delay="1h")
    assert [message.text for message in client.mq.peek(name, state="delayed")] == ["later"]


def test_consumer_gets_bodies_unchanged(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.mq.create_queue(name)
    bodies = [b"", bytes(range(256)), b'"\\u0000"', b"\0\0\0\1" * 50_000]
    proxied.mq.enqueue_many(name, bodies)
    handled = queue.Queue[nekoq.Message]()

    with proxied.mq.consume(name, handled.put, prefetch=4):
        assert [handled.get(timeout=PATIENCE).body for _ in bodies] == bodies
    assert proxy.requests("/take")[0].headers["Accept"] == "application/vnd.nekoq.frames"


@pytest.mark.parametrize("body", [b"", b"\0\0\0\3{}", b"\0\0\0\2{}\0", b"\0\0\0\2{}\0\0\0\0"])
def test_malformed_frames(proxied: nekoq.Client, proxy: Proxy, name: str, body: bytes) -> None:
    head = b"HTTP/1.0 200 OK\r\nContent-Type: application/vnd.nekoq.frames\r\n\r\n"
    proxy.canned = [head + body]
    with pytest.raises(nekoq.Error, match="not valid"):
        proxied.mq.consume(name, id)
