"""The key-value store."""

from __future__ import annotations

import builtins
import json
from binascii import a2b_base64
from collections import deque
from collections.abc import Iterator, Sequence
from typing import Any, Literal, NamedTuple, Protocol

from .. import api
from .._generated import Duration
from ..errors import Error, InvalidArgumentError, NotFoundError, TooLargeError
from .background import Background
from .encoding import duration, to_bytes, to_seconds
from .transport import LONG_POLL, Transport

_PAGE_KEYS = 1000  # larger pages are no faster


class Entry(NamedTuple):
    key: str
    value: bytes
    revision: int
    """The revision of the key's last change, for `compare_and_set`."""

    @property
    def text(self) -> str:
        return self.value.decode()

    def json(self) -> Any:
        return json.loads(self.value)


class _EventFields(NamedTuple):
    type: Literal["put", "delete", "reset"]
    """After a reset, discard what you know: a put follows for each existing key."""
    key: str
    value: bytes
    revision: int


class Event(_EventFields):
    """A change. `position` is not part of the tuple, because programs unpack its four fields."""

    position: int = 0
    """Store it once the event is handled, and pass it as `after` to continue without a gap."""


class TxnResult(NamedTuple):
    succeeded: bool
    revision: int
    entries: dict[str, Entry]
    """What the operations have read, by key."""


class Fence(Protocol):
    """A lock or election of either client."""

    @property
    def kind(self) -> str: ...
    @property
    def name(self) -> str: ...
    @property
    def token(self) -> int: ...


def _entry(item: Any) -> Entry:
    key = item["key"]
    if "key_base64" in item:
        key = a2b_base64(item["key_base64"]).decode(errors="surrogateescape")
    return Entry(key, a2b_base64(item.get("value") or ""), item["mod_revision"])


def _entries_read(result: Any) -> Iterator[Entry]:
    for one in result.get("results") or ():
        if "range" in one:
            yield from map(_entry, one["range"].get("items") or ())
        elif "txn" in one:
            yield from _entries_read(one["txn"])


def _fence(holding: Fence | None) -> dict[str, Any]:
    return {f"if_{holding.kind}": holding.name, "token": holding.token} if holding else {}


def if_holding(holding: Fence | None) -> list[dict[str, Any]]:
    """Return the member of a transaction that makes it depend on a lock."""
    return [{holding.kind: holding.name, "token": holding.token}] if holding else []


async def _list(transport: Transport, prefix: str) -> tuple[list[Entry], int]:
    """Return all keys with a prefix, and the revision at which they were read."""
    entries: list[Entry] = []
    request: dict[str, Any] = {"prefix": prefix, "brief": True, "limit": _PAGE_KEYS}
    while True:
        try:
            page = await transport.call("warehouse-range", request)
        except (InvalidArgumentError, TooLargeError):
            # The server's max_list_limit or the client's max_response_bytes may be too low.
            if request.pop("limit", None):
                continue
            raise

        entries += map(_entry, page["brief_items"])
        if not page["next_page_token"]:
            return entries, page["revision"]
        request["page_token"] = page["next_page_token"]


class KV:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def get(self, key: str) -> Entry | None:
        """Return None if the key does not exist."""
        try:
            return _entry(await self._transport.call("warehouse-get", {"key": key}))
        except NotFoundError:
            return None

    async def put(
        self,
        key: str,
        value: str | bytes,
        *,
        ttl: Duration | None = None,
        if_revision: int | None = None,
        holding: Fence | None = None,
    ) -> int:
        """Return the key's new revision."""
        body = to_bytes(value)  # rejects None, which would be sent as an empty value
        request = {"key": key, "body": body, "ttl": duration(ttl), "if_revision": if_revision}
        written = await self._transport.call("warehouse-put", request | _fence(holding))
        return int(written["revision"])

    async def compare_and_set(self, key: str, revision: int, value: str | bytes) -> bool:
        """Write only if the key is at this revision; 0 means that it does not exist."""
        try:
            await self.put(key, value, if_revision=revision)
        except Error as error:
            if error.code == "revision_mismatch":
                return False
            raise
        return True

    async def delete(
        self, key: str, *, if_revision: int | None = None, holding: Fence | None = None
    ) -> bool:
        """Report whether the key existed."""
        request = {"key": key, "if_revision": if_revision} | _fence(holding)
        return bool((await self._transport.call("warehouse-delete", request))["deleted"])

    async def list(self, prefix: str) -> builtins.list[Entry]:
        """Return all keys with a prefix, in byte order and at one revision."""
        entries, _ = await _list(self._transport, prefix)
        return entries

    async def txn(
        self,
        *,
        when: Sequence[api.Condition] = (),
        then: Sequence[api.Operation] = (),
        otherwise: Sequence[api.Operation] = (),
        holding: Fence | None = None,
    ) -> TxnResult:
        """Run `then` if all conditions hold, or else `otherwise`, atomically. See `nekoq.txn`."""
        request = {"if": when, "then": then, "else": otherwise, "if_holding": if_holding(holding)}
        result = await self._transport.call("warehouse-txn", request)
        entries = {entry.key: entry for entry in _entries_read(result)}
        return TxnResult(result["succeeded"], result["revision"], entries)

    async def watch(self, prefix: str, *, after: int | None = None) -> Watch:
        """Follow the changes to keys with a prefix: from now on, or after an event's `position`."""
        if after is None:
            after = (await self._transport.call("warehouse-watch", {"prefix": prefix}))["revision"]
        return Watch(self._transport, prefix, after)._start()


class Watch(Background):
    """Iterates over changes in order, without gaps or duplicates, until it is closed."""

    def __init__(self, transport: Transport, prefix: str, revision: int) -> None:
        super().__init__(transport, f"watch of {prefix!r}")
        self._prefix = prefix
        self._revision = revision
        self._events: deque[Event] = deque()

    async def next(self, timeout: Duration | None = None) -> Event | None:
        """Return the next change, or None after the timeout or when the watch is closed."""
        self._require_own_process()
        while await self._state.until(lambda: self._events or self._stopping, to_seconds(timeout)):
            if self._error:
                raise self._error
            with self._state:
                if self._stopping:
                    break
                if self._events:
                    return self._events.popleft()
        return None

    def __aiter__(self) -> Watch:
        return self

    async def __anext__(self) -> Event:
        if event := await self.next():
            return event
        raise StopAsyncIteration

    async def _run(self) -> None:
        while True:
            events, self._revision = await self._persist(self._poll)
            with self._state:
                self._events += events
            await self._state.until(lambda: not self._events)

    async def _poll(self) -> tuple[list[Event], int]:
        request = {"prefix": self._prefix, "revision": self._revision, "wait": LONG_POLL}
        try:
            page = await self._transport.call("warehouse-watch", request)
        except Error as error:
            if error.code != "compacted":
                raise
            entries, revision = await _list(self._transport, self._prefix)
            reset = Event("reset", self._prefix, b"", revision)
            events = [reset, *(Event("put", *entry) for entry in entries)]

            # A watch that continues before the last key must begin with the reset again.
            for event in events:
                event.position = revision if event is events[-1] else self._revision
            return events, revision

        events = [Event(item["type"], *_entry(item)) for item in page.get("events") or ()]

        # The changes of a transaction share a revision, and only the last one completes it.
        last = {event.revision: event for event in events}
        for event in events:
            event.position = event.revision if event is last[event.revision] else event.revision - 1
        return events, max(page["revision"], self._revision)
