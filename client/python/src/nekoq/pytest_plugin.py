"""Fixtures that pytest finds as soon as the package is installed."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from ._blocking import Client
from .testing import LocalSwitch


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addini("nekoq_manifest", "Manifest file or directory that nekoq_server applies")


class _Redirection:
    """A plug-in that points the environment to the server in the tests that use it.

    A fixture could not do that: those of a wider scope, which may create the application's
    client, would run before it.
    """

    def __init__(self, server: LocalSwitch) -> None:
        self._server = server
        self._undo = contextlib.ExitStack()
        self._active = False

    def begin(self) -> None:
        # Setting the variables again would discard those that a fixture has set since.
        if not self._active:
            self._undo.enter_context(self._server._environment())
            self._active = True

    def end(self) -> None:
        self._undo.close()
        self._active = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item: pytest.Item) -> None:
        if "nekoq_server" in getattr(item, "fixturenames", ()):
            self.begin()
        else:
            self.end()


@pytest.fixture(scope="session")
def nekoq_server(pytestconfig: pytest.Config) -> Iterator[LocalSwitch]:
    """A LocalSwitch that all tests share. While a test uses it, the environment points to it."""
    path = pytestconfig.getini("nekoq_manifest")
    with LocalSwitch(manifest=pytestconfig.rootpath / path if path else None) as server:
        redirection = _Redirection(server)
        redirection.begin()
        pytestconfig.pluginmanager.register(redirection)

        yield server

        pytestconfig.pluginmanager.unregister(redirection)
        redirection.end()


@pytest.fixture
def nekoq_client(nekoq_server: LocalSwitch) -> Iterator[Client]:
    """A client of the shared LocalSwitch, closed after the test."""
    with Client(nekoq_server.url) as client:
        yield client
