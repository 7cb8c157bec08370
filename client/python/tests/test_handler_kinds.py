"""A message is acknowledged, and a run succeeds, only if the body of its handler has run."""

import asyncio
import contextlib
import functools
import queue
from collections.abc import AsyncIterator, Callable, Generator, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import pytest
from support import PATIENCE, eventually, make_queue, start_run

import nekoq
from nekoq.testing import LocalSwitch

BODY_HAS_RUN = "the body has run"


def function(_: object) -> None:
    """Fails, because only a consumer or worker that has waited for it can report that."""
    raise ValueError(BODY_HAS_RUN)


async def coroutine(argument: object) -> None:
    await asyncio.sleep(0)
    function(argument)


async def forgets_await(argument: object) -> object:
    return coroutine(argument)


def generator(argument: object) -> Iterator[None]:
    function(argument)
    yield


async def async_generator(argument: object) -> AsyncIterator[None]:
    function(argument)
    yield


class WithCall:
    def __call__(self, argument: object) -> None:
        function(argument)


class WithAsyncCall:
    async def __call__(self, argument: object) -> None:
        await coroutine(argument)


class WithGeneratorCall:
    def __call__(self, argument: object) -> Iterator[None]:
        yield from generator(argument)


class WorksInInit:
    def __init__(self, argument: object) -> None:
        function(argument)


class Awaitable:
    def __init__(self, argument: object) -> None:
        self._argument = argument

    def __await__(self) -> Generator[Any, None, None]:
        return coroutine(self._argument).__await__()


def in_pool(handler: Callable[[object], object]) -> Callable[[object], object]:
    def submit(argument: object) -> object:
        with ThreadPoolExecutor(1) as pool:
            return pool.submit(handler, argument)

    return submit


@functools.wraps(coroutine)
def runs_its_coroutine(argument: object) -> None:
    asyncio.run(coroutine(argument))


# Each handler with the error that the blocking client reports, and the one that asyncio reports.
NOT_AWAITED = "use nekoq.aio.Client"
HANDLERS: dict[str, tuple[Any, str | None, str | None]] = {
    "object": (WithCall(), BODY_HAS_RUN, BODY_HAS_RUN),
    "class": (WorksInInit, BODY_HAS_RUN, BODY_HAS_RUN),
    "future": (in_pool(function), BODY_HAS_RUN, BODY_HAS_RUN),
    "decorator that runs a coroutine": (runs_its_coroutine, BODY_HAS_RUN, None),
    "async object": (WithAsyncCall(), None, BODY_HAS_RUN),
    "forgotten await": (forgets_await, None, BODY_HAS_RUN),
    "task": (lambda one: asyncio.ensure_future(coroutine(one)), None, BODY_HAS_RUN),
    "returns a coroutine": (lambda one: coroutine(one), NOT_AWAITED, BODY_HAS_RUN),
    "future of a coroutine": (in_pool(coroutine), NOT_AWAITED, BODY_HAS_RUN),
    "awaitable": (Awaitable, NOT_AWAITED, BODY_HAS_RUN),
    "returns a generator": (lambda one: generator(one), "the generator", "the generator"),
    "returns an async one": (lambda one: async_generator(one), "the generator", "the generator"),
    "context manager": (contextlib.contextmanager(generator), "nothing enters", "nothing enters"),
    "returns a function": (lambda _: function, "missing parentheses", "missing parentheses"),
}


def results(client: nekoq.Client, name: str) -> tuple[str, str]:
    """Return the errors of a message and of a run, which are empty after a success."""
    client.mq.enqueue(name, "x")
    run = client.jobs.wait_run(start_run(client, name), timeout=PATIENCE)
    eventually(lambda: all(message.state == "dead" for message in client.mq.peek(name)))

    message_error = "".join(str(message.last_error) for message in client.mq.peek(name))
    return message_error, run["reason"] if run["state"] == "failed" else ""


