"""The requests with which a consumer takes messages."""

from __future__ import annotations

import contextlib
import os
import random
from typing import Any

from ..errors import Error
from .encoding import decode_body
from .frames import CONTENT_TYPE
from .transport import Transport

_PROCESS_TOKEN = os.urandom(12).hex()
_ACCEPT_FRAMES = f"Accept: {CONTENT_TYPE}\r\n"
_LAST_TAKE_SECONDS = 1.0


class Receiver:
    """Sends one take at a time.

    It numbers every attempt, so that the next one can return the messages of a response that was
    lost. They would otherwise wait for their deadline.
    """

    def __init__(self, transport: Transport, source: dict[str, Any]) -> None:
        self._transport = transport
        self._source = source
        self._last_id = random.SystemRandom().getrandbits(40)  # unlike those of other consumers
        self._unanswered = 0  # attempts up to `_last_id`

    async def take(self, limit: int, wait: str | None, timeout: float | None) -> Any:
        taken = await self._send(self._source | {"max": limit, "wait": wait}, timeout)
        self._unanswered = 0
        return taken

    async def return_unanswered(self) -> None:
        """Return what a cancelled take has received. If that fails, the messages time out."""
        if self._unanswered:
            request = self._source | {"max": 1, "return_only": True}
            with contextlib.suppress(Error):
                await self._send(request, _LAST_TAKE_SECONDS)

    async def _send(self, request: dict[str, Any], timeout: float | None) -> Any:
        def next_attempt() -> dict[str, Any]:
            return request | self._identify_attempt()

        response = await self._transport.request(
            "mq-take", next_attempt, timeout=timeout, headers=_ACCEPT_FRAMES
        )
        return decode_body(response)

    def _identify_attempt(self) -> dict[str, Any]:
        lost_takes = self._unanswered or None
        self._last_id += 1
        self._unanswered += 1

        # The consumers of a process share an ID, because they crash together.
        consumer_id = f"{_PROCESS_TOKEN}-{os.getpid()}"
        return {"consumer_id": consumer_id, "take_id": self._last_id, "lost_takes": lost_takes}
