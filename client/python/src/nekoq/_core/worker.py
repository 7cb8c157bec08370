"""A worker: one loop polls for runs, and another reports their logs and results."""

from __future__ import annotations

import contextlib
import math
import threading
import time
import traceback
from collections import deque
from collections.abc import Mapping
from itertools import islice
from typing import Any, NamedTuple

from .._generated import Duration
from ..errors import Error
from .background import Background
from .encoding import (
    clip,
    describe,
    duration,
    parse_duration,
    parse_time,
    to_seconds,
)
from .job_output import encode_output
from .runtime import Handler
from .tracing import parse_trace
from .transport import Transport, log
from .watchdog import STOP_SECONDS, Watchdog

_MAX_TEXT_BYTES = 32 << 10  # of one log entry
# One character more than a run keeps, or the server could not mark a result as truncated.
_MAX_RESULT_BYTES = (32 << 10) + 4
_MAX_PENDING_CHARS = 1 << 20
_MAX_REPORT_CHARS = 128 << 10
_MAX_REPORT_ENTRIES = 1000
_MAX_POLL_WAIT = 10.0
# Runs are cancelled after this part of the lease. The rest is for stopping them, and for the
# fifteenth by which a server may postpone a renewal.
_SAFE_LEASE = 3 / 4
_TIMEOUT_CHECK_LEAD = 1.0  # a poll ends this long before a timeout, which may have changed


class _Cancellation(threading.Event):
    """Remembers whether the handler has seen it set, and so may have left its work unfinished."""

    noticed = False

    def is_set(self) -> bool:
        return self._notice(super().is_set())

    def wait(self, timeout: Duration | None = None) -> bool:
        return self._notice(super().wait(to_seconds(timeout)))

    def _notice(self, is_set: bool) -> bool:
        if is_set:
            self.noticed = True
        return is_set


class Run:
    """One attempt of a job."""

    def __init__(self, worker: Worker, assignment: Any) -> None:
        self.id: str = assignment["run"]
        self.job: str = assignment["job"]
        self.input: str = assignment.get("input", "")
        self.params: dict[str, str] = assignment.get("params") or {}
        self.attempt: int = assignment["attempt"]
        self.due = parse_time(assignment["due"])
        self.shard: int = assignment.get("shard", 0)
        self.shards: int = assignment.get("shards", 0)
        self.token: int = assignment["token"]
        """A fencing token that increases with each attempt."""
        self._cancellation = _Cancellation()
        self.cancelled: threading.Event = self._cancellation
        """Set when the handler should stop. A coroutine is also cancelled."""

        self._worker = worker
        self._trace = parse_trace(
            assignment.get("traceparent", ""), assignment.get("tracestate", "")
        )
        self._scope = worker._runtime.scope()
        self._killed = False  # by the server
        self._stopped_as: str | None = None  # "timed_out" or "lost", by this worker's clock
        self._deadline = math.inf
        self._abandon_at = math.inf
        if assignment.get("timeout"):
            self._set_timeout(assignment["timeout"])
        self._dropped = 0

    def __repr__(self) -> str:
        return f"<Run {self.id} of {self.job!r}>"

    def log(self, text: str) -> None:
        """Add lines to the run's log. It never blocks: a backlog over 1 MiB is dropped."""
        step = _MAX_TEXT_BYTES // 4
        for start in range(0, len(text), step):
            self._worker._log(self, clip(text[start : start + step], _MAX_TEXT_BYTES))

    def progress(self, percent: int) -> None:
        if not 0 <= percent <= 100:
            raise ValueError(f"percent is {percent}; use 0 to 100")
        self._worker._set_progress(self, int(percent))

    def _entry(self, **members: object) -> dict[str, object]:
        return {"run": self.id, "token": self.token, **members}

    def _set_timeout(self, left: str) -> None:
        self._deadline = time.monotonic() + parse_duration(left)

    def _cancel(self) -> None:
        self.cancelled.set()
        self._scope.cancel()

    def _end(self, now: float) -> None:
        """Cancel an attempt that is over for good, and limit its handler's time to stop."""
        self._cancel()
        self._abandon_at = min(self._abandon_at, now + self._worker._kill_grace)
        self._worker._watchdog.wake_by(self._abandon_at)

    def _final_outcome(self, outcome: str) -> str:
        """Return what to report for a handler that has ended with this outcome."""
        if self._killed:
            return "killed"
        if self._scope.interrupted:
            return self._stopped_as or "lost"
        if outcome == "succeeded" and not self._cancellation.noticed:
            return outcome
        return self._stopped_as or outcome


