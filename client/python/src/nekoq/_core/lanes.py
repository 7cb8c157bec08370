"""The order in which a consumer starts its messages.

A lane has the deliveries of one ordering key or, without a key, those of one message. They are
handled one at a time.

A handler that blocks the event loop, or keeps the interpreter lock, also stops the extensions of
its deadline. The server then delivers the message again, usually to the same consumer, whose
request for more is still waiting. That redelivery keeps its place in its lane until the earlier
delivery is settled. It is void if the server accepts a late acknowledgement, and is handled as
usual otherwise.
"""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Hashable, Iterable

from .message import Message, is_stored


def _key_of(message: Message) -> Hashable:
    if message.order:
        return message.order
    # The tuple keeps an ID apart from the ordering keys. An unstored message has no ID of its own.
    return (message.id,) if is_stored(message) else message


class _Lane:
    __slots__ = ("has_started", "is_running", "key", "since", "waiting")

    def __init__(self, key: Hashable, waiting: list[Message], since: float) -> None:
        self.key = key
        self.waiting = waiting
        self.since = since  # when they began to wait for a worker
        self.has_started = False  # whether a message that was taken with them has started
        self.is_running = False


class Lanes:
    """Methods that give deliveries up return them. The consumer sends those back to the server."""

    def __init__(self) -> None:
        self.ready: OrderedDict[_Lane, None] = OrderedDict()  # their first message may start
        self._lanes: dict[Hashable, _Lane] = {}
        self._running: dict[Message, _Lane] = {}
        self._unsettled: dict[str, Message] = {}  # by ID: started, and not yet settled
        self._redeliveries: dict[str, Message] = {}  # by ID: waiting for one of those

    def add(self, taken: Iterable[Message], now: float) -> list[Message]:
        """Add the messages of one take, and give up the expired deliveries that they replace.

        The server withholds an ordering key while any delivery of it is valid, and then starts
        again from its first message. So whatever still waits in the lane has expired, and must not
        stay ahead of the new deliveries.
        """
        batches: dict[Hashable, list[Message]] = {}
        for message in taken:
            batches.setdefault(_key_of(message), []).append(message)

        expired = []
        for key, batch in batches.items():
            if lane := self._lanes.get(key):
                if is_stored(batch[0]):
                    expired += self._clear(lane)
                lane.waiting += batch
                lane.since = now
            else:
                lane = self._lanes[key] = _Lane(key, batch, now)

            for message in batch:
                if message.id in self._unsettled and is_stored(message):
                    self._redeliveries[message.id] = message
            self._update(lane)
        return expired

    def start(self) -> tuple[Message, bool]:
        """Return the next ready message, and whether it follows another of the same take."""
        lane, _ = self.ready.popitem(last=False)
        message = lane.waiting.pop(0)
        self._running[message] = lane
        self._unsettled[message.id] = message

        is_follower = lane.has_started
        lane.is_running = lane.has_started = True
        return message, is_follower

    def finish(self, message: Message, *, may_come_again: bool) -> list[Message]:
        """Free the lane. If the message may come again, give up those that would overtake it."""
        lane = self._running.pop(message)
        lane.is_running = False
        successors = self._clear(lane) if may_come_again and lane.has_started else []
        self._update(lane)
        return successors

    def settle(self, message: Message, now: float) -> Message | None:
        """Return the redelivery of a message, if there is one, and let it go ahead."""
        if self._unsettled.get(message.id) is not message:
            return None

        del self._unsettled[message.id]
        redelivery = self._redeliveries.pop(message.id, None)
        if redelivery:
            lane = self._lanes[_key_of(redelivery)]
            lane.since = now
            self._update(lane)
        return redelivery

    def reopen(self, message: Message, redelivery: Message | None) -> bool:
        """Make a redelivery wait while a message is settled again, unless it already waits."""
        if message.id in self._unsettled:
            return False

        self._unsettled[message.id] = message
        if redelivery:
            self._redeliveries[message.id] = redelivery
            self._update(self._lanes[_key_of(redelivery)])
        return True

    def redelivery_of(self, message: Message) -> Message | None:
        """Return the delivery that waits for a message to be settled."""
        return self._redeliveries.get(message.id)

    def drop(self, redelivery: Message) -> None:
        """Remove a redelivery of a message that is gone."""
        del self._redeliveries[redelivery.id]
        lane = self._lanes[_key_of(redelivery)]
        lane.waiting.remove(redelivery)
        self._update(lane)

    def count_blocked(self) -> int:
        """Return how many deliveries are redeliveries that wait, or share a lane with one."""
        if not self._redeliveries:
            return 0
        return sum(len(lane.waiting) for lane in self._blocked_lanes())

    def waiting_since(self) -> float:
        """Return since when the oldest delivery that is not blocked has been waiting."""
        return min((lane.since for lane in self._unblocked_lanes()), default=math.inf)

    def give_up_waiting(self, now: float) -> list[Message]:
        """Give up all but the blocked deliveries, whose work another consumer would repeat."""
        given_up = []
        for lane in self._unblocked_lanes():
            given_up += self._clear(lane)
            lane.since = now
            self._update(lane)
        return given_up

    def _blocked_lanes(self) -> set[_Lane]:
        return {self._lanes[_key_of(message)] for message in self._redeliveries.values()}

    def _unblocked_lanes(self) -> list[_Lane]:
        blocked = self._blocked_lanes()
        return [lane for lane in self._lanes.values() if lane.waiting and lane not in blocked]

    def _clear(self, lane: _Lane) -> list[Message]:
        """Remove the waiting deliveries. Unstored ones stay, because they would not come again."""
        removed = [message for message in lane.waiting if is_stored(message)]
        for message in removed:
            self._redeliveries.pop(message.id, None)

        lane.waiting = [message for message in lane.waiting if not is_stored(message)]
        lane.has_started = False
        return removed

    def _update(self, lane: _Lane) -> None:
        """Record whether a lane is ready, and forget one that is unused."""
        if lane.is_running:
            return

        if not lane.waiting:
            del self._lanes[lane.key]
            self.ready.pop(lane, None)
        elif self._redeliveries.get(lane.waiting[0].id) is lane.waiting[0]:
            self.ready.pop(lane, None)
        else:
            self.ready[lane] = None
