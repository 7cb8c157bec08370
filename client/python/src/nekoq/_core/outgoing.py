"""The encoding of messages that are enqueued or published."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from typing import Any, NamedTuple

from .._generated import Duration
from .encoding import check_delay_or_time, duration, encode_json, to_base64, to_seconds, to_utc
from .frames import frame
from .json_encoding import format_json
from .message import Message
from .tracing import current_headers, with_trace


@dataclass
class NewMessage:
    """A message for `publish_many` or `enqueue_many`. Only a topic accepts a `key`."""

    body: object
    _: KW_ONLY
    key: str | None = None
    headers: Mapping[str, str | Sequence[str]] | None = None
    id: str | None = None
    priority: int | None = None
    ttl: Duration | None = None


class EncodedMessage(NamedTuple):
    """A message as it is sent. Later changes to the application's values do not affect it."""

    fields: bytes
    """A JSON object with all but the body."""
    body_frame: bytes


def _encode_body(body: object) -> str | bytes:
    if isinstance(body, str):
        return body
    if isinstance(body, bytes | bytearray | memoryview):
        return bytes(body)
    if isinstance(body, Message | NewMessage):  # dataclasses, which would be sent as JSON
        raise TypeError(f"the body is a {type(body).__name__}; pass its body")
    return format_json(body)


def _fields(
    message: NewMessage, traceparent: str | None, current_trace: Mapping[str, str]
) -> dict[str, Any]:
    fields: dict[str, Any] = {}
    if message.key is not None:
        fields["key"] = message.key
    if message.headers or traceparent or current_trace:
        fields["headers"] = with_trace(dict(message.headers or {}), traceparent, current_trace)
    if message.id:
        fields["id"] = message.id
    if message.priority is not None:
        fields["priority"] = message.priority
    if message.ttl is not None:
        fields["ttl"] = duration(message.ttl)
    return fields


def encode_message(message: NewMessage, traceparent: str | None) -> EncodedMessage:
    """The message gets the caller's current trace, because its request may have other callers."""
    body, fields = _encode_body(message.body), _fields(message, traceparent, current_headers())
    return EncodedMessage(
        encode_json(fields) if fields else b"{}",
        frame(body.encode() if isinstance(body, str) else body),
    )


def message_as_json(message: NewMessage, traceparent: str | None) -> dict[str, Any]:
    """Return a message with its body, for the step of a transaction."""
    body = _encode_body(message.body)
    content = {"text": body} if isinstance(body, str) else {"data": to_base64(body)}
    return content | _fields(message, traceparent, {})


def encode_due(delay: Duration | None, at: datetime | None) -> dict[str, str]:
    """Return the fields that say when messages are due."""
    if delay is None and at is None:
        return {}

    check_delay_or_time(delay, at)
    if at is not None:
        return {"at": to_utc(at).isoformat()}

    seconds = to_seconds(delay)
    if seconds is None or seconds < 0:  # it may be lower than any duration that the server parses
        return {}
    return {"delay": str(duration(seconds))}


def encode_messages(messages: Iterable[EncodedMessage], due: Mapping[str, str]) -> bytes:
    """Return the frames of a request for one or more messages."""
    fields, body_frames = zip(*messages, strict=True)
    start = encode_json(due)[:-1] + b"," if due else b"{"
    document = b'%b"messages":[%b]}' % (start, b",".join(fields))
    return b"".join((frame(document), *body_frames))
