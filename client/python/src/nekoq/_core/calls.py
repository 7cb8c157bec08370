"""The state of a request across its attempts, and what each kind of failure says about it."""

from __future__ import annotations

import random
import time
from collections.abc import Callable

from ..errors import Error, OutcomeUnknownError, UnavailableError
from .encoding import Request
from .runtime import Semaphore

# A server can give these errors without looking at the session. So they do not tell what has
# become of an earlier attempt with the same number.
_SILENT_ABOUT_EARLIER_ATTEMPTS = {
    "canceled",
    "forbidden",
    "internal",
    "service_off",
    "session_expired",
    "unauthenticated",
    "version_too_old",
}


class Backoff:
    """Exponentially growing pauses with jitter."""

    def __init__(self) -> None:
        self._ceiling = 0.02

    def next(self, error: Error) -> float:
        self._ceiling = min(2 * self._ceiling, 2)
        return error.retry_after + random.uniform(self._ceiling / 2, self._ceiling)


class NoResponseError(UnavailableError):
    """A connection failed after the request may have been sent."""


class NotConnectedError(UnavailableError):
    """No connection could be opened."""


class Call:
    """A request with its deadline and options, for `Transport.send`."""

    is_numbered = False
    """Whether it is a write that gets a number in the client's session."""
    is_preparation = False
    """Whether it is a login or opens a session, whose effects the application does not notice."""
    takes_effect_each_time = False
    """If so, an attempt whose outcome is unknown is the last one."""
    authenticates = True
    waits_when_throttled = True
    """If false, `too_many_requests` ends the call, unless an attempt may have taken effect."""
    renew: Callable[[], Request] | None = None
    """Returns the request for each further attempt."""

    has_replaced_token = False
    is_uncertain = False
    """Whether an attempt was sent, and its outcome is unknown."""
    is_without_effect = True
    """Whether all attempts have certainly failed. Only then may a write get a new number."""

    def __init__(
        self, request: Request, headers: str, timeout: float, slots: Semaphore | None
    ) -> None:
        self.request = request
        self.headers = headers
        self.timeout = timeout
        self.deadline = time.monotonic() + timeout + request.wait
        self.slots = slots

    def note_failure(self, error: Error) -> None:
        """Record the error of an attempt."""
        if self.is_preparation or not self.request.accepts_key:
            return

        is_from_proxy = error.status >= 500 and error.code == "unavailable" and not error.request_id
        self.is_uncertain |= isinstance(error, NoResponseError | OutcomeUnknownError)
        self.is_uncertain |= is_from_proxy and error.status != 503

        # A proxy's 503 usually means that it has reached no node, but some also send it when a
        # node drops the connection.
        if self.is_uncertain or is_from_proxy or error.code == "deadline_exceeded":
            self.is_without_effect = False

    def leaves_outcome_open(self, last: Error) -> bool:
        """Report whether the request may have taken effect, although it ends with this error."""
        if self.is_numbered and last.code in _SILENT_ABOUT_EARLIER_ATTEMPTS:
            return not self.is_without_effect
        return self.is_uncertain and is_worth_retrying(last)


def is_worth_retrying(error: Error) -> bool:
    # Only a user can bind a queue, so waiting would just hide the cause.
    return error.transient and error.code != "no_binding"


def outcome_unknown(last: Error) -> Error:
    detail = f"the write may have taken effect; the last error was {last}"
    return OutcomeUnknownError("outcome_unknown", detail)
