"""Keeps a consumer from repeating work that it has done, or is still doing.

A handler that blocks the event loop, or keeps the interpreter lock, also stops the extensions of
its deadline. The server then delivers the message again, usually to the same consumer, whose
request for more is still waiting. That redelivery waits here until the earlier delivery is settled.
It is void if the server accepts a late acknowledgement, and is handled as usual otherwise.
"""

from __future__ import annotations

from .message import Message


class Redeliveries:
    """Decides which deliveries may go to the handlers. All its dictionaries are by message ID."""

    def __init__(self) -> None:
        self._unsettled: dict[str, Message] = {}  # the deliveries that were released
        self._waiting: dict[str, Message] = {}  # in the order of their arrival
        self._acked_late: dict[str, Message] = {}  # since the last response to a take

    def __len__(self) -> int:
        """Return how many deliveries are waiting."""
        return len(self._waiting)

    def add(self, message: Message) -> Message | None:
        """Let a delivery wait for `release`. Return the waiting one that it replaces, if any."""
        replaced = self._waiting.pop(message.id, None)
        self._waiting[message.id] = message
        return replaced

    def release(self) -> list[Message]:
        """Return the deliveries that need not wait any longer, in order.

        Those of an ordering key leave together, or one could overtake its predecessor.
        """
        waiting = self._waiting.values()
        blocked_keys = {m.order for m in waiting if m.order and m.id in self._unsettled}
        released = [
            message
            for message in waiting
            if message.id not in self._unsettled and message.order not in blocked_keys
        ]

        for message in released:
            self._unsettled[message.id] = self._waiting.pop(message.id)
        return released

    def waiting_for(self, message: Message) -> Message | None:
        """Return the redelivery of a message, if one has arrived."""
        return self._waiting.get(message.id)

    def drop_waiting_for(self, message: Message) -> Message:
        """Remove and return the redelivery of a message that is gone."""
        return self._waiting.pop(message.id)

    def settled(self, message: Message, *, acked_late: bool) -> None:
        if self._unsettled.get(message.id) is message:
            del self._unsettled[message.id]
        if acked_late:
            self._acked_late[message.id] = message

    def end_take(self) -> list[Message]:
        """Return the messages that need their late acknowledgement again, after a take's `add`s.

        Their redeliveries were on the way when the server answered. Those may be void, or they may
        be the reason for a refusal, or new work after a seek. Only the server can tell.
        """
        acked_late, self._acked_late = self._acked_late, {}
        reopened = {
            id: message
            for id, message in acked_late.items()
            if id in self._waiting and id not in self._unsettled
        }
        self._unsettled |= reopened
        return list(reopened.values())
