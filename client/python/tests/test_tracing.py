"""Messages and runs continue the trace of the code that has caused them."""

import asyncio
import queue
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from opentelemetry import baggage, context, trace
from opentelemetry.sdk.trace import TracerProvider
from support import PATIENCE, make_queue

import nekoq
from nekoq.testing import LocalSwitch

TRACE_ID = "0af7651916cd43dd8448eb211c80319c"
EXPLICIT = f"00-{TRACE_ID}-b7ad6b7169203331-01"
Seen = tuple[int, int, str]
NO_TRACE: Seen = (0, 0, "")
EXPLICIT_IDS = (int(TRACE_ID, 16), 0xB7AD6B7169203331)

tracer = TracerProvider().get_tracer(__name__)

SENDERS: dict[str, Callable[..., object]] = {
    "publish": lambda client, name, **more: client.mq.publish(name, "x", **more),
    "enqueue": lambda client, name, **more: client.mq.enqueue(name, "x", **more),
    "step.publish": lambda c, name, **more: c.transact([nekoq.step.publish(name, "x", **more)]),
    "step.enqueue": lambda c, name, **more: c.transact([nekoq.step.enqueue(name, "x", **more)]),
}
STARTERS: dict[str, Callable[..., object]] = {
    "run": lambda client, name, **more: client.jobs.run(name, **more),
    "step.run_job": lambda client, name, **more: client.transact(
        [nekoq.step.run_job(name)], **more
    ),
}


def current() -> Seen:
    span = trace.get_current_span().get_span_context()
    return span.trace_id, span.span_id, span.trace_state.to_header()


@contextmanager
def request_span() -> Iterator[Seen]:
    """Enter a new span with a tracestate, and with baggage that must stay in this process."""
    state = trace.TraceState([("vendor", "a:1")])
    parent = trace.SpanContext(1, 2, True, trace.TraceFlags(trace.TraceFlags.SAMPLED), state)
    token = context.attach(baggage.set_baggage("user", "ann"))
    try:
        with (
            trace.use_span(trace.NonRecordingSpan(parent)),
            tracer.start_as_current_span("request"),
        ):
            yield current()
    finally:
        context.detach(token)


@pytest.fixture
def handled(nekoq_client: nekoq.Client, name: str) -> Callable[[], Seen]:
    """Starts a consumer and a worker inside a span, and returns the trace of their next handler."""
    seen = queue.Queue[Seen]()
    make_queue(nekoq_client, name)
    nekoq_client.jobs.set(name, target={"worker": {"queue": name}})
    with tracer.start_as_current_span("start-up"):
        nekoq_client.mq.consume(name, lambda _: seen.put(current()))
        nekoq_client.jobs.work(name, lambda _: seen.put(current()))
    return lambda: seen.get(timeout=PATIENCE)


@pytest.mark.parametrize("how", SENDERS | STARTERS)
def test_handler_continues_the_trace(
    nekoq_client: nekoq.Client, name: str, handled: Callable[[], Seen], how: str
) -> None:
    with request_span() as sent:
        (SENDERS | STARTERS)[how](nekoq_client, name)
    assert handled() == sent


@pytest.mark.parametrize("how", ["publish", "run"])
def test_handler_without_a_trace(
    nekoq_client: nekoq.Client, name: str, handled: Callable[[], Seen], how: str
) -> None:
    (SENDERS | STARTERS)[how](nekoq_client, name)
    assert handled() == NO_TRACE


@pytest.mark.parametrize("how", SENDERS)
@pytest.mark.parametrize(
    ("explicit", "headers"),
    [
        ({}, {"traceparent", "tracestate"}),
        ({"traceparent": EXPLICIT}, {"traceparent"}),
        ({"headers": {"TraceParent": EXPLICIT}}, {"TraceParent"}),
        ({"headers": {"ce-traceparent": EXPLICIT}}, {"ce-traceparent"}),
    ],
)
def test_headers(
    nekoq_client: nekoq.Client, name: str, how: str, explicit: Any, headers: set[str]
) -> None:
    make_queue(nekoq_client, name)
    with request_span():
        SENDERS[how](nekoq_client, name, **explicit)

    (message,) = nekoq_client.mq.peek(name)
    assert message.headers.keys() == headers
    assert (EXPLICIT in message.headers.values()) == bool(explicit)


@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({"Traceparent": EXPLICIT, "TRACESTATE": "a=b"}, (*EXPLICIT_IDS, "a=b")),
        ({"traceparent": [EXPLICIT, "other"]}, (*EXPLICIT_IDS, "")),
        ({"ce-traceparent": EXPLICIT, "ce-tracestate": "a%3Db"}, (*EXPLICIT_IDS, "a=b")),
        ({"traceparent": f"01{EXPLICIT[2:]}-more"}, (*EXPLICIT_IDS, "")),
        ({"traceparent": EXPLICIT, "tracestate": "no pair"}, (*EXPLICIT_IDS, "")),
        ({"traceparent": EXPLICIT, "tracestate": f"a=b,{' ' * 600}c=d"}, (*EXPLICIT_IDS, "a=b")),
        ({"traceparent": f"{EXPLICIT}-more"}, NO_TRACE),
        ({"traceparent": EXPLICIT.replace(TRACE_ID, "0" * 32)}, NO_TRACE),
        ({"traceparent": "nonsense"}, NO_TRACE),
    ],
)
def test_headers_of_other_producers(
    nekoq_client: nekoq.Client, name: str, handled: Callable[[], Seen], headers: Any, expected: Seen
) -> None:
    nekoq_client.mq.publish(name, "x", headers=headers)
    assert handled() == expected


@pytest.mark.parametrize("how", STARTERS)
def test_repetition_in_another_span_is_the_same_request(
    nekoq_client: nekoq.Client, name: str, how: str
) -> None:
    nekoq_client.jobs.set(name, target={"worker": {"queue": name}})
    with request_span():
        first = STARTERS[how](nekoq_client, name, idempotency_key=name)
    with request_span():
        assert STARTERS[how](nekoq_client, name, idempotency_key=name) == first


def test_concurrent_tasks(nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str) -> None:
    async def main() -> None:
        seen = asyncio.Queue[Seen]()

        async def handle(_: object) -> None:
            await asyncio.sleep(0)
            seen.put_nowait(current())

        async def send(how: str) -> Seen:
            with request_span() as sent:
                await (client.jobs.run(name) if how == "run" else client.mq.publish(name, how))
            return sent

        async with nekoq.aio.Client(nekoq_server.url) as client:
            await client.mq.consume(name, handle, concurrency=2)
            await client.jobs.work(name, handle)
            sent = await asyncio.gather(*map(send, ["run", "a", "b"]))
            assert {await asyncio.wait_for(seen.get(), PATIENCE) for _ in sent} == set(sent)

    make_queue(nekoq_client, name)
    nekoq_client.jobs.set(name, target={"worker": {"queue": name}})
    asyncio.run(main())


def test_library_is_not_imported(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str
) -> None:
    program = f"""
import sys, nekoq
with nekoq.Client({nekoq_server.url!r}) as client:
    client.mq.publish({name!r}, "x", traceparent={EXPLICIT!r})
    client.mq.consume({name!r}, lambda _: client.stop())
    client.run_forever()
assert "opentelemetry" not in sys.modules
"""
    make_queue(nekoq_client, name)
    subprocess.run([sys.executable, "-c", program], check=True, timeout=PATIENCE)
