"""Topics, queues, jobs and transactions across services."""

from collections.abc import Callable

import pytest
from support import eventually, make_queue, queue_counts

import nekoq
from nekoq import step, txn


def test_life_cycle(client: nekoq.Client, name: str) -> None:
    mq = client.mq
    for _ in range(2):
        topic, queue = mq.create_topic(name), mq.create_queue(name, ack_wait="30s")
        mq.create_group(name, "audit")
        mq.bind(name, name, key="order.*")
    with pytest.raises(nekoq.ConflictError):
        mq.create_queue(name, ack_wait="40s")

    mq.update_topic(name, topic["revision"], description="new")
    mq.update_queue(name, queue["revision"], ack_wait="40s")
    assert (mq.get_topic(name)["description"], mq.get_queue(name)["ack_wait"]) == ("new", "40s")

    mq.update_queue(name, mq.get_queue(name)["revision"], rate=600, max_unacked=5)
    paused = mq.pause_queue(name)
    assert (paused["rate"], paused["max_unacked"], paused["paused"]) == (600, 5, True)
    assert paused["groups"][0]["wait_reason"] == "queue_paused"
    assert not mq.resume_queue(name).get("paused")

    mq.bind(name, name, headers={"a": "1", "b": "2"}, match="any")
    mq.unbind(name, name, key="order.*")
    mq.publish(name, "", headers={"a": "1"}, unrouted="error")
    with pytest.raises(nekoq.UnroutedError):
        mq.publish(name, "", key="order.paid", unrouted="error")

    client.jobs.set(name, target={"worker": {"queue": name}}, schedule={"cron": "0 6 * * *"})
    assert client.jobs.get(name)["schedule"]["cron"] == "0 6 * * *"
    calls: list[tuple[Callable[[str], object], Callable[[str], object]]] = [
        (mq.delete_topic, mq.get_topic),
        (mq.delete_queue, mq.get_queue),
        (client.jobs.delete, client.jobs.get),
    ]
    for delete, get in calls:
        delete(name)
        with pytest.raises(nekoq.NotFoundError):
            get(name)


def test_update_keeps_other_settings(client: nekoq.Client, name: str) -> None:
    mq = client.mq
    topic = mq.create_topic(name, keep_age="1h", producers=["shop"])
    topic = mq.update_topic(name, topic["revision"], description="new", producers=None)
    assert (topic["keep_age"], topic.get("producers") or []) == ("1h0m0s", [])

    first = mq.create_queue(name, rate=600, max_unacked=5, back_off=["1s"])
    queue = mq.update_queue(name, first["revision"], description="new", max_unacked=0)
    assert (queue["rate"], queue["back_off"], queue.get("max_unacked")) == (600, ["1s"], None)
    with pytest.raises(nekoq.ConflictError):
        mq.update_queue(name, first["revision"], rate=1)

    queue = mq.update_queue(name, queue["revision"], dead_max_messages=7, dead_retention="1h")
    queue = mq.update_queue(name, queue["revision"], dead_retention=None)
    assert (queue["dead_max_messages"], queue.get("dead_retention")) == (7, None)

    headers = {"Authorization": "Bearer example"}
    client.jobs.set(
        name,
        target={"http": {"url": "https://shop.example/run", "headers": headers}},
        schedule={"cron": "0 6 * * *"},
        labels={"team": "shop"},
    )
    job = client.jobs.set(name, description="new")
    assert (job["schedule"]["cron"], job["labels"]) == ("0 6 * * *", {"team": "shop"})
    assert "Authorization" in job["target"]["http"]["headers"]
    assert "schedule" not in client.jobs.set(name, schedule=None)
    with pytest.raises(nekoq.ConflictError):
        client.jobs.set(name, if_revision=job["revision"], description="stale")
    client.jobs.delete(name)


def test_quartz(client: nekoq.Client, name: str, caplog: pytest.LogCaptureFixture) -> None:
    job = client.jobs.set(
        name, target={"worker": {"queue": name}}, schedule={"quartz": "0 0 2 ? * 6L 2150"}
    )
    assert (job["state"]["next"], caplog.text) == ("2150-01-30T02:00:00Z", "")

    with pytest.raises(nekoq.Error, match="would run on the last Saturday"):
        client.jobs.set(name, target={"worker": {"queue": name}}, schedule={"cron": "0 0 2 ? * 6L"})

    client.jobs.set(
        name, target={"worker": {"queue": name}}, schedule={"quartz": "0 0 2 ? * 6L 1999"}
    )
    assert "have passed" in caplog.text


def test_no_binding(client: nekoq.Client, name: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("DEBUG", logger="nekoq")
    assert client.mq.create_topic(name)["awaits_binding"]

    with pytest.raises(nekoq.ConflictError) as raised:
        client.mq.publish(name, "")
    assert (raised.value.code, raised.value.retryable) == ("no_binding", True)
    assert "retrying" not in caplog.text


def test_unrouted(client: nekoq.Client, name: str, caplog: pytest.LogCaptureFixture) -> None:
    client.mq.create_topic(name)
    client.mq.create_queue(name)
    client.mq.bind(name, name, key="right")

    client.mq.publish(name, "", unrouted="ignore")
    with pytest.raises(nekoq.UnroutedError) as raised:
        client.mq.publish_many(name, [nekoq.NewMessage("", key="right"), ""], unrouted="error")
    assert (raised.value.indexes, len(raised.value.ids), caplog.text) == ([1], 2, "")

    for _ in range(2):
        client.mq.publish(name, "", key="wrong")
    client.mq.create_topic(f"{name}-2")
    client.mq.bind(f"{name}-2", name, key="right")
    client.transact([step.publish(f"{name}-2", "", key="in-step")])
    first, second = caplog.messages
    assert "'wrong'" in first and "'in-step'" in second


def test_transaction(client: nekoq.Client, name: str, caplog: pytest.LogCaptureFixture) -> None:
    make_queue(client, name, ack_wait="10m")
    client.ids.create(name, "sequence")
    client.jobs.set(name, target={"worker": {"queue": name}})

    def order(key: str) -> object:
        steps = [
            step.ids(name),
            step.publish(name, b"\xff"),
            step.config(name, "a", "1"),
            step.run_job(name),
            step.kv(when=[txn.missing(name)], then=[txn.put(name, "")], holding=lock),
        ]
        return client.transact(steps, idempotency_key=name + key)["answers"][0]["ids"]

    with client.lock(name, ttl=600) as lock:
        assert order("a") == order("a") == ["1"]
        with pytest.raises(nekoq.ConflictError):
            order("b")
    assert (client.ids.next(name), client.config.get(name)["a"]) == ("2", "1")

    def handle(message: nekoq.Message) -> None:
        client.transact([step.ack(name, message), step.kv(then=[txn.delete(name)])])

    with client.mq.consume(name, handle):
        eventually(lambda: client.kv.get(name) is None)
    counts = queue_counts(client, name)
    assert (counts["published"], counts["acked"], caplog.text) == (1, 1, "")
