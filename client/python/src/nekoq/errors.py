"""The exceptions of the SDK. Each has a stable code: one of the server's, or tls."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any


class Error(Exception):
    """A request failed. Branch on the subclass or on `code`, never on the text."""

    def __init__(
        self,
        code: str,
        detail: str,
        *,
        status: int = 0,
        retryable: bool = False,
        retry_after: float = 0,
        request_id: str = "",
        fields: Sequence[Mapping[str, Any]] = (),
    ) -> None:
        super().__init__(code, detail)
        self.code = code
        self.detail = detail
        self.status = status
        """The HTTP status, or 0 if the error did not come from a server."""
        self.retryable = retryable
        self.retry_after = retry_after
        """Seconds that the server asked the client to wait."""
        self.request_id = request_id
        self.fields = fields
        """The invalid fields, each with its value and limit."""

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"

    @property
    def transient(self) -> bool:
        """Whether waiting may help. A repeated write needs its first idempotency key."""
        return self.retryable or self.code == "outcome_unknown"


class InvalidArgumentError(Error):
    """The server rejected a field, parameter or body."""


class UnauthenticatedError(Error):
    """Credentials are missing or invalid."""


class ForbiddenError(Error):
    """A permission is missing."""


class NotFoundError(Error):
    """The resource does not exist."""


class UnroutedError(NotFoundError):
    """Published messages reached no queue. The other messages of their batch are stored."""

    ids: Sequence[str] = ()
    """The IDs of the whole batch."""
    indexes: Sequence[int] = ()
    """The positions of the unrouted messages in the batch."""


class ConflictError(Error):
    """The resource exists already, or a condition on its state is false."""


class StaleTokenError(Error):
    """A fencing token or receipt is out of date."""


class LockLostError(Error):
    """A lock or leadership ended while its `with` block ran."""


class TooLargeError(Error):
    """A request or response exceeds its limit."""


class UnavailableError(Error):
    """No node served the request within the timeout. Nothing was changed."""


class OutcomeUnknownError(Error):
    """A write was sent but not confirmed within the timeout. It may have taken effect."""


class TLSError(Error):
    """The TLS handshake failed, such as for a certificate that is not trusted."""


class ClosedError(Error):
    """The client is closed."""


_CODES: dict[type[Error], str] = {
    InvalidArgumentError: "invalid_argument unknown_field duplicate_key too_many_operations",
    UnauthenticatedError: "unauthenticated",
    ForbiddenError: "forbidden",
    NotFoundError: "not_found lease_not_found",
    ConflictError: "conflict already_exists revision_mismatch failed_precondition no_binding",
    StaleTokenError: "stale_token",
    TooLargeError: "too_large",
    UnavailableError: (
        "unavailable no_leader shutting_down not_ready deadline_exceeded too_many_requests"
    ),
    OutcomeUnknownError: "outcome_unknown",
}
_CLASSES = {code: kind for kind, codes in _CODES.items() for code in codes.split()}


def class_of(code: str) -> type[Error]:
    """Return the exception class for one of the server's error codes."""
    return _CLASSES.get(code, Error)
