"""A worker stops its handlers, and goes on without those that do not stop."""

import asyncio
import contextlib
import queue
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from support import PATIENCE, Connect, Proxy, eventually, make_queue, start_run

import nekoq
from nekoq.testing import LocalSwitch


@pytest.fixture(scope="module")
def impatient_server() -> Iterator[LocalSwitch]:
    with LocalSwitch({"scheduling.kill_grace": "300ms"}) as server:
        yield server


class Hanging:
    """A handler whose first call ignores its cancellation until the test ends."""

    def __init__(self) -> None:
        self.calls = queue.Queue[nekoq.Run]()
        self.release = threading.Event()
        self._is_first = True

    def block(self, run: nekoq.Run) -> None:
        hangs, self._is_first = self._is_first, False
        self.calls.put(run)
        if hangs:
            self.release.wait(2 * PATIENCE)

    async def suppress(self, run: nekoq.Run) -> None:
        work = asyncio.ensure_future(asyncio.to_thread(self.block, run))
        while not work.done():
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.shield(work)

    def work(self, client: nekoq.Client, name: str) -> None:
        is_blocking = isinstance(client, nekoq.Client)
        client.jobs.work(name, handler=self.block if is_blocking else self.suppress)


@pytest.fixture
def hanging(impatient: nekoq.Client) -> Iterator[Hanging]:
    handler = Hanging()
    yield handler
    handler.release.set()


@pytest.fixture
def impatient(impatient_server: LocalSwitch, connect: Connect) -> nekoq.Client:
    return connect(impatient_server.url)


def set_job(client: nekoq.Client, name: str, **fields: Any) -> None:
    client.jobs.set(name, target={"worker": {"queue": name}}, **fields)


def worker_id(client: nekoq.Client, name: str) -> str:
    (worker,) = client.call("scheduling-worker-list", {"queue": name})["workers"]
    return str(worker["worker"])


@pytest.mark.parametrize("state", ["timed_out", "killed"])
def test_hung_handler_is_abandoned(
    impatient: nekoq.Client,
    hanging: Hanging,
    name: str,
    state: str,
    caplog: pytest.LogCaptureFixture,
) -> None:
    set_job(impatient, name, timeout="1s" if state == "timed_out" else "1h")
    hanging.work(impatient, name)
    first = impatient.jobs.run(name)["run"]
    hanging.calls.get(timeout=PATIENCE)
    if state == "killed":
        impatient.call("scheduling-run-kill", {"run": first})
    assert impatient.jobs.wait_run(first, timeout=PATIENCE)["state"] == state

    second = impatient.jobs.run(name)["run"]
    assert impatient.jobs.wait_run(second, timeout=PATIENCE)["state"] == "succeeded"
    eventually(lambda: f"the handler of run {first} has not stopped" in caplog.text)
    assert "make it return when run.cancelled is set" in caplog.text


def test_on_lost_fail_allows_no_retry_beside_a_hung_handler(
    impatient: nekoq.Client, hanging: Hanging, name: str
) -> None:
    set_job(impatient, name, timeout="1s", on_lost="fail", retry={"most": 3})
    hanging.work(impatient, name)
    run = impatient.jobs.wait_run(impatient.jobs.run(name)["run"], timeout=PATIENCE)
    assert (run["state"], hanging.calls.qsize()) == ("lost", 1)


