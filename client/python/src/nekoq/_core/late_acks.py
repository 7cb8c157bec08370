"""What a consumer remembers of its late acknowledgements.

The server's answer does not end the matter. After an acceptance, a redelivery may still be on its
way. After a refusal, the message can come back at any time, such as from another consumer whose
handler is just as slow. It may also be new work after a seek. Only the server can tell, so the
consumer does not start the message, and sends the acknowledgement again.
"""

from __future__ import annotations

from typing import NamedTuple

from .message import Message

_MAX_REMEMBERED = 1000


class _LateAck(NamedTuple):
    receipt: str
    was_refused: bool


class LateAcks:
    """Keeps only receipts, so the messages that it returns have no body."""

    def __init__(self) -> None:
        self._by_id: dict[str, _LateAck] = {}  # oldest first

    def __len__(self) -> int:
        return len(self._by_id)

    def __contains__(self, message: Message) -> bool:
        """Whether this very delivery has been acknowledged late."""
        ack = self._by_id.get(message.id)
        return ack is not None and ack.receipt == message.receipt

    def remember(self, message: Message, *, was_refused: bool) -> None:
        self.forget(message)
        self._by_id[message.id] = _LateAck(message.receipt, was_refused)
        if len(self._by_id) > _MAX_REMEMBERED:
            del self._by_id[next(iter(self._by_id))]

    def forget(self, message: Message) -> None:
        self._by_id.pop(message.id, None)

    def find(self, id: str) -> Message | None:
        ack = self._by_id.get(id)
        return Message(id, b"", receipt=ack.receipt) if ack else None

    def refused_ids(self) -> list[str]:
        return [id for id, ack in self._by_id.items() if ack.was_refused]
