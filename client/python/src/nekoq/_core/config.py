"""The configuration centre."""

from __future__ import annotations

import contextlib
import json
import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from .. import api
from ..errors import Error, ForbiddenError, NotFoundError
from .background import Background
from .handlers import check_handler
from .runtime import Handler
from .settings import FilePath
from .transport import LONG_POLL, Transport, log

_CACHE_FORMAT = 1
_MAX_CACHE_BYTES = 256 << 20
_CACHE_TIMEOUT = 5.0


class ConfigValues(Mapping[str, str]):
    """One version of a group's configuration: the content of each key."""

    def __init__(self, effective: Any, *, cached: bool = False) -> None:
        self._contents: dict[str, str] = {
            value["key"]: value["content"] for value in effective.get("values") or ()
        }
        self.hash: str = effective["hash"]
        self.revision: int = effective["revision"]
        self.withheld: frozenset[str] = frozenset(effective.get("withheld") or ())
        """The secret keys that this client may not read."""
        self.cached = cached
        """Whether it comes from the cache file and no server has confirmed it."""

    def __getitem__(self, key: str) -> str:
        # Not a KeyError, which `get` would silently turn into a default.
        if key in self.withheld:
            raise ForbiddenError(
                "forbidden", f"{key!r} is secret; it needs read secret/AREA/GROUP/KEY"
            )
        return self._contents[key]

    def __contains__(self, key: object) -> bool:
        return key in self._contents

    def __iter__(self) -> Iterator[str]:
        return iter(self._contents)

    def __len__(self) -> int:
        return len(self._contents)

    def __repr__(self) -> str:
        return f"<ConfigValues with keys {list(self)}>"

    def json(self, key: str) -> Any:
        return json.loads(self[key])


def _log_problems(item: Any) -> None:
    """Log the warnings of a change, such as what its `force` has overridden."""
    for problem in item.get("problems") or ():
        log.warning("config: %s", problem)


class Config:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def set(
        self,
        group: str,
        key: str,
        content: str,
        *,
        area: str = "default",
        content_type: str | None = None,
        secret: bool | None = None,
        force: bool = False,
    ) -> None:
        """Publish a content; with `force`, even if that breaks a reference or a referring item."""
        item = {"area": area, "group": group, "key": key}
        release = {"content": content, "content_type": content_type, "secret": secret}
        options = {"force": force}
        _log_problems(await self._transport.call("config-publish", item | release | options))

    async def draft(
        self,
        group: str,
        key: str,
        content: str,
        *,
        area: str = "default",
        content_type: str | None = None,
        secret: bool | None = None,
        comment: str | None = None,
        force: bool = False,
    ) -> None:
        """Save a draft, which clients do not receive until it is published.

        Replacing another user's draft is a `ConflictError` without `force`.
        """
        item = {"area": area, "group": group, "key": key}
        draft = {"content": content, "content_type": content_type, "secret": secret}
        options = {"comment": comment, "force": force or None}
        _log_problems(await self._transport.call("config-draft", {**item, **draft, **options}))

    async def drafts(
        self, group: str | None = None, *, area: str | None = None
    ) -> list[api.WaitingDraft]:
        """Return the drafts that wait, with their authors and differences."""
        drafts: list[api.WaitingDraft] = []
        query = {"area": area, "group": group}
        while True:
            page = await self._transport.call("config-drafts", query)
            drafts += page["drafts"]
            query["page_token"] = page.get("next_page_token")
            if not query["page_token"]:
                return drafts

    async def publish(
        self,
        group: str,
        key: str,
        *,
        area: str = "default",
        revision: int | None = None,
        force: bool = False,
    ) -> None:
        """Publish an item's draft; with the `revision` from `drafts`, exactly that draft.

        A draft that would undo a later release is a `ConflictError` without `force`.
        """
        item = {"area": area, "group": group, "key": key}
        options = {"if_revision": revision, "force": force or None}
        _log_problems(await self._transport.call("config-publish", {**item, **options}))

    async def get(
        self,
        group: str,
        *,
        area: str | None = None,
        labels: Mapping[str, str] | None = None,
        allow_empty: bool = False,
    ) -> ConfigValues:
        """Return a group's configuration. An empty one is a `NotFoundError` unless allowed."""
        return ConfigValues(await self._read(self._query(group, area, labels), allow_empty))

    async def listen(
        self,
        group: str,
        on_change: Handler[ConfigValues] | None = None,
        *,
        area: str | None = None,
        labels: Mapping[str, str] | None = None,
        allow_empty: bool = False,
        cache_file: FilePath | None = None,
    ) -> ConfigListener:
        """Keep a group's configuration up to date, and call `on_change` with each later version.

        If no node responds within 5 seconds at the start, the listener begins with `cache_file`.
        """
        transport, query = self._transport, self._query(group, area, labels)
        if on_change is not None:
            check_handler(transport.runtime, "on_change", on_change)

        cache = _Cache(transport, Path(cache_file), query) if cache_file else None
        cached = await cache.load() if cache else None
        timeout = None if cached is None else min(_CACHE_TIMEOUT, transport.settings.timeout)

        try:
            effective = await self._read(query, allow_empty, timeout)
        except Error as error:
            if cached is None or not error.transient:
                raise
            log.warning("using the configuration in %s: %s", cache_file, error)
            return ConfigListener(transport, query, cached, on_change, cache)._start()

        if cache:
            await cache.save(effective)
        return ConfigListener(transport, query, ConfigValues(effective), on_change, cache)._start()

    def _query(
        self, group: str, area: str | None, labels: Mapping[str, str] | None
    ) -> dict[str, Any]:
        pairs = ",".join(f"{name}={value}" for name, value in sorted((labels or {}).items()))
        name = self._transport.settings.name
        return {"group": group, "area": area, "labels": pairs or None, "client": name}

    async def _read(
        self, query: dict[str, Any], allow_empty: bool, timeout: float | None = None
    ) -> Any:
        effective = await self._transport.call("config-effective", query, timeout=timeout)
        if not (allow_empty or effective.get("values") or effective.get("withheld")):
            raise NotFoundError(
                "not_found",
                f"the group {query['group']!r} has no configuration in the area "
                f"{effective['area']!r}; check the name, or pass allow_empty=True",
            )
        return effective


