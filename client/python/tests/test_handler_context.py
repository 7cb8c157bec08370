"""Each call of a handler has its own copy of the context variables."""

import asyncio
import decimal
import queue
from contextvars import ContextVar, copy_context

from support import PATIENCE, make_queue, start_run

import nekoq
from nekoq.testing import LocalSwitch

tenant = ContextVar("tenant", default="unset")


def test_blocking_client(nekoq_client: nekoq.Client, name: str) -> None:
    seen = queue.Queue[str]()

    def handle(_: object) -> None:
        seen.put(tenant.get())
        tenant.set("leaked")

    def start() -> None:
        tenant.set("at the start")
        nekoq_client.mq.consume(name, handle)
        nekoq_client.jobs.work(name, handle)
        nekoq_client.config.listen(name, handle, allow_empty=True)
        tenant.set("afterwards")

    make_queue(nekoq_client, name)
    copy_context().run(start)
    for value in "12":
        cause_three_calls(nekoq_client, name, value)
        assert [seen.get(timeout=PATIENCE) for _ in range(3)] == ["at the start"] * 3


def test_asyncio_client(nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str) -> None:
    async def main() -> None:
        seen = asyncio.Queue[list[str]]()

        async def read() -> str:
            return tenant.get()

        async def handle(_: object) -> None:
            values = [tenant.get()]
            tenant.set("own")
            await asyncio.sleep(0)
            values += [tenant.get(), await asyncio.create_task(read())]
            seen.put_nowait(values)

        async with nekoq.aio.Client(nekoq_server.url) as client:
            tenant.set("at the start")
            await client.mq.consume(name, handle)
            await client.jobs.work(name, handle)
            await client.config.listen(name, handle, allow_empty=True)
            tenant.set("afterwards")

            for value in "12":
                await asyncio.to_thread(cause_three_calls, nekoq_client, name, value)
                for _ in range(3):
                    values = await asyncio.wait_for(seen.get(), PATIENCE)
                    assert values == ["at the start", "own", "own"]

    make_queue(nekoq_client, name)
    asyncio.run(main())


def test_cancelled_coroutine_cleans_up_in_its_context(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str
) -> None:
    async def main() -> str:
        seen = asyncio.Queue[str]()

        async def handle(_: nekoq.Message) -> None:
            token = tenant.set("own")
            try:
                await asyncio.Future()
            finally:
                value = tenant.get()
                tenant.reset(token)  # fails in any other context
                seen.put_nowait(value)

        async with nekoq.aio.Client(nekoq_server.url) as client:
            await client.mq.consume(name, handle, timeout=0.05)
            return await asyncio.wait_for(seen.get(), PATIENCE)

    make_queue(nekoq_client, name)
    nekoq_client.mq.enqueue(name, "x")
    assert asyncio.run(main()) == "own"


def test_decimal_context_is_not_shared(client: nekoq.Client, name: str) -> None:
    seen = queue.Queue[int]()

    def handle(_: object) -> None:
        precision, decimal.getcontext().prec = decimal.getcontext().prec, 3
        seen.put(precision)

    make_queue(client, name)
    with decimal.localcontext(decimal.Context(prec=10)) as own:
        client.mq.consume(name, handle)
        client.mq.publish_many(name, [nekoq.NewMessage(body) for body in "12"])
        assert [seen.get(timeout=PATIENCE) for _ in "12"] == [10, 10]
        assert own.prec == 10


def cause_three_calls(client: nekoq.Client, name: str, value: str) -> None:
    client.mq.publish(name, value)
    client.config.set(name, "value", value)
    client.jobs.wait_run(start_run(client, name), timeout=PATIENCE)
