"""A consumer: loops take messages, report on them and watch their deadlines; workers handle."""

from __future__ import annotations

import functools
import inspect
import math
import time
from collections import deque
from dataclasses import dataclass
from typing import Any, NamedTuple

from ..errors import Error
from .ack_deadline import AckDeadline
from .background import Background
from .encoding import clip, describe, duration, parse_duration
from .message import Message, Reject, Retry, common_fields
from .receiver import Receiver
from .runtime import Handler, Scope, sleep
from .tracing import message_trace
from .transport import LONG_POLL, Backoff, Transport, log

MAX_BATCH = 1000
_MAX_AUTO_PREFETCH = 256
_PREFETCH_SECONDS = 0.25
_STALL_SECONDS = 1.0
_UNSTORED_RECEIPT = "direct-"  # the prefix for at_most_once, where a returned message is dropped
_MAX_REASON_BYTES = 256
_BACKLOG_TIMEOUT = 10.0
_NOT_EXTENDED = "its deadline was not extended in time; check the connection, or raise ack_wait"
_STOP_SECONDS = 1.0  # how long a consumer waits for a handler that it has interrupted

_parse_ack_wait = functools.lru_cache(parse_duration)  # most messages have the same


def _message(item: Any) -> Message:
    return Message(**common_fields(item), attempt=item["attempt"], receipt=item["receipt"])


def _is_stored(message: Message) -> bool:
    return not message.receipt.startswith(_UNSTORED_RECEIPT)


class _Outcome(NamedTuple):
    action: str
    delay: str | None = None
    reason: str | None = None


_ACK, _RETURN = _Outcome("ack"), _Outcome("return")
# By this reason, the server counts a lost delivery, and not a handler's failure.
_LOST = _Outcome("retry", reason="the client disconnected")
_LOST_BUT_RUNNING = _LOST._replace(delay="2s")  # leaves the handler more time to stop


def _outcome_of(error: Exception) -> _Outcome:
    is_verdict = isinstance(error, Retry | Reject)
    reason = clip(describe(error, str if is_verdict else repr), _MAX_REASON_BYTES)
    if isinstance(error, Reject):
        return _Outcome("reject", reason=reason)
    if isinstance(error, Retry) and error.delay is not None:
        return _Outcome("retry", duration(max(error.delay, 0)), reason)
    return _Outcome("retry", "-1s", reason)  # a negative delay selects the queue's back-off


@dataclass
class _TimeLimit:
    """The time limit of a running handler."""

    scope: Scope  # of its worker
    ends_at: float
    is_cancelled: bool = False

    @property
    def check_at(self) -> float:
        """When to cancel the handler or, after that, to abandon it."""
        return self.ends_at + _STOP_SECONDS if self.is_cancelled else self.ends_at


