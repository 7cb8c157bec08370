"""How long a consumer can rely on a message."""

from __future__ import annotations

import time

# A very short ack_wait must not cancel handlers.
_MIN_EXTENSION_SECONDS = 1.0


class AckDeadline:
    """The earliest `time.monotonic` at which the server may deliver a message again.

    It counts from before the request that took or extended the message, because the server's time
    may have started at any moment since.
    """

    __slots__ = ("_at", "_refused_at", "extension", "requested_at")

    def __init__(self, requested_at: float, ack_wait: float) -> None:
        self._at = requested_at + ack_wait
        self.requested_at = requested_at
        self.extension = max(ack_wait, _MIN_EXTENSION_SECONDS)
        self._refused_at: float | None = None

    def extend_from(self, requested_at: float) -> None:
        self._at = requested_at + self.extension
        self.requested_at = requested_at

    def refuse(self) -> None:
        """Record that the server has refused an extension, so the receipt is no longer valid."""
        self._refused_at = time.monotonic()

    @property
    def refused(self) -> bool:
        return self._refused_at is not None

    @property
    def was_missed(self) -> bool:
        """Whether it has passed, and not only after something else, such as a purge, ended it."""
        return (self._refused_at or time.monotonic()) >= self._at

    @property
    def is_valid(self) -> bool:
        """Whether the server has certainly not delivered the message again."""
        return self._refused_at is None and time.monotonic() < self._at

    @property
    def extend_at(self) -> float:
        return self._at - self.extension * 3 / 4

    @property
    def start_by(self) -> float:
        """Leaves time for an extension. After a long poll, the handler usually waits for one."""
        return self._at - self.extension / 2

    @property
    def cancel_at(self) -> float:
        """Leaves the handler time to return."""
        return self._at - self.extension / 5
