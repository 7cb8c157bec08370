"""The services of a client, and its shutdown."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any

from .. import api
from .._generated import Duration
from .background import close_all
from .config import Config
from .discovery import Discovery
from .encoding import decode_body, to_seconds
from .ids import IDs
from .jobs import Jobs
from .kv import KV
from .locks import Lock
from .message import note_settlement
from .mq import MQ
from .runtime import Runtime
from .settings import Settings
from .transport import Transport
from .unrouted import UnroutedReporter

if TYPE_CHECKING:
    from typing_extensions import Self


class Client:
    def __init__(self, runtime: Runtime, settings: Settings) -> None:
        self._transport = transport = Transport(runtime, settings)
        self._stopping = False
        self._unrouted = UnroutedReporter()
        self.ids = IDs(transport)
        self.kv = KV(transport)
        self.config = Config(transport)
        self.mq = MQ(transport, self._unrouted)
        self.discovery = Discovery(transport)
        self.jobs = Jobs(transport)

    def lock(
        self,
        name: str,
        *,
        ttl: Duration = 10,
        holder: str | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock:
        """Return a lock to acquire. If this process fails, it passes on after `ttl`."""
        return Lock(self._transport, "lock", name, to_seconds(ttl), holder, on_lost)

    def election(
        self,
        name: str,
        *,
        ttl: Duration = 10,
        holder: str | None = None,
        on_lost: Callable[[], object] | None = None,
    ) -> Lock:
        """Return a candidacy. It works like a lock: to acquire it is to become the leader."""
        return Lock(self._transport, "election", name, to_seconds(ttl), holder, on_lost)

    async def transact(
        self, steps: Iterable[api.Step], *, idempotency_key: str | None = None
    ) -> api.Answer:
        """Apply steps of any services, all or none, and return their answers. See `nekoq.step`."""
        steps, key = list(steps), idempotency_key or True
        request = {"steps": steps}
        note_settlement(request)

        result: api.Answer = await self._transport.call("system-txn", request, key=key)
        for step, answer in zip(steps, result["answers"], strict=True):
            if step["do"] in ("mq.publish", "mq.finish"):
                self._unrouted.report(step["with"], answer, "warn")
        return result

    async def call(
        self,
        operation: str,
        request: Mapping[str, Any] | None = None,
        *,
        idempotency_key: str | None = None,
        timeout: Duration | None = None,
    ) -> Any:
        """Call any operation by its OpenAPI ID. `nekoq.api` has the request and response types."""
        transport, key = self._transport, idempotency_key or True
        timeout = to_seconds(timeout)
        note_settlement(request)

        response = await transport.request(
            operation, request or {}, key=key, timeout=timeout, wait_slots=transport.waits
        )
        return decode_body(response)

    async def run_forever(self) -> None:
        """Wait for SIGTERM, SIGINT or `stop`, and then close the client.

        If a consumer or worker fails for good, close the client and raise that error.
        """
        transport = self._transport
        transport.check_fork()
        with transport.state:
            if not any(loop._serves for loop in transport.background):
                transport.failure = transport.failure or transport.left_behind

        async def wait() -> None:
            # A signal that arrives just before a blocking wait begins does not interrupt it.
            while not await transport.state.until(
                lambda: self._stopping or transport.failure, 0.25
            ):
                pass

        try:
            await transport.runtime.until_signal(wait())
        finally:
            await self.close()
        if transport.failure:
            raise transport.failure

    def stop(self) -> None:
        """Make `run_forever` return. Unlike `close`, a handler may call it."""
        with self._transport.state:
            self._stopping = True

    async def close(self) -> None:
        """Deregister instances, let handlers finish, release locks and close the connections."""
        self.stop()
        try:
            await close_all(self._transport)
            await self._transport.close_session()
        finally:
            self._transport.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()
