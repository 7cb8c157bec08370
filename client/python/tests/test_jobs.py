import json
import queue
import threading
import time
from datetime import datetime, timezone
from decimal import Decimal
from typing import Any

import pytest
from support import PATIENCE, Proxy, eventually, start_run

import nekoq
from nekoq.testing import LocalSwitch


def ended(client: nekoq.Client, run: str) -> Any:
    eventually(lambda: client.call("scheduling-run-get", {"run": run}).get("ended"))
    return client.call("scheduling-run-get", {"run": run})


def test_results_and_logs(client: nekoq.Client, name: str) -> None:
    def handle(run: nekoq.Run) -> str:
        run.log(f"working on {run.params['day']}")
        run.progress(50)
        if run.params["day"] == "sunday":
            raise ValueError("closed")
        return "42 pages"

    client.jobs.work(name, handle)
    good = ended(client, start_run(client, name, day="friday"))
    assert (good["state"], good["output"]) == ("succeeded", "42 pages")
    assert "working on friday" in json.dumps(client.call("scheduling-log", {"run": good["run"]}))

    bad = ended(client, start_run(client, name, day="sunday"))
    assert bad["state"] == "failed" and "ValueError('closed')" in bad["reason"]


def test_a_run_is_executed_once(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    runs, finish = list[str](), threading.Event()

    def handle(run: nekoq.Run) -> None:
        runs.append(run.id)
        finish.wait(PATIENCE)

    run = start_run(proxied, name)
    proxy.lose = ["/poll"]
    with proxied.jobs.work(name, handle, concurrency=2):
        eventually(lambda: any(run.encode() in seen.body for seen in proxy.requests("/poll")))
        proxy.lose = ["/poll"]
        finish.set()
        assert ended(proxied, run)["state"] == "succeeded"
    assert runs == [run]


def test_kill(client: nekoq.Client, name: str) -> None:
    started = queue.Queue[nekoq.Run]()

    def handle(run: nekoq.Run) -> None:
        started.put(run)
        run.cancelled.wait(PATIENCE)

    client.jobs.work(name, handle)
    start_run(client, name)
    run = started.get(timeout=PATIENCE)
    client.call("scheduling-run-kill", {"run": run.id})
    assert run.cancelled.wait(PATIENCE)
    assert ended(client, run.id)["state"] == "killed"


def test_registers_again_after_losing_its_lease(client: nekoq.Client, name: str) -> None:
    client.jobs.work(name, lambda _: None)
    workers = client.call("scheduling-worker-list")["workers"]
    (worker,) = (one for one in workers if name in one.get("queues", ()))
    client.call("scheduling-worker-leave", {"worker": worker["worker"]})
    assert ended(client, start_run(client, name))["state"] == "succeeded"


def test_run_that_outlasts_the_grace_does_not_succeed(client: nekoq.Client, name: str) -> None:
    started = queue.Queue[nekoq.Run]()

    def handle(run: nekoq.Run) -> None:
        started.put(run)
        run.cancelled.wait(PATIENCE)

    with client.jobs.work(name, handle, grace=0):
        start_run(client, name)
        run = started.get(timeout=PATIENCE)
    assert run.cancelled.is_set()
    assert client.call("scheduling-run-get", {"run": run.id})["state"] != "succeeded"


@pytest.mark.parametrize(("looks", "state"), [(False, "succeeded"), (True, "lost")])
def test_result_after_the_workers_own_cancellation(
    nekoq_server: LocalSwitch, name: str, looks: bool, state: str
) -> None:
    def handle(run: nekoq.Run) -> None:
        with run._worker._state:  # as if no server had responded for ten minutes
            run._worker._cancel_overdue(time.monotonic() + 600)
        if looks:
            run.cancelled.wait(PATIENCE)

    with nekoq.Client(nekoq_server.url) as client:
        client.jobs.work(name, handle)
        client.jobs.set(name, target={"worker": {"queue": name}}, on_lost="fail")
        assert ended(client, client.jobs.run(name)["run"])["state"] == state


def test_attempt_waits_for_the_earlier_handler(nekoq_server: LocalSwitch, name: str) -> None:
    events, finish = list[str](), threading.Event()

    def handle(run: nekoq.Run) -> None:
        events.append(f"begin {run.attempt}")
        finish.wait(PATIENCE)
        events.append(f"end {run.attempt}")

    with Proxy(nekoq_server.url) as proxy, nekoq.Client(proxy.url) as client:
        client.jobs.work(name, handle, concurrency=2)
        run = start_run(client, name)
        eventually(lambda: events)
        workers = client.call("scheduling-worker-list")["workers"]
        (first,) = (one["worker"] for one in workers if name in one.get("queues", ()))
        client.call("scheduling-worker-leave", {"worker": first})

        def is_listed_again() -> bool:
            polls = [seen for seen in proxy.requests("/poll") if f"/{first}/" not in seen.path]
            return any(run.encode() in seen.body for seen in polls)

        eventually(is_listed_again)
        finish.set()
        assert ended(client, run)["state"] == "succeeded"
    assert events == ["begin 1", "end 1", "begin 2", "end 2"]


def test_log_backlog_is_bounded(
    client: nekoq.Client, proxy: Proxy, proxied: nekoq.Client, name: str
) -> None:
    def handle(run: nekoq.Run) -> None:
        proxy.down = True
        run.log("x" * (2 << 20))
        proxy.down = False

    proxied.jobs.work(name, handle)
    run = ended(client, start_run(client, name))
    assert "were dropped" in json.dumps(client.call("scheduling-log", {"run": run["run"]}))


def test_result_is_json(client: nekoq.Client, name: str) -> None:
    cycle: list[object] = []
    cycle.append(cycle)
    results = {
        "plain text": "plain text",
        "": None,
        "false": False,
        '{"é<":[1,2.5,null,null]}': {"é<": (1.0, 2.5, None, float("nan"))},
        '["/w==","1.10","1970-01-01T00:00:00+00:00"]': [
            b"\xff",
            Decimal("1.10"),
            datetime.fromtimestamp(0, timezone.utc),
        ],
        "[[...]]": cycle,
    }

    def output(case: str) -> str:
        run = start_run(client, name, case=case)
        eventually(lambda: client.jobs.get_run(run)["state"] == "succeeded")
        return client.jobs.get_run(run).get("output", "")

    client.jobs.work(name, lambda run: results[run.params["case"]])
    assert [output(case) for case in results] == list(results)


def test_wait_run(client: nekoq.Client, name: str) -> None:
    run = start_run(client, name, size="1000")
    with pytest.raises(TimeoutError, match="still waiting"):
        client.jobs.wait_run(run, timeout="100ms")

    client.jobs.work(name, lambda run: "é" * int(run.params["size"]))
    whole = client.jobs.wait_run(run)
    assert whole["output"] == "é" * 1000 and "output_truncated" not in whole
    assert client.call("scheduling-log", {"run": run, "wait": "5s"})["ended"]

    cut = client.jobs.wait_run(start_run(client, name, size="20000"))
    assert cut["output"] == "é" * (16 << 10) and cut["output_truncated"]
    assert client.jobs.wait_run(start_run(client, name, size="bad"))["state"] == "failed"
