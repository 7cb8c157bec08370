"""A LocalSwitch for tests: all of NekoQ in one process, on free ports."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
import time
from collections.abc import Mapping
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


class LocalSwitch:
    """Starts a server with a temporary data directory. `close` stops it and deletes the data.

    The program is `binary`, NEKOQ_BIN, or `nekoq` on the PATH. `settings` are server settings.
    """

    def __init__(
        self, settings: Mapping[str, str] | None = None, *, binary: str | None = None
    ) -> None:
        name = binary or os.environ.get("NEKOQ_BIN") or "nekoq"
        program = shutil.which(name)
        if program is None:
            raise FileNotFoundError(f"cannot find {name!r}; set NEKOQ_BIN to the nekoq program")

        self.url = ""
        """The URL of the HTTP listener."""
        self._program = program
        self._settings = {**_LISTENERS, **(settings or {})}
        self._directory = tempfile.TemporaryDirectory(prefix="nekoq-")
        self.data_dir = Path(self._directory.name, "data")
        self._process: subprocess.Popen[bytes] | None = None
        try:
            self.start()
        except BaseException:
            self.close()
            raise

    def start(self) -> None:
        """Start the server again after `stop`, with the same URL and data."""
        if self._process:
            raise RuntimeError("the LocalSwitch is running already")

        command = [self._program, "serve", "--data-dir", str(self.data_dir)]
        command += [f"--set={name}={value}" for name, value in self._settings.items()]
        # The developer's own settings and credentials must not reach the test server.
        env = {name: value for name, value in os.environ.items() if not name.startswith("NEKOQ_")}
        output = Path(self._directory.name, "output")
        with output.open("wb") as file:
            process = self._process = subprocess.Popen(
                command, env=env, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )

        # The server prints its addresses when it is ready.
        deadline = time.monotonic() + _PATIENCE
        while not (found := re.search(rb"HTTP API +(\S+)\s", text := output.read_bytes())):
            if process.poll() is not None or time.monotonic() > deadline:
                self.stop()
                raise RuntimeError(f"nekoq did not start:\n{text[-4000:].decode(errors='replace')}")
            time.sleep(0.01)

        address = self._settings["http.listen"] = found[1].decode()
        scheme = "https" if self._settings.get("tls.http") == "required" else "http"
        self.url = f"{scheme}://{address}"

    def stop(self) -> None:
        """Kill the server, as a crash would."""
        if self._process:
            self._process.kill()
            self._process.wait()
            self._process = None

    def close(self) -> None:
        self.stop()
        self._directory.cleanup()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
