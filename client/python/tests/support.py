"""Tools that the tests share."""

from __future__ import annotations

import asyncio
import contextlib
import http.client
import inspect
import json
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, TypeAlias, TypeVar
from urllib.parse import urlsplit

import nekoq
from nekoq._core.background import Background

T = TypeVar("T")
Connect: TypeAlias = Callable[..., nekoq.Client]
PATIENCE = 60


def eventually(check: Callable[[], T | None]) -> T:
    deadline = time.monotonic() + PATIENCE
    while not (result := check()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.01)
    return result


def make_queue(client: nekoq.Client, name: str, order_by: str = "", **queue: object) -> None:
    client.call("mq-topic-set", {"topic": name, "order_by": order_by or None})
    client.call("mq-queue-set", {"queue": name, **queue})
    client.call("mq-bind", {"topic": name, "queue": name})


def queue_counts(client: nekoq.Client, name: str) -> Any:
    return client.call("mq-queue-get", {"queue": name})["groups"][0]


def start_run(client: nekoq.Client, name: str, **params: str) -> str:
    client.jobs.set(name, target={"worker": {"queue": name}})
    return client.jobs.run(name, params=params)["run"]


def problem(status: int, code: str, headers: str = "", *, field: str = "") -> bytes:
    """Return a server's error response, for `Proxy.canned`."""
    is_retryable = status in (429, 503) and code != "outcome_unknown"
    errors = [{"field": field}] if field else []
    body = {"code": code, "detail": "injected", "retryable": is_retryable, "errors": errors}
    return f"HTTP/1.1 {status} X\r\nConnection: close\r\n{headers}\r\n{json.dumps(body)}".encode()


class Bridge:
    """Gives an object of nekoq.aio the blocking interface, so that one test covers both clients."""

    def __init__(self, target: Any, loop: asyncio.AbstractEventLoop) -> None:
        self._target, self._loop = target, loop

    def __getattr__(self, name: str) -> Any:
        value = getattr(self._target, name)
        if not inspect.ismethod(value):
            is_service = name in ("ids", "kv", "config", "mq", "discovery", "jobs")
            return Bridge(value, self._loop) if is_service else value

        async def call(args: Any, kwargs: Any) -> Any:
            # A test's handlers block, so they must not run on the loop.
            args = [_on_thread(arg) if callable(arg) else arg for arg in args]
            result = value(*args, **kwargs)
            result = await result if inspect.isawaitable(result) else result
            is_handle = isinstance(result, Background | nekoq.aio.Lock)
            return Bridge(result, self._loop) if is_handle else result

        return lambda *args, **kwargs: asyncio.run_coroutine_threadsafe(
            call(args, kwargs), self._loop
        ).result()

    def __enter__(self) -> Any:
        self.__getattr__("__aenter__")()
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.__getattr__("__aexit__")(error_type)


def _on_thread(handler: Any) -> Any:
    if isinstance(handler, type):
        return handler
    return lambda argument: asyncio.to_thread(handler, argument)


@dataclass
class Seen:
    path: str
    headers: dict[str, str]
    body: bytes
    port: int
    time: float


class Proxy(ThreadingHTTPServer):
    """Forwards requests to a server, records them, and injects faults."""

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), _Forwarder)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.target = urlsplit(target).netloc
        self.seen: list[Seen] = []
        self.lose: list[str] = []
        """For each entry, the response to one request whose path contains it is lost."""
        self.canned: list[bytes] = []
        """Raw responses for the next requests, which are not forwarded."""
        self.canned_for: dict[str, bytes] = {}
        """Like `canned`, for the next request whose path contains the key."""
        self.delay_until: dict[str, Callable[[], object]] = {}
        """The next response to a request whose path contains the key waits for the condition."""
        self.down = False
        self.running = threading.Event()
        """While it is clear, the proxy is frozen."""
        self.running.set()
        self.slow: str | None = None
        """Requests whose path contains it wait until it is reset."""

    def requests(self, part: str) -> list[Seen]:
        return [seen for seen in self.seen if part in seen.path]

    def __enter__(self) -> Proxy:
        threading.Thread(target=self.serve_forever, args=(0.01,)).start()
        return self

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()


class _Forwarder(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Proxy

    def handle(self) -> None:
        with contextlib.suppress(OSError):
            super().handle()

    def forward(self) -> None:
        proxy, headers = self.server, dict(self.headers)
        body = self.rfile.read(int(headers.get("Content-Length", 0)))
        proxy.seen.append(Seen(self.path, headers, body, self.client_address[1], time.monotonic()))
        self.close_connection = True
        proxy.running.wait()
        eventually(lambda: proxy.slow is None or proxy.slow not in self.path)
        if proxy.canned:
            self.wfile.write(proxy.canned.pop(0))
            return
        if part := next((part for part in proxy.canned_for if part in self.path), None):
            self.wfile.write(proxy.canned_for.pop(part))
            return
        if proxy.down:
            return

        with contextlib.closing(http.client.HTTPConnection(proxy.target)) as upstream:
            upstream.request(self.command, self.path, body, headers)
            response = upstream.getresponse()
            content = response.read()
        if part := next((part for part in proxy.delay_until if part in self.path), None):
            eventually(proxy.delay_until.pop(part))
        if lost := next((part for part in proxy.lose if part in self.path), None):
            proxy.lose.remove(lost)
            return

        self.close_connection = False
        self.send_response_only(response.status)
        self.send_header("Content-Type", response.getheader("Content-Type", ""))
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = forward  # noqa: N815
