"""Requests with connection reuse, authentication, retries and failover."""

from __future__ import annotations

import contextlib
import functools
import logging
import math
import os
import random
import ssl
import time
import weakref
from collections.abc import Callable, Mapping
from typing import Any, Protocol

from ..errors import (
    ClosedError,
    Error,
    NotFoundError,
    TLSError,
    UnauthenticatedError,
    UnavailableError,
)
from . import tracing
from .calls import (
    Backoff,
    Call,
    NoResponseError,
    NotConnectedError,
    is_worth_retrying,
    outcome_unknown,
)
from .encoding import Request, decode_body, decode_error, encode_request, parse_time, to_base64
from .http import Connection, LivenessCheck, Response
from .nodes import Node, NodeGroup
from .runtime import Monitor, Runtime, Semaphore, sleep
from .sessions import Numbering, Sessions, node_is_too_old, rejects_numbers
from .settings import Settings, header_value

log = logging.getLogger("nekoq")

LONG_POLL = "20s"

# The fields of a request, or a function that returns them for each attempt.
Members = Mapping[str, Any] | Callable[[], Mapping[str, Any]]

# These have connections of their own, so that a burst of calls cannot cost a lease or a message.
_UPKEEP = {"mq-settle", "naming-heartbeat", "scheduling-worker-poll", "warehouse-lease-keepalive"}

# A session does not keep the secret that these return, so a retry needs the stored response.
_RETURNS_SECRET = {"auth-key-create", "auth-token-create", "hosts-invite-create"}

# A retry of these would reach the responders twice, or act on newer messages and count only those.
_SENT_ONCE = {
    "mq-ask",
    "mq-call",
    "mq-dead-delete",
    "mq-log-purge",
    "mq-purge",
    "mq-redrive",
    "mq-seek",
}

# A node that has no leader, or lags far behind it, adds this header to its responses.
_BEHIND = "nekoq-behind"
_PROBE_SECONDS = 1
_SESSION_CLOSE_SECONDS = 0.5
_BASIC_SECONDS = 60  # for which credentials replace a token while authentication is disabled
_SEARCH_PAUSE_SECONDS = 5  # unreachable nodes must not delay every read of an outage


class Stoppable(Protocol):
    """A background loop that uses a transport, and must be closed before it."""

    _serves: bool

    def _forked_in_parent(self) -> None: ...

    def _forked_in_child(self) -> None: ...

    def stop(self) -> None: ...

    async def close(self) -> None: ...


