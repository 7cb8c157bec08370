import inspect
from datetime import datetime, timedelta
from typing import Any

import pytest
from support import make_queue

import nekoq

DURATIONS = {"ack_wait", "delay", "grace", "timeout", "ttl"}


@pytest.mark.parametrize("value", [129600, timedelta(hours=36), "36h", "1d12h", "1.5d"])
def test_forms_are_equal(nekoq_client: nekoq.Client, name: str, value: nekoq.Duration) -> None:
    queue = nekoq_client.mq.create_queue(name, ttl=value, back_off=[value])
    assert (queue["ttl"], queue["back_off"]) == ("36h0m0s", ["36h0m0s"])

    assert nekoq.Retry(delay=value).delay == 129600
    assert nekoq.txn.put("key", "", ttl=value)["put"]["ttl"] == "129600s"
    step: Any = nekoq.step.publish("topic", "", ttl=value, delay=value)["with"]
    assert step["delay"] == step["messages"][0]["ttl"] == "129600s"


@pytest.mark.parametrize(
    ("long", "short"), [("1m", "1ms"), (timedelta(minutes=1), timedelta(milliseconds=1))]
)
def test_waits(client: nekoq.Client, name: str, long: Any, short: Any) -> None:
    make_queue(client, name)
    assert not client.call("mq-take", {"queue": name, "wait": short}, timeout=long)["messages"]
    with client.mq.consume(name, print, ack_wait=long, grace=long, timeout=long) as consumer:
        assert not consumer.wait(short)
    with client.jobs.work(name, print, grace=long) as worker:
        assert not worker.wait(short)
    with client.kv.watch(name) as watch:
        assert watch.next(short) is None

    for claim in (client.lock, client.election):
        with claim(name, ttl=long) as lock:
            assert not claim(name).acquire(short)
            if isinstance(client, nekoq.Client):  # the bridge makes each call in another task
                assert not lock.wait_lost(short)
    nekoq.Client(timeout=long).close()


def test_days_in_a_schedule(nekoq_client: nekoq.Client, name: str) -> None:
    schedule: Any = {"cron": "@every 7d", "jitter": timedelta(minutes=1)}
    job = nekoq_client.jobs.set(name, schedule=schedule, target={"worker": {"queue": name}})
    assert (job["schedule"]["cron"], job["schedule"]["jitter"]) == ("@every 168h0m0s", "1m0s")


def test_bad_text(nekoq_client: nekoq.Client, name: str) -> None:
    with pytest.raises(ValueError, match=r"invalid duration '1 week'.*7d"):
        nekoq_client.kv.put(name, "", ttl="1 week")


def test_time_in_place_of_a_duration(nekoq_client: nekoq.Client, name: str) -> None:
    tomorrow: Any = datetime.now() + timedelta(days=1)
    with pytest.raises(TypeError, match="is a time, not a duration"):
        nekoq_client.mq.enqueue(name, "", delay=tomorrow)


def test_no_parameter_takes_only_seconds(nekoq_client: nekoq.Client) -> None:
    owners = [getattr(nekoq, name) for name in nekoq.__all__] + list(vars(nekoq_client).values())
    only_seconds = [
        f"{function.__qualname__}({name})"
        for owner in owners
        for title, function in inspect.getmembers(owner, inspect.isroutine)
        if title == "__init__" or not title.startswith("_")
        for name, annotation in getattr(function, "__annotations__", {}).items()
        if name in DURATIONS and "Duration" not in str(annotation)
    ]
    assert only_seconds == []
