"""A consumer: loops take messages, report on them and watch their deadlines; workers handle."""

from __future__ import annotations

import functools
import math
import time
from collections import deque
from dataclasses import dataclass
from typing import Any

from ..errors import Error
from .ack_deadline import AckDeadline
from .background import Background
from .encoding import duration, parse_duration
from .message import Message, Reject, Retry, delivered_message, in_handlers, is_stored
from .receiver import Receiver
from .redeliveries import Redeliveries
from .runtime import Handler, Scope
from .settler import ACK, LATE_ACK, LOST, LOST_BUT_RUNNING, RETURN, Outcome, Settler, outcome_of
from .tracing import message_trace
from .transport import LONG_POLL, Transport, log
from .watchdog import STOP_SECONDS, Watchdog

MAX_BATCH = 1000
_MAX_AUTO_PREFETCH = 256
_PREFETCH_SECONDS = 0.25
_STALL_SECONDS = 1.0
_BACKLOG_TIMEOUT = 10.0

_parse_ack_wait = functools.lru_cache(parse_duration)  # most messages have the same


@dataclass
class _TimeLimit:
    """The time limit of a running handler."""

    scope: Scope  # of its worker
    ends_at: float
    is_cancelled: bool = False

    @property
    def check_at(self) -> float:
        """When to cancel the handler or, after that, to abandon it."""
        return self.ends_at + STOP_SECONDS if self.is_cancelled else self.ends_at


