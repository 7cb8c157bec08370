"""Service registration and lookup."""

from __future__ import annotations

import os
import random
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from .. import api
from ..errors import Error, NotFoundError
from .background import Background
from .encoding import parse_duration, present
from .runtime import sleep
from .transport import LONG_POLL, Transport

_UNUSED_SECONDS = 600
_DEREGISTER_TIMEOUT = 10.0


@dataclass(frozen=True)
class Instance:
    id: str
    host: str
    port: int
    ports: Mapping[str, int]
    tags: Sequence[str]
    metadata: Mapping[str, str]
    version: str
    zone: str
    weight: float

    @property
    def address(self) -> str:
        """HOST:PORT, for use in a URL."""
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


def _instance(item: Any) -> Instance:
    return Instance(
        id=item["id"],
        host=(item.get("addresses") or [""])[0],
        port=item.get("port", 0),
        ports={port["name"]: port["port"] for port in item.get("ports") or ()},
        tags=tuple(item.get("tags") or ()),
        metadata=item.get("metadata") or {},
        version=item.get("version", ""),
        zone=item.get("zone", ""),
        weight=item.get("weight", 1),
    )


class Discovery:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._lookups: dict[tuple[object, ...], _Lookup] = {}

    async def register(
        self,
        service: str,
        port: int,
        *,
        host: str | None = None,
        id: str | None = None,
        area: str | None = None,
        tags: Sequence[str] = (),
        metadata: Mapping[str, str] | None = None,
        version: str | None = None,
        zone: str | None = None,
        weight: float | None = None,
        checks: Sequence[api.Check] = (),
    ) -> Registration:
        """Register an instance until it is closed. The default host is the caller's address."""
        instance = present(
            service=service,
            port=port,
            addresses=[host] if host else None,
            id=id,
            area=area,
            tags=tags,
            metadata=dict(metadata or {}),
            version=version,
            zone=zone,
            weight=weight,
            checks=checks,
        )
        registration = Registration(self._transport, instance)
        await registration._register()
        return registration._start()

    async def lookup(
        self,
        service: str,
        *,
        area: str | None = None,
        exact: bool = False,
        tags: Sequence[str] = (),
        zone: str | None = None,
        where: str | None = None,
    ) -> list[Instance]:
        """Return the healthy instances; with `zone`, only that zone's while it has any.

        If the area has none, those of its nearest ancestor are returned, unless `exact` is set.

        The first call asks a node. Later ones read a list that is kept up to date in the
        background, and that remains available while no node responds.
        """
        tags = (tags,) if isinstance(tags, str) else tuple(tags)
        key = (service, area, exact, tags, zone, where)
        lookup = self._lookups.get(key)
        if lookup is None or not lookup._active:
            query = {"service": service, "area": area, "tag": tags, "where": where, "healthy": True}
            query |= {"zone": zone, "zone_only": bool(zone) or None, "exact": exact or None}
            lookup = await self._follow(key, query)

        lookup.used = time.monotonic()
        return list(lookup.instances)

    async def pick(
        self,
        service: str,
        *,
        area: str | None = None,
        exact: bool = False,
        tags: Sequence[str] = (),
        zone: str | None = None,
        where: str | None = None,
    ) -> Instance:
        """Choose among the instances of `lookup` at random, in proportion to their weights."""
        found = await self.lookup(
            service, area=area, exact=exact, tags=tags, zone=zone, where=where
        )
        if not found:
            raise NotFoundError(
                "not_found",
                f"the service {service!r} has no healthy instance; check its name and the filters",
            )
        return random.choices(found, [instance.weight for instance in found])[0]

    async def _follow(self, key: tuple[object, ...], query: dict[str, Any]) -> _Lookup:
        lookup = _Lookup(self._transport, query)
        await lookup.poll()

        with self._transport.state:
            running = {k: other for k, other in self._lookups.items() if other._active}
            if key not in running:  # or else a concurrent call was first
                running[key] = lookup._start()
            self._lookups = running
            return running[key]


class _Lookup(Background):
    """Follows a service until it has not been asked for in a while."""

    def __init__(self, transport: Transport, query: dict[str, Any]) -> None:
        super().__init__(transport, f"lookup of {query['service']!r}")
        self.instances: list[Instance] = []
        self.used = time.monotonic()
        self._query = query | {"subscriber": transport.settings.name}

    async def poll(self) -> None:
        found = await self._transport.call("naming-query", self._query)
        self.instances = [_instance(item) for item in found.get("instances") or ()]
        self._query |= {"index": found["index"], "wait": LONG_POLL}

    async def _run(self) -> None:
        while time.monotonic() - self.used < _UNUSED_SECONDS:
            await self._persist(self.poll)


class Registration(Background):
    """An instance that stays registered, also across restarts of the servers."""

    _serves = True

    def __init__(self, transport: Transport, instance: dict[str, Any]) -> None:
        super().__init__(transport, f"registration of {instance['service']!r}")
        self._instance = instance
        self._client = f"python-{os.urandom(12).hex()}"
        self._token = ""
        self._interval = 0.0

    @property
    def id(self) -> str:
        return str(self._instance["id"])

    async def _register(self) -> None:
        registered = await self._send_registration()
        instance = registered["instances"][0]
        self._instance["id"], self._token = instance["id"], instance["token"]
        self._interval = parse_duration(registered["interval"])

    async def _send_registration(self) -> Any:
        """With the token of the earlier registration, the instance stays with any successor."""
        request = {"client": self._client, "instances": [self._instance]}
        if self._token:
            request["tokens"] = [self._token]
        return await self._transport.call("naming-register", request, key=False)

    async def _run(self) -> None:
        while True:
            await sleep(self._runtime, self._interval * random.uniform(0.8, 1))
            await self._persist(self._heartbeat, always=True)

    async def _heartbeat(self) -> None:
        request = {"client": self._client, "tokens": [self._token]}
        try:
            response = await self._transport.call(
                "naming-heartbeat", request, key=False, timeout=max(self._interval, 1)
            )
        except Error as error:
            if error.code != "register_again":
                raise
            await self._register()
        else:
            self._interval = parse_duration(response["interval"])

    async def _clean_up(self) -> None:
        timeout = min(_DEREGISTER_TIMEOUT, self._transport.settings.timeout)
        await self._transport.call(
            "naming-client-deregister", {"client": self._client}, key=False, timeout=timeout
        )
