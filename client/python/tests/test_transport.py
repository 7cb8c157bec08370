import json
import os
import pickle
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any

import pytest
from support import PATIENCE, Connect, Proxy, eventually, problem

import nekoq
from nekoq._core import settings
from nekoq.testing import LocalSwitch


def test_errors_are_typed(client: nekoq.Client, name: str) -> None:
    with pytest.raises(nekoq.NotFoundError) as raised:
        client.call("mq-queue-get", {"queue": name})
    error = pickle.loads(pickle.dumps(raised.value))
    assert (error.code, error.status, error.retryable) == ("not_found", 404, False)
    assert error.request_id and name in str(error)

    with pytest.raises(nekoq.InvalidArgumentError, match="count"):
        client.ids.batch(name, 10_001)
    with pytest.raises(nekoq.TooLargeError):
        client.kv.put(name, bytes(2 << 20))


def test_call_places_each_member(client: nekoq.Client, name: str) -> None:
    client.call("warehouse-put", {"key": name, "body": b"\xff", "ttl": timedelta(days=1)})
    assert client.call("warehouse-get", {"key": name, "raw": True}) == b"\xff"

    queue = client.call("mq-queue-set", {"queue": name, "ack_wait": timedelta(minutes=2)})
    assert nekoq.parse_duration(queue["ack_wait"]) == 120
    assert client.call("mq-take", {"queue": name, "wait": "1ms"})["messages"] == []


@pytest.mark.parametrize(
    ("operation", "request_", "key", "complaint"),
    [
        ("kv-get", {}, None, "unknown operation"),
        ("warehouse-get", {"key": ""}, None, "non-empty 'key'"),
        ("warehouse-get", {"key": "a", "revison": 1}, None, "no parameter 'revison'"),
        ("warehouse-get", {"key": "a"}, "k", "does not accept"),
        ("warehouse-put", {"key": "a"}, "two\r\nlines", "printable ASCII"),
    ],
)
def test_call_rejects(
    nekoq_client: nekoq.Client, operation: str, request_: Any, key: str | None, complaint: str
) -> None:
    with pytest.raises(ValueError, match=complaint):
        nekoq_client.call(operation, request_, idempotency_key=key)


def test_parse_duration() -> None:
    cases = {"2m0s": 120, "1h1.5s": 3601.5, "250ms": 0.25, "30": 30, "1d": 86400, "-1s": -1}
    assert {text: nekoq.parse_duration(text) for text in cases} == cases
    for text in ("", "soon", "1s2", "nan"):
        with pytest.raises(ValueError, match="invalid duration"):
            nekoq.parse_duration(text)


@pytest.mark.parametrize(
    ("endpoints", "options", "complaint"),
    [
        ([], {}, "empty"),
        ("ftp://127.0.0.1:1", {}, "invalid endpoint"),
        ("http://127.0.0.1:1/v1", {}, "invalid endpoint"),
        ("http://a:b@127.0.0.1:1", {}, "credentials"),
        ("http://127.0.0.1:1", {"ca": "ca.pem"}, "https"),
        ("http://127.0.0.1:1", {"user": "alice"}, "user and password"),
        ("http://127.0.0.1:1", {"timeout": 0}, "positive"),
        ("http://127.0.0.1:1", {"tokn": "x"}, "unknown option 'tokn'"),
    ],
)
def test_invalid_options(endpoints: Any, options: Any, complaint: str) -> None:
    with pytest.raises((ValueError, TypeError), match=complaint):
        nekoq.Client(endpoints, **options)


