"""A write that is retried takes effect once, because it has a number in the client's session."""

import asyncio
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qs, urlsplit
from urllib.request import Request, urlopen

import pytest
from support import PATIENCE, Connect, Proxy, eventually, make_queue, problem

import nekoq
from nekoq.testing import LocalSwitch

SESSIONS = "/v1/system/sessions"
LOST = b""  # as a canned response


def parameters(proxy: Proxy, part: str) -> list[tuple[int, ...]]:
    """Return the session, the number and the oldest unfinished number of each request."""
    queries = [parse_qs(urlsplit(seen.path).query) for seen in proxy.requests(part)]
    return [tuple(map(int, query["request_number"][0].split("."))) for query in queries]


def numbers(proxy: Proxy, part: str) -> list[tuple[int, ...]]:
    """Like `parameters`, but with the position of each number in its session, which has gaps."""
    used = {request[:2] for request in parameters(proxy, "request_number")}

    def position(session: int, number: int) -> int:
        return sum(one == session and other <= number for one, other in used)

    return [
        (session, position(session, number), position(session, oldest))
        for session, number, oldest in parameters(proxy, part)
    ]


def opened(proxy: Proxy) -> int:
    return sum(seen.path == SESSIONS for seen in proxy.seen)


def expire(admin: nekoq.Client, proxy: Proxy) -> None:
    admin.call("system-session-close", {"id": str(numbers(proxy, "request_number")[-1][0])})