def test_next_attempt_starts_beside_the_handler_of_a_lost_lease(
    impatient: nekoq.Client, hanging: Hanging, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    hanging.work(impatient, name)
    run = start_run(impatient, name)
    hanging.calls.get(timeout=PATIENCE)
    impatient.call("scheduling-worker-leave", {"worker": worker_id(impatient, name)})

    assert impatient.jobs.wait_run(run, timeout=PATIENCE)["state"] == "succeeded"
    assert f"the handler of run {run} has not stopped" in caplog.text
    assert "a server has ended it" in caplog.text


def test_handler_is_not_abandoned_while_the_lease_lives(
    impatient_server: LocalSwitch, name: str
) -> None:
    def handle(run: nekoq.Run) -> None:
        with run._worker._state:  # as if no server had responded for a minute
            run._worker._cancel_overdue(time.monotonic() + 60)
            run._worker._enforce_deadlines(time.monotonic() + 120)

    with nekoq.Client(impatient_server.url) as client:
        set_job(client, name, on_lost="fail")
        client.jobs.work(name, handle)
        run = client.jobs.wait_run(client.jobs.run(name)["run"], timeout=PATIENCE)
    assert run["state"] == "succeeded"


def test_blocked_loop_is_blamed_for_a_lost_lease(
    name: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def handle(run: nekoq.Run) -> None:
        if run.attempt == 1:
            eventually(lambda: admin.jobs.get_run(run.id)["state"] != "running")

    async def main() -> None:
        async with nekoq.aio.Client(server.url) as client:
            await client.jobs.work(name, handle)
            await client.jobs.wait_run(start_run(admin, name), timeout=PATIENCE)

    with (
        LocalSwitch({"scheduling.worker_lease": "2s"}) as server,
        nekoq.Client(server.url) as admin,
    ):
        asyncio.run(main())
    assert "blocked the event loop" in caplog.text and "connection" not in caplog.text


def test_run_does_not_start_after_another_has_blocked_past_the_lease(name: str) -> None:
    calls: list[tuple[str, int]] = []

    async def handle(run: nekoq.Run) -> None:
        calls.append((run.id, run.attempt))
        if len(calls) == 1:
            eventually(lambda: all(admin.jobs.get_run(id)["state"] != "running" for id in ids))

    async def main() -> None:
        async with nekoq.aio.Client(server.url) as client:
            await client.jobs.work(name, handle, concurrency=2)
            for id in ids:
                await client.jobs.wait_run(id, timeout=PATIENCE)

    with (
        LocalSwitch({"scheduling.worker_lease": "2s"}) as server,
        nekoq.Client(server.url) as admin,
    ):
        set_job(admin, name, concurrency="allow")
        ids = [admin.jobs.run(name)["run"] for _ in range(2)]
        asyncio.run(main())
    assert [attempt for _, attempt in calls].count(1) == 1


def test_coroutine_that_swallows_its_cancellation_does_not_succeed(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str
) -> None:
    async def handle(_: nekoq.Run) -> None:
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.Future()

    async def main() -> str:
        async with nekoq.aio.Client(nekoq_server.url) as client:
            await client.jobs.work(name, handle)
            run = await client.jobs.run(name)
            return (await client.jobs.wait_run(run["run"], timeout=PATIENCE))["state"]

    set_job(nekoq_client, name, timeout="1s")
    assert asyncio.run(main()) == "timed_out"


def test_shutdown_lets_a_cancelled_handler_stop_before_the_run_passes_on(
    proxy: Proxy, name: str, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("nekoq._core.worker.STOP_SECONDS", PATIENCE)
    started = threading.Event()

    def handle(run: nekoq.Run) -> None:
        started.set()
        run.cancelled.wait(PATIENCE)
        run.log("has cleaned up")

    with nekoq.Client(proxy.url) as client:
        with client.jobs.work(name, handle, grace=0):
            run = start_run(client, name)
            assert started.wait(PATIENCE)
        assert "has cleaned up" in str(client.call("scheduling-log", {"run": run}))
        assert client.jobs.get_run(run)["state"] == "waiting"
    assert f"the handler of run {run} outlasted the grace period" in caplog.text


@pytest.mark.parametrize(("stops", "state"), [(True, "lost"), (False, "failed")])
def test_child_process_that_is_stopped_with_the_worker(
    nekoq_client: nekoq.Client, name: str, stops: bool, state: str
) -> None:
    def handle(_: nekoq.Run) -> None:
        if stops:
            worker.stop()
        subprocess.run("kill -TERM $$", shell=True, check=True)

    set_job(nekoq_client, name, on_lost="fail")
    with nekoq_client.jobs.work(name, handle) as worker:
        run = nekoq_client.jobs.run(name)["run"]
        assert nekoq_client.jobs.wait_run(run, timeout=PATIENCE)["state"] == state


def test_stopping_worker_does_not_get_the_run_that_it_has_lost(
    nekoq_client: nekoq.Client, name: str
) -> None:
    attempts = []

    def handle(run: nekoq.Run) -> None:
        attempts.append(run.attempt)
        worker.stop()
        raise subprocess.CalledProcessError(-signal.SIGTERM, "export")

    set_job(nekoq_client, name)
    with nekoq_client.jobs.work(name, handle) as worker:
        nekoq_client.jobs.run(name)
        worker.wait()
    assert attempts == [1]


def stop_child() -> None:
    subprocess.run("kill -TERM $$", shell=True, check=True)


def wrap_stopped_child() -> None:
    try:
        stop_child()
    except subprocess.CalledProcessError as error:
        wrapped = OSError("cannot export")
        wrapped.__cause__ = error
    raise nekoq.Reject("cannot handle") from wrapped


@pytest.mark.parametrize("work", [stop_child, wrap_stopped_child])
def test_child_process_that_is_stopped_with_the_consumer(
    nekoq_client: nekoq.Client, name: str, work: Callable[[], None]
) -> None:
    def handle(_: nekoq.Message) -> None:
        consumer.stop()
        work()

    make_queue(nekoq_client, name, back_off=["10m"])
    consumer = nekoq_client.mq.consume(name, handle)
    nekoq_client.mq.enqueue(name, "x")
    assert consumer.wait(PATIENCE)
    assert nekoq_client.call("mq-take", {"queue": name, "wait": "20s"})["messages"]
