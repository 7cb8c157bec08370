import asyncio
import contextlib
import threading
from typing import Any

import pytest
from support import PATIENCE, eventually, make_queue, queue_counts

import nekoq
from nekoq.testing import LocalSwitch

REASON = "timeout: the handler exceeded its time limit of 0.2s"


def dead_letters(client: nekoq.Client, name: str) -> Any:
    return client.call("mq-dead-list", {"queue": name})["messages"]


@pytest.mark.parametrize("obeys", [True, False])
def test_slow_handler_fails_and_its_key_goes_on(
    client: nekoq.Client, name: str, obeys: bool
) -> None:
    release = threading.Event()
    seen: list[str] = []

    def handle(message: nekoq.Message) -> None:
        seen.append(message.text)
        if message.text == "slow" and obeys:
            eventually(lambda: message.lost)
        elif message.text == "slow":
            release.wait(PATIENCE)

    make_queue(client, name, order_by="key", back_off=["1ms"], max_deliveries=2)
    client.mq.publish_many(name, [nekoq.NewMessage(body, key="a") for body in ("slow", "quick")])
    with client.mq.consume(name, handle, timeout=0.2):
        eventually(lambda: queue_counts(client, name)["acked"] == 1)
        release.set()

    assert seen == ["slow", "slow", "quick"]
    assert REASON in str(dead_letters(client, name))


def test_coroutine_that_swallows_its_cancellation(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str
) -> None:
    make_queue(nekoq_client, name, max_deliveries=1)
    nekoq_client.mq.publish_many(name, ["slow", "quick"])
    events: list[str] = []

    async def main() -> None:
        went_on = asyncio.Event()

        async def handle(message: nekoq.Message) -> None:
            events.append(message.text)
            if message.text == "quick":
                went_on.set()
            with contextlib.suppress(asyncio.CancelledError):
                await went_on.wait()
                return
            events.append("cancelled")
            await went_on.wait()

        async with nekoq.aio.Client(nekoq_server.url) as client:
            await client.mq.consume(name, handle, timeout=0.2)
            await asyncio.wait_for(went_on.wait(), PATIENCE)

    asyncio.run(main())
    assert events == ["slow", "cancelled", "quick"]
    assert REASON in str(dead_letters(nekoq_client, name))


@pytest.mark.parametrize("timeout", [0, -1, float("nan"), float("inf")])
def test_invalid_timeout(nekoq_client: nekoq.Client, name: str, timeout: float) -> None:
    with pytest.raises(ValueError, match="timeout is"):
        nekoq_client.mq.consume(name, print, timeout=timeout)
