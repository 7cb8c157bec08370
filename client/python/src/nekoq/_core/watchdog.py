"""The timer with which consumers and workers enforce their deadlines."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable

from .runtime import Monitor, Runtime

STOP_SECONDS = 1.0
"""How long a consumer, or a worker that shuts down, waits for a handler that it has cancelled."""

_TICK_SECONDS = 0.25  # the longest stall that can go unnoticed
_MIN_STALL_SECONDS = 0.05  # a busy machine delays timers by less
_MAX_STALLS = 1000  # that are remembered


class Watchdog:
    """Calls `check` at the times that it asks for, whatever the requests are waiting for.

    A timer that fires late also shows that this process has stalled. That tells a missed deadline
    for which a handler is to blame from one for which the connection is.
    """

    def __init__(
        self, runtime: Runtime, state: Monitor, check: Callable[[float], float | None]
    ) -> None:
        """`check` gets the time, and returns that of its next call or, while it is idle, None.

        It is called inside the monitor.
        """
        self._runtime = runtime
        self._state = state
        self._check = check
        self._scope = runtime.scope()
        self._due = math.inf
        self._measured_at = -math.inf
        self._stalls: deque[tuple[float, float]] = deque(maxlen=_MAX_STALLS)  # start and end

    async def run(self) -> None:
        await self._scope.run(self._watch())

    def cancel(self) -> None:
        with self._state:
            self._measure_stall()
            self._measured_at = math.inf  # from now on the timer is not late, but stopped
        self._scope.cancel()

    def wake_by(self, at: float) -> None:
        """Have `check` called no later than this. Call it inside the monitor."""
        if at < self._due or self._due == math.inf:
            now = time.monotonic()
            at = max(at, now)  # or the time that has already passed would count as a stall
            self._due = min(self._due, at, now + _TICK_SECONDS)

    def explain_stall(self, since: float, tolerance: float) -> str | None:
        """Return the cause and its cure if stalls have taken more than `tolerance` seconds."""
        with self._state:
            self._measure_stall()
            seconds = sum(end - max(start, since) for start, end in self._stalls if end > since)
        if seconds <= tolerance:
            return None
        return f"this process stalled for {seconds:.1f} s; {self._runtime.stall_advice}"

    async def _watch(self) -> None:
        while True:
            await self._await_due()
            with self._state:
                self._measure_stall()
                self._due = math.inf
                if (at := self._check(time.monotonic())) is not None:
                    self.wake_by(at)

    async def _await_due(self) -> None:
        due = self._due
        timeout = None if due == math.inf else due - time.monotonic()
        await self._state.until(lambda: self._due < due, timeout)

    def _measure_stall(self) -> None:
        start, now = max(self._due, self._measured_at), time.monotonic()
        if now - start > _MIN_STALL_SECONDS:
            self._stalls.append((start, now))
            self._measured_at = now
