"""A consumer: loops take messages, report on them and watch their deadlines; workers handle."""

from __future__ import annotations

import functools
import math
import time
from dataclasses import dataclass
from typing import Any

from ..errors import Error
from .ack_deadline import AckDeadline
from .background import Background
from .encoding import duration, parse_duration
from .lanes import Lanes
from .late_acks import LateAcks
from .message import Message, Reject, Retry, delivered_message, in_handlers, is_stored
from .receiver import Receiver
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
_OVERDUE = "is overdue, and is acknowledged only if its handler completes"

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


def _has_time(message: Message, deadline: AckDeadline) -> bool:
    return time.monotonic() < deadline.start_by or not is_stored(message)


def _has_stopped_for_loss(message: Message, scope: Scope, outcome: Outcome) -> bool:
    """Only a handler that knew nothing of the loss has completed its work by returning."""
    if scope.interrupted or message._loss_noticed:
        return True
    return message._is_lost and outcome is not ACK


def _log_refused_ack(message: Message) -> None:
    log.warning(
        "the acknowledgement of message %s came too late to count, so its work may be repeated",
        message.id,
    )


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
        self._prefetch_harms = False  # as the latest take has reported
        self._handler_seconds = 0.0  # a moving average

        self._held: dict[Message, AckDeadline] = {}  # not yet settled
        self._lanes = Lanes()
        self._running: set[Message] = set()
        self._outcomes: dict[Message, Outcome] = {}  # not yet confirmed by a server
        self._extend_at = math.inf
        self._late_acks = LateAcks()
        self._has_returned_last_take = False  # the one that the shutdown has cancelled

        self._watched: dict[Message, Scope] = {}  # in a handler, with the scope of its worker
        self._limits: dict[Message, _TimeLimit] = {}  # in a handler, if there is a timeout
        self._explained_at = -math.inf  # when a missed deadline was last logged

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
        # Returning what a cancelled request has taken is only best effort. So a backlog is taken
        # without cancellation, and a long poll begins only when nothing is left to return.
        while not self._stopping:
            await self._state.until(self._wants_more)
            if self._backlog:
                await self._take_backlog()
            else:
                await self._state.until(lambda: not self._lanes.ready and self._wants_more())
                await self._persist(lambda: self._take(LONG_POLL))

    async def _clean_up(self) -> None:
        with self._state:
            self._return(self._lanes.give_up_waiting(time.monotonic()))

        grace_ends = time.monotonic() + self._grace
        try:
            await self._receiver.return_unanswered()
            with self._state:
                self._has_returned_last_take = True

            await self._state.until(lambda: not self._running, grace_ends - time.monotonic())
            self._watchdog.cancel()
            await self._interrupt_running()
            await self._await_settlement()
            await self._repeat_refused_acks()
        finally:
            self._watchdog.cancel()
            self._reporter.cancel()

    async def _await_settlement(self) -> None:
        await self._state.until(
            lambda: not self._outcomes or not self._helpers, self._transport.settings.timeout
        )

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
        if self._prefetch_harms:
            return self._concurrency
        each = int(_PREFETCH_SECONDS / self._handler_seconds) if self._handler_seconds else 1
        return max(self._concurrency, min(each * self._concurrency, _MAX_AUTO_PREFETCH))

    def _room(self, window: int) -> int:
        unhandled = len(self._held) - len(self._outcomes) - self._lanes.count_blocked()
        return min(window - unhandled, MAX_BATCH - len(self._held))

    def _wants_more(self) -> bool:
        window = self._window()
        room = self._room(window)
        has_idle_worker = len(self._running) + len(self._lanes.ready) < self._concurrency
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

        deadlines = {
            delivered_message(item): AckDeadline(requested_at, _parse_ack_wait(item["ack_wait"]))
            for item in items
        }
        with self._state:
            self._backlog = len(items) == limit
            if deadlines:
                self._hold(deadlines)
            self._note_prefetch_harms(taken.get("no_prefetch", False))

    def _note_prefetch_harms(self, harms: bool) -> None:
        """In some queues, a crash would turn the messages that only wait into dead letters."""
        has_changed, self._prefetch_harms = harms != self._prefetch_harms, harms
        if has_changed and self._room(self._window()) < 0:
            self._return(self._lanes.give_up_waiting(time.monotonic()))

    def _hold(self, deadlines: dict[Message, AckDeadline]) -> None:
        now = time.monotonic()
        self._held |= deadlines
        self._return(self._lanes.add(deadlines, now))
        if self._late_acks:
            for message in deadlines:
                self._repeat_late_ack(message.id, message)

        self._extend_at = min(self._extend_at, *(one.extend_at for one in deadlines.values()))
        self._check_at = min(self._check_at, now + _STALL_SECONDS)
        self._watchdog.wake_by(math.inf)  # it looks for stalls from now on

    def _return(self, messages: list[Message]) -> None:
        for message in messages:
            self._outcomes[message] = RETURN

    def _return_if_stalled(self, now: float) -> None:
        """Let other consumers have the messages that wait behind slow handlers."""
        since = self._lanes.waiting_since()
        if self._prefetch:
            since = max(since, self._last_start)
        self._check_at = since + _STALL_SECONDS
        if now < self._check_at:
            return

        # All go back together. The server withholds an ordering key while any of it is held.
        self._return(self._lanes.give_up_waiting(now))
        self._stalled, self._check_at = True, math.inf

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
            if not self._lanes.ready:
                await self._state.until(lambda: self._lanes.ready or self._stopping)
            with self._state:
                if self._stopping:
                    return
                if not self._lanes.ready:
                    continue
                message, is_follower = self._lanes.start()
                self._running.add(message)
                self._last_start = time.monotonic()
                deadline = self._held[message]

                # A follower does not wait, because its predecessor may be with another consumer
                # by then.
                waits = not (is_follower or _has_time(message, deadline))
                is_admitted = not waits and self._admit(message, deadline, scope)

            if waits:
                is_admitted = await self._admit_after_extension(message, deadline, scope)
            if is_admitted:
                await self._handle(message, scope)
            if message.lost or scope.interrupted:
                return

    async def _admit_after_extension(
        self, message: Message, deadline: AckDeadline, scope: Scope
    ) -> bool:
        decided = await self._state.until(
            lambda: _has_time(message, deadline) or message.lost or self._stopping,
            deadline.extension,
        )
        if not decided:
            self._explain(message, deadline, "is returned unhandled")

        with self._state:
            # It is no longer running if the grace period has ended.
            return message in self._running and self._admit(message, deadline, scope)

    def _admit(self, message: Message, deadline: AckDeadline, scope: Scope) -> bool:
        """Have a message watched if its handler has time to start, and return it otherwise."""
        if message.lost or not _has_time(message, deadline):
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
        if await self._is_caused_by_shutdown(error):
            return LOST
        if isinstance(error, Retry | Reject):
            return outcome_of(error)

        log.error("the handler of message %s failed", message.id, exc_info=error)
        if error is message._decoding_error:  # another delivery would fail in the same way
            error = Reject(f"cannot decode the body: {error}").with_traceback(error.__traceback__)
        return outcome_of(error)

    def _finish(self, message: Message, outcome: Outcome) -> None:
        """Record an outcome. A message that may come again takes its successors with it."""
        self._running.discard(message)
        self._limits.pop(message, None)
        if self._watched.pop(message, None) and time.monotonic() >= self._held[message].cancel_at:
            message.lost = True  # the handler has kept the watchdog from running
        self._outcomes[message] = outcome

        may_come_again = message._is_lost or outcome.action not in ("ack", "reject")
        if successors := self._lanes.finish(message, may_come_again=may_come_again):
            self._return(successors)

    # Watching

    def _enforce_deadlines(self, now: float) -> float | None:
        """Cancel handlers before their deadlines, and return when to look again."""
        for message in [m for m in self._watched if now >= self._held[m].cancel_at]:
            self._explain(message, self._held[message], _OVERDUE)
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
            self._explain(message, deadline, _OVERDUE)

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
        is_late = not deadline.is_valid or self._lanes.redelivery_of(message)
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
            settled = [message for message in messages if message not in late]
            self._forget(settled)

        # The other refusal, not_found, is the response to a repeated acknowledgement.
        if outcome is ACK and refused:
            for message in settled:
                if refused.get(message.receipt) == "stale_token":
                    _log_refused_ack(message)

    def _forget(self, messages: list[Message]) -> None:
        """Drop messages whose outcomes a server has accepted or refused."""
        now = time.monotonic()
        was_blocked = self._lanes.count_blocked()
        for message in messages:
            outcome = self._outcomes.pop(message)
            del self._held[message]
            redelivery = self._lanes.settle(message, now)
            if redelivery and outcome is not LATE_ACK:
                self._repeat_late_ack(redelivery.id, redelivery)  # which its arrival had to put off

        if self._stopping:
            self._return(self._lanes.give_up_waiting(now))
        elif was_blocked:
            self._check_at = min(self._check_at, now + _STALL_SECONDS)

    # Acknowledging late

    def _repeat_late_ack(self, id: str, redelivery: Message | None) -> None:
        """If a message was acknowledged late, do so again before its redelivery may start."""
        message = self._late_acks.find(id)
        if message and self._lanes.reopen(message, redelivery):
            self._held[message] = AckDeadline(time.monotonic(), ack_wait=0)
            self._outcomes[message] = LATE_ACK

    async def _repeat_refused_acks(self) -> None:
        """Try once more at a shutdown, because the cancelled take may have caused a refusal.

        That take can even get its messages after the first request to return them.
        """
        with self._state:
            ids = [] if self._outcomes else self._late_acks.refused_ids()
        if not ids:
            return

        await self._receiver.return_unanswered()
        with self._state:
            for id in ids:
                self._repeat_late_ack(id, None)
        await self._await_settlement()

    async def _send_late_acks(self, messages: list[Message]) -> None:
        # A shutdown cancels a take, whose redeliveries cannot be named in `unstarted`. Until they
        # are returned, the server takes them to be running.
        await self._state.until(lambda: not self._stopping or self._has_returned_last_take)
        with self._state:
            named = {message: self._lanes.redelivery_of(message) for message in messages}

        unstarted = [redelivery for redelivery in named.values() if redelivery]
        ack_wait = self._held[messages[0]].extension
        refused = await self._settler.settle(LATE_ACK, messages, ack_wait, unstarted)

        with self._state:
            # The server has not yet judged a redelivery that arrived in the meantime.
            judged = [m for m in messages if self._lanes.redelivery_of(m) is named[m]]
            for message in judged:
                if refused.get(message.receipt) == "stale_token":
                    self._note_refused_late_ack(message, named[message])
                else:
                    self._note_accepted_late_ack(message, named[message])
            self._forget(judged)

    def _note_accepted_late_ack(self, message: Message, redelivery: Message | None) -> None:
        self._late_acks.remember(message, was_refused=False)
        if redelivery:
            self._lanes.drop(redelivery)
            del self._held[redelivery]

    def _note_refused_late_ack(self, message: Message, redelivery: Message | None) -> None:
        if message not in self._late_acks:
            _log_refused_ack(message)

        # If the latest delivery was named, no other consumer was the reason: the refusal is final.
        if redelivery and self._held[redelivery].is_valid:
            self._late_acks.forget(message)
        else:
            self._late_acks.remember(message, was_refused=True)