class _Report(NamedTuple):
    run: Run
    text: str
    outcome: str | None = None
    """None for a log entry."""


def _is_in_time(assignment: Mapping[str, Any], asked: float) -> bool:
    """Whether a run is certain to meet its start_within. It may be as old as its poll."""
    left = assignment.get("start_within")
    return not left or time.monotonic() - asked < parse_duration(left)


class Worker(Background):
    """Executes runs until it is closed. It registers again if its lease expires."""

    _serves = True

    def __init__(
        self, transport: Transport, profile: dict[str, Any], handler: Handler[Run], grace: float
    ) -> None:
        super().__init__(transport, f"worker of {profile['queues']}")
        self._profile = profile
        self._handler = handler
        self._grace = grace
        self._reporter = self._runtime.scope()
        self._watchdog = Watchdog(self._runtime, self._state, self._enforce_deadlines)

        self._id = ""
        self._lease = 0.0
        self._renewed_at = 0.0  # when the last request was sent that has renewed the lease
        self._kill_grace = 0.0

        self._is_draining = False  # the shutdown's first poll has ended

        self._running: set[Run] = set()
        self._handling: dict[str, Run] = {}  # in a handler, even from an expired lease; by ID
        self._reports: deque[_Report] = deque()  # in order, so that a log precedes its result
        self._pending_chars = 0
        self._progress: dict[Run, int] = {}

    async def _open(self) -> Worker:
        await self._register()
        with self._state:  # so that a shutdown finds the helpers
            self._start()
            self._spawn(self._reporter.run(self._report()))
            self._spawn(self._watchdog.run())
        return self

    async def _register(self) -> None:
        sent = time.monotonic()
        registered = await self._transport.call("scheduling-worker-register", self._profile)
        self._id, self._lease = registered["worker"], parse_duration(registered["lease"])
        self._renewed_at = sent
        self._kill_grace = parse_duration(registered["kill_grace"])

    async def _run(self) -> None:
        while True:
            try:
                while True:
                    await self._persist(lambda: self._poll(self._poll_wait()))
            except Error as error:
                if error.code != "lease_not_found":
                    raise
            log.warning(
                "the lease of the %s has expired; registering again: %s",
                self._name,
                self._explain_lapse(),
            )
            self._drop_running()
            await self._persist(self._register)

    async def _clean_up(self) -> None:
        try:
            await self._drain()
            self._watchdog.cancel()
            await self._interrupt_running()
            await self._state.until(
                lambda: not self._reports or not self._helpers, self._transport.settings.timeout
            )
        finally:
            self._drop_running()
            self._watchdog.cancel()
            self._reporter.cancel()
        await self._request("scheduling-worker-leave", {})

    async def _drain(self) -> None:
        """Keep the lease, but accept no more runs, until the handlers or the grace period end."""
        deadline = time.monotonic() + self._grace
        while True:
            with contextlib.suppress(Error):
                await self._poll(0, leaving=True)
            with self._state:
                self._is_draining = True

            remaining = deadline - time.monotonic()
            pause = min(remaining, self._lease / 3, 1)
            if await self._state.until(lambda: not self._running, pause) or remaining <= pause:
                return

    async def _interrupt_running(self) -> None:
        """Let handlers stop before their runs go to another worker."""
        with self._state:
            for run in self._running:
                log.warning("the handler of run %s outlasted the grace period", run.id)
                run._stopped_as = run._stopped_as or "lost"
                run._cancel()

        await self._state.until(lambda: not self._running, STOP_SECONDS)
        self._drop_running()

    def _drop_running(self) -> None:
        """Cancel the runs of a lease that ends. They get no result, so their on_lost applies."""
        with self._state:
            dropped, self._running = self._running, set()
            for run in dropped:
                run._end(time.monotonic())

    async def _request(self, operation: str, members: dict[str, Any]) -> Any:
        # A frozen node must be abandoned before the lease expires.
        timeout = min(max(self._lease / 3, 1), self._transport.settings.timeout)
        request = {"worker": self._id, **members}
        return await self._transport.call(operation, request, key=False, timeout=timeout)

    # Deadlines

    @property
    def _deadline(self) -> float:
        """Until when runs may continue without another poll."""
        return self._renewed_at + self._lease * _SAFE_LEASE

    def _enforce_deadlines(self, now: float) -> float | None:
        """Cancel and abandon handlers, and return when to look again."""
        self._cancel_overdue(now)
        self._abandon_overdue(now)

        times = [min(run._deadline, self._deadline) for run in self._running if not run._stopped_as]
        times += [run._abandon_at for run in self._handling.values()]
        return min(times, default=math.inf) if self._running or self._handling else None

    def _cancel_overdue(self, now: float) -> None:
        """Cancel runs by this process's clock: a worker that is cut off gets no cancellation."""
        for run in self._running:
            if run._stopped_as or now < min(run._deadline, self._deadline):
                continue

            if run._deadline <= self._deadline:
                log.warning("run %s has exceeded its timeout; cancelling it", run.id)
                run._stopped_as = "timed_out"
                run._end(now)
            else:
                # The lease may still be alive. Then a handler that goes on can succeed, and
                # abandoning it would only start another attempt beside it.
                log.warning(
                    "the %s cannot renew its lease; cancelling run %s: %s",
                    self._name,
                    run.id,
                    self._explain_lapse(),
                )
                run._stopped_as = "lost"
                run._cancel()

    def _explain_lapse(self) -> str:
        """Return why the lease was not renewed."""
        if stall := self._watchdog.explain_stall(self._renewed_at, self._lease / 4):
            return f"{stall}, or raise scheduling.worker_lease"
        if time.monotonic() < self._deadline:
            return "a server has ended it"
        return "no server has responded in time; check the connection"

    def _abandon_overdue(self, now: float) -> None:
        """Go on without the handlers that do not stop."""
        for run in [run for run in self._handling.values() if now >= run._abandon_at]:
            log.warning(
                "the handler of run %s has not stopped %s after its cancellation, "
                "and runs beside others; make it return when run.cancelled is set, "
                "and give its blocking calls timeouts",
                run.id,
                duration(self._kill_grace),
            )
            del self._handling[run.id]

        # Such a run gets no result. That would confirm that its work has stopped, and even a job
        # with on_lost=fail would be retried. The server ends the attempt after its own
        # cancellation, and frees the slot because the polls no longer list it.
        self._running -= {run for run in self._running if run._killed and now >= run._abandon_at}

    # Polling

    def _poll_wait(self) -> float:
        """Only a response confirms a renewal, so a poll is shorter when runs depend on it."""
        now = time.monotonic()
        if self._deadline - now < self._lease / 3:
            return 0

        with self._state:
            checks = [run._deadline - _TIMEOUT_CHECK_LEAD - now for run in self._running]
        usual = self._lease / (6 if checks else 3)
        return min(usual, _MAX_POLL_WAIT, *(check for check in checks if check > 0))

    async def _poll(self, wait: float, *, leaving: bool = False) -> None:
        # A run that is not listed is assigned again, so it stays listed until its result has
        # arrived. A killed run is left out, or each poll would return at once to cancel it.
        with self._state:
            finished = {report.run for report in self._reports if report.outcome}
            listed = [run for run in self._running | finished if not run._killed]

        running = [run._entry() for run in listed]
        request = {
            "running": running,
            "wait": duration(wait),
            "leaving": leaving,
            "timeouts": True,
            "trace_context": True,
        }
        sent = time.monotonic()
        polled = await self._request("scheduling-worker-poll", request)
        self._renewed_at = sent

        cancelled = set(polled.get("cancel") or ())
        timeouts = {(t["run"], t["token"]): t["timeout"] for t in polled.get("timeouts") or ()}
        with self._state:
            for run in listed:
                if run.id in cancelled:
                    run._killed = True
                    run._end(time.monotonic())
                elif left := timeouts.get((run.id, run.token)):
                    run._set_timeout(left)
                    self._watchdog.wake_by(run._deadline)

        for assignment in polled.get("runs") or ():
            if not _is_in_time(assignment, sent):
                continue  # the next poll has the run again, unless it is too late
            run = Run(self, assignment)
            with self._state:
                if time.monotonic() >= self._deadline:
                    return  # a later poll has the run again, if it is still this worker's
                self._running.add(run)
                self._watchdog.wake_by(min(run._deadline, self._deadline))
            self._spawn(self._execute(run))

    # Executing

    async def _execute(self, run: Run) -> None:
        # This stays if the handler's task is cancelled, as when the program ends.
        outcome, output = "lost", ""

        async def handle() -> None:
            nonlocal outcome, output
            await self._await_turn(run)
            if self._admit(run):
                outcome, output = await self._handle(run)

        try:
            await run._scope.run(handle())
        finally:
            with self._state:
                if self._handling.get(run.id) is run:
                    del self._handling[run.id]
                if run in self._running:  # or else it was dropped or abandoned
                    self._finish(run, run._final_outcome(outcome), output)
                self._running.discard(run)

    async def _await_turn(self, run: Run) -> None:
        """Wait until the handler of the run's earlier attempt has returned or is abandoned."""
        while True:
            with self._state:
                if self._handling.setdefault(run.id, run) is run:
                    self._watchdog.wake_by(run._abandon_at)
                    return
            await self._state.until(lambda: run.id not in self._handling)

    def _admit(self, run: Run) -> bool:
        """Whether a run may still start. Another handler may have stalled this process."""
        with self._state:
            now = time.monotonic()
            if now >= self._deadline:
                self._running.discard(run)  # a later poll has it again if it is still this worker's
            elif now >= run._deadline:
                self._cancel_overdue(now)
            return run in self._running and not (run._killed or run._stopped_as)

    async def _handle(self, run: Run) -> tuple[str, str]:
        """Return the outcome and the output."""
        try:
            result = await self._call_in_trace(self._handler, run, run._trace)
        except Exception as error:
            run.log(traceback.format_exc())
            if await self._is_caused_by_shutdown(error):
                return "lost", describe(error)  # a failed run would not be repeated
            log.exception("the handler of run %s failed", run.id)
            return "failed", describe(error)
        return "succeeded", encode_output(result)

    def _finish(self, run: Run, outcome: str, output: str) -> None:
        self._note_dropped(run)
        self._enqueue(_Report(run, clip(output, _MAX_RESULT_BYTES), outcome))

    # Reporting

    def _enqueue(self, report: _Report) -> None:
        self._reports.append(report)
        self._pending_chars += len(report.text)

    def _log(self, run: Run, text: str) -> None:
        with self._state:
            if run not in self._running:
                return
            if self._pending_chars + len(text) > _MAX_PENDING_CHARS:
                run._dropped += len(text)
                return
            self._note_dropped(run)
            self._enqueue(_Report(run, text))

    def _note_dropped(self, run: Run) -> None:
        if run._dropped:
            self._enqueue(_Report(run, f"({run._dropped} characters of the log were dropped)"))
            run._dropped = 0

    def _set_progress(self, run: Run, percent: int) -> None:
        with self._state:
            if run in self._running:
                self._progress[run] = percent

    async def _report(self) -> None:
        while True:
            await self._state.until(lambda: self._reports or self._progress)
            # A result frees a slot. Until the servers know of a shutdown, they would fill it again,
            # perhaps with the run that the shutdown has just stopped.
            await self._state.until(lambda: not self._stopping or self._is_draining)
            with self._state:
                batch = self._next_batch()
                progress, self._progress = self._progress, {}

            await self._send(batch, progress)
            with self._state:
                for _ in batch:
                    self._pending_chars -= len(self._reports.popleft().text)

            # Let log lines gather, but send a result at once.
            await self._state.until(lambda: self._reports and self._reports[-1].outcome, 0.1)

    def _next_batch(self) -> list[_Report]:
        batch, chars = [], 0
        for report in islice(self._reports, _MAX_REPORT_ENTRIES):
            batch.append(report)
            chars += len(report.text)
            if chars >= _MAX_REPORT_CHARS:
                break
        return batch

    async def _send(self, batch: list[_Report], progress: dict[Run, int]) -> None:
        request = {
            "report_only": True,
            "log": [r.run._entry(text=r.text) for r in batch if not r.outcome],
            "done": [r.run._entry(outcome=r.outcome, output=r.text) for r in batch if r.outcome],
            "running": [run._entry(progress=percent) for run, percent in progress.items()],
        }
        try:
            response = await self._persist(lambda: self._request("scheduling-worker-poll", request))
        except Error as error:
            log.warning("the report of the %s was rejected: %s", self._name, error)
            return
        for refused in response.get("refused") or ():
            log.warning("the result of run %s was rejected: %s", refused["run"], refused["message"])
