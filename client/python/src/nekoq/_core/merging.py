"""Merges small concurrent enqueues to one queue, or publishes to one topic, into one request.

That is much cheaper for both sides. Each caller still gets its own result or error. A call is sent
at once while few requests are in flight, and joins the next batch otherwise.
"""

from __future__ import annotations

import copy
import os
import threading
import time
from collections.abc import Mapping
from typing import Any

from ..errors import ClosedError, Error
from . import tracing
from .calls import outcome_unknown
from .encoding import Request, decode_body, encode_request
from .frames import CONTENT_TYPE
from .outgoing import EncodedMessage, encode_messages
from .runtime import Runtime
from .transport import Transport

_MAX_IN_FLIGHT = 2
# After a request for this many callers, only one is in flight at a time, because a second would
# double the servers' disk syncs. With fewer callers, that would only make them wait for each other.
_MANY_CALLERS = 8
_LINGER_SECONDS = 0.003  # the longest that a batch waits for a request in flight

# A batch that reaches either limit is sent at once. It stays below the 1 MiB that proxies allow.
_MAX_MESSAGES = 512
_MAX_BYTES = 512 << 10

# A call that exceeds either limit goes alone.
_MAX_CALL_MESSAGES = 64
_MAX_CALL_BYTES = 128 << 10

_MAX_DESTINATIONS = 4096  # beyond this, idle ones are forgotten


class _Part:
    """The messages of one caller in a batch."""

    def __init__(self, runtime: Runtime, messages: list[EncodedMessage], timeout: float) -> None:
        self.messages = messages
        self.deadline = time.monotonic() + timeout
        self.waiter = runtime.waiter()
        self.offset = 0  # of its first message in the request

    def result(self, published: Any) -> Any:
        """Return the response that these messages would have got in a request of their own."""
        start, end = self.offset, self.offset + len(self.messages)
        result = {"ids": published["ids"][start:end]}
        if indexes := published.get("unrouted_at"):
            result["unrouted_at"] = [index - start for index in indexes if start <= index < end]
            result["unrouted"] = len(result["unrouted_at"])
        return result