class Transport:
    def __init__(self, runtime: Runtime, settings: Settings) -> None:
        self.runtime = runtime
        self.settings = settings
        self.closing = False  # requests still work, but no more loops start
        self.closed = False
        self._current = random.randrange(len(settings.endpoints))
        token = settings.credentials.get("token")
        self._token = f"Bearer {token}" if token else ""  # with its scheme, as in the header
        self._logs_in = bool(settings.credentials) and not self._token
        self._renew_at = -math.inf if self._logs_in else math.inf
        self.left_behind: Error | None = None  # about a loop that stayed in the parent of a fork
        self._reset_process_state()
        _transports.add(self)

    def check_fork(self) -> None:
        """Recover from a fork. Servers written in C can fork without running Python's hooks."""
        if self._pid != os.getpid():
            inherited = self.background
            self._reset_process_state()
            for loop in inherited:
                loop._forked_in_child()

    def _reset_process_state(self) -> None:
        """The child of a fork must not use its parent's connections, session or leases."""
        self.state = Monitor(self.runtime)
        self.background: set[Stoppable] = set()
        self.failure: BaseException | None = None  # of a consumer or worker
        self._groups = [NodeGroup(self.runtime, endpoint) for endpoint in self.settings.endpoints]
        self._sessions = Sessions(self.runtime)
        self._logging_in = False
        self._searching = False
        self._search_at = -math.inf
        self._warned_behind = False

        limit = self.settings.max_connections
        self._calls = Semaphore(self.runtime, limit)
        self._upkeep = Semaphore(self.runtime, limit)
        self.waits = Semaphore(self.runtime, limit)  # for the application's own long polls
        self._pid = os.getpid()

    async def call(
        self,
        operation: str,
        members: Members,
        *,
        key: str | bool = True,
        timeout: float | None = None,
    ) -> Any:
        """Return the body of the response. See `request`."""
        return decode_body(await self.request(operation, members, key=key, timeout=timeout))

    async def request(
        self,
        operation: str,
        members: Members,
        *,
        key: str | bool = True,
        timeout: float | None = None,
        wait_slots: Semaphore | None = None,
        headers: str = "",
    ) -> Response:
        """Try the nodes in turn until one responds, for `timeout` plus the request's `wait`.

        All attempts of a write carry one number in the client's session, or else the application's
        idempotency `key`. With False they carry neither, so the write must be safe to repeat.

        A long poll counts only against `wait_slots`, because a background loop has one at a time.
        """
        self.check_fork()
        request = encode_request(operation, members() if callable(members) else members)
        headers += tracing.request_headers(operation)
        if key is True and operation in _RETURNS_SECRET:
            key = os.urandom(16).hex()
        if isinstance(key, str):
            if not request.accepts_key:
                raise ValueError(f"{operation} does not accept an idempotency key")
            headers += f"Idempotency-Key: {header_value('idempotency_key', key)}\r\n"

        slots = wait_slots
        if not request.wait:
            slots = self._upkeep if operation in _UPKEEP else self._calls

        call = Call(request, headers, self.settings.timeout if timeout is None else timeout, slots)
        call.is_numbered = key is True and request.accepts_number
        call.takes_effect_each_time = key is True and operation in _SENT_ONCE
        if callable(members):
            call.renew = lambda: encode_request(operation, members())
        return await self.send(call)

    def numbered_call(self, request: Request, headers: str, timeout: float) -> Call:
        """Prepare a write that the caller has encoded, after it has checked for a fork."""
        call = Call(request, headers, timeout, self._calls)
        call.is_numbered = True
        return call

    async def send(self, call: Call) -> Response:
        """Make attempts until one succeeds, an error is final, or the deadline has passed."""
        numbering = Numbering(self._sessions) if call.is_numbered else None
        try:
            return await self._retry(call, numbering)
        except Error as error:
            if call.leaves_outcome_open(error):
                raise outcome_unknown(error) from error
            raise
        finally:
            if numbering:
                numbering.finish()

    async def _retry(self, call: Call, numbering: Numbering | None) -> Response:
        backoff, slots = Backoff(), call.slots
        while True:
            if slots and not await slots.acquire(call.deadline - time.monotonic()):
                raise self._busy_error()

            index, token = self._current, ""
            try:
                if self.closed:
                    raise ClosedError("canceled", "the client is closed")
                # Not before it has a connection, or a burst of writes would fill the session.
                number = ""
                if numbering:
                    number = await numbering.parameter(self._open_session, call.deadline)
                if call.authenticates:
                    token = await self._fresh_token(call.deadline)

                index = self._current  # opening a session or logging in may have changed it
                return await self._attempt_call(call, self._groups[index], number, token)
            except Error as error:
                if self._replaces_token(call, error, token):
                    continue
                if numbering and numbering.renumber_after(error, call.is_without_effect):
                    continue
                pause = self._pause_after(call, error, index, backoff)
                if pause is None:
                    raise
                log.debug("%s %s failed; retrying: %s", *call.request[:2], error)
            finally:
                if slots:
                    slots.release()

            await sleep(self.runtime, pause)
            if call.renew:
                call.request = call.renew()

    def _replaces_token(self, call: Call, error: Error, token: str) -> bool:
        """Discard a token that was rejected, and report whether to try a new one."""
        if not (isinstance(error, UnauthenticatedError) and token and self._logs_in):
            return False

        # A long poll can outlast several tokens; a fresh one is replaced only once.
        if token == self._token and time.monotonic() < self._renew_at:
            if call.has_replaced_token:
                return False
            call.has_replaced_token = True
        self._discard_token(token)
        return True

    def _pause_after(self, call: Call, error: Error, index: int, backoff: Backoff) -> float | None:
        """Leave a node that has failed. Return the time until the next attempt, if there is one."""
        groups = self._groups
        if not is_worth_retrying(error):
            return None
        if error.status == 429 and call.is_without_effect and not call.waits_when_throttled:
            return None
        if error.status != 429 and self._current == index:
            self._current = (index + 1) % len(groups)
        if call.takes_effect_each_time and call.is_uncertain:
            return None

        pause = backoff.next(error)
        has_other_node = len(groups) > 1 or len(groups[0].nodes) > 1
        if error.code == "shutting_down" and has_other_node:
            pause -= error.retry_after  # the next node is not the one that asked to wait
        return pause if time.monotonic() + pause < call.deadline else None

    def _busy_error(self) -> Error:
        detail = (
            f"all {self.settings.max_connections} connections were busy until the timeout; "
            "make fewer calls at once, or raise max_connections or timeout"
        )
        return UnavailableError("unavailable", detail, retryable=True)

    async def _attempt_call(
        self, call: Call, group: NodeGroup, number: str, token: str
    ) -> Response:
        request = call.request.with_parameter(number) if number else call.request
        headers = f"{call.headers}Authorization: {token}\r\n" if token else call.headers

        # A frozen node must leave time for the others.
        limit = call.timeout / min(len(self._groups), 3) + request.wait
        deadline = min(call.deadline, time.monotonic() + limit)
        try:
            return await self._attempt_group(group, request, headers, deadline, call.timeout / 3)
        except Error as error:
            call.note_failure(error)
            if number and rejects_numbers(error):
                raise node_is_too_old() from error
            raise

    async def _attempt_group(
        self, group: NodeGroup, request: Request, headers: str, deadline: float, patience: float
    ) -> Response:
        """Send a request to the first node of a group that accepts a connection.

        If the group has other nodes, a frozen one costs only `patience` seconds.
        """
        if group.needs_resolving:
            await group.resolve(deadline)

        untried = len(group.nodes)
        while True:
            node = group.nodes[0]
            untried -= 1
            try:
                return await self._attempt(node, request, headers, deadline, patience)
            except Error as error:
                is_failure = is_worth_retrying(error) and error.status != 429
                if is_failure or isinstance(error, TLSError):
                    await group.leave(node)

                # A server may listen on only one address of localhost, which must cost no pause.
                can_go_on = untried > 0 and time.monotonic() < deadline
                if not (can_go_on and isinstance(error, NotConnectedError)):
                    raise

    async def _attempt(
        self, node: Node, request: Request, headers: str, deadline: float, patience: float
    ) -> Response:
        response = await self._exchange(node, request, headers, deadline, patience)
        if request.method == "GET" and _BEHIND in response.headers:
            other = await self._leave(node, deadline, is_poll=bool(request.wait))
            if other and not request.wait:  # a watch continues there with its next poll
                with contextlib.suppress(Error):
                    response = await self._exchange(other, request, headers, deadline, patience)
            if not other and response.status < 500:
                self._warn_behind(node)
        elif request.method == "GET":
            self._warned_behind = False

        if response.status >= 300:
            raise decode_error(response)
        is_html = response.headers.get("content-type", "").startswith("text/html")
        if is_html and not request.accepts_html:
            detail = f"{node}: the response is an HTML page; check the URL and proxy"
            raise NoResponseError("unavailable", detail, retryable=True)
        return response

    def _warn_behind(self, node: Node) -> None:
        """Warn once, until a node that is current has served a read."""
        with self.state:
            is_first = not self._warned_behind
            self._warned_behind = True
        if is_first:
            log.warning(
                "results may be out of date: %s has no leader or is behind, and no other is ready",
                node,
            )

    def _current_node(self) -> Node | None:
        nodes = self._groups[self._current].nodes
        return nodes[0] if nodes else None

    async def _leave(self, behind: Node, deadline: float, *, is_poll: bool) -> Node | None:
        """Move from a node that is behind to one that is ready, and return it. Stay if none is."""
        with self.state:
            is_due = is_poll or time.monotonic() >= self._search_at
            searches = is_due and not self._searching and self._current_node() is behind
            self._searching |= searches

        if searches:
            try:
                await self._search(behind, deadline)
            finally:
                with self.state:
                    self._searching = False
        elif is_due:
            await self.state.until(lambda: not self._searching, deadline - time.monotonic())

        current = self._current_node()
        return None if current is behind else current

    async def _search(self, behind: Node, deadline: float) -> None:
        """Make the next node that is ready the current one."""

        def limit() -> float:
            return min(deadline, time.monotonic() + _PROBE_SECONDS)

        await behind.group.refresh()

        start = self._current
        for step in range(1, len(self._groups) + 1):
            index = (start + step) % len(self._groups)
            group = self._groups[index]
            if group.needs_resolving:
                with contextlib.suppress(Error):
                    await group.resolve(limit())

            for node in group.nodes:
                if node is not behind and await self._is_ready(node, limit()):
                    group.prefer(node)
                    self._current = index
                    return
        self._search_at = time.monotonic() + _SEARCH_PAUSE_SECONDS

    async def _is_ready(self, node: Node, deadline: float) -> bool:
        try:
            response = await self._exchange(node, encode_request("readyz", {}), "", deadline)
        except Error:
            return False
        return response.status == 200

    async def _is_frozen(self, node: Node, deadline: float) -> bool:
        """Report whether a request should give up on a silent node, and try another address.

        The addresses of a name may all lead to one server or load balancer. Giving up on each in
        turn would fail a request that is merely slow, so a node that is ready may take its time.
        """
        await node.group.refresh()
        return node.has_siblings and not await self._is_ready(node, deadline)

    async def _exchange(
        self,
        node: Node,
        request: Request,
        headers: str,
        deadline: float,
        patience: float = math.inf,
    ) -> Response:
        if request.content_type:
            headers += f"Content-Type: {request.content_type}\r\n"
        if request.method != "GET":
            headers += f"Content-Length: {len(request.body)}\r\n"
        head = (
            f"{request.method} {request.target} HTTP/1.1\r\n"
            f"Host: {node.group.endpoint.authority}\r\nUser-Agent: nekoq-python\r\n{headers}\r\n"
        )

        connection = node.take_idle() or await self._connect(node, deadline, patience)
        liveness = None
        if node.group.is_name:
            is_frozen = functools.partial(self._is_frozen, node)
            liveness = LivenessCheck(request.wait, patience / 2, is_frozen)

        try:
            return await connection.exchange(head.encode() + request.body, deadline, liveness)
        except OSError as error:
            node.close_idle()  # they are probably broken too
            raise _connection_error(NoResponseError, node, error) from error
        finally:
            if (
                connection.reusable
                and not (self.closed or node.obsolete)
                and len(node.idle) < self.settings.max_connections
            ):
                node.idle.append(connection)
            else:
                connection.close()

    async def _connect(self, node: Node, deadline: float, patience: float) -> Connection:
        settings, endpoint = self.settings, node.group.endpoint
        limit = settings.timeout / 3
        if node.has_siblings:
            limit = min(limit, patience)
        deadline = min(deadline, time.monotonic() + limit)

        tls = settings.tls if endpoint.secure else None
        try:
            stream = await self.runtime.connect(node.address, endpoint.host, tls, deadline)
        except OSError as error:
            raise _connection_error(NotConnectedError, node, error) from error
        return Connection(stream, settings.max_response_bytes)

    async def _fresh_token(self, deadline: float) -> str:
        """Return the token. One caller renews it at half its life; the others go on with it."""
        while time.monotonic() >= self._renew_at:
            with self.state:
                if time.monotonic() < self._renew_at:
                    break  # another caller has just renewed it
                busy, self._logging_in = self._logging_in, True
            if not busy:
                await self._renew_token(deadline)
                break
            if self._token:
                break
            if not await self.state.until(
                lambda: not self._logging_in, deadline - time.monotonic()
            ):
                raise UnavailableError("unavailable", "the login timed out", retryable=True)
        return self._token

    async def _renew_token(self, deadline: float) -> None:
        remaining = deadline - time.monotonic()
        try:
            self._token, life = await self._log_in(remaining / 3 if self._token else remaining)
            self._renew_at = time.monotonic() + max(life / 2, 1)
        except Error as error:
            if not (self._token and error.transient):
                raise
            self._renew_at = time.monotonic() + 10
        finally:
            with self.state:
                self._logging_in = False

    async def _log_in(self, timeout: float) -> tuple[str, float]:
        """Return a new token and the seconds for which it is valid."""
        credentials = self.settings.credentials
        operation = "auth-login" if "user" in credentials else "auth-access-token"
        call = Call(encode_request(operation, credentials), "", timeout, None)
        call.authenticates, call.is_preparation = False, True
        try:
            body = decode_body(await self.send(call))
        except Error as error:
            if error.code != "failed_precondition":
                raise
            # Authentication is disabled. Requests carry the credentials themselves, so that they
            # go on working from the moment when it is enabled.
            name = credentials.get("user") or credentials["key"]
            secret = credentials.get("password") or credentials["secret"]
            if ":" in name:
                # The server would cut the name at its colon. A rejected token leads to a login.
                return "Bearer none", _BASIC_SECONDS
            return "Basic " + to_base64(f"{name}:{secret}".encode()), _BASIC_SECONDS

        if "access_token" in body:
            return f"Bearer {body['access_token']}", body["expires_in"]
        return f"Bearer {body['token']}", parse_time(body["until"]).timestamp() - time.time()

    def _discard_token(self, token: str) -> None:
        with self.state:
            if self._token == token:
                self._token, self._renew_at = "", -math.inf

    async def _open_session(self, deadline: float) -> str:
        """Return the ID of a new session. If a response is lost, an unused session expires."""
        request = encode_request("system-session-open", {})
        call = Call(request, "", deadline - time.monotonic(), None)
        call.is_preparation = True
        try:
            return str(decode_body(await self.send(call))["id"])
        except NotFoundError as error:
            raise node_is_too_old() from error

    async def close_session(self) -> None:
        """Try once to close the session, on a connection that is open. Otherwise it expires."""
        self.check_fork()
        session, node = self._sessions.current, self._current_node()
        # Without its session, a write in flight would fail, or its outcome would be unknown.
        if not (session and node and node.idle and session.retire_if_idle()):
            return

        request = encode_request("system-session-close", {"id": session.id})
        headers = f"Authorization: {self._token}\r\n" if self._token else ""
        with contextlib.suppress(Error):
            await self._exchange(node, request, headers, time.monotonic() + _SESSION_CLOSE_SECONDS)

    def close(self) -> None:
        self.closed = True
        for group in self._groups:
            for node in group.nodes:
                node.close_idle()


def _connection_error(kind: type[Error], node: Node, error: OSError) -> Error:
    detail = f"{node}: {error}"
    if isinstance(error, ssl.SSLCertVerificationError):
        return TLSError("tls", f"{detail}; pass the cluster's CA as ca")
    if isinstance(error, ssl.SSLError) and any(
        reason in str(error) for reason in ("CERTIFICATE", "UNKNOWN_CA", "WRONG_VERSION_NUMBER")
    ):
        return TLSError("tls", detail)
    return kind("unavailable", detail, retryable=True)


_transports: weakref.WeakSet[Transport] = weakref.WeakSet()


def _after_fork_in_parent() -> None:
    for transport in list(_transports):
        for loop in transport.background.copy():
            loop._forked_in_parent()


def _after_fork_in_child() -> None:
    for transport in list(_transports):
        transport.check_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_parent=_after_fork_in_parent, after_in_child=_after_fork_in_child)
