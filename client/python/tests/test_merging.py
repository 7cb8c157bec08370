"""Concurrent enqueues and publishes share requests, and each caller keeps its own result."""

import asyncio
import contextvars
import subprocess
import sys
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from opentelemetry.sdk.trace import TracerProvider
from support import PATIENCE, Connect, Proxy, eventually, make_queue, problem

import nekoq
from nekoq._core.frames import decode_frames

BATCH = 8


@pytest.fixture
def batches(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """After a call of the result, the next BATCH messages share a request, whatever the timing."""

    def start() -> None:
        monkeypatch.setattr("nekoq._core.merging._MAX_IN_FLIGHT", 0)
        monkeypatch.setattr("nekoq._core.merging._LINGER_SECONDS", PATIENCE)
        monkeypatch.setattr("nekoq._core.merging._MAX_MESSAGES", BATCH)

    return start


def together(call: Callable[[Any], object], arguments: Iterable[object] = range(BATCH)) -> Any:
    """Make the calls at once, and return the result or error of each."""
    with ThreadPoolExecutor(BATCH) as threads:
        futures = [threads.submit(call, one) for one in arguments]
    return [future.exception() or future.result() for future in futures]


def sizes(proxy: Proxy) -> list[int]:
    """Return the number of messages in each request."""
    writes = proxy.requests("/messages?request_number")
    return [len(decode_frames(seen.body)["messages"]) for seen in writes]


def stored(client: nekoq.Client, name: str) -> dict[str, str]:
    return {message.id: message.text for message in client.mq.peek(name, limit=2000)}


def test_each_caller_gets_its_id(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    make_queue(proxied, name)
    batches()
    proxy.lose = ["/messages"]
    ids = together(lambda n: proxied.mq.enqueue(name, n))

    assert sizes(proxy) == [BATCH, BATCH]
    assert stored(proxied, name) == {id: str(n) for n, id in enumerate(ids)}


def test_duplicates_within_a_batch(
    proxied: nekoq.Client, name: str, batches: Callable[[], None]
) -> None:
    make_queue(proxied, name)
    batches()
    ids = together(lambda n: proxied.mq.enqueue(name, n % 2, id=str(n % 2)))
    assert ids == ids[:2] * (BATCH // 2)
    assert stored(proxied, name) == {ids[0]: "0", ids[1]: "1"}


def test_each_caller_gets_its_unrouted_report(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    proxied.mq.create_topic(name)
    proxied.mq.create_queue(name)
    proxied.mq.bind(name, name, key="bound")
    proxied.mq.publish(name, "shows that the topic is atomic", key="bound")
    batches()
    keys = ["bound", "lost"] * (BATCH // 2)
    results = together(lambda key: proxied.mq.publish(name, "", key=key, unrouted="error"), keys)

    assert sizes(proxy) == [1, BATCH]
    assert set(results[::2]) < stored(proxied, name).keys()
    assert [(error.indexes, len(error.ids)) for error in results[1::2]] == [([0], 1)] * 4


def test_event_log_is_not_merged(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    proxied.mq.create_topic(name, kind="log")
    proxied.mq.publish(name, "first")
    batches()
    assert len(set(together(lambda n: proxied.mq.publish(name, n)))) == BATCH
    assert sizes(proxy) == [1] * (BATCH + 1)


def test_delayed_and_large_messages_go_alone(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    make_queue(proxied, name)
    batches()
    together(lambda _: proxied.mq.enqueue(name, "", delay=60))
    together(lambda _: proxied.mq.enqueue(name, bytes(129 << 10)))
    assert sizes(proxy) == [1] * (2 * BATCH)


def test_bad_message_fails_only_its_caller(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    make_queue(proxied, name)
    batches()
    with pytest.raises(UnicodeEncodeError):  # before it joins a batch
        proxied.mq.enqueue(name, "", headers={"half": "\ud83d"})
    *ids, error = together(lambda n: proxied.mq.enqueue(name, n, priority=-(n == BATCH - 1)))

    assert sizes(proxy) == [BATCH] + [1] * BATCH
    assert isinstance(error, nekoq.InvalidArgumentError) and "messages[0]" in str(error)
    assert stored(proxied, name).keys() == set(ids)


def test_full_queue_takes_what_fits(
    proxied: nekoq.Client, name: str, batches: Callable[[], None]
) -> None:
    proxied.mq.create_queue(name, max_messages=3)
    batches()
    results = together(lambda n: proxied.mq.enqueue(name, n))
    assert [one.code for one in results if isinstance(one, nekoq.Error)] == ["quota_exceeded"] * 5
    assert len(stored(proxied, name)) == 3


def test_throttled_batch_is_split(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    make_queue(proxied, name)
    batches()
    proxy.canned = [problem(429, "too_many_requests")]
    assert set(together(lambda n: proxied.mq.enqueue(name, n))) == stored(proxied, name).keys()
    assert sizes(proxy) == [BATCH] + [1] * BATCH


def test_batch_that_may_be_stored_is_not_split(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    def reject_the_retry() -> bool:
        proxy.canned = [problem(413, "too_large")]
        return True

    make_queue(proxied, name)
    batches()
    proxy.lose, proxy.delay_until["/messages"] = ["/messages"], reject_the_retry
    errors = together(lambda n: proxied.mq.enqueue(name, n))

    assert [type(error) for error in errors] == [nekoq.OutcomeUnknownError] * BATCH
    assert len({id(error) for error in errors}) == BATCH
    assert len(stored(proxied, name)) == BATCH


def test_batch_ends_at_the_timeout(
    connect: Connect, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    client = connect(proxy.url, timeout=1)
    batches()
    proxy.down = True
    errors = together(lambda n: client.mq.enqueue(name, n))
    assert all(isinstance(error, nekoq.UnavailableError) for error in errors)


def test_each_caller_keeps_its_trace(
    proxied: nekoq.Client, proxy: Proxy, name: str, batches: Callable[[], None]
) -> None:
    tracer = TracerProvider().get_tracer(__name__)

    def enqueue(n: int) -> object:
        if n % 2:
            return proxied.mq.enqueue(name, "")
        with tracer.start_as_current_span("request") as span:
            return proxied.mq.enqueue(name, f"{span.get_span_context().trace_id:032x}")

    make_queue(proxied, name)
    batches()
    together(lambda n: contextvars.Context().run(enqueue, n))

    assert sizes(proxy) == [BATCH] and "traceparent" not in proxy.seen[-1].headers
    for message in proxied.mq.peek(name):
        assert str(message.headers.get("traceparent", ""))[3:35] == message.text


def test_gather_is_stored_in_order(nekoq_client: nekoq.Client, proxy: Proxy, name: str) -> None:
    async def main() -> None:
        async with nekoq.aio.Client(proxy.url, max_connections=1, timeout=PATIENCE) as client:
            await asyncio.gather(*(client.mq.enqueue(name, n) for n in range(1100)))

    nekoq_client.mq.create_queue(name)
    asyncio.run(main())
    assert sizes(proxy) == [1, 1, 512, 512, 74]
    assert list(stored(nekoq_client, name).values()) == [str(n) for n in range(1100)]


def test_cancelled_callers(nekoq_client: nekoq.Client, proxy: Proxy, name: str) -> None:
    async def main() -> None:
        async with nekoq.aio.Client(proxy.url, timeout=PATIENCE) as client:
            proxy.slow = "/messages"
            bodies = [{"n": n} for n in range(6)]
            calls = [asyncio.create_task(client.mq.enqueue(name, body)) for body in bodies]
            await asyncio.sleep(0)  # two go alone, and the others join a batch
            bodies[5]["n"] = -1
            calls[2].cancel()  # it has started the batch

            await asyncio.to_thread(eventually, lambda: len(sizes(proxy)) == 3)
            calls[3].cancel()
            proxy.slow = None
            await asyncio.gather(*calls[:2], *calls[4:])

    nekoq_client.mq.create_queue(name)
    asyncio.run(main())
    assert sorted(one.json()["n"] for one in nekoq_client.mq.peek(name)) == [0, 1, 3, 4, 5]


def test_batch_without_callers_is_given_up(proxy: Proxy, name: str) -> None:
    async def main() -> None:
        async with nekoq.aio.Client(proxy.url, timeout=10 * PATIENCE) as client:
            await client.mq.create_queue(name)
            proxy.down = True
            calls = asyncio.gather(*(client.mq.enqueue(name, n) for n in range(5)))
            await asyncio.to_thread(eventually, lambda: 3 in sizes(proxy))
            calls.cancel()

            others = asyncio.all_tasks() - {asyncio.current_task()}
            _, retrying = await asyncio.wait(others, timeout=PATIENCE)
            assert not retrying and isinstance(calls.exception(), asyncio.CancelledError)

    asyncio.run(main())


AT_EXIT = """
import atexit, sys, nekoq
from nekoq._core import merging
merging._MAX_IN_FLIGHT = 0
atexit.register(nekoq.Client(sys.argv[1]).mq.enqueue, sys.argv[2], "bye")
"""


def test_batch_needs_no_thread_at_exit(nekoq_client: nekoq.Client, proxy: Proxy, name: str) -> None:
    nekoq_client.mq.create_queue(name)
    subprocess.run([sys.executable, "-c", AT_EXIT, proxy.url, name], check=True, timeout=PATIENCE)
    assert list(stored(nekoq_client, name).values()) == ["bye"]
