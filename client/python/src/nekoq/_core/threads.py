"""The runtime of the blocking client."""

from __future__ import annotations

import contextlib
import inspect
import signal
import socket
import ssl
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextvars import Context
from typing import Any

from .handlers import USE_ASYNCIO, check_result
from .runtime import Address, Handler, HandlerError, T, Work
from .signals import on_stop_signals

_RECEIVE_BYTES = 64 << 10
_TIMEOUT_SLACK = 0.002  # seconds


class _Cancelled(BaseException):
    """Unwinds the work of a cancelled scope."""


class _Current(threading.local):
    scope: _Scope | None = None


_current = _Current()


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of the core to its end."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    coroutine.close()
    raise RuntimeError("a coroutine of the blocking client suspended")


class _Scope:
    interrupted = False  # a handler runs outside the scope; see `Threads.call`

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cancelled = False
        self._interrupt: Callable[[], None] | None = None

    async def run(self, work: Work) -> None:
        if self._cancelled:
            work.close()
            return

        outer, _current.scope = _current.scope, self
        try:
            with contextlib.suppress(_Cancelled):
                await work
        finally:
            _current.scope = outer

    def cancel(self) -> None:
        with self._lock:
            self._cancelled = True
            if self._interrupt:
                self._interrupt()

    def block(self, interrupt: Callable[[], None], call: Callable[..., T], *args: object) -> T:
        with self._lock:
            if self._cancelled:
                raise _Cancelled
            self._interrupt = interrupt

        try:
            return call(*args)
        finally:
            with self._lock:
                self._interrupt = None
                if self._cancelled:
                    raise _Cancelled


def _block(interrupt: Callable[[], None], call: Callable[..., T], *args: object) -> T:
    """Make a blocking call, which the thread's scope can end with `interrupt`."""
    scope = _current.scope
    return scope.block(interrupt, call, *args) if scope else call(*args)


class _Waiter:
    """A lock that is held until the wake-up. An `Event` takes several times as long."""

    def __init__(self) -> None:
        self._asleep = threading.Lock()
        self._asleep.acquire()

    def wake(self) -> None:
        try:  # noqa: SIM105 (suppress would double its cost)
            self._asleep.release()
        except RuntimeError:  # it is already awake
            pass

    async def wait(self, timeout: float | None) -> None:
        _block(self.wake, self._asleep.acquire, True, -1 if timeout is None else timeout)


class _Stream:
    def __init__(self, connection: socket.socket) -> None:
        self._socket = connection

    def _before(self, deadline: float, call: Callable[..., T], *args: object) -> T:
        remaining = deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError("timed out")

        # Setting it is a system call, and most requests have about the same time as the last.
        if not remaining <= (self._socket.gettimeout() or 0) <= remaining + 2 * _TIMEOUT_SLACK:
            self._socket.settimeout(remaining + _TIMEOUT_SLACK)
        return _block(self._interrupt, call, *args)

    def _interrupt(self) -> None:
        # Not SSLSocket.shutdown, which discards the TLS state that the blocked thread is using.
        with contextlib.suppress(OSError):
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def open(self, address: Any, host: str, tls: ssl.SSLContext | None, deadline: float) -> None:
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._before(deadline, self._socket.connect, address)
        if tls:
            self._socket = tls.wrap_socket(
                self._socket, server_hostname=host, do_handshake_on_connect=False
            )
            self._before(deadline, self._socket.do_handshake)

    async def send(self, data: bytes, deadline: float) -> None:
        self._before(deadline, self._socket.sendall, data)

    async def receive(self, deadline: float) -> bytes:
        return self._before(deadline, self._socket.recv, _RECEIVE_BYTES)

    def is_closed(self) -> bool:
        self._socket.settimeout(0)
        try:
            socket.socket.recv(self._socket, 1, socket.MSG_PEEK)  # TLS ends with a message
        except OSError as error:
            return not isinstance(error, BlockingIOError)
        return True

    def close(self) -> None:
        self._socket.close()


class Threads:
    survives_fork = True
    awaits_handlers = False
    stall_advice = (
        "unless it was suspended, a long call kept the interpreter lock (GIL): "
        "move that call to another process"
    )

    async def connect(
        self, address: Address, host: str, tls: ssl.SSLContext | None, deadline: float
    ) -> _Stream:
        stream = _Stream(socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET))
        try:
            stream.open(address, host, tls, deadline)
        except BaseException:
            stream.close()
            raise
        return stream

    def waiter(self) -> _Waiter:
        return _Waiter()

    def scope(self) -> _Scope:
        return _Scope()

    def spawn(self, work: Work, name: str) -> None:
        # A daemon, so that a handler that outlasts its grace period cannot keep the process alive.
        threading.Thread(target=run, args=(work,), name=name, daemon=True).start()

    async def call(self, handler: Handler[T], argument: T, context: Context) -> object:
        # Cancellation must not unwind the application's code from inside a call to the client.
        outer, _current.scope = _current.scope, None
        try:
            result = context.run(handler, argument)
            while isinstance(result, Future):
                result = result.result()
        except Exception:
            raise
        except BaseException as error:
            raise HandlerError(error) from error
        finally:
            _current.scope = outer

        if result is None:
            return None
        if inspect.iscoroutine(result):
            result.close()  # or Python warns that it was never awaited
        if inspect.isawaitable(result):
            raise TypeError(f"the handler returned a {type(result).__name__}, and {USE_ASYNCIO}")
        return check_result(result)

    async def offload(self, function: Callable[[], T]) -> T:
        return function()

    async def until_signal(self, work: Work) -> None:
        with (
            contextlib.suppress(KeyboardInterrupt),
            contextlib.closing(work),
            on_stop_signals(signal.default_int_handler),
        ):
            await work
