"""Looking at a queue's messages, and acting on them by their IDs."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Literal

from .encoding import parse_time
from .message import Message, common_fields
from .topology import Topology

MessageState = Literal["ready", "running", "retrying", "blocked", "delayed", "dead"]


@dataclass(eq=False, kw_only=True)
class QueuedMessage(Message):
    """A message as `peek` returns it. `attempt` is the number of its deliveries so far."""

    state: MessageState
    since: datetime
    """When the state began."""
    last_error: str | None
    """Why the latest failed delivery has failed."""
    stack: str | None = None
    """The innermost frames of the latest exception of a handler, one on each line."""
    blocked_by: str | None
    """The ID of the message that a blocked one waits for."""
    consumer: str | None
    """The name of the consumer that has a running message."""
    due: datetime | None
    """When a delayed message becomes ready."""


def _queued_message(item: Any) -> QueuedMessage:
    return QueuedMessage(
        **common_fields(item),
        attempt=item.get("attempt", 0),
        state=item["state"],
        since=parse_time(item["since"]),
        last_error=item.get("last_error"),
        stack=item.get("stack"),
        blocked_by=item.get("blocked_by"),
        consumer=item["holder"].get("member") if item["state"] == "running" else None,
        due=parse_time(item["due"]) if "due" in item else None,
    )


class Inspection(Topology):
    async def peek(
        self,
        queue: str,
        *,
        group: str | None = None,
        state: MessageState | None = None,
        search: str | None = None,
        id: str | None = None,
        limit: int = 100,
    ) -> list[QueuedMessage]:
        """Return up to `limit` messages without receiving them, by default those of every state.

        `search` has words that a message or its last error must contain. NAME=VALUE finds a header.
        """
        if limit < 1:
            raise ValueError(f"limit is {limit}; use 1 or more")

        request = {"queue": queue, "group": group, "state": state or "all", "q": search, "id": id}
        messages: list[QueuedMessage] = []
        while True:
            page = await self._transport.call("mq-peek", request)
            messages += map(_queued_message, page["messages"])
            if len(messages) >= limit or "next_page_token" not in page:
                return messages[:limit]
            request["page_token"] = page["next_page_token"]

    async def retry(self, queue: str, *ids: str, group: str | None = None) -> int:
        """Deliver retrying, delayed or dead messages now, and return how many are then ready.

        Those that are running, blocked or gone are skipped, as are dead letters for which the queue
        has no room. With a single ID, that is an error.
        """
        return await self._move("mq-retry", {"queue": queue, "group": group}, ids) if ids else 0

    async def reject(
        self, queue: str, *ids: str, group: str | None = None, reason: str | None = None
    ) -> int:
        """Make messages dead letters, and return their number.

        Those that are running or gone are skipped. With a single ID, that is an error.
        A queue that drops its dead letters deletes the messages.
        """
        request = {"queue": queue, "group": group, "reason": reason}
        return await self._move("mq-reject", request, ids) if ids else 0

    async def redrive(
        self, queue: str, *ids: str, group: str | None = None, all: bool = False
    ) -> int:
        """Deliver dead letters again, each of them once, and return their number.

        Give either their IDs or `all=True`. A call with neither raises ValueError.
        """
        if all and ids:
            raise ValueError("give either IDs or all=True, not both")
        if not all and not ids:
            raise ValueError("no dead letter is selected; give their IDs, or all=True")
        return await self._move("mq-redrive", {"queue": queue, "group": group}, ids)

    async def _move(self, operation: str, request: dict[str, Any], ids: Sequence[str]) -> int:
        for id in ids:
            if not isinstance(id, str):
                raise TypeError(f"an ID is a {type(id).__name__}; pass each ID as a str of its own")

        if ids:
            request = {**request, "ids": list(ids)}
        moved = await self._transport.call(operation, request)
        return int(moved["messages"])
