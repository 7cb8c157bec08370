"""The requests with which a consumer takes messages."""

from __future__ import annotations

import contextlib
import math
import os
import random
import time
from typing import Any

from ..errors import Error
from .transport import Transport

_PROCESS_TOKEN = os.urandom(12).hex()
_OLDER_SERVER_SECONDS = 60.0  # how long a server that rejects a field is not sent it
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
        self._omit_consumer_id_until = -math.inf
        self._omit_take_id_until = -math.inf

    async def take(self, limit: int, wait: str | None, timeout: float | None) -> Any:
        request = self._source | {"max": limit, "wait": wait}
        while True:
            try:
                taken = await self._send(request, timeout)
            except Error as error:
                if error.code != "unknown_field" or not self._omit_newer_fields(error):
                    raise
            else:
                self._unanswered = 0
                return taken

    async def return_unanswered(self) -> None:
        """Return what a cancelled take has received. If that fails, the messages time out."""
        if self._unanswered and time.monotonic() >= self._omit_take_id_until:
            request = self._source | {"max": 1, "return_only": True}
            with contextlib.suppress(Error):
                await self._send(request, _LAST_TAKE_SECONDS)

    async def _send(self, request: dict[str, Any], timeout: float | None) -> Any:
        def next_attempt() -> dict[str, Any]:
            return request | self._identify_attempt()

        return await self._transport.call("mq-take", next_attempt, key=False, timeout=timeout)

    def _identify_attempt(self) -> dict[str, Any]:
        now = time.monotonic()
        fields: dict[str, Any] = {}
        if now >= self._omit_consumer_id_until:
            # The consumers of a process share an ID, because they crash together.
            fields["consumer_id"] = f"{_PROCESS_TOKEN}-{os.getpid()}"
        if now >= self._omit_take_id_until:
            self._last_id += 1
            fields["take_id"] = self._last_id
            fields["lost_takes"] = self._unanswered or None
            self._unanswered += 1
        return fields

    def _omit_newer_fields(self, rejection: Error) -> bool:
        """Adapt to an older server, and report whether another request is worth trying."""
        now = time.monotonic()
        if now < self._omit_consumer_id_until:
            return False

        rejects_numbers = "take_id" in rejection.detail or "lost_takes" in rejection.detail
        if now < self._omit_take_id_until or not rejects_numbers:
            self._omit_consumer_id_until = now + _OLDER_SERVER_SECONDS
        self._omit_take_id_until = now + _OLDER_SERVER_SECONDS
        return True