class _Batch:
    """One request for several callers.

    It has a thread or task of its own, so that a caller that is cancelled takes no other with it.
    If it ends with neither a response nor an error, nothing was stored, and each caller goes alone.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.parts: dict[_Part, None] = {}  # of the callers that still wait, in order
        self.messages = 0
        self.bytes = 0
        self.due = runtime.waiter()  # ends the wait for more callers
        self.scope = runtime.scope()

        self.is_sent = False
        self.has_ended = False
        self.published: Any = None
        self.error: Error | None = None


class _Destination:
    """Sends messages to one queue or topic."""

    def __init__(self, transport: Transport, request: Request, *, is_atomic: bool) -> None:
        self._transport = transport
        self._request = request  # without its body
        self._lock = threading.RLock()
        # Whether it stores all messages of a request or none, which a response shows by having a
        # revision. Event logs and at_most_once topics do not, so their messages are not merged.
        self._is_atomic = is_atomic
        self._in_flight = 0
        self._last_callers = 0  # of the latest request
        self._open: _Batch | None = None  # the batch that callers join

    @property
    def is_idle(self) -> bool:
        return not (self._in_flight or self._open)

    async def send(self, messages: list[EncodedMessage], due: Mapping[str, str]) -> Any:
        timeout = self._transport.settings.timeout
        size = sum([len(fields) + len(body) for fields, body in messages])
        if due or len(messages) > _MAX_CALL_MESSAGES or size > _MAX_CALL_BYTES:
            return await self._send_alone(messages, due, timeout)

        with self._lock:
            goes_alone = self._open is None and (not self._is_atomic or self._has_room())
            if goes_alone:
                self._start_request(callers=1)
            else:
                part = _Part(self._transport.runtime, messages, timeout)
                batch, is_new = self._join(part, size)

        if not goes_alone:
            return await self._await_result(batch, part, is_new)
        try:
            return await self._send_alone(messages, due, timeout)
        finally:
            with self._lock:
                self._end_request()

    async def _send_alone(
        self, messages: list[EncodedMessage], due: Mapping[str, str], timeout: float
    ) -> Any:
        request = self._request.with_body(CONTENT_TYPE, encode_messages(messages, due))
        call = self._transport.numbered_call(request, tracing.current_header_lines(), timeout)
        published = decode_body(await self._transport.send(call))
        self._is_atomic = bool(published["revision"])
        return published

    # These need the lock.

    def _has_room(self) -> bool:
        """Report whether another request may be sent now."""
        return self._in_flight < (_MAX_IN_FLIGHT if self._last_callers < _MANY_CALLERS else 1)

    def _start_request(self, callers: int) -> None:
        self._in_flight += 1
        self._last_callers = callers

    def _end_request(self) -> None:
        self._in_flight -= 1
        if self._open and self._has_room():
            self._open.due.wake()

    def _join(self, part: _Part, size: int) -> tuple[_Batch, bool]:
        """Return the part's batch, and whether that is new."""
        is_new = self._open is None
        batch = self._open = self._open or _Batch(self._transport.runtime)
        batch.parts[part] = None
        batch.messages += len(part.messages)
        batch.bytes += size

        if batch.messages >= _MAX_MESSAGES or batch.bytes >= _MAX_BYTES:
            self._close(batch)
            batch.due.wake()
        return batch, is_new

    def _close(self, batch: _Batch) -> None:
        if self._open is batch:
            self._open = None

    # The callers of a batch

    async def _await_result(self, batch: _Batch, part: _Part, is_new: bool) -> Any:
        try:
            if is_new:
                self._start_sender(batch)
            await part.waiter.wait(None)
        finally:
            self._leave(batch, part)

        if batch.published:
            return part.result(batch.published)
        if batch.error:
            raise copy.copy(batch.error) from batch.error.__cause__  # for a traceback of its own
        return await self._send_alone(part.messages, {}, part.deadline - time.monotonic())

    def _start_sender(self, batch: _Batch) -> None:
        sender = self._run_sender(batch)
        try:
            self._transport.runtime.spawn(sender, "nekoq-batch")
        except RuntimeError:  # Python starts no thread while it exits
            sender.close()
            self._end(batch)
        except BaseException:  # such as Ctrl-C, after which the thread may or may not run
            with self._lock:
                if not batch.is_sent:
                    self._end(batch)
            raise

    def _leave(self, batch: _Batch, part: _Part) -> None:
        """A request counts as in flight until its last caller has left.

        Callers that send again at once then share the next batch.
        """
        with self._lock:
            del batch.parts[part]
            if batch.parts:
                return

            self._close(batch)
            if batch.is_sent:
                self._end_request()
            if not batch.has_ended:
                batch.scope.cancel()

    # The sender of a batch

    async def _run_sender(self, batch: _Batch) -> None:
        try:
            await batch.due.wait(_LINGER_SECONDS)
            await batch.scope.run(self._send_batch(batch))
        finally:
            self._end(batch)

    async def _send_batch(self, batch: _Batch) -> None:
        with self._lock:
            self._close(batch)
            parts = list(batch.parts)
            if batch.has_ended or not parts:
                return
            self._start_request(len(parts))
            batch.is_sent = True

        messages: list[EncodedMessage] = []
        for part in parts:
            part.offset = len(messages)
            messages += part.messages

        # It has no trace of its own, because each message has that of its caller.
        request = self._request.with_body(CONTENT_TYPE, encode_messages(messages, {}))
        call = self._transport.numbered_call(request, "", parts[-1].deadline - time.monotonic())
        call.waits_when_throttled = False  # a smaller request may pass

        # This stays if the task is cancelled, as when the program ends.
        batch.error = outcome_unknown(ClosedError("canceled", "the request was cancelled"))
        try:
            batch.published = decode_body(await self._transport.send(call))
        except Error as error:
            self._is_atomic = False  # until a response shows that merging is worth it again
            batch.error = _shared_error(error, is_without_effect=call.is_without_effect)
        else:
            self._is_atomic = bool(batch.published["revision"])

    def _end(self, batch: _Batch) -> None:
        with self._lock:
            self._close(batch)
            batch.has_ended = True
            for part in batch.parts:
                part.waiter.wake()


def _shared_error(error: Error, *, is_without_effect: bool) -> Error | None:
    """Return the error for all callers of a batch, or None if each of them should try alone."""
    may_be_due_to_others = 400 <= error.status < 500 or error.code == "quota_exceeded"
    if not may_be_due_to_others:
        return error

    # Alone, a caller gets a new number. After a lost response, that could store its messages twice.
    return None if is_without_effect else outcome_unknown(error)


class Merger:
    """Sends the messages of a client to its queues, or to its topics."""

    def __init__(self, transport: Transport, operation: str, kind: str) -> None:
        self._transport = transport
        self._operation = operation
        self._kind = kind
        self._destinations: dict[str, _Destination] = {}
        self._pid = os.getpid()

    def destination(self, name: str) -> _Destination:
        if self._pid != os.getpid():  # the batches and their callers have stayed in the parent
            self._transport.check_fork()
            self._destinations = {}
            self._pid = os.getpid()
        return self._destinations.get(name) or self._add(name)

    def _add(self, name: str) -> _Destination:
        if len(self._destinations) >= _MAX_DESTINATIONS:
            known = self._destinations.copy()  # other threads change it
            self._destinations = {key: one for key, one in known.items() if not one.is_idle}

        request = encode_request(self._operation, {self._kind: name})
        added = _Destination(self._transport, request, is_atomic=self._kind == "queue")
        return self._destinations.setdefault(name, added)
