"""What the core needs from threads or asyncio, and the synchronisation built on it."""

from __future__ import annotations

import ssl
import threading
from collections import OrderedDict
from collections.abc import Callable, Coroutine
from contextvars import Context
from typing import Any, Protocol, TypeAlias, TypeVar

T = TypeVar("T")
Work: TypeAlias = Coroutine[Any, Any, None]
Handler: TypeAlias = Callable[[T], object]
"""A function or, with asyncio, also a coroutine function."""
Address: TypeAlias = tuple[Any, ...]
"""An IP address and a port, as `getaddrinfo` returns them."""


class HandlerError(Exception):
    """Wraps a `BaseException` of a handler, such as `SystemExit`, which would end its loop."""


class Stream(Protocol):
    """A connection. Deadlines are in `time.monotonic`; failures and timeouts are `OSError`."""

    async def send(self, data: bytes, deadline: float) -> None: ...

    async def receive(self, deadline: float) -> bytes:
        """Return the next bytes, or none at the end of the stream."""

    def is_closed(self) -> bool:
        """Report whether the other side has ended an idle connection, without waiting."""

    def close(self) -> None: ...


class Waiter(Protocol):
    """A wake-up call for one use."""

    def wake(self) -> None: ...

    async def wait(self, timeout: float | None) -> None: ...


class Scope(Protocol):
    """Work that can be interrupted at its next wait."""

    @property
    def interrupted(self) -> bool:
        """Whether a handler in this scope has been interrupted, even if it then returned."""

    async def run(self, work: Work) -> None:
        """Return when the work has ended or was cancelled."""

    def cancel(self) -> None: ...


class Runtime(Protocol):
    survives_fork: bool
    """Whether `spawn` works at once in the child of a fork."""
    awaits_handlers: bool
    """Whether a handler can be a coroutine function."""
    stall_advice: str
    """The likely causes of timers that fire late, and what to do about them."""

    async def connect(
        self, address: Address, host: str, tls: ssl.SSLContext | None, deadline: float
    ) -> Stream:
        """Connect to an address. With TLS, its certificate must be valid for `host`."""

    def waiter(self) -> Waiter: ...

    def scope(self) -> Scope: ...

    def spawn(self, work: Work, name: str) -> None:
        """Run work concurrently."""

    async def call(self, handler: Handler[T], argument: T, context: Context) -> object:
        """Call the application's code in a context, and wait for any future that it returns.

        Whatever it raises of its own accord is an `Exception`.
        """

    async def offload(self, function: Callable[[], T]) -> T:
        """Call a function that waits for the disk or the resolver."""

    async def until_signal(self, work: Work) -> None:
        """Run work until it ends, or until SIGINT or SIGTERM."""


async def sleep(runtime: Runtime, seconds: float) -> None:
    await runtime.waiter().wait(max(seconds, 0))


class Semaphore:
    """Admits a limited number of threads or tasks, in the order of their arrival."""

    def __init__(self, runtime: Runtime, size: int) -> None:
        self._runtime = runtime
        self._lock = threading.RLock()
        self._free = size
        self._waiting: OrderedDict[Waiter, bool] = OrderedDict()

    async def acquire(self, timeout: float) -> bool:
        """Return False after the timeout."""
        with self._lock:
            if self._free:
                self._free -= 1
                return True
            waiter = self._runtime.waiter()
            self._waiting[waiter] = True

        try:
            await waiter.wait(None if timeout > threading.TIMEOUT_MAX else max(timeout, 0))
        except BaseException:
            if self._leave_queue(waiter):
                self.release()
            raise
        return self._leave_queue(waiter)

    def _leave_queue(self, waiter: Waiter) -> bool:
        """Report whether the waiter was admitted."""
        with self._lock:
            return not self._waiting.pop(waiter, False)

    def release(self) -> None:
        with self._lock:
            if self._waiting:
                self._waiting.popitem(last=False)[0].wake()
            else:
                self._free += 1


class Monitor:
    """Guards state that several threads or tasks share.

    Change the state inside `with monitor:`, and never await there. Leaving the block wakes those
    whose condition has become true.
    """

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._lock = threading.RLock()
        self._waiting: dict[Waiter, Callable[[], object]] = {}

    def __enter__(self) -> None:
        self._lock.acquire()

    def __exit__(self, *_: object) -> None:
        try:
            for waiter in [w for w, condition in self._waiting.items() if condition()]:
                del self._waiting[waiter]
                waiter.wake()
        finally:
            self._lock.release()

    async def until(self, condition: Callable[[], object], timeout: float | None = None) -> bool:
        """Wait until the condition has been true. Return False after the timeout."""
        with self._lock:
            if condition():
                return True
            waiter = self._runtime.waiter()
            self._waiting[waiter] = condition

        try:
            await waiter.wait(None if timeout is None else max(timeout, 0))
        finally:
            with self._lock:
                woken = self._waiting.pop(waiter, None) is None
        return woken
