"""A client that is given one name for several nodes."""

import contextlib
import json
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from support import PATIENCE, Connect, Proxy, eventually, make_queue

import nekoq
from nekoq.testing import LocalSwitch

URL = "http://nekoq.test:9310"
SHORT = 6  # a timeout of which each frozen node takes a third


class Name:
    """Replaces the resolver for nekoq.test, and provides the machines behind it."""

    def __init__(self, server: LocalSwitch, clean_ups: contextlib.ExitStack) -> None:
        self.records: list[Any] = []
        self.lookups = 0
        self.responsive = threading.Event()
        self.responsive.set()
        self._server = server
        self._clean_ups = clean_ups
        self._getaddrinfo = socket.getaddrinfo

    def getaddrinfo(self, host: str, *args: Any, **kwargs: Any) -> Any:
        if host != "nekoq.test":
            return self._getaddrinfo(host, *args, **kwargs)

        self.lookups += 1
        self.responsive.wait()
        if not self.records:
            raise socket.gaierror(socket.EAI_NONAME, "no such name")
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, "", record) for record in self.records]

    def add_live(self) -> Proxy:
        proxy = self._clean_ups.enter_context(Proxy(self._server.url))
        self.records.append(proxy.server_address)
        return proxy

    def add_refusing(self) -> socket.socket:
        machine = self._clean_ups.enter_context(socket.socket())
        machine.bind(("127.0.0.1", 0))
        self.records.append(machine.getsockname())
        return machine

    def add_frozen(self) -> None:
        self.add_refusing().listen()

    def add_dead(self) -> None:
        """Linux drops the packets for a listener whose backlog is full."""
        self.add_refusing().listen(0)
        self._clean_ups.enter_context(socket.create_connection(self.records[-1]))

    def freeze(self, proxy: Proxy) -> None:
        proxy.running.clear()
        self._clean_ups.callback(proxy.running.set)


@pytest.fixture(scope="module")
def nekoq_server() -> Iterator[LocalSwitch]:
    with LocalSwitch({"doors.names": "nekoq.test"}) as server:
        yield server


@pytest.fixture
def dns(
    nekoq_server: LocalSwitch, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Name]:
    with contextlib.ExitStack() as clean_ups:
        name = Name(nekoq_server, clean_ups)
        monkeypatch.setattr("socket.getaddrinfo", name.getaddrinfo)
        yield name
        name.responsive.set()


def response(status: int, body: object, headers: str = "") -> bytes:
    head = f"HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Type: application/json\r\n"
    return f"{head}{headers}\r\n{json.dumps(body)}".encode()


def rejection(code: str, headers: str = "") -> bytes:
    return response(503, {"code": code, "detail": "injected", "retryable": True}, headers)


@pytest.mark.parametrize("add", [Name.add_refusing, Name.add_frozen, Name.add_dead])
def test_reaches_the_live_node(dns: Name, connect: Connect, add: Any) -> None:
    add(dns)
    live = dns.add_live()

    assert connect(URL).call("warehouse-status", timeout=SHORT)
    assert {seen.headers["Host"] for seen in live.seen} == {"nekoq.test:9310"}


@pytest.mark.parametrize("code", ["no_leader", "not_ready", "shutting_down"])
def test_leaves_a_node_that_cannot_serve(dns: Name, connect: Connect, name: str, code: str) -> None:
    useless, live = dns.add_live(), dns.add_live()
    headers = "Retry-After: 3600\r\n" if code == "shutting_down" else ""
    useless.canned = [rejection(code, headers)] * 3
    client = connect(URL)

    for _ in range(2):
        client.kv.put(name, "")
    assert (len(useless.seen), len(live.requests("/kv/"))) == (1, 2)


def test_read_leaves_a_node_that_is_behind(
    dns: Name, connect: Connect, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.transport._PROBE_SECONDS", PATIENCE)
    behind = dns.add_live()
    behind.canned = [response(200, {"revision": -1}, "Nekoq-Behind: true\r\n")] * 2
    dns.add_refusing()
    dns.add_live()
    client = connect(URL)

    for _ in range(2):
        assert client.call("warehouse-status", {"stale": True})["revision"] >= 0


def test_leaves_a_node_that_freezes(dns: Name, connect: Connect) -> None:
    first, second = dns.add_live(), dns.add_live()
    client = connect(URL)
    client.call("warehouse-status")

    dns.freeze(first)
    assert client.call("warehouse-status", timeout=SHORT) and second.seen

    attempts = len(first.seen)
    assert client.call("warehouse-status") and len(first.seen) == attempts


def test_large_request_leaves_a_frozen_node(dns: Name, connect: Connect, name: str) -> None:
    dns.add_frozen()
    dns.add_live().canned = [response(200, {"revision": 1})]
    # With its own key, the write is the first request, because it opens no session.
    request = {"key": name, "body": bytes(16 << 20)}
    written = connect(URL, timeout=SHORT).call("warehouse-put", request, idempotency_key=name)
    assert written["revision"] == 1


def test_consumer_leaves_a_node_that_freezes(
    dns: Name, connect: Connect, client: nekoq.Client, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.consumer.LONG_POLL", "1s")
    make_queue(client, name)
    dns.add_frozen()
    dns.add_live()

    received: list[object] = []
    with connect(URL, timeout=SHORT).mq.consume(name, received.append):
        client.mq.publish(name, "")
        eventually(lambda: received)


def test_waits_for_a_slow_node_that_is_ready(dns: Name, connect: Connect, name: str) -> None:
    slow, other = dns.add_live(), dns.add_live()
    poll = {"prefix": name, "revision": connect(slow.url).kv.put(name, ""), "wait": "1ms"}
    slow.slow = "/watch"

    with ThreadPoolExecutor() as threads:
        call = threads.submit(connect(URL, timeout=SHORT).call, "warehouse-watch", poll)
        eventually(lambda: len(slow.requests("/readyz")) > 1 or call.done())
        slow.slow = None
        call.result()
    assert not other.seen


@pytest.mark.parametrize("fault", ["down", "frozen", "no leader"])
def test_follows_the_records(dns: Name, connect: Connect, fault: str) -> None:
    old = dns.add_live()
    client = connect(URL)
    client.call("warehouse-status")

    dns.records.clear()
    new = dns.add_live()
    if fault == "down":
        old.down = True
    elif fault == "frozen":
        dns.freeze(old)
    else:
        old.canned = [rejection("no_leader")] * 100
    assert client.call("warehouse-status", timeout=SHORT) and new.seen


@pytest.mark.parametrize("complaint", ["no such name", "lookup of the name timed out"])
def test_outlasts_the_resolver(dns: Name, connect: Connect, name: str, complaint: str) -> None:
    first = dns.add_live()
    dns.add_live()
    client = connect(URL)
    client.kv.put(name, "1")
    client.kv.put(name, "2")
    assert dns.lookups == 1

    dns.records.clear()
    if "timed out" in complaint:
        dns.responsive.clear()
    first.down = True
    assert client.kv.get(name)

    with pytest.raises(nekoq.UnavailableError, match=complaint):
        connect(URL, timeout=2).kv.get(name)


def test_name_works_at_exit(nekoq_server: LocalSwitch) -> None:
    program = """
import atexit, sys, nekoq
atexit.register(lambda: print(nekoq.Client(sys.argv[1]).kv.get("missing")))
"""
    command = [sys.executable, "-c", program, nekoq_server.url.replace("127.0.0.1", "localhost")]
    assert subprocess.check_output(command, text=True, timeout=PATIENCE) == "None\n"
