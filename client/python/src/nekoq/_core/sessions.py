"""Numbers for writes, with which the servers apply a retried write only once.

The servers keep the result of each number in a session, and return it to every retry. Each request
also names the lowest number that is unfinished, which lets them discard the results below it.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Awaitable, Callable

from ..errors import Error, UnavailableError
from .runtime import Monitor, Runtime

# How far the newest write may be ahead of the oldest unfinished one. A server keeps 4,096 results.
_WINDOW = 2048
# Half of the time for which the servers keep an unused session by default. After a long pause the
# connections are often broken too, and an expiry after a lost attempt leaves its outcome unknown.
_MAX_IDLE_SECONDS = 30 * 60
_MAX_EXPIRIES = 2  # of one write
_MAX_PERMISSION_CHANGES = 4


class Session:
    def __init__(self, id: str) -> None:
        self.id = id
        self.has_ended = False
        self._lock = threading.RLock()
        self._used_at = time.time()  # the monotonic clock stops while a machine is suspended
        self._next = 1
        self._unfinished: dict[int, None] = {}  # in ascending order

    def oldest_unfinished(self) -> int:
        with self._lock:
            return next(iter(self._unfinished), self._next)

    def begin(self) -> int | None:
        """Return the number for a new write, or None if that needs another session."""
        with self._lock:
            now = time.time()
            if not self._unfinished:
                # Processes that are restored from one snapshot share a session. With equal numbers,
                # their writes would be dropped as retries. The one that is behind gets an expiry.
                self._next = max(self._next, int(now * 1_000_000))

            number = self._next
            self.has_ended |= now - self._used_at >= _MAX_IDLE_SECONDS
            if self.has_ended or number - self.oldest_unfinished() >= _WINDOW:
                return None

            self._used_at = now
            self._next += 1
            self._unfinished[number] = None
            return number

    def finish(self, number: int) -> None:
        with self._lock:
            del self._unfinished[number]

    def retire_if_idle(self) -> bool:
        """Give out no more numbers if all writes are finished, and report whether so."""
        with self._lock:
            if self.has_ended or self._unfinished:
                return False
            self.has_ended = True
            return True


class Sessions:
    """Opens a session at the first write, and another when that one has expired or is full.

    It belongs to one process. If the child of a fork went on with its parent's numbers, the servers
    would take its writes for retries, and drop them.
    """

    def __init__(self, runtime: Runtime) -> None:
        self.current: Session | None = None
        self._state = Monitor(runtime)
        self._is_opening = False

    async def replace(
        self, useless: Session | None, open: Callable[[], Awaitable[str]], deadline: float
    ) -> None:
        """Open a session, or wait for the caller that does. Check `current` again afterwards.

        If that caller fails or is cancelled, the next one tries with its own deadline.
        """
        with self._state:
            if self.current is not useless:
                return
            was_opening, self._is_opening = self._is_opening, True

        if was_opening:
            if await self._state.until(lambda: not self._is_opening, deadline - time.monotonic()):
                return
            detail = "no node has opened a session for the write before the timeout"
            raise UnavailableError("unavailable", detail, retryable=True)

        try:
            self.current = Session(await open())
        finally:
            with self._state:
                self._is_opening = False


class Numbering:
    """The number of one write. The caller must `finish` it, also if it gives up."""

    _session: Session | None = None
    _number = 0
    _expiries = 0
    _permission_changes = 0

    def __init__(self, sessions: Sessions) -> None:
        self._sessions = sessions

    async def parameter(self, open: Callable[[float], Awaitable[str]], deadline: float) -> str:
        """Return the query parameter for the next attempt. `open` returns a new session's ID."""
        while self._session is None:
            session = self._sessions.current
            if session and (number := session.begin()):
                self._session, self._number = session, number
            else:
                await self._sessions.replace(session, lambda: open(deadline), deadline)

        session = self._session
        return f"request_number={session.id}.{self._number}.{session.oldest_unfinished()}"

    def finish(self) -> None:
        """Release the number. Any further attempt gets a new one."""
        session, self._session = self._session, None
        if session:
            session.finish(self._number)

    def renumber_after(self, error: Error, is_without_effect: bool) -> bool:
        """Release a number that cannot succeed, and report whether to try another one at once."""
        if self._session is None:
            return False

        if error.code == "session_expired":
            self._session.has_ended = True
            self._expiries += 1
            tries_again = is_without_effect and self._expiries <= _MAX_EXPIRIES
        elif _have_permissions_changed(error):
            # This is the session's result for the number, so no attempt has written anything.
            self._permission_changes += 1
            tries_again = self._permission_changes <= _MAX_PERMISSION_CHANGES
        else:
            # The session can store this error too, and would then return it after every pause.
            if error.code == "too_many_requests" and is_without_effect:
                self.finish()
            return False

        self.finish()
        return tries_again


def _have_permissions_changed(error: Error) -> bool:
    """Whether a user, role or key has changed between a write's authorization and its turn."""
    return error.code == "conflict" and _first_field(error) == "auth_revision"


def rejects_numbers(error: Error) -> bool:
    return error.code == "unknown_field" and _first_field(error) == "request_number"


def _first_field(error: Error) -> object:
    return error.fields[0].get("field") if error.fields else None


def node_is_too_old() -> Error:
    # No NotFoundError or ConflictError, which applications catch as the result of their write.
    return Error(
        "version_too_old",
        "a node has no sessions for this SDK's writes, because it runs NekoQ 0.7.0 or earlier; "
        "upgrade all nodes before the SDK",
    )
