"""Publishing, and the start of consumers."""

from __future__ import annotations

import os
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from typing import Any

from .._generated import Duration
from .consumer import MAX_BATCH, Consumer
from .encoding import check_delay_or_time, duration, present, to_base64, to_seconds, to_utc
from .handlers import check_handler
from .inspection import Inspection
from .json_encoding import format_json
from .message import MAX_DELAY, Message
from .runtime import Handler
from .tracing import has_traceparent
from .transport import Transport
from .unrouted import OnUnrouted, UnroutedReporter

_DEFAULT_DEDUPE_SECONDS = 120


@dataclass
class NewMessage:
    """A message for `publish_many`."""

    body: object
    _: KW_ONLY
    key: str | None = None
    headers: Mapping[str, str | Sequence[str]] | None = None
    id: str | None = None
    priority: int | None = None
    ttl: Duration | None = None


def _encode_body(body: object) -> str | bytes:
    if isinstance(body, str):
        return body
    if isinstance(body, bytes | bytearray | memoryview):
        return bytes(body)
    if isinstance(body, Message | NewMessage):  # dataclasses, which would be sent as JSON
        raise TypeError(f"the body is a {type(body).__name__}; pass its body")
    return format_json(body)


def encode_message(message: NewMessage, traceparent: str | None) -> dict[str, Any]:
    headers = dict(message.headers or {})
    if traceparent and not has_traceparent(headers):
        headers["traceparent"] = traceparent

    body = _encode_body(message.body)
    encoded: dict[str, Any] = present(
        text=body if isinstance(body, str) else None,
        data=to_base64(body) if isinstance(body, bytes) else None,
        key=message.key,
        headers=headers or None,
        id=message.id or os.urandom(16).hex(),
        priority=message.priority,
        ttl=duration(message.ttl),
    )
    return encoded


def encode_due(delay: Duration | None, at: datetime | None) -> dict[str, str]:
    """Return the fields that say when messages are due."""
    check_delay_or_time(delay, at)
    if at is not None:
        return {"at": to_utc(at).isoformat()}

    seconds = to_seconds(delay)
    if seconds is None or seconds < 0:  # older servers reject a negative delay
        return {}
    return {"delay": str(duration(seconds))}


class MQ(Inspection):
    def __init__(self, transport: Transport, unrouted: UnroutedReporter) -> None:
        super().__init__(transport)
        self._unrouted = unrouted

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
        if isinstance(messages, str | bytes | bytearray | memoryview | Mapping):
            raise TypeError("messages must be a list; use publish for one message")
        if unrouted not in ("warn", "error", "ignore"):
            raise ValueError(f"unrouted is {unrouted!r}; use 'warn', 'error' or 'ignore'")

        encoded = [
            encode_message(one if isinstance(one, NewMessage) else NewMessage(one), traceparent)
            for one in messages
        ]
        if not encoded:
            return []

        request = {"topic": topic, "messages": encoded, **encode_due(delay, at)}
        # The IDs make a retry safe, and cost the server much less than an idempotency key.
        outlasts_window = self._transport.settings.timeout >= _DEFAULT_DEDUPE_SECONDS
        published = await self._transport.call("mq-publish", request, key=outlasts_window)
        self._unrouted.report(request, published, unrouted)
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
        encoded = encode_message(message, traceparent)
        if not id:  # older servers reject an ID; the idempotency key makes a retry safe
            del encoded["id"]

        request = {"queue": queue, "messages": [encoded], **encode_due(delay, at)}
        published = await self._transport.call("mq-enqueue", request)
        return str(published["ids"][0])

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
        of a second of work. It returns those that slow handlers keep waiting for a second.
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
