import subprocess
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import pytest
from support import Connect, Proxy, make_queue

import nekoq
from nekoq.testing import LocalSwitch

PASSWORD = "correct-horse-battery"


@dataclass
class Secure:
    http: str
    https: str
    pem: Path
    """A self-signed certificate and its key: the server's, the CA's, and the user root's."""
    root: nekoq.Client

    def account(self, name: str, *rules: str) -> nekoq.Options:
        self.root.call("auth-role-set", {"role": name, "rules": rules})
        self.root.call("auth-account-set", {"service": name, "roles": [name]})
        made = self.root.call("auth-key-create", {"service": name})
        return {"key": made["key"], "secret": made["secret"]}


@pytest.fixture(scope="module")
def secure(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secure]:
    directory = tmp_path_factory.mktemp("tls")
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=root "
        "-addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem"
    )
    subprocess.run(command.split(), cwd=directory, check=True, capture_output=True)
    cert, key, pem = directory / "cert.pem", directory / "key.pem", directory / "both.pem"
    pem.write_text(cert.read_text() + key.read_text())

    settings = {"tls.http": "optional", "tls.cert_file": str(cert), "tls.key_file": str(key)}
    settings |= {"tls.client_name": "cn", "tls.client_ca_file": str(cert)}
    with LocalSwitch(settings) as server:
        with nekoq.Client(server.url) as anonymous:
            anonymous.call("auth-enable", {"password": PASSWORD})
        with nekoq.Client(server.url, user="root", password=PASSWORD) as root:
            yield Secure(server.url, server.url.replace("http:", "https:"), pem, root)


def test_tls(secure: Secure, connect: Connect, name: str) -> None:
    client = connect(secure.https, ca=secure.pem, cert=secure.pem)
    assert client.call("auth-self")["user"] == "root"
    with client.kv.watch(name) as watch:
        client.kv.put(name, bytes(1 << 20))
        event = watch.next()
        assert event and len(event.value) == 1 << 20

    with pytest.raises(nekoq.TLSError, match="CA"):
        connect(secure.https).call("auth-self")
    with pytest.raises(nekoq.TLSError, match="mismatch"):
        connect(secure.https.replace("127.0.0.1", "localhost"), ca=secure.pem).call("auth-self")


