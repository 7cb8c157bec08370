"""The runtime of the asyncio client."""

from __future__ import annotations

import asyncio
import concurrent.futures
import inspect
import ssl
import time
import types
from collections import deque
from collections.abc import Callable, Coroutine, Generator
from contextvars import Context, ContextVar
from typing import Any, cast

from .handlers import check_result
from .runtime import Address, Handler, HandlerError, T, Work
from .signals import on_stop_signals


class _Waiter:
    def __init__(self) -> None:
        self._future: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def wake(self) -> None:
        if not self._future.done():
            self._future.set_result(None)

    async def wait(self, timeout: float | None) -> None:
        if timeout is None:
            await self._future
            return

        timer = self._future.get_loop().call_later(timeout, self.wake)
        try:
            await self._future
        finally:
            timer.cancel()


class _Completion(asyncio.Future[None]):
    """Ends with a task. It passes a cancellation on to the task, and remembers that it did."""

    def __init__(self, task: asyncio.Task[None]) -> None:
        super().__init__()
        self.interrupted = False
        self._task = task
        task.add_done_callback(lambda _: self.set_result(None))

    def cancel(self, msg: object = None) -> bool:
        self.interrupted = True
        return self._task.cancel(msg)


_current_scope: ContextVar[_Scope | None] = ContextVar("nekoq_scope", default=None)


class _Scope:
    def __init__(self) -> None:
        self._cancelled = False
        self._completion: _Completion | None = None

    @property
    def interrupted(self) -> bool:
        """Whether the scope or its caller was cancelled, as at the end of `asyncio.run`."""
        return self._completion is not None and self._completion.interrupted

    async def run(self, work: Work) -> None:
        outer = _current_scope.set(self)
        task = asyncio.create_task(work)
        _current_scope.reset(outer)

        self._completion = _Completion(task)
        if self._cancelled:
            self._completion.cancel()
        try:
            await self._completion
            task.result()
        except asyncio.CancelledError:
            if not self._cancelled:
                raise

    def cancel(self) -> None:
        if self._completion and not self._cancelled:
            self._completion.cancel()
        self._cancelled = True


class _Stream(asyncio.Protocol):
    """Buffers what arrives while a response is awaited.

    A timer for each request would be expensive. Deadlines mostly move forward, so
    the connection keeps one timer and sets it again when it fires early.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._received: deque[bytes] = deque()
        self._waiter: asyncio.Future[None] | None = None
        self._timer: asyncio.TimerHandle | None = None
        self._timer_deadline = 0.0
        self._ended = False
        self._error: Exception | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._received.append(data)
        if self._waiter is None:
            self._transport.pause_reading()
        self._wake()

    def connection_lost(self, exc: Exception | None) -> None:
        self._ended, self._error = True, exc
        self._wake()

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)

    def _on_timer(self) -> None:
        self._timer = None
        self._wake()

    async def send(self, data: bytes, deadline: float) -> None:
        if self._ended:
            raise ConnectionResetError("the server closed the connection")
        self._transport.write(data)

    async def receive(self, deadline: float) -> bytes:
        while not self._received:
            if self._error:
                raise self._error
            if self._ended:
                return b""
            await self._wait(deadline)
        return self._received.popleft()

    async def _wait(self, deadline: float) -> None:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError("timed out")
        if self._timer is None or deadline < self._timer_deadline:
            if self._timer:
                self._timer.cancel()
            self._timer = self._loop.call_later(remaining, self._on_timer)
            self._timer_deadline = deadline

        self._waiter = self._loop.create_future()
        self._transport.resume_reading()
        try:
            await self._waiter
        finally:
            self._waiter = None

    def is_closed(self) -> bool:
        return self._ended or bool(self._received)

    def close(self) -> None:
        if self._timer:
            self._timer.cancel()
        if not self._ended:
            self._transport.abort()


async def _run_handler(handler: Handler[T], argument: T) -> object:
    """Call a handler, and await the work that it returns, and any that this returns."""
    result = handler(argument)
    while result is not None:
        if isinstance(result, concurrent.futures.Future):
            result = asyncio.wrap_future(result)
        if not inspect.isawaitable(result):
            return check_result(result)

        awaitable, result = result, await result
        if result is awaitable:  # as with the connection pools and models of some libraries
            return result
    return None


@types.coroutine
def _in_context(context: Context, coroutine: Coroutine[Any, Any, T]) -> Generator[Any, Any, T]:
    """Await a coroutine, and run each of its steps in a context.

    A task for each call would do that too, but takes longer than all else that a consumer does for
    a message. And a cancellation could arrive after the task's end, but before its result is read.
    """
    resume: Callable[[Any], Any] = coroutine.send
    value: Any = None
    while True:
        try:
            awaited = context.run(resume, value)
        except StopIteration as end:
            return cast(T, end.value)

        try:
            resume, value = coroutine.send, (yield awaited)
        except BaseException as error:
            resume, value = coroutine.throw, error


class Tasks:
    survives_fork = False
    awaits_handlers = True
    stall_advice = (
        "unless it was suspended, a long call blocked the event loop: "
        "move that call to another thread (asyncio.to_thread) or process"
    )

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()  # the loop holds only weak references

    async def connect(
        self, address: Address, host: str, tls: ssl.SSLContext | None, deadline: float
    ) -> _Stream:
        ip, port = address[:2]
        if interface := address[3:] and address[3]:  # of a link-local IPv6 address
            ip = f"{ip}%{interface}"

        # Before Python 3.12, asyncio.wait_for can swallow a cancellation.
        loop = asyncio.get_running_loop()
        connecting = loop.create_task(
            loop.create_connection(
                _Stream, ip, port, ssl=tls, server_hostname=host if tls else None
            )
        )
        try:
            await asyncio.wait([connecting], timeout=deadline - time.monotonic())
        except asyncio.CancelledError:
            connecting.cancel()
            if connecting.done() and not connecting.cancelled() and not connecting.exception():
                connecting.result()[1].close()
            raise

        if connecting.cancel():
            raise TimeoutError("timed out")
        return connecting.result()[1]

    def waiter(self) -> _Waiter:
        return _Waiter()

    def scope(self) -> _Scope:
        return _Scope()

    def spawn(self, work: Work, name: str) -> None:
        task = asyncio.create_task(work, name=name)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def call(self, handler: Handler[T], argument: T, context: Context) -> object:
        scope = _current_scope.get()
        try:
            return await _in_context(context, _run_handler(handler, argument))
        except (Exception, KeyboardInterrupt):  # Ctrl-C raises the latter in whatever is running
            raise
        except BaseException as error:
            # In another context, the garbage collector is closing this coroutine.
            if scope is None or scope is not _current_scope.get():
                raise
            if scope.interrupted and isinstance(error, asyncio.CancelledError):
                raise
            raise HandlerError(error) from error

    async def offload(self, function: Callable[[], T]) -> T:
        return await asyncio.to_thread(function)

    async def until_signal(self, work: Work) -> None:
        loop, scope = asyncio.get_running_loop(), _Scope()

        def on_signal(*_: object) -> None:
            loop.call_soon_threadsafe(scope.cancel)

        with on_stop_signals(on_signal):
            await scope.run(work)
