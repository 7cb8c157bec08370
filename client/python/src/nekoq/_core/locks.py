"""Locks and leader elections."""

from __future__ import annotations

import contextlib
import functools
import math
import time
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal

from .._generated import Duration
from ..errors import ClosedError, Error, LockLostError, NotFoundError
from .background import Background
from .caller import CallerLocal
from .encoding import duration, parse_duration, to_seconds
from .handlers import check_handler
from .runtime import sleep
from .transport import Transport, log

if TYPE_CHECKING:
    from typing_extensions import Self

_QUEUE_WAIT = 5.0
_POLL_INTERVAL = 2.0


class _Lease(Background):
    """A lease that is kept alive until it is closed or lost. Its claims end with it."""

    def __init__(self, transport: Transport, name: str, granted: Any, requested_at: float) -> None:
        super().__init__(transport, name)
        self.id: str = granted["id"]
        self.on_lost: Callable[[], object] | None = None
        self._ttl = parse_duration(granted["ttl"])
        # Counted from before the request, so that it passes before the server's expiry.
        self._expires = requested_at + self._ttl

    @classmethod
    async def grant(cls, transport: Transport, name: str, ttl: float) -> _Lease:
        now = time.monotonic()
        granted = await transport.call("warehouse-lease-grant", {"ttl": duration(ttl)}, key=False)
        return cls(transport, name, granted, now)._start()

    @property
    def alive(self) -> bool:
        return self._active and time.monotonic() < self._expires

    async def wait_lost(self, timeout: float | None) -> bool:
        return not self.alive or await self._state.until(lambda: self._stopping, timeout)

    async def _run(self) -> None:
        while await self._renew():
            pass

        log.warning("the lease of %s is lost", self._name)
        with self._state:
            self._stopping = True
        if on_lost := self.on_lost:
            self._spawn(self._notify(on_lost))

    async def _renew(self) -> bool:
        await sleep(self._runtime, self._expires - self._ttl * 2 / 3 - time.monotonic())
        while (now := time.monotonic()) < self._expires:
            try:
                await self._transport.call(
                    "warehouse-lease-keepalive",
                    {"id": self.id},
                    key=False,
                    timeout=self._expires - now,
                )
            except Error as error:
                if not error.transient:
                    return False
                await sleep(self._runtime, min(0.1, self._expires - time.monotonic()))
            else:
                if not self.alive:
                    return False  # a loss that may have been observed is final
                self._expires = now + self._ttl
                return True
        return False

    async def _notify(self, on_lost: Callable[[], object]) -> None:
        await self._call(lambda _: on_lost(), None)

    async def _clean_up(self) -> None:
        self.on_lost = None  # it would keep the lock object alive
        timeout = min(self._ttl, self._transport.settings.timeout)
        with contextlib.suppress(NotFoundError):
            await self._transport.call(
                "warehouse-lease-revoke", {"id": self.id}, key=False, timeout=timeout
            )


@dataclass(eq=False)
class _Hold:
    """The latest acquisition of one thread or task."""

    lease: _Lease | None = None
    """None after the release."""
    token: int = 0

    async def release(self) -> None:
        lease, self.lease = self.lease, None
        if lease:
            await lease.close()


