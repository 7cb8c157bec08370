"""The nodes behind an endpoint. A name can stand for several, and its records can change."""

from __future__ import annotations

import contextlib
import ipaddress
import itertools
import math
import socket
import time
from collections import deque

from ..errors import UnavailableError
from .http import Connection
from .runtime import Address, Monitor, Runtime
from .settings import Endpoint

_FRESH_SECONDS = 1  # for which new connections use the last lookup
_LOOKUP_WAIT_SECONDS = 0.1  # for which they wait for another, if they could use an older one


class Node:
    """One address of an endpoint, with its idle connections."""

    def __init__(self, group: NodeGroup, address: Address) -> None:
        self.group = group
        self.address = address
        self.idle = deque[Connection]()
        self.obsolete = False  # the name no longer has this address

    def __str__(self) -> str:
        authority = self.group.endpoint.authority
        return f"{authority} ({self.address[0]})" if self.has_siblings else authority

    @property
    def has_siblings(self) -> bool:
        """Whether the endpoint has another address."""
        return self.obsolete or len(self.group.nodes) > 1

    def take_idle(self) -> Connection | None:
        try:
            while (connection := self.idle.pop()).is_stale():
                connection.close()
        except IndexError:
            return None
        return connection

    def close_idle(self) -> None:
        with contextlib.suppress(IndexError):
            while True:
                self.idle.pop().close()


class NodeGroup:
    """The nodes of one endpoint. Requests go to the first, and one that fails moves to the end.

    A name is looked up in the background, because `getaddrinfo` has no timeout.
    """

    def __init__(self, runtime: Runtime, endpoint: Endpoint) -> None:
        self.endpoint = endpoint
        self.is_name = not _is_ip_address(endpoint.host)
        # Replaced and never changed in place, so that requests can read it without the lock.
        self.nodes = [] if self.is_name else [Node(self, (endpoint.host, endpoint.port))]

        self._runtime = runtime
        self._state = Monitor(runtime)
        self._looking_up = False
        self._lookup_began = -math.inf
        self._lookup_error: Exception | None = None

    @property
    def needs_resolving(self) -> bool:
        """Whether the next request opens a connection to a name, and must call `resolve` first."""
        return self.is_name and not (self.nodes and self.nodes[0].idle)

    async def resolve(self, deadline: float) -> None:
        """Make sure that there is a node, and bring the addresses up to date for a new connection.

        A slow or failing resolver holds up only a group that has no address yet.
        """
        if not self.nodes or time.monotonic() >= self._lookup_began + _FRESH_SECONDS:
            await self.refresh()

        now = time.monotonic()
        wait = deadline - now
        if self.nodes:
            wait = min(wait / 2, self._lookup_began + _LOOKUP_WAIT_SECONDS - now)
        ended = await self._state.until(lambda: not self._looking_up, wait)

        if not self.nodes:
            cause = self._lookup_error if ended else None
            detail = f"{self.endpoint.authority}: {cause or 'the lookup of the name timed out'}"
            raise UnavailableError("unavailable", detail, retryable=True) from cause

    async def refresh(self) -> None:
        """Start a lookup, unless one is running."""
        with self._state:
            if self._looking_up or not self.is_name:
                return
            self._looking_up = True
            self._lookup_began = time.monotonic()

        lookup = self._look_up()
        try:
            self._runtime.spawn(lookup, "nekoq-lookup")
        except RuntimeError:
            await lookup  # Python starts no thread for a call from an `atexit` function

    async def leave(self, failed: Node) -> None:
        """Prefer the other nodes, and find out whether the name has new ones."""
        with self._state:
            self.nodes = sorted(self.nodes, key=lambda node: node is failed)
        await self.refresh()

    def prefer(self, ready: Node) -> None:
        with self._state:
            self.nodes = sorted(self.nodes, key=lambda node: node is not ready)

    async def _look_up(self) -> None:
        try:
            self._update(await self._runtime.offload(lambda: _addresses_of(self.endpoint)))
        except (OSError, UnicodeError, RuntimeError) as error:  # the last: no thread for `offload`
            self._lookup_error = error
        finally:
            with self._state:
                self._looking_up = False

    def _update(self, addresses: list[Address]) -> None:
        with self._state:
            known = {node.address for node in self.nodes}
            added = [Node(self, address) for address in addresses if address not in known]
            kept = [node for node in self.nodes if node.address in addresses]
            removed = [node for node in self.nodes if node not in kept]
            # The node in use stays first, and new ones come before those that may have failed.
            in_use = [node for node in self.nodes[:1] if node in kept]
            self.nodes = in_use + added + kept[len(in_use) :]

        for node in removed:
            node.obsolete = True
            node.close_idle()


def _is_ip_address(host: str) -> bool:
    try:
        ipaddress.ip_address(host)
    except ValueError:
        return False
    return "%" not in host  # only a lookup turns the name of an interface into its number


def _addresses_of(endpoint: Endpoint) -> list[Address]:
    """Look a name up.

    IPv4 and IPv6 alternate, so that a network that drops one of them cannot use up a timeout.
    """
    records = socket.getaddrinfo(endpoint.host, endpoint.port, type=socket.SOCK_STREAM)
    if not records:
        raise OSError("the name has no address")

    by_family: dict[int, list[Address]] = {}
    for family, _, _, _, address in records:
        by_family.setdefault(family, []).append(address)

    alternating = itertools.chain(*itertools.zip_longest(*by_family.values()))
    return list(dict.fromkeys(address for address in alternating if address))
