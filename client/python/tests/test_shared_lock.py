"""One lock object in several threads or tasks."""

import asyncio
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE

import nekoq
from nekoq.testing import LocalSwitch


def expire(client: nekoq.Client, name: str, kind: str = "lock") -> None:
    lease = client.call(f"warehouse-{kind}-get", {"name": name})["lease"]
    client.call("warehouse-lease-revoke", {"id": lease})


@pytest.mark.parametrize("kind", ["lock", "election"])
def test_threads(nekoq_client: nekoq.Client, name: str, kind: str) -> None:
    lock = getattr(nekoq_client, kind)(name, ttl=600)

    def write() -> int:
        return nekoq_client.kv.put(name, "", holding=lock)

    with ThreadPoolExecutor(1) as rival, ThreadPoolExecutor(1) as helper:
        with lock:
            assert not rival.submit(lock.acquire, 0).result()
            rival.submit(lock.release).result()
            assert helper.submit(write).result()

            expire(nekoq_client, name, kind)
            assert rival.submit(lock.acquire).result()
            for stale in (write, helper.submit(write).result):
                with pytest.raises(nekoq.StaleTokenError):
                    stale()

        lock.release()
        with pytest.raises(nekoq.StaleTokenError):
            write()
        assert rival.submit(write).result()
        helper.submit(lock.release).result()
    assert lock.holder() is None


def test_tasks(nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str) -> None:
    async def main() -> None:
        async with nekoq.aio.Client(nekoq_server.url) as client:
            lock = client.lock(name, ttl=600)

            async def rival() -> None:
                await lock.acquire()
                await client.kv.put(name, "", holding=lock)

            await asyncio.wait_for(lock.acquire(), PATIENCE)
            expire(nekoq_client, name)
            await asyncio.create_task(rival())
            with pytest.raises(nekoq.StaleTokenError):
                await asyncio.create_task(client.kv.put(name, "", holding=lock))
            await lock.release()
            assert await lock.holder()

    asyncio.run(main())
