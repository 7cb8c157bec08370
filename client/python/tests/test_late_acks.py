"""The work of a handler counts even if it has kept its consumer from extending the deadline."""

import asyncio
import contextlib
import ctypes
import json
import threading
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from support import PATIENCE, Proxy, eventually, make_queue, queue_counts

import nekoq
from nekoq._core.late_acks import LateAcks

ACK_WAIT = "1s"
Handler = Callable[[nekoq.Message], Awaitable[None]]


class Stage:
    """An asyncio consumer whose handlers block the loop, and a blocking client that looks on."""

    def __init__(self, admin: nekoq.Client, proxy: Proxy, queue: str) -> None:
        self.admin, self.proxy, self.queue = admin, proxy, queue
        self.calls: list[tuple[str, int]] = []

    def fill(self, *bodies: str, order_by: str = "", **settings: object) -> None:
        make_queue(self.admin, self.queue, order_by, **settings)
        self.admin.mq.publish_many(self.queue, [nekoq.NewMessage(one, key="k") for one in bodies])

    def consume(
        self, first_attempt: Handler, until: Callable[[], bool] | None = None, **options: Any
    ) -> None:
        """Run a consumer, by default until no message is left but dead letters."""

        async def handle(message: nekoq.Message) -> None:
            self.calls.append((message.text, message.attempt))
            if message.attempt == 1:
                await first_attempt(message)

        async def main() -> None:
            async with nekoq.aio.Client(self.proxy.url) as client:
                await client.mq.consume(self.queue, handle, ack_wait=ACK_WAIT, **options)
                await asyncio.to_thread(eventually, until or self._is_done)

        asyncio.run(main())

    def _is_done(self) -> bool:
        return all(message.state == "dead" for message in self.admin.mq.peek(self.queue))

    async def ask_for_more(self) -> None:
        """Wait for the take that will receive the redelivery."""
        await asyncio.to_thread(eventually, lambda: self.proxy.requests("/take")[1:])

    def block_until(self, message: nekoq.Message, state: str, attempt: int = 1) -> None:
        def has_happened() -> bool:
            (queued,) = self.admin.mq.peek(self.queue, id=message.id)
            return (queued.state, queued.attempt) == (state, attempt)

        eventually(has_happened)

    def take_over(self) -> Any:
        """Block until another consumer has a message."""
        request = {"queue": self.queue, "wait": "60s", "ack_wait": "10m"}
        (message,) = self.admin.call("mq-take", request)["messages"]
        return message

    def give_back(self, message: Any) -> None:
        request = {"queue": self.queue, "action": "retry", "receipts": [message["receipt"]]}
        self.admin.call("mq-settle", request)

    def acks(self) -> list[Any]:
        return [json.loads(seen.body) for seen in self.proxy.requests("/receipts/ack")]

    def late_acks(self) -> list[Any]:
        return [ack for ack in self.acks() if ack.get("late")]


@pytest.fixture
def stage(nekoq_client: nekoq.Client, proxy: Proxy, name: str) -> Stage:
    return Stage(nekoq_client, proxy, name)


def hold_interpreter_lock() -> None:
    ctypes.PyDLL(None).sleep(3)


