"""How long a consumer can rely on a message."""

from __future__ import annotations

# A very short ack_wait must not cancel handlers.
_MIN_EXTENSION_SECONDS = 1.0


class AckDeadline:
    """The earliest `time.monotonic` at which the server may deliver a message again.

    It counts from before the request that took or extended the message, because the server's time
    may have started at any moment since.
    """

    __slots__ = ("_at", "extension", "refused")

    def __init__(self, requested_at: float, ack_wait: float) -> None:
        self._at = requested_at + ack_wait
        self.extension = max(ack_wait, _MIN_EXTENSION_SECONDS)
        self.refused = False  # the receipt is no longer valid

    def extend_from(self, requested_at: float) -> None:
        self._at = requested_at + self.extension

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
