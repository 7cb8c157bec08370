"""The Python SDK of NekoQ: `Client` blocks, and `aio.Client` is for asyncio."""

from typing import TYPE_CHECKING

from . import api, step, txn
from ._blocking import Client, ConfigListener, Consumer, Lock, Registration, Watch, Worker
from ._core.config import ConfigValues
from ._core.discovery import Instance
from ._core.encoding import parse_duration
from ._core.inspection import MessageState, QueuedMessage
from ._core.kv import Entry, Event, TxnResult
from ._core.message import Message, Reject, Retry
from ._core.outgoing import NewMessage
from ._core.settings import Options
from ._core.worker import Run
from ._generated import Duration
from .errors import (
    ClosedError,
    ConflictError,
    Error,
    ForbiddenError,
    InvalidArgumentError,
    LockLostError,
    NotFoundError,
    OutcomeUnknownError,
    StaleTokenError,
    TLSError,
    TooLargeError,
    UnauthenticatedError,
    UnavailableError,
    UnroutedError,
)

__all__ = [
    "Client",
    "ClosedError",
    "ConfigListener",
    "ConfigValues",
    "ConflictError",
    "Consumer",
    "Duration",
    "Entry",
    "Error",
    "Event",
    "ForbiddenError",
    "Instance",
    "InvalidArgumentError",
    "Lock",
    "LockLostError",
    "Message",
    "MessageState",
    "NewMessage",
    "NotFoundError",
    "Options",
    "OutcomeUnknownError",
    "QueuedMessage",
    "Registration",
    "Reject",
    "Retry",
    "Run",
    "StaleTokenError",
    "TLSError",
    "TooLargeError",
    "TxnResult",
    "UnauthenticatedError",
    "UnavailableError",
    "UnroutedError",
    "Watch",
    "Worker",
    "__version__",
    "aio",
    "api",
    "parse_duration",
    "step",
    "testing",
    "txn",
]

if TYPE_CHECKING:
    from . import aio, testing
    from ._version import __version__
else:

    def __getattr__(name: str) -> object:
        """Load a part when it is first used. Each needs slow modules, such as asyncio."""
        # `from . import aio` would call this function again.
        if name == "aio":
            import nekoq.aio

            return nekoq.aio
        if name == "testing":
            import nekoq.testing

            return nekoq.testing
        if name == "__version__":
            from ._version import __version__

            return __version__
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return list({*globals(), *__all__})
