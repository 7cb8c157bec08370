import pytest
from support import Proxy, eventually

import nekoq


def test_lookup_follows_registrations(client: nekoq.Client, name: str) -> None:
    assert client.discovery.lookup(name) == []
    with pytest.raises(nekoq.NotFoundError, match="check its name"):
        client.discovery.pick(name)

    with client.discovery.register(name, 80, host="::1", tags=["v2"], metadata={"a": "b"}) as mine:
        (found,) = eventually(lambda: client.discovery.lookup(name))
        assert (found.id, found.address, found.metadata) == (mine.id, "[::1]:80", {"a": "b"})
        assert client.discovery.lookup(name, tags=["v2"]) == [found]
        assert client.discovery.lookup(name, tags=["v2", "v3"]) == []
    eventually(lambda: client.discovery.lookup(name) == [])


def test_pick(proxied: nekoq.Client, proxy: Proxy, name: str) -> None:
    for port, weight in {1: 0, 2: 1, 3: 4, 4: 100}.items():
        last = proxied.discovery.register(name, port, weight=weight, zone=f"z{port}")
    proxied.call("naming-edit", {"service": name, "id": last.id, "priority": 1})
    eventually(lambda: len(proxied.discovery.lookup(name)) == 2)
    assert proxied.discovery.pick(name, zone="z2").port == 2

    proxy.down = True
    ports = [proxied.discovery.pick(name).port for _ in range(300)]
    proxy.down = False
    assert set(ports) == {2, 3} and ports.count(3) > ports.count(2)


def test_exact_lookup_stays_in_its_area(client: nekoq.Client, name: str) -> None:
    client.call("areas-create", {"name": name})
    with client.discovery.register(name, 80):
        eventually(lambda: client.discovery.lookup(name, area=name))
        assert client.discovery.lookup(name, area=name, exact=True) == []
        with pytest.raises(nekoq.NotFoundError):
            client.discovery.pick(name, area=name, exact=True)