class Lock:
    """A lock, or the leadership of an election. It is not reentrant.

    A process can stall and outlive its lock, so pass the lock as `holding` to writes of keys, and
    its `token` to other systems. Threads and tasks can share it: each sees its own acquisition.
    """

    def __init__(
        self,
        transport: Transport,
        kind: Literal["lock", "election"],
        name: str,
        ttl: float,
        holder: str | None,
        on_lost: Callable[[], object] | None,
    ) -> None:
        if on_lost is not None:
            check_handler(transport.runtime, "on_lost", on_lost)

        self.kind = kind
        self.name = name
        self._transport = transport
        self._ttl = ttl
        self._holder = holder
        self._on_lost = on_lost
        self._holds = CallerLocal[_Hold]()
        self._in_block: dict[_Hold, None] = {}  # those inside `with`, oldest first
        self._latest = _Hold()

    @property
    def _hold(self) -> _Hold:
        if (own := self._holds.get()) and own.token:
            return own
        # A thread that never acquired works for a holder. That may be a former one that is still in
        # its block, so the oldest token is the safe choice.
        return next(iter(self._in_block.copy()), self._latest)

    @property
    def token(self) -> int:
        """The fencing token of the caller's acquisition. It increases with each holder."""
        if token := self._hold.token:
            return token
        raise RuntimeError(f"the {self.kind} {self.name!r} has not been acquired")

    @property
    def lost(self) -> bool:
        """Whether it was acquired and not released, but may have passed to another process."""
        lease = self._hold.lease
        return lease is not None and not lease.alive

    async def wait_lost(self, timeout: Duration | None = None) -> bool:
        """Wait until it is no longer held. Return False after the timeout."""
        lease = self._hold.lease
        return lease is None or await lease.wait_lost(to_seconds(timeout))

    async def holder(self) -> str | None:
        """Return the name of the current holder or leader."""
        claim = await self._transport.call(f"warehouse-{self.kind}-get", {"name": self.name})
        return claim["holder"] or None

    def acquire(self, timeout: Duration | None = None) -> Coroutine[Any, Any, bool]:
        """Wait in the queue. Return False after the timeout; 0 tries once."""
        # The caller is identified at once, because asyncio.wait_for may await in another task.
        return self._acquire(self._holds.setdefault(_Hold()), to_seconds(timeout))

    async def _acquire(self, hold: _Hold, timeout: float | None) -> bool:
        deadline = math.inf if timeout is None else time.monotonic() + timeout
        while True:
            # With a lease of its own, a repeated request finds its first claim.
            lease = await _Lease.grant(self._transport, f"{self.kind} {self.name!r}", self._ttl)
            token = None
            try:
                token = await self._queue(lease, deadline)
            finally:
                if token is None:
                    await lease.close()

            if token is not None:
                hold.lease, hold.token, self._latest = lease, token, hold
                if self._on_lost:
                    lease.on_lost = functools.partial(self._call_as, hold, self._on_lost)
                return True
            if time.monotonic() >= deadline:
                return False

    def _call_as(self, hold: _Hold, callback: Callable[[], object]) -> object:
        self._holds.setdefault(hold)
        return callback()

    async def _queue(self, lease: _Lease, deadline: float) -> int | None:
        """Return the fencing token, or None at the deadline or when the lease is lost."""
        slots, pause = self._transport.waits, 0.0
        while lease.alive:
            # Without a connection for a long poll, the claim keeps its place and is polled.
            admitted = await slots.acquire(min(pause, deadline - time.monotonic()))
            wait = max(0, min(_QUEUE_WAIT, deadline - time.monotonic())) if admitted else 0
            pause = _POLL_INTERVAL

            request = {
                "name": self.name,
                "holder": self._holder or self._transport.settings.name,
                "lease": lease.id,
                "stay": True,
                "wait": duration(wait),
            }
            try:
                claim = await self._transport.call(
                    f"warehouse-{self.kind}-acquire", request, key=False
                )
            except Error as error:
                if error.code == "lease_not_found":
                    break
                raise
            finally:
                if admitted:
                    slots.release()

            if claim["held"] and lease.alive:
                return int(claim["token"])
            if time.monotonic() >= deadline:
                return None

        if self._transport.closing:
            raise ClosedError("canceled", "the client is closed")
        return None

    async def release(self) -> None:
        """Release the lock, or resign. If no node responds, it expires after its TTL."""
        hold = self._holds.get() or self._hold  # a failed `acquire` leaves nothing to release
        if not hold.lease and self._latest.lease:
            log.warning("not releasing the %s %r of another thread or task", self.kind, self.name)
        await hold.release()

    async def __aenter__(self) -> Self:
        await self.acquire()
        self._in_block[self._hold] = None
        return self

    async def __aexit__(self, error_type: type[BaseException] | None, *_: object) -> None:
        hold, lost = self._hold, self.lost
        self._in_block.pop(hold, None)
        await hold.release()
        if lost and error_type is None:
            raise LockLostError("not_leader", f"the {self.kind} {self.name!r} was lost")
