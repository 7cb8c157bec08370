"""IDs, keys, locks and elections."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import PATIENCE, Connect, Proxy, eventually

import nekoq
from nekoq import txn
from nekoq.testing import LocalSwitch


def test_ids(client: nekoq.Client, name: str, caplog: pytest.LogCaptureFixture) -> None:
    client.ids.create(name, "snowflake")
    ids = [int(one) for one in [client.ids.next(name), *client.ids.batch(name, 3)]]
    assert ids == sorted(set(ids)) and len(ids) == 4
    assert "created the generator" not in caplog.text

    client.ids.next(f"{name}-typo")
    assert "created the generator" in caplog.text


def test_invoice_numbers(client: nekoq.Client, name: str) -> None:
    with pytest.raises(nekoq.NotFoundError):
        client.ids.invoice_number(name)

    client.ids.create(name, "format", template="INV-{n:3}", after_restore="wait")
    numbers = [client.ids.invoice_number(name, idempotency_key=name + key) for key in "aab"]
    assert numbers == ["INV-001", "INV-001", "INV-002"]

    client.ids.create(f"{name}-gaps", "segment")
    with pytest.raises(nekoq.ConflictError, match="leaves gaps"):
        client.ids.invoice_number(f"{name}-gaps")


def test_setting_a_counter(
    client: nekoq.Client, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    client.ids.create(name, "format", template="INV-{n:3}")
    assert "--after-restore" in caplog.text

    client.ids.set(name, 735)
    assert client.ids.next(name) == "INV-735"
    with pytest.raises(nekoq.ConflictError, match="a second time"):
        client.ids.set(name, 6)
    client.ids.set(name, 6, allow_lower=True)
    assert client.ids.next(name) == "INV-006"


def test_none_does_not_erase_a_value(client: nekoq.Client, name: str) -> None:
    client.kv.put(name, "kept")
    with pytest.raises(TypeError, match="NoneType"):
        client.kv.put(name, None)  # type: ignore[arg-type]
    assert [entry.text for entry in client.kv.list(name)] == ["kept"]


def test_keys(client: nekoq.Client, name: str) -> None:
    assert client.kv.get(name) is None
    revision = client.kv.put(name, b"\xff\x00", ttl=600)
    assert client.kv.get(name) == (name, b"\xff\x00", revision)

    assert not client.kv.compare_and_set(name, 0, "late")
    assert client.kv.compare_and_set(name, revision, '{"é": 1}')
    assert [entry.json() for entry in client.kv.list(name)] == [{"é": 1}]
    with pytest.raises(nekoq.ConflictError):
        client.kv.delete(name, if_revision=revision)
    assert [client.kv.delete(name), client.kv.delete(name)] == [True, False]
    assert client.kv.list(name) == []


def test_any_text_is_a_key(client: nekoq.Client) -> None:
    for key in ("..", ".", "/a//b/../c/", "a b?c=d&e#f%2F+", "猫\n", "{key}", "a\n"):
        client.kv.put(key, "")
        entry = client.kv.get(key)
        assert entry and (entry.key, entry.value) == (key, b"")


def test_list_reads_all_pages(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    for n in range(5):
        proxied.kv.put(f"{name}/{n}", bytes(1 << 20))
    assert [entry.key[-1] for entry in proxied.kv.list(f"{name}/")] == list("01234")
    assert proxy.requests("page_token")


def test_txn(client: nekoq.Client, name: str) -> None:
    def claim() -> nekoq.TxnResult:
        return client.kv.txn(
            when=[txn.missing(name)], then=[txn.put(name, b"\xfe")], otherwise=[txn.get(name)]
        )

    first, second = claim(), claim()
    assert first.succeeded and not second.succeeded
    assert second.entries == {name: (name, b"\xfe", first.revision)}

    when = [txn.exists(name), txn.value_is(name, b"\xfe"), txn.revision_is(name, first.revision)]
    assert client.kv.txn(when=when, then=[txn.delete(name)]).succeeded
    assert client.kv.get(name) is None


def test_watch_misses_nothing(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    proxied.kv.put(f"{name}/before", "")
    with proxied.kv.watch(f"{name}/") as watch:
        assert watch.next(timeout=0) is None
        proxy.lose = ["/watch", "/watch"]
        revision = proxied.kv.put(f"{name}/a", "1")
        proxied.kv.delete(f"{name}/a")
        assert watch.next(PATIENCE) == ("put", f"{name}/a", b"1", revision)
        assert watch.next(PATIENCE) == ("delete", f"{name}/a", b"", revision + 1)
    assert watch.next() is None


def test_watch_lists_again_after_compaction(client: nekoq.Client, name: str) -> None:
    first, _, last = (client.kv.put(name, value) for value in "123")
    client.call("warehouse-compact", {"revision": last})

    watch = client.kv.watch(name, after=first - 1)
    assert watch.next(PATIENCE) == ("reset", name, b"", last)
    assert watch.next(PATIENCE) == ("put", name, b"3", last)
    client.kv.put(name, "4")
    assert watch.next(PATIENCE) == ("put", name, b"4", last + 1)


def test_closing_the_client_ends_a_watch(nekoq_client: nekoq.Client, name: str) -> None:
    with ThreadPoolExecutor() as threads:
        watch = nekoq_client.kv.watch(name)
        events = threads.submit(lambda: list(watch))
        nekoq_client.close()
        assert events.result(PATIENCE) == []


@pytest.mark.parametrize("kind", ["lock", "election"])
def test_lock_passes_on(client: nekoq.Client, name: str, kind: str) -> None:
    first, second = (getattr(client, kind)(name, holder=who, ttl=600) for who in "ab")
    with ThreadPoolExecutor() as threads:
        with first:
            assert not second.acquire(timeout=0)
            assert client.call(f"warehouse-{kind}-get", {"name": name})["waiting"] == []
            waiting = threads.submit(second.acquire)
            client.kv.put(name, "a", holding=first)
            assert second.holder() == "a"
        assert waiting.result(PATIENCE)

    assert second.token > first.token and not first.lost
    with pytest.raises(nekoq.StaleTokenError):
        client.kv.put(name, "a", holding=first)
    with pytest.raises(nekoq.StaleTokenError):
        client.kv.txn(then=[txn.delete(name)], holding=first)


def test_lock_survives_a_lost_response(
    proxied: nekoq.Client, proxy: Proxy, nekoq_client: nekoq.Client, name: str
) -> None:
    proxy.lose = ["/locks/"]
    assert proxied.lock(name, ttl=600).acquire(timeout=0)
    proxied.close()
    assert nekoq_client.lock(name).holder() is None


def test_lock_is_renewed_until_it_is_lost(connect: Connect, proxy: Proxy, name: str) -> None:
    signalled = threading.Event()
    lock = connect(proxy.url).lock(name, ttl=1, on_lost=signalled.set)
    with pytest.raises(nekoq.LockLostError), lock:
        eventually(lambda: proxy.requests("/keepalive") or lock.lost)
        proxy.down = True
        assert lock.wait_lost(PATIENCE) and lock.lost
        proxy.down = False
    assert signalled.wait(PATIENCE)


def test_a_watch_continues_within_a_transaction(client: nekoq.Client, name: str) -> None:
    with client.kv.watch(name) as watch:
        client.kv.txn(then=[txn.put(name + key, "1") for key in "ab"])
        first, last = watch.next(), watch.next()
    assert first and last and len(first) == 4
    client.kv.put(name + "c", "1")

    for position, key in (first.position, "a"), (last.position, "c"):
        with client.kv.watch(name, after=position) as watch:
            event = watch.next(PATIENCE)
        assert event and event.key == name + key


def test_list_works_under_low_limits(connect: Connect) -> None:
    keys = [f"key/{n:03}" for n in range(250)]
    with LocalSwitch({"warehouse.max_list_limit": "100"}) as server:
        client = connect(server.url)
        for start in range(0, len(keys), 50):
            client.kv.txn(then=[txn.put(key, "") for key in keys[start : start + 50]])
        assert [entry.key for entry in client.kv.list("key/")] == keys


def test_list_takes_large_pages(
    proxied: nekoq.Client, proxy: Proxy, connect: Connect, name: str
) -> None:
    keys = [f"{name}/{n:03}" for n in range(250)]
    for start in range(0, len(keys), 50):
        proxied.kv.txn(then=[txn.put(key, bytes(300)) for key in keys[start : start + 50]])

    assert [entry.key for entry in proxied.kv.list(name)] == keys
    assert len(proxy.requests("prefix=")) == 1
    assert len(connect(proxy.url, max_response_bytes=100_000).kv.list(name)) == len(keys)
