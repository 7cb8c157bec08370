"""No error of a handler ends its loop."""

import asyncio
import queue

import pytest
from support import PATIENCE, eventually, make_queue, queue_counts, start_run

import nekoq
from nekoq.testing import LocalSwitch


class UnprintableError(Exception):
    def __repr__(self) -> str:
        raise ValueError


@pytest.mark.parametrize(
    "error", [asyncio.CancelledError, SystemExit, GeneratorExit, UnprintableError]
)
def test_loops_go_on(client: nekoq.Client, name: str, error: type[BaseException]) -> None:
    calls = queue.Queue[object]()

    def fail(argument: object) -> None:
        calls.put(argument)
        raise error

    def run_fails() -> None:
        run = start_run(client, name)
        eventually(lambda: client.jobs.get_run(run)["state"] == "failed")

    make_queue(client, name, ack_wait="10m")
    client.mq.consume(name, handler=fail)
    client.jobs.work(name, handler=fail)
    client.config.listen(name, on_change=fail, allow_empty=True)
    for value in "12":
        client.mq.publish(name, value)
        client.config.set(name, "value", value)
        run_fails()
        kinds = {type(calls.get(timeout=PATIENCE)) for _ in range(3)}
        assert kinds == {nekoq.Message, nekoq.Run, nekoq.ConfigValues}
    assert queue_counts(client, name)["acked"] == 0


def test_cancelling_all_tasks_ends_a_consumer(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str
) -> None:
    make_queue(nekoq_client, name, ack_wait="10m")
    nekoq_client.mq.publish_many(name, ["1", "2"])

    async def main() -> None:
        started = asyncio.Queue[nekoq.Message]()

        async def handle(message: nekoq.Message) -> None:
            started.put_nowait(message)
            await asyncio.Future()

        async with nekoq.aio.Client(nekoq_server.url) as client:
            await client.mq.consume(name, handle, prefetch=2, grace=600)
            await started.get()
            tasks = asyncio.all_tasks() - {asyncio.current_task()}
            for task in tasks:
                task.cancel()
            _, pending = await asyncio.wait(tasks, timeout=PATIENCE)
            assert not pending and started.empty()

    asyncio.run(main())
