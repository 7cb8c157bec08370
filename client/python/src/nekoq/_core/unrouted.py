"""Reports of published messages that reached no queue."""

from __future__ import annotations

import math
import time
from typing import Any, Literal, TypeAlias

from ..errors import UnroutedError
from .transport import log

OnUnrouted: TypeAlias = Literal["warn", "error", "ignore"]

_WARNING_INTERVAL = 60
_MAX_TOPICS = 1000


class UnroutedReporter:
    def __init__(self) -> None:
        self._warned_at: dict[str, float] = {}

    def report(self, request: Any, published: Any, mode: OnUnrouted) -> None:
        """Check the response to a publish. Each topic gets at most one warning a minute."""
        if not published.get("unrouted") or mode == "ignore":
            return

        topic, indexes = request["topic"], published.get("unrouted_at") or []
        detail = f"the topic {topic!r} routed {published['unrouted']} of the messages to no queue"
        if indexes and (messages := request.get("messages")):
            detail += f", the first with the key {messages[indexes[0]].get('key', '')!r}"
        detail += "; check its bindings"

        if mode == "error":
            error = UnroutedError("not_found", detail)
            error.ids, error.indexes = published["ids"], indexes
            raise error

        now = time.monotonic()
        if now - self._warned_at.get(topic, -math.inf) >= _WARNING_INTERVAL:
            if len(self._warned_at) >= _MAX_TOPICS:
                self._warned_at.clear()
            self._warned_at[topic] = now
            log.warning("%s", detail)