def _has_stopped_for_loss(message: Message, scope: Scope, outcome: Outcome) -> bool:
    """Only a handler that knew nothing of the loss has completed its work by returning."""
    if scope.interrupted or message._loss_noticed:
        return True
    return message._is_lost and outcome is not ACK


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
        self._receiver = Receiver(transport, source)
        self._settler = Settler(transport, source["queue"])
        self._handler = handler
        self._concurrency = concurrency
        self._prefetch = prefetch
        self._grace = grace
        self._timeout = timeout
        self._workers = [self._runtime.scope() for _ in range(concurrency)]
        self._reporter = self._runtime.scope()
        self._watchdog = Watchdog(self._runtime, self._state, self._enforce_deadlines)
        self._backlog = False  # whether the queue probably has more messages
        self._handler_seconds = 0.0  # a moving average

        self._held: dict[Message, AckDeadline] = {}  # not yet settled
        self._redeliveries = Redeliveries()  # waiting for an earlier delivery to be settled
        self._ready: deque[Message] = deque()
        self._lanes: dict[str, deque[Message]] = {}  # waiting for an earlier message, by order
        self._running: set[Message] = set()
        self._outcomes: dict[Message, Outcome] = {}  # not yet confirmed by a server
        self._extend_at = math.inf

        self._followers: set[Message] = set()  # held messages that have waited in a lane
        self._watched: dict[Message, Scope] = {}  # in a handler, with the scope of its worker
        self._limits: dict[Message, _TimeLimit] = {}  # in a handler, if there is a timeout
        self._explained_at = -math.inf  # when a missed deadline was last logged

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
            self._spawn(self._watchdog.run())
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
                self._finish(self._ready.popleft(), RETURN)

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

        await self._state.until(lambda: not self._running, STOP_SECONDS)
        with self._state:
            for message in list(self._running):
                self._finish(message, LOST_BUT_RUNNING)

    # Taking

    def _window(self) -> int:
        """Return how many unhandled messages to hold: few for slow handlers, many for fast ones."""
        if self._stalled:
            return self._concurrency
        if self._prefetch:
            return self._prefetch
        each = int(_PREFETCH_SECONDS / self._handler_seconds) if self._handler_seconds else 1
        return max(self._concurrency, min(each * self._concurrency, _MAX_AUTO_PREFETCH))

    def _room(self, window: int) -> int:
        unhandled = len(self._held) - len(self._outcomes) - len(self._redeliveries)
        return min(window - unhandled, MAX_BATCH - len(self._held))

    def _wants_more(self) -> bool:
        window = self._window()
        room = self._room(window)
        has_idle_worker = len(self._running) + len(self._ready) < self._concurrency
        return room > 0 and (has_idle_worker or 2 * room >= window)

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
            limit = max(self._room(self._window()), 1)
        requested_at = time.monotonic()
        taken = await self._receiver.take(limit, wait, timeout)
        items = taken.get("messages") or ()

        with self._state:
            self._backlog = len(items) == limit
            for item in items:
                deadline = AckDeadline(requested_at, _parse_ack_wait(item["ack_wait"]))
                self._hold(delivered_message(item), deadline)
            for message in self._redeliveries.end_take():
                self._held[message] = AckDeadline(requested_at, ack_wait=0)
                self._outcomes[message] = LATE_ACK
            self._release()

            if items:
                self._watchdog.wake_by(math.inf)  # it looks for stalls from now on

    def _hold(self, message: Message, deadline: AckDeadline) -> None:
        self._held[message] = deadline
        self._extend_at = min(self._extend_at, deadline.extend_at)
        if not is_stored(message):
            self._enqueue(message, time.monotonic())
        elif replaced := self._redeliveries.add(message):
            self._outcomes[replaced] = RETURN

    def _release(self) -> None:
        """Pass on the deliveries that do not wait for an earlier delivery of their message."""
        now = time.monotonic()
        for message in self._redeliveries.release():
            if self._stopping:
                self._outcomes[message] = RETURN
            else:
                self._enqueue(message, now)

        if self._unstarted:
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
            if is_stored(message):
                self._outcomes[message] = RETURN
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
            if not self._ready:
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
                await self._handle(message, scope)
            if message.lost or scope.interrupted:
                return

    async def _admit(self, message: Message, deadline: AckDeadline, scope: Scope) -> bool:
        """Have a message watched if its handler has time to start, and return it otherwise."""

        def has_time() -> bool:
            return time.monotonic() < deadline.start_by or not is_stored(message)

        # A follower does not wait, because its predecessor may be with another consumer by then.
        if not has_time() and message not in self._followers:
            decided = await self._state.until(
                lambda: has_time() or message.lost or self._stopping, deadline.extension
            )
            if not decided:
                self._explain(message, deadline, "is returned unhandled")

        with self._state:
            if message not in self._running:
                return False  # the grace period has ended
            if message.lost or not has_time():
                self._finish(message, RETURN)
                return False
            if is_stored(message):
                self._watched[message] = scope
                self._watchdog.wake_by(deadline.cancel_at)
            if self._timeout is not None:
                limit = self._limits[message] = _TimeLimit(scope, time.monotonic() + self._timeout)
                self._watchdog.wake_by(limit.check_at)
            return True

    async def _handle(self, message: Message, scope: Scope) -> None:
        started, outcome = time.perf_counter(), None
        in_handlers.add(message)
        try:
            await self._call_in_trace(self._handler, message, message_trace(message.headers))
            outcome = ACK
        except Exception as error:
            outcome = await self._outcome_of_failure(message, error)
        finally:
            in_handlers.discard(message)
            seconds = time.perf_counter() - started
            with self._state:
                self._handler_seconds = ((self._handler_seconds or seconds) * 3 + seconds) / 4
                self._stalled &= seconds >= _STALL_SECONDS
                # Without an outcome, the handler's task was cancelled, as when the program ends.
                if outcome is None or _has_stopped_for_loss(message, scope, outcome):
                    outcome = LOST
                if message in self._limits and time.monotonic() >= self._limits[message].ends_at:
                    outcome = self._time_out(message)
                if message in self._running:
                    self._finish(message, outcome)

    async def _outcome_of_failure(self, message: Message, error: Exception) -> Outcome:
        if isinstance(error, Retry | Reject):
            return outcome_of(error)
        if await self._is_caused_by_shutdown(error):
            return LOST

        log.error("the handler of message %s failed", message.id, exc_info=error)
        if error is message._decoding_error:  # another delivery would fail in the same way
            error = Reject(f"cannot decode the body: {error}").with_traceback(error.__traceback__)
        return outcome_of(error)

    def _finish(self, message: Message, outcome: Outcome) -> None:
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
                self._outcomes[successor] = RETURN

    # Watching

    def _enforce_deadlines(self, now: float) -> float | None:
        """Cancel handlers before their deadlines, and return when to look again."""
        for message in [m for m in self._watched if now >= self._held[m].cancel_at]:
            self._explain(message, self._held[message], "is lost unless its handler completes")
            self._lose(message, cancel=True)
        self._enforce_limits(now)

        times = [self._held[message].cancel_at for message in self._watched]
        times += [limit.check_at for limit in self._limits.values()]
        return min(times, default=math.inf) if self._held else None

    def _explain(self, message: Message, deadline: AckDeadline, effect: str) -> None:
        """Log why a deadline was not extended."""
        self._explained_at = time.monotonic()
        stall = self._watchdog.explain_stall(deadline.requested_at, deadline.extension / 4)
        cause = stall or "no server has responded; check the connection"
        log.warning(
            "message %s %s: its deadline was not extended in time, because %s, or raise ack_wait",
            message.id,
            effect,
            cause,
        )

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

    def _time_out(self, message: Message) -> Outcome:
        reason = f"timeout: the handler exceeded its time limit of {duration(self._timeout)}"
        log.warning("message %s failed: %s", message.id, reason)
        return outcome_of(Retry(reason))

    # Reporting

    async def _report(self) -> None:
        while True:
            await self._persist(self._report_once)

    async def _report_once(self) -> None:
        """Send outcomes and extensions in turn, so that no extension overrides a retry's delay."""
        await self._await_report()
        if (now := time.monotonic()) >= self._check_at:
            with self._state:
                self._return_if_stalled(now)

        if time.monotonic() >= self._extend_at:
            await self._extend()
        await self._send_outcomes()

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
            extension = Outcome("extend", duration(seconds))
            refused = await self._settler.settle(extension, messages, seconds)
            with self._state:
                for message in messages:
                    if code := refused.get(message.receipt):
                        self._note_refusal(message, code)
                    else:
                        self._held[message].extend_from(requested_at)

        with self._state:
            times = (deadline.extend_at for deadline in self._extendable().values())
            self._extend_at = min(times, default=math.inf)

    def _note_refusal(self, message: Message, code: str) -> None:
        deadline = self._held[message]
        deadline.refuse()
        if deadline.was_missed and message in self._watched:
            self._explain(message, deadline, "is lost unless its handler completes")

        # After not_found, the handler itself may have acknowledged the message.
        self._lose(message, cancel=code == "stale_token")

    def _extendable(self) -> dict[Message, AckDeadline]:
        """Include lost messages, which are best left with a handler that goes on regardless."""
        return {
            message: deadline
            for message, deadline in self._held.items()
            if not deadline.refused and message not in self._outcomes
        }

    async def _send_outcomes(self) -> None:
        batches: dict[Outcome, list[Message]] = {}
        with self._state:
            for message in self._outcomes:
                self._check_lateness(message)
                batches.setdefault(self._outcomes[message], []).append(message)

        for outcome, messages in batches.items():
            if time.monotonic() >= self._extend_at:
                await self._extend()
            if outcome is LATE_ACK:
                await self._send_late_acks(messages)
            else:
                await self._send_outcome(outcome, messages)

    def _check_lateness(self, message: Message) -> bool:
        """Make an acknowledgement a late one if it has to be and may be, and report whether so."""
        if self._outcomes[message] is not ACK or message._is_settled_by_handler:
            return False

        deadline = self._held[message]
        is_late = deadline.was_missed or deadline.refused or self._redeliveries.waiting_for(message)
        if not is_late or not is_stored(message):
            return False

        # One stall delays all messages at once, and needs only one line.
        if deadline.was_missed and deadline.requested_at > self._explained_at:
            self._explain(message, deadline, "is acknowledged late")
        self._outcomes[message] = LATE_ACK
        return True

    async def _send_outcome(self, outcome: Outcome, messages: list[Message]) -> None:
        refused = await self._settler.settle(outcome, messages, self._held[messages[0]].extension)

        with self._state:
            # The deadline may have passed while the request was on its way.
            late = {m for m in messages if m.receipt in refused and self._check_lateness(m)}
            self._forget([m for m in messages if m not in late], refused)

    async def _send_late_acks(self, messages: list[Message]) -> None:
        with self._state:
            named = {message: self._redeliveries.waiting_for(message) for message in messages}
        unstarted = [redelivery for redelivery in named.values() if redelivery]
        ack_wait = self._held[messages[0]].extension
        refused = await self._settler.settle(LATE_ACK, messages, ack_wait, unstarted)

        with self._state:
            # The server has not yet judged a redelivery that arrived in the meantime.
            judged = [m for m in messages if self._redeliveries.waiting_for(m) is named[m]]
            for message in judged:
                if named[message] and refused.get(message.receipt) != "stale_token":
                    del self._held[self._redeliveries.drop_waiting_for(message)]
            self._forget(judged, refused)

    def _forget(self, messages: list[Message], refused: dict[str, str]) -> None:
        """Drop messages whose outcomes a server has accepted or refused."""
        repeated = []
        for message in messages:
            outcome = self._outcomes.pop(message)
            del self._held[message]
            self._followers.discard(message)
            self._redeliveries.settled(message, acked_late=outcome is LATE_ACK)
            # The other refusal, not_found, is the response to a repeated acknowledgement.
            if outcome.action == "ack" and refused.get(message.receipt) == "stale_token":
                repeated.append(message.id)

        self._release()
        if repeated:
            log.warning(
                "%s: the acknowledgement of %d messages, such as %s, came too late to count, "
                "so their work may be repeated",
                self._name,
                len(repeated),
                repeated[0],
            )