class ConfigListener(Background):
    """Holds the newest version of a group, and keeps it while no node responds."""

    _resumes = True

    def __init__(
        self,
        transport: Transport,
        query: dict[str, Any],
        current: ConfigValues,
        on_change: Handler[ConfigValues] | None,
        cache: _Cache | None,
    ) -> None:
        super().__init__(transport, f"listener of {query['group']!r}")
        self._current = current
        self._query = query
        self._on_change = on_change
        self._cache = cache

    @property
    def current(self) -> ConfigValues:
        self._require_own_process()
        return self._current

    async def _run(self) -> None:
        while True:
            effective = await self._persist(self._poll, always=True)
            if not effective["changed"]:
                continue
            if self._cache:
                await self._cache.save(effective)

            previous, self._current = self.current, ConfigValues(effective)
            if self._on_change and previous.hash != self.current.hash:
                try:
                    await self._call(self._on_change, self.current)
                except Exception:
                    log.exception("on_change of the %s failed", self._name)

    async def _poll(self) -> Any:
        # The revision keeps a node that lags from returning an older version.
        known = {"hash": self.current.hash, "revision": self.current.revision, "wait": LONG_POLL}
        query = self._query | {"client": self._transport.settings.name}  # a fork changes the name
        if not self.current.cached:
            query |= known
        return await self._transport.call("config-effective", query)


class _Cache:
    """A file with the last version. Only its owner can read it, because it may hold secrets."""

    def __init__(self, transport: Transport, path: Path, query: dict[str, Any]) -> None:
        self._runtime = transport.runtime
        self._path = path
        self._subject = {name: query[name] for name in ("group", "area", "labels")}

    async def load(self) -> ConfigValues | None:
        try:
            return await self._runtime.offload(self._read)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError) as why:
            log.warning("ignoring the cache file %s: %s", self._path, why)
            return None

    async def save(self, effective: Any) -> None:
        content = {"format": _CACHE_FORMAT, "subject": self._subject, "effective": effective}
        try:
            await self._runtime.offload(lambda: self._write(json.dumps(content).encode()))
        except OSError as error:
            log.warning("cannot write the cache file %s: %s", self._path, error)

    def _read(self) -> ConfigValues:
        size = self._path.stat().st_size
        if not self._path.is_file() or size > _MAX_CACHE_BYTES:
            raise ValueError(f"it is not a regular file of at most {_MAX_CACHE_BYTES} bytes")

        content = json.loads(self._path.read_bytes())
        if content["format"] != _CACHE_FORMAT or content["subject"] != self._subject:
            raise ValueError("it is for another format, group, area or set of labels")
        return ConfigValues(content["effective"], cached=True)

    def _write(self, content: bytes) -> None:
        import tempfile  # it is slow to load

        self._path.parent.mkdir(parents=True, exist_ok=True)
        descriptor, temporary = tempfile.mkstemp(dir=self._path.parent, prefix=".nekoq-")
        try:
            with open(descriptor, "wb") as file:
                file.write(content)
                file.flush()
                os.fsync(descriptor)
            os.replace(temporary, self._path)
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(temporary)