def test_all_attempts_have_one_number(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.ids.create(name, "sequence")
    proxy.lose = ["/ids", "/ids"]
    assert [proxied.ids.invoice_number(name) for _ in range(2)] == ["1", "2"]

    assert [number[1:] for number in numbers(proxy, "/ids")] == [(2, 2)] * 3 + [(3, 3)]
    assert opened(proxy) == 1
    assert not any("Idempotency-Key" in seen.headers for seen in proxy.seen)


def test_retried_messages_are_stored_once(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    make_queue(proxied, name)
    proxy.lose = [f"/topics/{name}/messages", f"/queues/{name}/messages"]
    ids = [proxied.mq.publish(name, "a"), proxied.mq.enqueue(name, "b")]
    assert not proxy.lose
    assert [message.id for message in proxied.mq.peek(name)] == ids


def test_retried_event_is_logged_once(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.mq.create_topic(name, kind="log")
    proxy.lose = ["/messages"]
    ids = [proxied.mq.publish(name, "a"), proxied.mq.publish(name, "b")]
    assert not proxy.lose and ids == ["1", "2"]


def test_secret_survives_a_lost_response(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.call("auth-user-set", {"user": name})
    proxy.lose = ["/tokens"]
    assert proxied.call("auth-token-create", {"user": name})["token"]
    assert not proxy.lose


@pytest.mark.parametrize("verb", ["ask", "purge", "redrive"])
def test_request_that_would_act_again_is_sent_once(
    proxied: nekoq.Client, proxy: Proxy, name: str, verb: str
) -> None:
    make_queue(proxied, name)
    proxy.lose = [f"/{verb}"]
    with pytest.raises(nekoq.OutcomeUnknownError):
        proxied.call(f"mq-{verb}", {"queue": name})
    assert len(proxy.requests(f"/{verb}")) == 1


def test_reads_and_own_keys_need_no_session(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.kv.get(name)
    proxied.call("warehouse-put", {"key": name}, idempotency_key=name)
    assert proxy.seen[-1].headers["Idempotency-Key"] == name
    assert not proxy.requests(SESSIONS) and not proxy.requests("request_number")


def test_concurrent_writes_share_a_session(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    with ThreadPoolExecutor(16) as threads:
        assert len(set(threads.map(proxied.kv.put, [name] * 32, "x" * 32))) == 32
    assert opened(proxy) == 1
    assert sorted(number[1] for number in numbers(proxy, "/kv/")) == list(range(1, 33))


def test_lost_session_does_not_make_the_write_uncertain(
    proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    proxy.canned = [LOST, problem(429, "too_many_requests", "Retry-After: 3600\r\n")]
    with pytest.raises(nekoq.UnavailableError):
        proxied.kv.put(name, "1")
    assert proxied.kv.compare_and_set(name, 0, "1")


def test_cancelled_opener_leaves_the_session_to_the_next(proxy: Proxy, name: str) -> None:
    async def main() -> None:
        async with nekoq.aio.Client(proxy.url, timeout=PATIENCE) as client:
            proxy.slow = SESSIONS
            first, second = (asyncio.create_task(client.kv.put(name, one)) for one in "ab")
            await asyncio.to_thread(eventually, lambda: opened(proxy))
            first.cancel()
            proxy.slow = None

            await second
            assert [entry.text for entry in await client.kv.list(name)] == ["b"]

    asyncio.run(main())


def test_expired_session_is_replaced(
    nekoq_client: nekoq.Client, proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    revision = proxied.kv.put(name, "1")
    expire(nekoq_client, proxy)
    assert proxied.kv.compare_and_set(name, revision, "2")
    assert opened(proxy) == 2


def test_number_of_a_clone_is_not_reused(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.kv.put(name, "before the snapshot")
    session, last, _ = parameters(proxy, "/kv/")[0]
    url = f"{proxy.url}/v1/warehouse/kv/{name}?request_number={session}.{last + 1}.{last + 1}"
    urlopen(Request(url, b"the clone", method="PUT")).close()

    proxied.kv.put(name, "the original")
    assert [entry.text for entry in proxied.kv.list(name)] == ["the original"]


def test_idle_session_is_not_tried(
    nekoq_client: nekoq.Client,
    proxied: nekoq.Client,
    proxy: Proxy,
    name: str,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    revision = proxied.kv.put(name, "1")
    expire(nekoq_client, proxy)
    an_hour_later = time.time() + 3600
    monkeypatch.setattr("time.time", lambda: an_hour_later)

    proxy.lose = ["/kv/"]
    assert proxied.kv.compare_and_set(name, revision, "2")


def test_closed_connection_is_not_tried(
    connect: Connect, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.http._TRUSTED_SECONDS", 0)
    with LocalSwitch() as server:
        client = connect(server.url)
        client.kv.put(name, "1")
        server.stop()
        shutil.rmtree(server.data_dir)  # with the session
        server.start()
        assert client.kv.compare_and_set(name, 0, "2")


def test_expiry_after_a_lost_response_is_an_unknown_outcome(
    nekoq_client: nekoq.Client, proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    def expire_before_the_retry() -> bool:
        expire(nekoq_client, proxy)
        return True

    proxied.ids.create(name, "sequence")
    proxy.lose, proxy.delay_until["/ids"] = ["/ids"], expire_before_the_retry
    with pytest.raises(nekoq.OutcomeUnknownError, match="session_expired"):
        proxied.ids.next(name)
    assert proxied.ids.next(name) == "2"


@pytest.mark.parametrize(
    "first", [LOST, b"HTTP/1.0 503 Upstream Reset\r\n\r\n"], ids=["lost", "proxy"]
)
@pytest.mark.parametrize(
    ("status", "code"), [(403, "forbidden"), (500, "internal"), (409, "session_expired")]
)
def test_rejected_retry_says_nothing_about_the_first_attempt(
    proxied: nekoq.Client, proxy: Proxy, name: str, first: bytes, status: int, code: str
) -> None:
    proxied.kv.put(name, "1")
    proxy.canned = [first, problem(status, code)]
    with pytest.raises(nekoq.OutcomeUnknownError, match=code):
        proxied.kv.put(name, "2")


def test_changed_permissions_need_a_new_number(
    proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    proxied.kv.put(name, "1")
    changed = problem(409, "conflict", field="auth_revision")
    proxy.canned = [changed] * 4
    proxied.kv.put(name, "2")
    assert [number[1] for number in numbers(proxy, "/kv/")] == [1, 2, 3, 4, 5, 6]

    proxy.canned = [changed] * 5
    with pytest.raises(nekoq.ConflictError):
        proxied.kv.put(name, "3")


def test_write_waits_for_the_rate_of_a_quota(
    proxied: nekoq.Client, proxy: Proxy, name: str
) -> None:
    """The session stores that rejection, so a retry with the same number would never pass."""
    proxied.call("warehouse-quota-set", {"prefix": name, "write_rate": 1})
    writes = 0
    while len(proxy.requests("/kv/")) == writes:  # until one was retried
        proxied.kv.put(name, "1")
        writes += 1


def test_throttled_retry_keeps_its_number(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.kv.put(name, "1")
    proxy.canned = [LOST, problem(429, "too_many_requests")]
    proxied.kv.put(name, "2")
    assert [number[1] for number in numbers(proxy, "/kv/")] == [1, 2, 2, 2]


def test_slow_write_holds_up_no_other(
    proxied: nekoq.Client, proxy: Proxy, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.sessions._WINDOW", 3)
    proxy.slow = "slow"
    with ThreadPoolExecutor() as threads:
        slow = threads.submit(proxied.kv.put, f"{name}-slow", "1")
        eventually(lambda: proxy.requests("slow"))
        for _ in range(4):
            proxied.kv.put(f"{name}-fast", "1")
        proxy.slow = None
        assert slow.result()

    assert [number[1:] for number in numbers(proxy, "fast")] == [(2, 1), (3, 1), (1, 1), (2, 2)]


def test_abandoned_write_is_finished(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.kv.put(name, "1")
    proxy.canned = [LOST, problem(429, "too_many_requests", "Retry-After: 3600\r\n")]
    with pytest.raises(nekoq.OutcomeUnknownError):
        proxied.kv.put(name, "2")

    proxied.kv.put(name, "3")
    assert numbers(proxy, "/kv/")[-1][1:] == (3, 3)


def test_close_ends_the_session(connect: Connect, proxy: Proxy, name: str) -> None:
    with connect(proxy.url) as client:
        client.kv.put(name, "1")
    client.close()
    assert len(proxy.requests(f"{SESSIONS}/{numbers(proxy, '/kv/')[0][0]}")) == 1

    with connect(proxy.url) as client:
        client.kv.put(name, "1")
        proxy.running.clear()  # a frozen node neither fails nor blocks the close
    proxy.running.set()


def test_close_leaves_a_write_its_session(connect: Connect, proxy: Proxy, name: str) -> None:
    client = connect(proxy.url)
    proxy.slow = "slow"
    with ThreadPoolExecutor() as threads:
        slow = threads.submit(client.kv.put, f"{name}-slow", "1")
        eventually(lambda: proxy.requests("slow"))
        client.kv.get(name)  # leaves an idle connection
        client.close()
        proxy.slow = None
        assert slow.result()


@pytest.mark.parametrize(
    ("part", "rejection"),
    [
        (SESSIONS, problem(404, "not_found")),
        ("request_number", problem(400, "unknown_field", field="request_number")),
    ],
    ids=["session", "number"],
)
def test_node_without_sessions(
    proxied: nekoq.Client, proxy: Proxy, name: str, part: str, rejection: bytes
) -> None:
    proxy.canned_for[part] = rejection
    with pytest.raises(nekoq.Error, match="upgrade all nodes before the SDK") as raised:
        proxied.kv.put(name, "1")
    assert type(raised.value) is nekoq.Error
    assert proxied.kv.get(name) is None


FORKS = """
import ctypes, multiprocessing, os, sys, nekoq
url, name, how = sys.argv[1:]
client = nekoq.Client(url)

# One write each: only the latest number of a shared session would be taken for a retry.
def child(who):
    client.mq.enqueue(name, who)
    if who == "c":
        client.close()

client.mq.enqueue(name, "a")
for who in "bc":
    if how == "multiprocessing":
        process = multiprocessing.get_context("fork").Process(target=child, args=(who,))
        process.start()
        process.join()
    # The C function runs none of Python's hooks.
    elif (ctypes.PyDLL(None).fork() if how == "c" else os.fork()) == 0:
        child(who)
        os._exit(0)
    else:
        os.wait()
client.mq.enqueue(name, "d")
"""


@pytest.mark.parametrize("how", ["os", "c", "multiprocessing"])
def test_fork_keeps_all_writes(
    nekoq_client: nekoq.Client, proxy: Proxy, name: str, how: str
) -> None:
    nekoq_client.mq.create_queue(name)
    command = [sys.executable, "-c", FORKS, proxy.url, name, how]
    subprocess.run(command, check=True, timeout=PATIENCE)

    stored = [message.text for message in nekoq_client.mq.peek(name)]
    assert stored == list("abcd")
    assert opened(proxy) == 3  # the children have left their parent's session open


PENDING = """
import os, sys, threading, time, nekoq
from nekoq._core import merging
url, name = sys.argv[1:]
merging._LINGER_SECONDS = 600
client = nekoq.Client(url)

threads = [threading.Thread(target=client.mq.enqueue, args=(name, "parent")) for _ in range(3)]
for thread in threads:
    thread.start()
while not client.mq._core._queues.destination(name)._open:
    time.sleep(0.01)

if os.fork() == 0:
    client.mq.enqueue(name, "child")
    os._exit(0)
for thread in threads:
    thread.join()
assert os.wait()[1] == 0
"""


def test_fork_while_a_session_and_a_batch_are_pending(
    nekoq_client: nekoq.Client, proxy: Proxy, name: str
) -> None:
    nekoq_client.mq.create_queue(name)
    proxy.slow = SESSIONS
    with subprocess.Popen([sys.executable, "-c", PENDING, proxy.url, name]) as program:
        try:
            eventually(lambda: opened(proxy) == 2)
            proxy.slow = None
            assert program.wait(PATIENCE) == 0
        finally:
            program.kill()

    stored = sorted(message.text for message in nekoq_client.mq.peek(name))
    assert stored == ["child", "parent", "parent", "parent"]


def test_session_outlasts_a_restart(connect: Connect, name: str) -> None:
    with LocalSwitch() as server, Proxy(server.url) as proxy:
        client = connect(proxy.url)
        client.ids.create(name, "sequence")

        def restart() -> bool:
            server.stop()
            server.start()
            return True

        proxy.lose, proxy.delay_until["/ids"] = ["/ids"], restart
        assert [client.ids.next(name) for _ in range(2)] == ["1", "2"]
