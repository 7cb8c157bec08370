"""The helpers with which users test their applications."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import nekoq
from nekoq.testing import LocalSwitch

PROGRAM = shutil.which(os.environ.get("NEKOQ_BIN") or "nekoq") or "nekoq"

APPLICATION_TESTS = """
import os, subprocess, nekoq, pytest

@pytest.fixture(scope="module")
def application(nekoq_server):
    with nekoq.Client() as client:
        yield client

def test_first(nekoq_client):
    with nekoq.Client() as client:
        client.kv.put("written/by-client", "1")
    subprocess.run([os.environ["NEKOQ_BIN"], "kv", "put", "written/by-cli", "1"], check=True)
    assert len(list(nekoq_client.kv.list("written/"))) == 2

def test_without_the_fixture():
    assert os.environ["NEKOQ_TOKEN"] == "production"
    assert "NEKOQ_CONTEXT_DIR" not in os.environ

def test_with_a_wider_fixture(application):
    application.kv.put("written/by-application", "1")
    application.mq.enqueue("mail", "the manifest has this queue")
"""


@pytest.fixture
def manifest(tmp_path: Path) -> Path:
    path = tmp_path / "nekoq.yaml"
    path.write_text("queues: [{name: mail}]")
    return path


def cli(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([PROGRAM, *arguments], capture_output=True, text=True)


def test_fixture_hides_production(manifest: Path) -> None:
    project = manifest.parent
    (project / "pytest.ini").write_text("[pytest]\nnekoq_manifest = nekoq.yaml\n")
    (project / "test_application.py").write_text(APPLICATION_TESTS)

    with LocalSwitch() as production, nekoq.Client(production.url) as client:
        env = os.environ | {
            "NEKOQ_BIN": PROGRAM,
            "NEKOQ_ENDPOINTS": production.endpoint,
            "NEKOQ_URL": production.url,
            "NEKOQ_TOKEN": "production",
        }
        command = [sys.executable, "-m", "pytest", "-p", "nekoq.pytest_plugin", str(project)]
        result = subprocess.run(command, env=env, capture_output=True, text=True)

        assert "3 passed" in result.stdout, result.stdout + result.stderr
        assert not list(client.kv.list("written/"))


def test_set_env(
    nekoq_server: LocalSwitch, manifest: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(manifest.parent))
    assert cli("context", "add", "production", "--endpoints", nekoq_server.endpoint).returncode == 0
    for variable in ("CONTEXT", "TOKEN", "USER", "CA", "CERT", "CERT_KEY"):
        monkeypatch.setenv(f"NEKOQ_{variable}", "production")
    before = dict(os.environ)

    with LocalSwitch(manifest=manifest, set_env=True), nekoq.Client() as client:
        client.mq.enqueue("mail", "hello")
        assert "hello" in cli("mq", "peek", "mail").stdout
        assert "production" not in cli("context", "list").stdout

    assert dict(os.environ) == before


def test_restart_keeps_the_endpoint_and_the_changes(manifest: Path) -> None:
    with LocalSwitch(manifest=manifest) as server, nekoq.Client(server.endpoint) as client:
        client.call("mq-queue-delete", {"queue": "mail"})
        server.stop()
        server.start()

        with pytest.raises(nekoq.NotFoundError):
            client.mq.enqueue("mail", "hello")


def test_invalid_manifest(manifest: Path) -> None:
    manifest.write_text("bindings: [{topic: missing, queue: missing}]")
    with pytest.raises(RuntimeError, match=r"nekoq\.yaml: line 1"):
        LocalSwitch(manifest=manifest)
