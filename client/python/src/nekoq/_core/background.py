"""The life cycle of everything that runs until it is closed."""

from __future__ import annotations

import os
import sys
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from .._generated import Duration
from ..errors import ClosedError, Error
from . import tracing
from .calls import Backoff
from .context import HandlerContext
from .encoding import to_seconds
from .handlers import is_stopped_child
from .runtime import Handler, Monitor, T, Work, sleep
from .transport import Transport, log

if TYPE_CHECKING:
    from typing_extensions import Self

_SIGNAL_LAG_SECONDS = 1.0  # by which a child's signal may precede the shutdown


class Background(ABC):
    """A loop in its own thread or task. Closing the client closes it too."""

    _serves = False
    """Whether the application exists to run it: it stops first, and its failure is fatal."""
    _resumes = False
    """Whether it also runs in the child of a fork, if the runtime allows that."""

    def __init__(self, transport: Transport, name: str) -> None:
        self._transport = transport
        self._runtime = transport.runtime
        self._name = name
        self._context = HandlerContext()  # of the thread or task that starts the loop
        self._warned_of_fork = False
        self._reset_process_state()

    def _reset_process_state(self) -> None:
        self._pid = os.getpid()
        self._state = Monitor(self._runtime)
        self._scope = self._runtime.scope()
        self._stopping = False
        self._shielded = False  # `_run` is not cancelled, and checks `_stopping` itself
        self._ended = False
        self._helpers = 0
        self._error: BaseException | None = None

    @abstractmethod
    async def _run(self) -> None:
        """Work until cancelled."""

    async def _clean_up(self) -> None:  # noqa: B027
        """Runs after `_run`, and is not cancelled by `stop`."""

    def stop(self) -> None:
        """Begin a graceful shutdown and return. Unlike `close`, a handler may call it."""
        if self._pid == os.getpid():
            with self._state:
                self._stopping = True
                if not self._shielded:
                    self._scope.cancel()

    async def wait(self, timeout: Duration | None = None) -> bool:
        """Wait for the end, and raise the error that caused it. Return False after the timeout."""
        self._require_own_process()
        ended = await self._join(to_seconds(timeout))
        if ended and self._error:
            raise self._error
        return ended

    async def close(self) -> None:
        """Shut down gracefully, and wait for that."""
        self.stop()
        await self._join()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def _active(self) -> bool:
        return not self._stopping and self._pid == os.getpid()

    def _forked_in_parent(self) -> None:
        missed = self._serves or (self._resumes and not self._runtime.survives_fork)
        if missed and not (self._stopping or self._warned_of_fork):
            self._warned_of_fork = True
            log.warning("%s", self._fork_error().detail)

    def _forked_in_child(self) -> None:
        if self._stopping or self._transport.closing:
            return
        if self._resumes and self._runtime.survives_fork:
            self._reset_process_state()
            self._start()
        elif self._serves:
            self._transport.left_behind = self._fork_error()

    def _require_own_process(self) -> None:
        self._transport.check_fork()
        if self._pid != os.getpid() and not self._stopping:
            raise self._fork_error()

    def _fork_error(self) -> Error:
        return ClosedError(
            "canceled",
            f"after the fork, the {self._name} runs only in the parent, process {self._pid}; "
            "if a child needs it, start it there",
        )

    async def _join(self, timeout: float | None = None) -> bool:
        return self._pid != os.getpid() or await self._state.until(lambda: self._ended, timeout)

    def _start(self) -> Self:
        with self._transport.state:
            if self._transport.closing:
                raise ClosedError("canceled", "the client is closed")
            self._transport.background.add(self)
        self._runtime.spawn(self._main(), f"nekoq {self._name}")
        return self

    async def _main(self) -> None:
        try:
            try:
                await self._scope.run(self._run())
            except Exception as error:
                self._fail(error)
            finally:
                self.stop()
                if self._pid == os.getpid():  # a child that exits can finalize inherited tasks
                    await self._clean_up()
        except Error as error:
            log.warning("%s did not shut down cleanly: %s", self._name, error)
        finally:
            with self._transport.state:
                self._transport.background.discard(self)
                if self._serves and self._error:
                    self._transport.failure = self._error
            with self._state:
                self._ended = True

    def _fail(self, error: BaseException) -> None:
        if self._error is None:
            log.error("%s has stopped: %r", self._name, error)
            self._error = error
        self.stop()

    def _spawn(self, work: Work) -> None:
        """Run a helper of the loop. Its failure stops the loop."""

        async def helper() -> None:
            try:
                await work
            except (Exception, SystemExit) as error:
                self._fail(error)
            except BaseException as error:
                if _is_cancellation(error):
                    self._fail(Error("canceled", f"a task of the {self._name} was cancelled"))
                raise
            finally:
                with self._state:
                    self._helpers -= 1

        with self._state:
            self._helpers += 1
        self._runtime.spawn(helper(), f"nekoq {self._name}")

    def _call(self, handler: Handler[T], argument: T) -> Awaitable[object]:
        """Call a handler with a copy of the context variables, so that none reach the next call."""
        return self._runtime.call(handler, argument, self._context.copy())

    def _call_in_trace(
        self, handler: Handler[T], argument: T, trace: tracing.Trace | None
    ) -> Awaitable[object]:
        """Like `_call`, but in the trace of a message or run, or in none."""
        context = self._context.copy()
        context.run(tracing.enter, trace)
        return self._runtime.call(handler, argument, context)

    async def _is_caused_by_shutdown(self, error: Exception) -> bool:
        """Whether a handler has failed only because the application is stopping.

        A service manager or Ctrl-C signals a handler's child processes along with this one.
        """
        if not is_stopped_child(error):
            return False
        return await self._state.until(lambda: self._stopping, _SIGNAL_LAG_SECONDS)

    async def _persist(self, step: Callable[[], Awaitable[T]], *, always: bool = False) -> T:
        """Repeat a step until it succeeds: after transient errors or, with `always`, after all."""
        backoff, logged = Backoff(), None
        while True:
            try:
                return await step()
            except Error as error:
                if isinstance(error, ClosedError) or not (always or error.transient):
                    raise
                if logged != error.code:
                    log.warning("%s is retrying: %s", self._name, error)
                    logged = error.code
                pause = backoff.next(error)
            await sleep(self._runtime, pause)


async def close_all(transport: Transport) -> None:
    """Close what serves first, because its handlers may still use locks and configuration."""
    for serves in (True, False):
        with transport.state:
            transport.closing |= not serves
            group = [one for one in transport.background if one._serves or not serves]
        for one in group:
            one.stop()
        for one in group:
            await one.close()


def _is_cancellation(error: BaseException) -> bool:
    """It does not import asyncio, which is slow to load, and which a blocking client never uses."""
    return isinstance(error, getattr(sys.modules.get("asyncio"), "CancelledError", ()))
