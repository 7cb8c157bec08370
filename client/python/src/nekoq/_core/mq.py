"""Publishing, and the start of consumers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime

from .._generated import Duration
from ..errors import InvalidArgumentError
from .consumer import MAX_BATCH, Consumer
from .encoding import duration, to_seconds
from .handlers import check_handler
from .inspection import Inspection
from .merging import Merger
from .message import MAX_DELAY, Message
from .outgoing import NewMessage, encode_due, encode_message
from .runtime import Handler
from .transport import Transport
from .unrouted import OnUnrouted, UnroutedReporter


def _new_messages(messages: Iterable[object], method_for_one: str) -> Iterator[NewMessage]:
    if isinstance(messages, str | bytes | bytearray | memoryview | Mapping):
        raise TypeError(f"messages must be a list; use {method_for_one} for one message")

    for index, one in enumerate(messages):
        if index == MAX_BATCH:
            detail = f"messages: there are more than the limit of {MAX_BATCH}; split them"
            raise InvalidArgumentError(
                "invalid_argument", detail, status=400, fields=[{"field": "messages"}]
            )
        yield one if isinstance(one, NewMessage) else NewMessage(one)


class MQ(Inspection):
    def __init__(self, transport: Transport, unrouted: UnroutedReporter) -> None:
        super().__init__(transport)
        self._unrouted = unrouted
        self._topics = Merger(transport, "mq-publish", "topic")
        self._queues = Merger(transport, "mq-enqueue", "queue")

    async def publish(
        self,
        topic: str,
        body: object,
        *,
        key: str | None = None,
        headers: Mapping[str, str | Sequence[str]] | None = None,
        id: str | None = None,
        priority: int | None = None,
        ttl: Duration | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        traceparent: str | None = None,
        unrouted: OnUnrouted = "warn",
    ) -> str:
        """Store a message and return its ID. The topic ignores a second one with the same `id`.

        A string or bytes are sent unchanged, and any other body as JSON.
        The message is due after `delay`, or `at` a time, which is local if it has no zone.
        A negative delay or a past time means now.
        A message that reaches no queue is logged. With `unrouted="error"` it is an `UnroutedError`.
        """
        message = NewMessage(body, key=key, headers=headers, id=id, priority=priority, ttl=ttl)
        ids = await self.publish_many(
            topic, [message], delay=delay, at=at, traceparent=traceparent, unrouted=unrouted
        )
        return ids[0]

    async def publish_many(
        self,
        topic: str,
        messages: Iterable[object],
        *,
        delay: Duration | None = None,
        at: datetime | None = None,
        traceparent: str | None = None,
        unrouted: OnUnrouted = "warn",
    ) -> list[str]:
        """Store up to 1,000 bodies or `NewMessage`s, all or none, and return their IDs."""
        if unrouted not in ("warn", "error", "ignore"):
            raise ValueError(f"unrouted is {unrouted!r}; use 'warn', 'error' or 'ignore'")

        keys, encoded = [], []
        for message in _new_messages(messages, "publish"):
            keys.append({"key": message.key or ""})
            encoded.append(encode_message(message, traceparent))
        if not encoded:
            return []

        published = await self._topics.destination(topic).send(encoded, encode_due(delay, at))
        self._unrouted.report({"topic": topic, "messages": keys}, published, unrouted)
        return published["ids"] or [""] * len(encoded)  # an at_most_once topic stores nothing

    async def enqueue(
        self,
        queue: str,
        body: object,
        *,
        headers: Mapping[str, str | Sequence[str]] | None = None,
        id: str | None = None,
        priority: int | None = None,
        ttl: Duration | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        traceparent: str | None = None,
    ) -> str:
        """Store a message straight in a queue, like AMQP's default exchange, and return its ID.

        The queue ignores a second message with the same `id`, which returns the ID of the first.
        For the body, `delay` and `at`, see `publish`.
        """
        message = NewMessage(body, headers=headers, id=id, priority=priority, ttl=ttl)
        encoded = [encode_message(message, traceparent)]
        published = await self._queues.destination(queue).send(encoded, encode_due(delay, at))
        return str(published["ids"][0])

    async def enqueue_many(
        self,
        queue: str,
        messages: Iterable[object],
        *,
        delay: Duration | None = None,
        at: datetime | None = None,
        traceparent: str | None = None,
    ) -> list[str]:
        """Store up to 1,000 bodies or `NewMessage`s, all or none, and return their IDs."""
        encoded = [encode_message(one, traceparent) for one in _new_messages(messages, "enqueue")]
        if not encoded:
            return []

        published = await self._queues.destination(queue).send(encoded, encode_due(delay, at))
        return list(published["ids"])

    async def consume(
        self,
        queue: str,
        handler: Handler[Message],
        *,
        group: str | None = None,
        concurrency: int = 1,
        prefetch: int | None = None,
        ack_wait: Duration | None = None,
        grace: Duration = 10,
        timeout: Duration | None = None,
    ) -> Consumer:
        """Call the handler with each message of a queue, in the background.

        A message is acknowledged when the handler returns. After an exception it is delivered
        again with the queue's back-off; see also `Retry` and `Reject`. If the handler returns a
        future, the consumer waits for that. Each call has its own copy of the context variables.

        `prefetch` is how many messages this consumer may hold. By default it holds about a quarter
        of a second of work, but no more than `concurrency` if the queue has `max_unacked` or a
        `max_deliveries` of 1. It returns those that slow handlers keep waiting for a second.
        At shutdown, running handlers have the time `grace` to finish. Then their messages are
        lost, and are delivered again without the back-off.

        A handler that runs for longer than `timeout` has failed: `message.lost` becomes true, and
        a coroutine is cancelled. If it is still running a second later, it is abandoned, and a new
        thread or task takes the next message, even one with the same ordering key.
        """
        check_handler(self._transport.runtime, "handler", handler)
        if not 1 <= concurrency <= MAX_BATCH:
            raise ValueError(f"concurrency is {concurrency}; use 1 to {MAX_BATCH}")
        if prefetch is not None and not concurrency <= prefetch <= MAX_BATCH:
            raise ValueError(f"prefetch is {prefetch}; use {concurrency} to {MAX_BATCH}")
        grace, timeout = to_seconds(grace), to_seconds(timeout)
        if timeout is not None and not 0 < timeout <= MAX_DELAY:
            raise ValueError(f"timeout is {timeout} s; use more than 0 s and at most 100 years")

        source = {
            "queue": queue,
            "group": group,
            "ack_wait": duration(ack_wait),
            "member": self._transport.settings.name,
        }
        consumer = Consumer(self._transport, source, handler, concurrency, prefetch, grace, timeout)
        return await consumer._open()
