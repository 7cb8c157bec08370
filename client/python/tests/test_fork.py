"""What the child of a fork inherits."""

import contextlib
import http.client
import socket
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from support import PATIENCE, eventually, make_queue, queue_counts, start_run

import nekoq
from nekoq.testing import LocalSwitch

APPLICATION = """
import os, nekoq
client, name, told = nekoq.Client(), os.environ["NAME"], set()
settings = client.config.listen(name, lambda _: told.add(os.getpid()))
client.discovery.register(name, 80)
client.mq.consume(name, lambda _: None)
client.discovery.lookup(name + "-peer")

def application(_, start_response):
    client.mq.publish(name, "visit")
    peers = len(client.discovery.lookup(name + "-peer"))
    start_response("200 OK", [])
    return [f"{settings.current['price']} {os.getpid() in told} {peers}".encode()]
"""

INVOICES = """
import os, nekoq
client, name = nekoq.Client(), os.environ["NAME"]
client.ids.create(name, "sequence")

def application(_, start_response):
    start_response("200 OK", [])
    return [client.ids.next(name).encode()]
"""

BLOCKING = """
import os, sys, nekoq
url, name = sys.argv[1:]
with nekoq.Client(url) as client:
    settings, watch = client.config.listen(name), client.kv.watch(name)
    loops = client.mq.consume(name, id), client.jobs.work(name, id)
    registration = client.discovery.register(name, 80)
    if os.fork() == 0:
        for wait in watch.next, loops[0].wait, loops[1].wait, registration.wait, client.run_forever:
            try:
                wait()
            except nekoq.ClosedError as error:
                print(error, flush=True)
        os._exit(0)
    os.wait()
    assert client.discovery.lookup(name)
"""

ASYNCIO = """
import asyncio, os, sys, nekoq
url, name = sys.argv[1:]
async def main():
    async with nekoq.aio.Client(url) as client:
        settings = await client.config.listen(name)
        if os.fork() == 0:
            try:
                settings.current
            except nekoq.ClosedError as error:
                print(error, flush=True)
            os._exit(0)
        os.wait()
asyncio.run(main())
"""


@pytest.fixture
def application_environment(
    nekoq_server: LocalSwitch, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NEKOQ_ENDPOINTS", nekoq_server.url)
    monkeypatch.setenv("NAME", name)


@contextlib.contextmanager
def preloading_gunicorn(
    directory: Path, application: str, *options: str
) -> Iterator[Callable[[], bytes]]:
    """Yield a function that requests a page. The server's log is the directory's file "log"."""
    (directory / "shop.py").write_text(application)
    with socket.create_server(("127.0.0.1", 0)) as listener, (directory / "log").open("w") as log:
        port, fd = listener.getsockname()[1], listener.fileno()
        command = [sys.executable, "-m", "gunicorn", "--preload", f"--bind=fd://{fd}", *options]
        gunicorn = subprocess.Popen([*command, "shop"], cwd=directory, pass_fds=[fd], stderr=log)

    def visit() -> bytes:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE)) as web:
            web.request("GET", "/")
            return web.getresponse().read()

    try:
        yield visit
    finally:
        gunicorn.terminate()
        gunicorn.wait(PATIENCE)


@pytest.mark.usefixtures("application_environment")
def test_gunicorn_with_preload(nekoq_client: nekoq.Client, name: str, tmp_path: Path) -> None:
    client = nekoq_client
    make_queue(client, name)
    client.config.set(name, "price", "5")

    with preloading_gunicorn(tmp_path, APPLICATION) as visit:
        assert visit() == b"5 False 0"
        client.config.set(name, "price", "6")
        client.discovery.register(f"{name}-peer", 80)
        eventually(lambda: visit() == b"6 True 1")
        eventually(lambda: queue_counts(client, name)["acked"] >= 2)
        assert len(client.discovery.lookup(name)) == 1

    for loop in ("consumer", "registration"):
        assert f"the {loop} of {name!r} runs only in the parent" in (tmp_path / "log").read_text()


@pytest.mark.usefixtures("application_environment")
def test_gunicorn_workers_get_results_of_their_own(tmp_path: Path) -> None:
    with preloading_gunicorn(tmp_path, INVOICES, "--max-requests=1") as visit:
        assert [visit() for _ in range(3)] == [b"1", b"2", b"3"]


@pytest.mark.parametrize(
    ("program", "errors"), [(BLOCKING, 5), (ASYNCIO, 1)], ids=["blocking", "asyncio"]
)
def test_child_cannot_rely_on_its_parents_loops(
    nekoq_server: LocalSwitch, nekoq_client: nekoq.Client, name: str, program: str, errors: int
) -> None:
    make_queue(nekoq_client, name)
    nekoq_client.config.set(name, "price", "5")
    command = [sys.executable, "-c", program, nekoq_server.url, name]
    output = subprocess.check_output(command, timeout=PATIENCE)
    assert output.count(b"runs only in the parent") == errors


SIGNALS = """
import asyncio, os, signal, sys, time, nekoq
url, name, kind = sys.argv[1:]
default = signal.getsignal(signal.SIGTERM)

def terminate_child(_):
    while signal.getsignal(signal.SIGTERM) == default:  # run_forever has not begun
        time.sleep(0.01)
    if (child := os.fork()) == 0:
        time.sleep(5)
        os._exit(0)
    os.kill(child, signal.SIGTERM)
    print(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    os.kill(os.getpid(), signal.SIGTERM)

async def main():
    async with nekoq.aio.Client(url) as client:
        await client.jobs.work(name, lambda run: asyncio.to_thread(terminate_child, run))
        await client.run_forever()

if kind == "asyncio":
    asyncio.run(main())
else:
    with nekoq.Client(url) as client:
        client.jobs.work(name, terminate_child)
        client.run_forever()
"""


@pytest.mark.parametrize("kind", ["blocking", "asyncio"])
def test_sigterm_ends_a_child_of_run_forever(
    nekoq_server: LocalSwitch, client: nekoq.Client, name: str, kind: str
) -> None:
    start_run(client, name)
    command = [sys.executable, "-c", SIGNALS, nekoq_server.url, name, kind]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE, check=True)
    assert done.stdout == "-15\n"
