"""What a handler receives from a consumer, and what it can raise."""

from __future__ import annotations

import json
import time
from base64 import b64decode
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from functools import cache
from typing import Any, cast, overload

from .._generated import Duration
from .encoding import check_delay_or_time, to_seconds, to_utc
from .runtime import T

MAX_DELAY = 100 * 365 * 86400
_UNSTORED_RECEIPT = "direct-"  # the prefix for at_most_once, where a returned message is dropped


class Retry(Exception):  # noqa: N818
    """Raise it in a handler to have the message delivered again after `delay`, or `at` a time.

    A negative delay or a past time means now. Without either, the queue's back-off applies.
    """

    delay: float | None = None

    def __init__(
        self, reason: str = "", *, delay: Duration | None = None, at: datetime | None = None
    ) -> None:
        check_delay_or_time(delay, at)
        delay = to_seconds(delay) if at is None else to_utc(at).timestamp() - time.time()

        # Checked in the handler, because a delay that the server rejects would stop the consumer.
        if delay is not None and not (isinstance(delay, int | float) and delay <= MAX_DELAY):
            given = f"delay is {delay!r}" if at is None else f"at is {at}"
            raise ValueError(f"{given}; a message can be delayed by at most 100 years")
        super().__init__(reason)
        self.delay = delay


class Reject(Exception):  # noqa: N818
    """Raise it in a handler to make the message a dead letter."""


class _LostFlag:
    """Stores `Message.lost`, and remembers whether anyone has seen it true."""

    def __get__(self, message: Message | None, owner: type | None = None) -> bool:
        if message is None:
            return False
        message._loss_noticed = message._is_lost
        return message._is_lost

    def __set__(self, message: Message, is_lost: bool) -> None:
        message._is_lost = is_lost is True  # the default of the field is this object


@dataclass(eq=False)
class Message:
    id: str
    body: bytes
    topic: str = ""
    key: str = ""
    headers: dict[str, str | list[str]] = field(default_factory=dict)
    attempt: int = 1
    order: str = ""
    """In a topic with `order_by`, messages with the same value are handled one at a time."""
    receipt: str = field(default="", repr=False)
    # Without repr=False, a handler that logs its message would count as having seen the loss.
    lost: _LostFlag = field(default=_LostFlag(), repr=False)
    """Becomes True before another consumer may get the message. The handler should then return.

    With asyncio, the handler is also cancelled. A handler that has learned of the loss may have
    left its work unfinished, so its message is delivered again.
    """

    _is_lost = False
    _loss_noticed = False
    _is_settled_by_handler = False  # or the handler has tried to; see `note_settlement`
    _decoding_error = cast(ValueError | None, None)  # an annotation would make it a field

    @property
    def text(self) -> str:
        return self.body.decode()

    @overload
    def json(self, into: type[T]) -> T: ...

    @overload
    def json(self, into: object = None) -> Any: ...

    def json(self, into: object = None) -> Any:
        """Parse the body. With `into`, check it against that type, and return an instance.

        The type can be a dataclass, TypedDict, NamedTuple, Pydantic model or built-in type, such as
        `list[Order]`. Unknown fields are ignored. A body that does not fit the type raises a
        ValueError. Unless the handler catches it, the message becomes a dead letter at once.
        """
        if into is None:
            return json.loads(self.body)

        try:
            return _typed_parser()(self.body, into)
        except ValueError as error:
            self._decoding_error = error
            raise


def _body_in_json(item: Any) -> bytes:
    return b64decode(item["data"]) if "data" in item else str(item.get("text", "")).encode()


@cache
def _typed_parser() -> Callable[[bytes, Any], Any]:
    """Load the decoder on first use. An import statement in each call would be slow."""
    from .json_decoding import parse_json

    return parse_json


def common_fields(item: Any) -> dict[str, Any]:
    """Return the fields of a Message that the server sends in every kind of response."""
    return {
        "id": item["id"],
        "body": item["body"] if "body" in item else _body_in_json(item),
        "topic": item["topic"],
        "key": item.get("key", ""),
        "headers": item.get("headers") or {},
        "order": item.get("order", ""),
    }


def delivered_message(item: Any) -> Message:
    return Message(**common_fields(item), attempt=item["attempt"], receipt=item["receipt"])


def is_stored(message: Message) -> bool:
    return not message.receipt.startswith(_UNSTORED_RECEIPT)


in_handlers: set[Message] = set()
"""The messages that are being handled. A handler may settle its own through any client."""


def note_settlement(request: object) -> None:
    """Rule out late acknowledgements of the messages that a request or transaction step settles.

    If a transaction has failed because its receipt is stale, the message's work was not done. And a
    late acknowledgement would also delete a message that its handler has asked to retry.
    """
    if not in_handlers or not isinstance(request, Mapping):
        return

    steps = request.get("steps")
    for step in steps if isinstance(steps, list | tuple) else ():
        if isinstance(step, Mapping):
            note_settlement(step.get("with"))

    receipts = request.get("receipts")
    if isinstance(receipts, list | tuple) and request.get("action") != "extend":
        for message in in_handlers.copy():  # other threads change it
            if message.receipt in receipts:
                message._is_settled_by_handler = True
