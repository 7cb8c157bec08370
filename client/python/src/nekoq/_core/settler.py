"""The outcomes of messages, and the requests with which a consumer reports them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from ..errors import Error
from .encoding import clip, describe, duration
from .message import Message, Reject, Retry
from .stack import format_stack
from .transport import Transport

_MAX_REASON_BYTES = 256
_MIN_TIMEOUT_SECONDS = 3


class Outcome(NamedTuple):
    action: str
    delay: str | None = None
    reason: str | None = None
    stack: str | None = None
    late: bool | None = None


ACK = Outcome("ack")
LATE_ACK = Outcome("ack", late=True)
RETURN = Outcome("return")
# By this reason, the server counts a lost delivery, and not a handler's failure.
LOST = Outcome("retry", reason="the client disconnected")
LOST_BUT_RUNNING = LOST._replace(delay="2s")  # leaves the handler more time to stop


def outcome_of(error: Exception) -> Outcome:
    is_verdict = isinstance(error, Retry | Reject)
    reason = clip(describe(error, str if is_verdict else repr), _MAX_REASON_BYTES)
    stack = format_stack(error)
    if isinstance(error, Reject):
        return Outcome("reject", None, reason, stack)
    if isinstance(error, Retry) and error.delay is not None:
        return Outcome("retry", duration(max(error.delay, 0)), reason, stack)
    return Outcome("retry", "-1s", reason, stack)  # a negative delay selects the queue's back-off


class Settler:
    def __init__(self, transport: Transport, queue: str) -> None:
        self._transport = transport
        self._queue = queue

    async def settle(
        self,
        outcome: Outcome,
        messages: Sequence[Message],
        ack_wait: float,
        unstarted: Sequence[Message] = (),
    ) -> dict[str, str]:
        """Return the error code of each receipt that the server refused."""
        request = outcome._asdict() | {
            "queue": self._queue,
            "receipts": [message.receipt for message in messages],
            "unstarted": [message.receipt for message in unstarted] or None,
        }
        # A frozen node must be abandoned before the messages are redelivered.
        timeout = min(max(ack_wait, _MIN_TIMEOUT_SECONDS), self._transport.settings.timeout)

        try:
            settled = await self._transport.call("mq-settle", request, key=False, timeout=timeout)
        except Error as error:
            if error.code not in ("stale_token", "not_found"):
                raise
            return dict.fromkeys(request["receipts"], error.code)
        return {one["receipt"]: one["code"] for one in settled.get("refused") or ()}
