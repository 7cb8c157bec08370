"""A LocalSwitch for tests: all of NekoQ in one process, on free ports."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from typing_extensions import Self

__all__ = ["LocalSwitch"]

_PATIENCE = 60
_LISTENERS = {
    "http.listen": "127.0.0.1:0",
    "native.listen": "127.0.0.1:0",
    "warehouse.etcd.listen": "",
    "naming.dns.listen": "",
    "mq.amqp.listen": "",
    "mq.nats.listen": "127.0.0.1:0",
}
_ADDRESSES = re.compile(rb"HTTP API +(\S+)\s.*?Client port +(\S+)\s", re.DOTALL)


class LocalSwitch:
    """Starts a server with a temporary data directory. `close` stops it and deletes the data.

    The program is `binary`, NEKOQ_BIN, or `nekoq` on the PATH. `settings` are server settings.
    `manifest` is a file or directory that is applied at the first start, as by `nekoq apply`.

    `set_env` points `os.environ` to the server until `close`, and hides the credentials and
    contexts of other clusters. `nekoq.Client()` and the CLI then reach this server.
    """

    def __init__(
        self,
        settings: Mapping[str, str] | None = None,
        *,
        binary: str | None = None,
        manifest: str | os.PathLike[str] | None = None,
        set_env: bool = False,
    ) -> None:
        name = binary or os.environ.get("NEKOQ_BIN") or "nekoq"
        program = shutil.which(name)
        if program is None:
            raise FileNotFoundError(f"cannot find {name!r}; set NEKOQ_BIN to the nekoq program")

        self.url = ""
        """The URL of the HTTP listener."""
        self.endpoint = ""
        """The address of the client port, which the CLI and all SDKs accept."""
        self._program = program
        self._manifest = manifest
        self._settings = {**_LISTENERS, **(settings or {})}
        self._directory = tempfile.TemporaryDirectory(prefix="nekoq-")
        self.data_dir = Path(self._directory.name, "data")
        self._process: subprocess.Popen[bytes] | None = None
        self._until_close = contextlib.ExitStack()
        try:
            self.start()
            if set_env:
                self._until_close.enter_context(self._environment())
        except BaseException:
            self.close()
            raise

    def start(self) -> None:
        """Start the server again after `stop`, with the same URL and data."""
        if self._process:
            raise RuntimeError("the LocalSwitch is running already")

        command = [self._program, "serve", "--data-dir", str(self.data_dir)]
        command += [f"--set={name}={value}" for name, value in self._settings.items()]
        if self._manifest is not None:
            command.append(f"--apply={os.fspath(self._manifest)}")
        # The developer's own settings and credentials must not reach the test server.
        env = {name: value for name, value in os.environ.items() if not name.startswith("NEKOQ_")}
        output = Path(self._directory.name, "output")
        with output.open("wb") as file:
            process = self._process = subprocess.Popen(
                command, env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )

        # The server prints its addresses when it is ready.
        deadline = time.monotonic() + _PATIENCE
        while not (found := _ADDRESSES.search(text := output.read_bytes())):
            if process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise RuntimeError(f"nekoq did not start:\n{text[-4000:].decode(errors='replace')}")
            time.sleep(0.01)

        # A restart keeps the addresses, and the changes that a test has made to the definitions.
        self._manifest = None
        address = self._settings["http.listen"] = found[1].decode()
        scheme = "https" if self._settings.get("tls.http") == "required" else "http"
        self.url = f"{scheme}://{address}"

        address = self._settings["native.listen"] = found[2].decode()
        prefix = "tls://" if self._settings.get("tls.native") == "required" else ""
        self.endpoint = prefix + address

    def stop(self) -> None:
        """Kill the server, as a crash would."""
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None

    def close(self) -> None:
        self.stop()
        self._until_close.close()
        self._directory.cleanup()

    @contextlib.contextmanager
    def _environment(self) -> Iterator[None]:
        """Point the CLI and all SDKs to this server."""
        # An empty variable counts as unset. Unlike a removed one, it is not filled in from .env.
        variables = {
            "NEKOQ_ENDPOINTS": self.endpoint,
            "NEKOQ_URL": self.url,
            "NEKOQ_CONTEXT": "",
            "NEKOQ_CONTEXT_DIR": str(Path(self._directory.name, "contexts")),
            "NEKOQ_TOKEN": "",
            "NEKOQ_USER": "",
            "NEKOQ_CA": "",
            "NEKOQ_CERT": "",
            "NEKOQ_CERT_KEY": "",
        }
        previous = {name: os.environ.get(name) for name in variables}
        os.environ.update(variables)
        try:
            yield
        finally:
            for name, value in previous.items():
                if value is None:
                    os.environ.pop(name, None)
                else:
                    os.environ[name] = value

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