def test_connection_is_reused(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.kv.get(name)
    proxied.kv.put(name, "1")
    proxied.kv.get(name)
    assert len({seen.port for seen in proxy.seen}) == 1


def behind(revision: int) -> bytes:
    body = json.dumps({"revision": revision})
    head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Type: application/json"
    return f"{head}\r\nNekoq-Behind: true\r\n\r\n{body}".encode()


def test_read_leaves_a_node_that_is_behind(
    connect: Connect, proxy: Proxy, nekoq_server: LocalSwitch, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("random.randrange", lambda _: 0)
    monkeypatch.setattr("nekoq._core.transport._PROBE_SECONDS", PATIENCE)
    client = connect(proxy.url, nekoq_server.url)
    proxy.canned = [behind(-1)]

    for _ in range(2):
        assert client.call("warehouse-status", {"stale": True})["revision"] >= 0
    assert len(proxy.seen) == 1


def test_read_stays_if_no_node_is_ready(
    connect: Connect, proxy: Proxy, nekoq_server: LocalSwitch, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("random.randrange", lambda _: 0)
    monkeypatch.setattr("nekoq._core.transport._PROBE_SECONDS", PATIENCE)
    monkeypatch.setattr("nekoq._core.transport._SEARCH_PAUSE_SECONDS", PATIENCE)
    with Proxy(nekoq_server.url) as other:
        client = connect(proxy.url, other.url)
        proxy.canned = [behind(-1), behind(-2)]
        other.canned = [problem(503, "no_leader")]

        for revision in (-1, -2):
            assert client.call("warehouse-status", {"stale": True})["revision"] == revision
        assert [seen.path for seen in other.seen] == ["/readyz"]


def test_warns_once_of_a_node_that_is_behind(
    proxied: nekoq.Client, proxy: Proxy, caplog: pytest.LogCaptureFixture
) -> None:
    for warnings in (1, 2):
        proxy.canned = [behind(-1), behind(-2)]
        for _ in range(3):  # the last response is current
            proxied.call("warehouse-status", {"stale": True})
        assert caplog.text.count("may be out of date") == warnings


def test_threads_share_a_client(client: nekoq.Client, name: str) -> None:
    def round_trip(n: int) -> int:
        client.kv.put(f"{name}/{n}", str(n))
        entry = client.kv.get(f"{name}/{n}")
        return int(entry.text) if entry else -1

    with ThreadPoolExecutor(8) as threads:
        assert list(threads.map(round_trip, range(64))) == list(range(64))


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_child_of_a_fork_leaves_its_parent_alone(proxy: Proxy, name: str) -> None:
    program = """
import os, sys, nekoq
with nekoq.Client(sys.argv[1]) as client, client.lock(sys.argv[2], ttl=600) as lock:
    if os.fork() == 0:
        client.kv.get("child")
        held = not lock.lost
        lock.release()
        client.close()
        os._exit(held)
    assert os.wait()[1] == 0
    client.kv.put(sys.argv[2], "parent", holding=lock)
"""
    subprocess.run([sys.executable, "-c", program, proxy.url, name], check=True, timeout=PATIENCE)
    (child,) = proxy.requests("/kv/child")
    assert child.port not in {seen.port for seen in proxy.seen if seen is not child}


def test_retries_and_honours_retry_after(proxy: Proxy, name: str) -> None:
    proxy.canned = [
        problem(429, "too_many_requests", "Retry-After: 1\r\n"),
        b"HTTP/1.0 502 Bad Gateway\r\n\r\n<html>",
        problem(503, "outcome_unknown"),
    ]
    with nekoq.Client(proxy.url, timeout=PATIENCE) as client:
        assert client.kv.compare_and_set(name, 0, "1")
    assert proxy.seen[1].time - proxy.seen[0].time >= 1


def test_leaves_a_stopping_node_at_once(proxy: Proxy, name: str) -> None:
    with (
        Proxy(f"http://{proxy.target}") as other,
        nekoq.Client([proxy.url, other.url], timeout=PATIENCE) as client,
    ):
        proxy.canned = other.canned = [problem(503, "shutting_down", "Retry-After: 3600\r\n")]
        assert client.kv.get(name) is None


def test_giving_up_says_whether_a_write_was_sent(
    proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    proxied.kv.put(name, "opens the session")
    busy = problem(429, "too_many_requests", "Retry-After: 3600\r\n")
    proxy.canned = [busy]
    with pytest.raises(nekoq.UnavailableError) as raised:
        proxied.kv.put(name, "1")
    assert raised.value.retry_after == 3600

    proxy.canned = [b"", busy]
    with pytest.raises(nekoq.OutcomeUnknownError):
        proxied.kv.put(name, "1")


def test_failover(connect: Connect, nekoq_server: LocalSwitch, name: str) -> None:
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        dead = f"127.0.0.1:{refusing.getsockname()[1]}"
        for _ in range(4):  # each client starts at a random node
            assert connect(dead, nekoq_server.url).kv.put(name, "1")

        with pytest.raises(nekoq.UnavailableError, match=dead):
            connect(dead, timeout=0.05).kv.put(name, "1")


def test_frozen_node_times_out(connect: Connect) -> None:
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        client = connect(f"127.0.0.1:{frozen.getsockname()[1]}", timeout=0.1)
        with pytest.raises(nekoq.UnavailableError, match="timed out"):
            client.kv.get("key")


@pytest.mark.parametrize(
    "rest",
    [
        b"Content-Length: 101\r\n\r\n",
        b"Transfer-Encoding: chunked\r\n\r\n64\r\n" + bytes(100) + b"\r\n1\r\n",
        b"\r\n" + bytes(101),
    ],
    ids=["length", "chunks", "unframed"],
)
def test_response_size_is_limited(connect: Connect, proxy: Proxy, rest: bytes) -> None:
    proxy.canned = [b"HTTP/1.1 200 OK\r\n" + rest]
    with pytest.raises(nekoq.TooLargeError, match="max_response_bytes"):
        connect(proxy.url, max_response_bytes=100).kv.get("key")


def test_malformed_responses_are_retried(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxy.canned = [
        b"SSH-2.0\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{}",
    ]
    assert proxied.kv.get(name) is None
    assert len(proxy.seen) == 4


def test_html_page_is_not_a_success(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    page = b"HTTP/1.0 200 OK\r\nContent-Type: text/html; charset=utf-8\r\n\r\n<html>"
    proxied.kv.put(f"{name}-other", "opens the session")
    proxy.canned = [page, problem(429, "too_many_requests", "Retry-After: 3600\r\n")]
    with pytest.raises(nekoq.OutcomeUnknownError):
        proxied.config.set(name, "key", "1")

    proxy.canned = [page]
    assert proxied.kv.get(name) is None
    proxy.canned = [page]
    assert proxied.call("docs", {}) == b"<html>"


def test_closed_client(client: nekoq.Client) -> None:
    client.close()
    with pytest.raises(nekoq.ClosedError):
        client.kv.get("key")


def test_connections_are_bounded(connect: Connect, proxy: Proxy, name: str) -> None:
    client = connect(proxy.url, max_connections=2)
    with ThreadPoolExecutor(16) as threads:
        assert not any(threads.map(client.kv.get, [name] * 32))
    assert len({seen.port for seen in proxy.seen}) <= 2


def test_long_polls_hold_up_nothing_else(connect: Connect, proxy: Proxy, name: str) -> None:
    client = connect(proxy.url, max_connections=1)
    poll = {"prefix": name, "revision": client.kv.put(name, ""), "wait": "2m"}
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(client.call, "warehouse-watch", poll)
        eventually(lambda: proxy.requests("/watch"))
        with pytest.raises(nekoq.UnavailableError, match="max_connections"):
            client.call("warehouse-watch", poll | {"wait": "1ms"}, timeout=0.01)

        with client.lock(name, ttl=600), client.kv.watch(name) as watch:
            client.kv.put(name, "")
            assert watch.next(PATIENCE) and waiting.result()["events"]


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({"ENDPOINTS": "a:1, [::1]:2", "URL": ""}, [("a", 1, False), ("::1", 2, False)]),
        ({"ENDPOINTS": "tls://a:1,b:2", "CONTEXT": "prod"}, [("a", 1, True), ("b", 2, True)]),
        ({"ENDPOINTS": "a:1", "URL": "http://b:2"}, [("b", 2, False)]),
    ],
)
def test_endpoints_of_the_environment(
    variables: dict[str, str], expected: object, monkeypatch: pytest.MonkeyPatch
) -> None:
    for variable, value in variables.items():
        monkeypatch.setenv(f"NEKOQ_{variable}", value)
    assert [endpoint[:3] for endpoint in settings.load(None, {}).endpoints] == expected


def test_context_does_not_select_the_default_address(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NEKOQ_CONTEXT", "prod")
    with pytest.raises(ValueError, match="set NEKOQ_ENDPOINTS"):
        nekoq.Client()
