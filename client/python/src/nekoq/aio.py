"""The client for asyncio. Values and errors are those of `nekoq`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from ._core import client, settings
from ._core.config import ConfigListener
from ._core.consumer import Consumer
from ._core.discovery import Registration
from ._core.kv import Watch
from ._core.locks import Lock
from ._core.tasks import Tasks
from ._core.worker import Worker

if TYPE_CHECKING:
    from typing_extensions import Unpack

__all__ = ["Client", "ConfigListener", "Consumer", "Lock", "Registration", "Watch", "Worker"]


class Client(client.Client):
    """A client for one event loop. Every call can be cancelled.

    `endpoints` are the nodes' client ports or HTTP listeners. The default is NEKOQ_URL,
    NEKOQ_ENDPOINTS, or else 127.0.0.1:9310. See `nekoq.Options` for the options.
    """

    def __init__(
        self, endpoints: str | Sequence[str] | None = None, **options: Unpack[settings.Options]
    ) -> None:
        super().__init__(Tasks(), settings.load(endpoints, options))