@pytest.mark.parametrize("order_by", ["", "key"])
def test_own_redelivery_is_not_started(
    stage: Stage, order_by: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def block(message: nekoq.Message) -> None:
        await stage.ask_for_more()
        stage.block_until(message, "running", attempt=2)

    stage.fill("a", order_by=order_by)
    stage.consume(block, concurrency=2)

    assert stage.calls == [("a", 1)]
    assert any(ack.get("unstarted") for ack in stage.late_acks())
    assert caplog.text.count("blocked the event loop") == 1
    assert "connection" not in caplog.text


def test_message_of_another_consumer(stage: Stage) -> None:
    async def block(_: nekoq.Message) -> None:
        stage.take_over()

    stage.fill("a")
    stage.consume(block)
    assert stage.calls == [("a", 1)] and stage.admin.mq.peek(stage.queue) == []


def test_dead_letter_is_deleted(stage: Stage) -> None:
    async def block(message: nekoq.Message) -> None:
        stage.block_until(message, "dead")

    stage.fill("a", max_deliveries=1)
    stage.consume(block)
    assert stage.calls == [("a", 1)] and stage.admin.mq.peek(stage.queue) == []


def test_earlier_handlers_count_and_a_key_keeps_its_order(stage: Stage) -> None:
    async def block(message: nekoq.Message) -> None:
        if message.text == "b":
            stage.give_back(stage.take_over())

    stage.fill("a", "b", "c", "d", order_by="key")
    stage.consume(block, concurrency=2, prefetch=20)
    assert [body for body, _ in stage.calls] == ["a", "b", "c", "d"]
    assert len(stage.late_acks()[0]["receipts"]) == 2


def test_refused_after_a_redrive(stage: Stage) -> None:
    async def block(message: nekoq.Message) -> None:
        if len(stage.calls) == 1:
            stage.block_until(message, "dead")
            stage.admin.mq.redrive(stage.queue, message.id)

    stage.fill("a", max_deliveries=1)
    stage.consume(block, until=lambda: len(stage.calls) == 2, concurrency=2)
    assert stage.late_acks()


def test_refused_on_an_exactly_once_topic(stage: Stage) -> None:
    async def block(message: nekoq.Message) -> None:
        await stage.ask_for_more()
        stage.block_until(message, "running", attempt=2)

    stage.admin.mq.create_topic(stage.queue, level="exactly_once")
    stage.admin.mq.create_queue(stage.queue)
    stage.admin.call("mq-bind", {"topic": stage.queue, "queue": stage.queue})
    stage.admin.mq.publish(stage.queue, "a")
    stage.consume(block, concurrency=2)
    assert [attempt > 1 for _, attempt in stage.calls] == [False, True]


def test_redelivery_is_handled_if_the_earlier_handler_fails(stage: Stage) -> None:
    async def block(message: nekoq.Message) -> None:
        await stage.ask_for_more()
        stage.block_until(message, "running", attempt=2)
        raise ValueError

    stage.fill("a")
    stage.consume(block, concurrency=2)
    assert len(stage.calls) == 2 and not stage.late_acks()


async def looks_at_the_loss(stage: Stage, message: nekoq.Message) -> None:
    message.lost = True  # as the watchdog does while a thread runs the handler
    assert message.lost


async def swallows_the_cancellation(stage: Stage, message: nekoq.Message) -> None:
    with contextlib.suppress(asyncio.CancelledError):
        await asyncio.Future()


async def builds_a_step(stage: Stage, message: nekoq.Message) -> None:
    nekoq.step.ack(stage.queue, message)


def settlement(stage: Stage, message: nekoq.Message, action: str = "ack") -> dict[str, Any]:
    return {"queue": stage.queue, "action": action, "receipts": [message.receipt]}


async def transacts(stage: Stage, message: nekoq.Message) -> None:
    with pytest.raises(nekoq.StaleTokenError):
        stage.admin.transact([{"do": "mq.settle", "with": settlement(stage, message)}])


async def calls_a_transaction(stage: Stage, message: nekoq.Message) -> None:
    steps = [{"do": "mq.settle", "with": settlement(stage, message)}]
    with pytest.raises(nekoq.StaleTokenError):
        stage.admin.call("system-txn", {"steps": steps})


async def retries_by_hand(stage: Stage, message: nekoq.Message) -> None:
    with contextlib.suppress(nekoq.StaleTokenError):
        stage.admin.call("mq-settle", settlement(stage, message, "retry"))


@pytest.mark.parametrize(
    "ending",
    [
        looks_at_the_loss,
        swallows_the_cancellation,
        builds_a_step,
        transacts,
        calls_a_transaction,
        retries_by_hand,
    ],
)
def test_no_late_ack(stage: Stage, ending: Callable[..., Awaitable[None]]) -> None:
    async def block(message: nekoq.Message) -> None:
        stage.give_back(stage.take_over())
        await ending(stage, message)

    stage.fill("a")
    stage.consume(block)
    assert stage.calls == [("a", 1), ("a", 3)] and not stage.late_acks()


def test_no_late_ack_after_a_timeout(stage: Stage) -> None:
    async def block(_: nekoq.Message) -> None:
        stage.give_back(stage.take_over())

    stage.fill("a")
    stage.consume(block, timeout=0.5)
    assert stage.calls == [("a", 1), ("a", 3)] and not stage.late_acks()


def test_usual_ack_has_no_new_field(proxied: nekoq.Client, stage: Stage) -> None:
    stage.fill("a", ack_wait="10m")
    with proxied.mq.consume(stage.queue, lambda _: None):
        (ack,) = eventually(stage.acks)
    assert list(ack) == ["receipts"]


def test_ack_that_is_delayed_on_its_way(stage: Stage, caplog: pytest.LogCaptureFixture) -> None:
    def handle(message: nekoq.Message) -> None:
        stage.calls.append((message.text, message.attempt))
        stage.proxy.down = True

    stage.fill("a")
    with nekoq.Client(stage.proxy.url) as client:
        client.mq.consume(stage.queue, handle, ack_wait=3)
        eventually(lambda: stage.calls)
        stage.take_over()
        stage.proxy.down = False
        eventually(lambda: not stage.admin.mq.peek(stage.queue))

    assert stage.calls == [("a", 1)] and stage.late_acks()
    assert "check the connection" in caplog.text


def test_redelivery_waits_for_a_handler_that_goes_on(
    stage: Stage, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.consumer._STALL_SECONDS", 0.05)
    finish = threading.Event()

    def handle(message: nekoq.Message) -> None:
        stage.calls.append((message.text, message.attempt))
        if message.text == "slow":
            eventually(lambda: stage.proxy.requests("/take")[1:])
            hold_interpreter_lock()
            finish.wait(PATIENCE)
            print("finished", message)  # which does not count as a look at `lost`

    stage.fill("slow")
    with nekoq.Client(stage.proxy.url) as client:
        client.mq.consume(stage.queue, handle, concurrency=2, ack_wait=ACK_WAIT)
        eventually(lambda: stage.admin.mq.peek(stage.queue)[0].attempt > 1)

        # It keeps no other message from the idle worker, and does not go back to the server.
        stage.admin.mq.enqueue(stage.queue, "quick")
        eventually(lambda: queue_counts(stage.admin, stage.queue)["acked"])
        returns = stage.proxy.requests("/receipts/return")
        extensions = len(stage.proxy.requests("/receipts/extend"))
        eventually(lambda: stage.proxy.requests("/receipts/extend")[extensions + 2 :])
        assert stage.proxy.requests("/receipts/return") == returns

        finish.set()
        eventually(lambda: not stage.admin.mq.peek(stage.queue))

    assert stage.calls == [("slow", 1), ("quick", 1)]
    assert caplog.text.count("kept the interpreter lock") == 1


def test_refusal_is_remembered_beyond_the_take(
    stage: Stage, caplog: pytest.LogCaptureFixture
) -> None:
    elsewhere = []

    async def block(message: nekoq.Message) -> None:
        if message.text == "slow":
            elsewhere.append(stage.take_over())

    def is_done() -> bool:
        # After the refusal, other traffic ends the take. Only then does the message come back.
        eventually(lambda: "came too late to count" in caplog.text)
        stage.admin.mq.publish(stage.queue, "quick", key="other")
        eventually(lambda: len(stage.calls) == 2)
        stage.give_back(elsewhere[0])
        return eventually(lambda: not stage.admin.mq.peek(stage.queue))

    stage.fill("slow", order_by="key")
    stage.consume(block, until=is_done)
    assert stage.calls == [("slow", 1), ("quick", 1)]
    assert caplog.text.count(f"message {elsewhere[0]['id']} came too late to count") == 1


def test_only_the_latest_late_acks_are_remembered() -> None:
    late_acks = LateAcks()
    for number in range(1001):
        late_acks.remember(nekoq.Message(str(number), b"body", receipt="r"), was_refused=False)

    oldest = late_acks.find("1")
    assert late_acks.find("0") is None
    assert oldest and (oldest.receipt, oldest.body) == ("r", b"")


@pytest.mark.parametrize("stops_first", [True, False])
def test_shutdown_while_a_take_has_the_redelivery(
    stage: Stage,
    stops_first: bool,
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr("nekoq._core.receiver._LAST_TAKE_SECONDS", PATIENCE)
    has_closed = threading.Event()

    def is_returning() -> bool:
        return any(b"return_only" in take.body for take in stage.proxy.requests("/take"))

    async def main() -> None:
        async def block(message: nekoq.Message) -> None:
            await stage.ask_for_more()
            stage.block_until(message, "running", attempt=2)
            if stops_first:
                stage.proxy.slow = "/take"
                consumer.stop()

        async with nekoq.aio.Client(stage.proxy.url) as client:
            consumer = await client.mq.consume(stage.queue, block, ack_wait=3, concurrency=2)
            stage.proxy.delay_until["/take"] = has_closed.is_set
            await asyncio.to_thread(eventually, lambda: is_returning() or "too late" in caplog.text)

            # An acknowledgement that does not wait for the return gets ahead of it.
            await client.mq.publish(stage.queue + "-other", "x")
            stage.proxy.slow = None

    stage.fill("a", order_by="key")
    make_queue(stage.admin, stage.queue + "-other")
    asyncio.run(main())
    has_closed.set()

    assert stage.admin.mq.peek(stage.queue) == []
    assert len(stage.late_acks()) == (1 if stops_first else 2)


def test_redelivery_that_arrives_after_the_answer(stage: Stage) -> None:
    async def block(message: nekoq.Message) -> None:
        stage.proxy.delay_until["/take"] = lambda: not stage.admin.mq.peek(stage.queue)
        await stage.ask_for_more()
        stage.block_until(message, "running", attempt=2)

    def is_judged() -> bool:
        return any(ack.get("unstarted") for ack in stage.late_acks())

    stage.fill("a")
    stage.consume(block, until=is_judged, concurrency=2)
    assert stage.calls == [("a", 1)] and "unstarted" not in stage.late_acks()[0]