def asyncio_results(url: str, admin: nekoq.Client, name: str, handler: Any) -> tuple[str, str]:
    async def main() -> tuple[str, str]:
        async with nekoq.aio.Client(url) as client:
            await client.mq.consume(name, handler)
            await client.jobs.work(name, handler)
            return await asyncio.to_thread(results, admin, name)

    make_queue(admin, name, max_deliveries=1)
    return asyncio.run(main())


@pytest.mark.parametrize("kind", [kind for kind, (_, error, _) in HANDLERS.items() if error])
def test_blocking_client(nekoq_client: nekoq.Client, name: str, kind: str) -> None:
    handler, expected, _ = HANDLERS[kind]
    make_queue(nekoq_client, name, max_deliveries=1)
    with nekoq_client.mq.consume(name, handler), nekoq_client.jobs.work(name, handler):
        for error in results(nekoq_client, name):
            assert str(expected) in error


@pytest.mark.parametrize("kind", [kind for kind, (_, _, error) in HANDLERS.items() if error])
def test_asyncio_client(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str, kind: str
) -> None:
    handler, _, expected = HANDLERS[kind]
    for error in asyncio_results(nekoq_server.url, nekoq_client, name, handler):
        assert str(expected) in error


def test_result_that_awaits_to_itself(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str
) -> None:
    class Model:
        def __await__(self) -> Generator[Any, None, "Model"]:
            return asyncio.sleep(0, self).__await__()

    assert asyncio_results(nekoq_server.url, nekoq_client, name, lambda _: Model()) == ("", "")


TEST_DOUBLES: dict[str, Callable[[], Any]] = {
    "Mock": mock.Mock,
    "MagicMock": mock.MagicMock,
    "spec of a function": lambda: mock.Mock(spec=function),
    "spec of a method": lambda: mock.MagicMock(spec=WithCall().__call__),
    "autospec of a function": lambda: mock.create_autospec(function),
    "method of an autospec": lambda: mock.create_autospec(queue.Queue, instance=True).put,
    "partial of a mock": lambda: functools.partial(mock.Mock(spec=function)),
    "returns a mock of a function": lambda: mock.Mock(return_value=mock.Mock(spec=function)),
}


@pytest.mark.parametrize("kind", TEST_DOUBLES)
def test_doubles_are_handlers(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str, kind: str
) -> None:
    handler = TEST_DOUBLES[kind]()
    assert asyncio_results(nekoq_server.url, nekoq_client, name, handler) == ("", "")
    with nekoq_client.mq.consume(name, handler), nekoq_client.jobs.work(name, handler):
        assert results(nekoq_client, name) == ("", "")


@pytest.mark.parametrize(
    ("handler", "error"),
    [
        (generator, "generator function"),
        (async_generator, "generator function"),
        (functools.partial(generator), "generator function"),
        (WithGeneratorCall().__call__, "generator function"),
        (WithGeneratorCall(), "generator function"),
        (WithCall, "pass an instance"),
        ("handle", "of type str"),
    ],
)
def test_rejected_at_the_start(client: nekoq.Client, name: str, handler: Any, error: str) -> None:
    assert_rejected(client, name, handler, error)


@pytest.mark.parametrize("handler", [coroutine, functools.partial(coroutine), WithAsyncCall()])
def test_blocking_client_rejects_a_coroutine_function(
    nekoq_client: nekoq.Client, name: str, handler: Any
) -> None:
    assert_rejected(nekoq_client, name, handler, NOT_AWAITED)


def assert_rejected(client: nekoq.Client, name: str, handler: Any, error: str) -> None:
    with pytest.raises(TypeError, match=error):
        client.mq.consume(name, handler=handler)
    with pytest.raises(TypeError, match=error):
        client.jobs.work(name, handler=handler)
    with pytest.raises(TypeError, match=error):
        client.config.listen(name, on_change=handler)
    with pytest.raises(TypeError, match=error):
        client.lock(name, on_lost=handler)