class Consumer(Background):
    """Handles messages until it is closed. Then it returns those that it has not started."""

    _serves = True

    def __init__(
        self,
        transport: Transport,
        source: dict[str, Any],
        handler: Handler[Message],
        concurrency: int,
        prefetch: int | None,
        grace: float,
        timeout: float | None,
    ) -> None:
        super().__init__(transport, f"consumer of {source['queue']!r}")
        self._source = source
        self._receiver = Receiver(transport, source)
        self._handler = handler
        self._concurrency = concurrency
        self._prefetch = prefetch
        self._grace = grace
        self._timeout = timeout
        self._workers = [self._runtime.scope() for _ in range(concurrency)]
        self._reporter = self._runtime.scope()
        self._watchdog = self._runtime.scope()
        self._backlog = False  # whether the queue probably has more messages
        self._handler_seconds = 0.0  # a moving average

        self._held: dict[Message, AckDeadline] = {}  # not yet settled
        self._ready: deque[Message] = deque()
        self._lanes: dict[str, deque[Message]] = {}  # waiting for an earlier message, by order
        self._running: set[Message] = set()
        self._outcomes: dict[Message, _Outcome] = {}  # not yet confirmed by a server
        self._extend_at = math.inf

        self._followers: set[Message] = set()  # held messages that have waited in a lane
        self._watched: dict[Message, Scope] = {}  # in a handler, with the scope of its worker
        self._limits: dict[Message, _TimeLimit] = {}  # in a handler, if there is a timeout
        self._watch_at = math.inf

        self._unstarted: dict[Message, float] = {}  # in order, with the time when they were taken
        self._last_start = 0.0
        self._check_at = math.inf  # when to look for messages that have waited too long
        self._stalled = False  # messages were returned, and no handler has been quick since

    async def _open(self) -> Consumer:
        """Start, after a first request has shown that the queue exists and may be read."""
        await self._take(wait=None)
        with self._state:  # so that a shutdown finds the helpers
            self._start()
            self._spawn(self._reporter.run(self._report()))
            self._spawn(self._watchdog.run(self._watch()))
            for worker in range(self._concurrency):
                self._spawn(self._keep_working(worker))
        return self

    async def _run(self) -> None:
        # An older server holds what a cancelled request has taken until its deadline. So a backlog
        # is taken without cancellation, and a long poll begins only when nothing is left to return.
        while not self._stopping:
            await self._state.until(self._wants_more)
            if self._backlog:
                await self._take_backlog()
            else:
                await self._state.until(lambda: not self._ready and self._wants_more())
                await self._persist(lambda: self._take(LONG_POLL))

    async def _clean_up(self) -> None:
        with self._state:
            while self._ready:
                self._finish(self._ready.popleft(), _RETURN)

        grace_ends = time.monotonic() + self._grace
        try:
            await self._receiver.return_unanswered()
            await self._state.until(lambda: not self._running, grace_ends - time.monotonic())
            self._watchdog.cancel()
            await self._interrupt_running()
            await self._state.until(
                lambda: not self._outcomes or not self._helpers, self._transport.settings.timeout
            )
        finally:
            self._watchdog.cancel()
            self._reporter.cancel()

    async def _interrupt_running(self) -> None:
        """Let handlers stop before their messages go to another consumer."""
        with self._state:
            for message in self._running:
                log.warning("the handler of message %s outlasted the grace period", message.id)
                message.lost = True
        for scope in self._workers:
            scope.cancel()

        await self._state.until(lambda: not self._running, _STOP_SECONDS)
        with self._state:
            for message in list(self._running):
                self._finish(message, _LOST_BUT_RUNNING)

    # Taking

    def _window(self) -> int:
        """Return how many unhandled messages to hold: few for slow handlers, many for fast ones."""
        if self._stalled:
            return self._concurrency
        if self._prefetch:
            return self._prefetch
        each = int(_PREFETCH_SECONDS / self._handler_seconds) if self._handler_seconds else 1
        return max(self._concurrency, min(each * self._concurrency, _MAX_AUTO_PREFETCH))

    def _room(self) -> int:
        unhandled = len(self._held) - len(self._outcomes)
        return min(self._window() - unhandled, MAX_BATCH - len(self._held))

    def _wants_more(self) -> bool:
        room = self._room()
        has_idle_worker = len(self._running) + len(self._ready) < self._concurrency
        return room > 0 and (has_idle_worker or 2 * room >= self._window())

    async def _take_backlog(self) -> None:
        with self._state:
            if self._stopping:
                return
            self._shielded = True

        try:
            await self._take(None, min(_BACKLOG_TIMEOUT, self._transport.settings.timeout))
        except Error:
            self._backlog = False  # the long poll retries, or fails for good
        finally:
            with self._state:
                self._shielded = False

    async def _take(self, wait: str | None, timeout: float | None = None) -> None:
        with self._state:
            limit = max(self._room(), 1)
        requested_at = time.monotonic()
        taken = await self._receiver.take(limit, wait, timeout)
        items = taken.get("messages") or ()

        now = time.monotonic()
        with self._state:
            self._backlog = len(items) == limit
            for item in items:
                message = _message(item)
                deadline = AckDeadline(requested_at, _parse_ack_wait(item["ack_wait"]))
                self._held[message] = deadline
                self._extend_at = min(self._extend_at, deadline.extend_at)
                self._enqueue(message, now)
            if items:
                self._check_at = min(self._check_at, now + _STALL_SECONDS)

    def _enqueue(self, message: Message, now: float) -> None:
        self._unstarted[message] = now
        if message.order in self._lanes:
            self._lanes[message.order].append(message)
            self._followers.add(message)
            return
        if message.order:
            self._lanes[message.order] = deque()
        self._ready.append(message)

    def _return_if_stalled(self, now: float) -> None:
        """Let other consumers have the messages that wait behind slow handlers."""
        since = next(iter(self._unstarted.values()), math.inf)
        if self._prefetch:
            since = max(since, self._last_start)
        self._check_at = since + _STALL_SECONDS
        if now < self._check_at:
            return

        # All go back together. The server withholds an ordering key while any of it is held.
        unstarted, self._unstarted = self._unstarted, {}
        self._stalled, self._check_at = True, math.inf
        self._ready.clear()
        self._lanes = {message.order: deque() for message in self._running if message.order}
        for message in unstarted:
            if _is_stored(message):
                self._outcomes[message] = _RETURN
            else:
                self._enqueue(message, now)

    # Handling

    async def _keep_working(self, worker: int) -> None:
        """Give a worker a new scope whenever a lost message has cancelled its last one.

        The loop ends if `_abandon` has given its place to another.
        """
        scope = self._workers[worker]
        while not self._stopping and self._workers[worker] is scope:
            scope = self._workers[worker] = self._runtime.scope()
            await scope.run(self._work(scope))

    async def _work(self, scope: Scope) -> None:
        while True:
            await self._state.until(lambda: self._ready or self._stopping)
            with self._state:
                if self._stopping:
                    return
                if not self._ready:
                    continue
                message = self._ready.popleft()
                del self._unstarted[message]
                self._running.add(message)
                self._last_start = time.monotonic()
                deadline = self._held[message]

            if await self._admit(message, deadline, scope):
                await self._handle(message)
            if message.lost:
                return

    async def _admit(self, message: Message, deadline: AckDeadline, scope: Scope) -> bool:
        """Have a message watched if its handler has time to start, and return it otherwise."""

        def has_time() -> bool:
            return time.monotonic() < deadline.start_by or not _is_stored(message)

        # A follower does not wait, because its predecessor may be with another consumer by then.
        if not has_time() and message not in self._followers:
            decided = await self._state.until(
                lambda: has_time() or message.lost or self._stopping, deadline.extension
            )
            if not decided:
                log.warning("returning message %s unhandled: %s", message.id, _NOT_EXTENDED)

        with self._state:
            if message not in self._running:
                return False  # the grace period has ended
            if message.lost or not has_time():
                self._finish(message, _RETURN)
                return False
            if _is_stored(message):
                self._watched[message] = scope
                self._watch_at = min(self._watch_at, deadline.cancel_at)
            if self._timeout is not None:
                limit = self._limits[message] = _TimeLimit(scope, time.monotonic() + self._timeout)
                self._watch_at = min(self._watch_at, limit.check_at)
            return True

    async def _handle(self, message: Message) -> None:
        started, outcome = time.perf_counter(), None
        try:
            await self._call_in_trace(self._handler, message, message_trace(message.headers))
            outcome = _ACK
        except (Retry, Reject) as verdict:
            outcome = _outcome_of(verdict)
        except Exception as error:
            log.exception("the handler of message %s failed", message.id)
            if error is message._decoding_error:  # another delivery would fail in the same way
                outcome = _outcome_of(Reject(f"cannot decode the body: {error}"))
            else:
                outcome = _outcome_of(error)
        finally:
            seconds = time.perf_counter() - started
            with self._state:
                self._handler_seconds = ((self._handler_seconds or seconds) * 3 + seconds) / 4
                self._stalled &= seconds >= _STALL_SECONDS
                # Without an outcome, the handler's task was cancelled, as when the program ends.
                if outcome is None or self._has_stopped_for_loss(message, outcome):
                    outcome = _LOST
                if message in self._limits and time.monotonic() >= self._limits[message].ends_at:
                    outcome = self._time_out(message)
                if message in self._running:
                    self._finish(message, outcome)

    def _has_stopped_for_loss(self, message: Message, outcome: _Outcome) -> bool:
        """Only a handler that knew nothing of the loss has completed its work by returning."""
        was_told = message._loss_noticed or inspect.iscoroutinefunction(self._handler)
        return message.lost and (was_told or outcome is not _ACK)

    def _finish(self, message: Message, outcome: _Outcome) -> None:
        """Record an outcome. A message that may come again takes its successors with it."""
        self._running.discard(message)
        self._unstarted.pop(message, None)
        self._limits.pop(message, None)
        if self._watched.pop(message, None) and time.monotonic() >= self._held[message].cancel_at:
            message.lost = True  # the handler has kept the watchdog from running
        self._outcomes[message] = outcome
        if not message.order:
            return

        lane = self._lanes[message.order]
        has_ended = outcome.action in ("ack", "reject") and not message.lost
        if lane and has_ended and not self._stopping:
            self._ready.append(lane.popleft())
        else:
            for successor in self._lanes.pop(message.order):
                del self._unstarted[successor]
                self._outcomes[successor] = _RETURN

    # Watching

    async def _watch(self) -> None:
        """Cancel handlers before their deadlines, whatever the requests are waiting for."""
        while True:
            await self._await_watch()
            with self._state:
                now = time.monotonic()
                for message in [m for m in self._watched if now >= self._held[m].cancel_at]:
                    log.warning("message %s is lost: %s", message.id, _NOT_EXTENDED)
                    self._lose(message, cancel=True)
                self._enforce_limits(now)

                times = [self._held[message].cancel_at for message in self._watched]
                times += [limit.check_at for limit in self._limits.values()]
                self._watch_at = min(times, default=math.inf)

    async def _await_watch(self) -> None:
        due = self._watch_at
        timeout = None if due == math.inf else due - time.monotonic()
        await self._state.until(lambda: self._watch_at < due, timeout)

    def _lose(self, message: Message, *, cancel: bool) -> None:
        message.lost = True
        scope = self._watched.pop(message, None)
        if scope and cancel:
            scope.cancel()

    def _enforce_limits(self, now: float) -> None:
        for message, limit in list(self._limits.items()):
            if now < limit.check_at:
                continue
            if limit.is_cancelled:
                self._abandon(message, limit.scope)
            else:
                limit.is_cancelled = message.lost = True
                limit.scope.cancel()

    def _abandon(self, message: Message, scope: Scope) -> None:
        """Fail a message whose handler does not stop, and replace its worker."""
        log.warning("the handler of message %s does not stop, and runs beside others", message.id)
        self._finish(message, self._time_out(message))

        worker = self._workers.index(scope)
        self._workers[worker] = self._runtime.scope()
        self._spawn(self._keep_working(worker))

    def _time_out(self, message: Message) -> _Outcome:
        reason = f"timeout: the handler exceeded its time limit of {duration(self._timeout)}"
        log.warning("message %s failed: %s", message.id, reason)
        return _outcome_of(Retry(reason))

    # Reporting

    async def _report(self) -> None:
        """Send outcomes and extensions in turn, so that no extension overrides a retry's delay."""
        backoff = Backoff()
        while True:
            await self._await_report()
            if (now := time.monotonic()) >= self._check_at:
                with self._state:
                    self._return_if_stalled(now)

            try:
                if time.monotonic() >= self._extend_at:
                    await self._extend()
                await self._send_outcomes()
                backoff = Backoff()
            except Error as error:
                if not error.transient:
                    raise
                await sleep(self._runtime, backoff.next(error))

    async def _await_report(self) -> None:
        due = min(self._extend_at, self._check_at)
        timeout = None if due == math.inf else due - time.monotonic()
        await self._state.until(
            lambda: self._outcomes or self._extend_at < due or self._check_at < due, timeout
        )

    async def _extend(self) -> None:
        batches: dict[float, list[Message]] = {}
        with self._state:
            for message, deadline in self._extendable().items():
                batches.setdefault(deadline.extension, []).append(message)

        for seconds, messages in batches.items():
            requested_at = time.monotonic()
            refused = await self._settle(_Outcome("extend", duration(seconds)), messages)
            with self._state:
                for message in messages:
                    if code := refused.get(message.receipt):
                        self._held[message].refused = True
                        # After not_found, the handler itself may have acknowledged the message.
                        self._lose(message, cancel=code == "stale_token")
                    else:
                        self._held[message].extend_from(requested_at)

        with self._state:
            times = (deadline.extend_at for deadline in self._extendable().values())
            self._extend_at = min(times, default=math.inf)

    def _extendable(self) -> dict[Message, AckDeadline]:
        """Include lost messages, which are best left with a handler that goes on regardless."""
        return {
            message: deadline
            for message, deadline in self._held.items()
            if not deadline.refused and message not in self._outcomes
        }

    async def _send_outcomes(self) -> None:
        batches: dict[_Outcome, list[Message]] = {}
        with self._state:
            for message, outcome in self._outcomes.items():
                batches.setdefault(outcome, []).append(message)

        for outcome, messages in batches.items():
            if time.monotonic() >= self._extend_at:
                await self._extend()
            refused = await self._settle(outcome, messages)
            with self._state:
                for message in messages:
                    del self._held[message], self._outcomes[message]
                    self._followers.discard(message)

            # The other refusal, not_found, is the response to a repeated acknowledgement.
            if outcome is _ACK and (count := list(refused.values()).count("stale_token")):
                log.warning("%s: %d handled messages were also redelivered", self._name, count)

    async def _settle(self, outcome: _Outcome, messages: list[Message]) -> dict[str, str]:
        """Return the error code of each receipt that the server refused."""
        receipts = [message.receipt for message in messages]
        request = {"queue": self._source["queue"], "receipts": receipts, **outcome._asdict()}
        # A frozen node must be abandoned before the messages are redelivered.
        timeout = min(max(self._held[messages[0]].extension, 3), self._transport.settings.timeout)
        try:
            settled = await self._transport.call("mq-settle", request, key=False, timeout=timeout)
        except Error as error:
            if error.code not in ("stale_token", "not_found"):
                raise
            return dict.fromkeys(receipts, error.code)
        return {one["receipt"]: one["code"] for one in settled.get("refused") or ()}