def test_environment(secure: Secure, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NEKOQ_URL", secure.https)
    monkeypatch.setenv("NEKOQ_CA", str(secure.pem))
    monkeypatch.setenv("NEKOQ_USER", f"root:{PASSWORD}")
    with nekoq.Client() as client:
        assert client.call("auth-self")["user"] == "root"

    monkeypatch.setenv("NEKOQ_TOKEN", "wrong")
    with nekoq.Client() as client, pytest.raises(nekoq.UnauthenticatedError):
        client.kv.get("key")


def test_key_as_user_and_password(secure: Secure, connect: Connect, name: str) -> None:
    account = secure.account(name, "allow read key/*")
    client = connect(secure.http, user=account["key"], password=account["secret"])
    assert client.call("auth-self")["user"] == f"service/{name}"


def test_wrong_secret(secure: Secure, connect: Connect, name: str) -> None:
    options = secure.account(name, "allow read key/*") | {"secret": "wrong"}
    with pytest.raises(nekoq.UnauthenticatedError):
        connect(secure.http, **options).kv.get(name)


def test_logs_in_again_after_401(secure: Secure, connect: Connect, name: str) -> None:
    client = connect(secure.http, user="root", password=PASSWORD)
    client.call("auth-logout")
    assert client.kv.put(name, "1")


def test_logs_in_once_and_renews_at_half_life(
    secure: Secure, connect: Connect, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    with Proxy(secure.http) as proxy:
        client = connect(proxy.url, **secure.account(name, "allow read key/*"))
        with ThreadPoolExecutor(4) as threads:
            assert list(threads.map(client.kv.get, [name] * 4)) == [None] * 4
        assert len(proxy.requests("/auth/token")) == 1

        monotonic = time.monotonic
        monkeypatch.setattr(time, "monotonic", lambda: monotonic() + 3601)
        client.kv.get(name)
        assert len(proxy.requests("/auth/token")) == 2


def test_documented_permissions_suffice(secure: Secure, connect: Connect, name: str) -> None:
    secure.root.ids.create(name, "sequence")
    make_queue(secure.root, name)
    reader = connect(
        secure.http, **secure.account(f"r{name}", "allow read id/*", "allow read queue/*")
    )
    with pytest.raises(nekoq.ForbiddenError, match="write"):
        reader.ids.next(name)
    with pytest.raises(nekoq.ForbiddenError, match="consume"):
        reader.mq.consume(name, print)

    rules = (
        "allow write id/*",
        "allow read,consume queue/*",
        "allow write lock/*",
        "allow write lease",
    )
    client = connect(secure.http, **secure.account(name, *rules))
    assert client.ids.invoice_number(name) == "1"
    with client.mq.consume(name, print), client.lock(name):
        pass
    assert secure.root.lock(name).holder() is None


def test_withheld_secret_is_not_a_missing_key(secure: Secure, connect: Connect, name: str) -> None:
    secure.root.config.set(name, "password", "hunter2", secret=True)
    values = connect(secure.http, **secure.account(name, "allow read config/*")).config.get(name)
    assert values.withheld == {"password"}
    with pytest.raises(nekoq.ForbiddenError):
        values.get("password", "default")


def test_replacing_another_users_draft_needs_force(
    secure: Secure, connect: Connect, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    secure.root.config.draft(name, "color", "red")
    other = connect(secure.http, **secure.account(name, "allow read,write config"))
    with pytest.raises(nekoq.ConflictError, match="has a draft by root"):
        other.config.draft(name, "color", "green")

    other.config.draft(name, "color", "green", force=True)
    assert f"replaces the draft of default/{name}/color by root" in caplog.text


def test_publishing_a_stale_draft_needs_force(secure: Secure, name: str) -> None:
    config = secure.root.config
    config.draft(name, "color", "red")
    config.set(name, "color", "hotfix")
    with pytest.raises(nekoq.ConflictError, match="is stale"):
        config.publish(name, "color")

    config.publish(name, "color", force=True)
    assert config.get(name)["color"] == "red"


def test_review(secure: Secure, connect: Connect, name: str) -> None:
    author = connect(secure.http, **secure.account(name, "allow read,write config"))
    reviewer = secure.root.config
    secure.root.call("config-group-put", {"name": name, "review": True})

    author.config.draft(name, "color", "red")
    with pytest.raises(nekoq.Error, match="another user must publish it"):
        author.config.publish(name, "color")
    (seen,) = reviewer.drafts(name)
    assert "+red" in seen["diff"]

    author.config.draft(name, "color", "green")
    for revision in (seen["revision"], None):
        with pytest.raises(nekoq.Error, match=r"revision|not seen"):
            reviewer.publish(name, "color", revision=revision)
    reviewer.publish(name, "color", revision=reviewer.drafts(name)[0]["revision"])
    assert reviewer.get(name) == {"color": "green"}


def test_credentials_work_before_authentication_is_enabled() -> None:
    with LocalSwitch() as server, nekoq.Client(server.url) as admin:
        admin.call("auth-role-set", {"role": "shop", "rules": ["allow * *"]})
        admin.call("auth-account-set", {"service": "shop", "roles": ["shop"]})
        made = admin.call("auth-key-create", {"service": "shop"})
        admin.call("auth-user-set", {"user": "a4:cf", "password": PASSWORD, "roles": ["shop"]})
        admin.call("auth-user-set", {"user": "a4", "password": f"cf:{PASSWORD}"})
        with (
            nekoq.Client(server.url, user="a4:cf", password=PASSWORD) as device,
            nekoq.Client(server.url, key=made["key"], secret=made["secret"]) as shop,
            nekoq.Client(server.url, user="root", password=PASSWORD) as root,
            shop.kv.watch("k") as watch,
        ):
            assert root.kv.get("k") is None
            assert device.kv.get("k") is None
            admin.call("auth-enable", {"password": PASSWORD})
            assert device.call("auth-self")["user"] == "a4:cf"
            root.kv.put("k", "1")
            assert next(iter(watch)).key == "k"
            assert "shop" in shop.call("auth-self")["user"]
