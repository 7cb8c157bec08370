"""The options of a client."""

from __future__ import annotations

import math
import os
import re
import socket
import ssl
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, TypeAlias, TypedDict
from urllib.parse import urlsplit

from .._generated import Duration
from .encoding import clip, parse_duration, to_seconds

FilePath: TypeAlias = str | os.PathLike[str]

_SERVICE_KEY = re.compile("nqs_[a-z2-7]{12}")


class Options(TypedDict, total=False):
    """The keyword arguments of both clients."""

    token: str
    """An API token. Default: NEKOQ_TOKEN."""
    user: str
    """A user to log in as, with `password`. Default: NEKOQ_USER, as NAME:PASSWORD."""
    password: str
    key: str
    """The ID of a service account's key, with `secret`."""
    secret: str
    ca: FilePath
    """A PEM file with the trusted CAs. Default: NEKOQ_CA, or else the system's."""
    cert: FilePath
    """A PEM file with a client certificate. Default: NEKOQ_CERT."""
    cert_key: FilePath
    """A PEM file with the certificate's private key. Default: NEKOQ_CERT_KEY."""
    timeout: Duration
    """The time for a request with all its retries. Default: NEKOQ_TIMEOUT, or else 30 s."""
    name: str
    """This process in lists of consumers, workers and lock holders. Default: HOST:PID."""
    max_response_bytes: int
    """Default: 256 MiB."""
    max_connections: int
    """How many calls are sent at once; others wait within their timeout. Default: 64."""


class Endpoint(NamedTuple):
    host: str
    port: int
    secure: bool
    authority: str


@dataclass(frozen=True)
class Settings:
    endpoints: list[Endpoint]
    tls: ssl.SSLContext | None
    timeout: float
    max_response_bytes: int
    max_connections: int
    given_name: str | None
    credentials: dict[str, str] = field(repr=False)
    """Nothing, a token, a user and password, or a key and secret."""

    @property
    def name(self) -> str:
        return self.given_name or f"{clip(socket.gethostname(), 100)}:{os.getpid()}"


def load(endpoints: str | Sequence[str] | None, options: Options) -> Settings:
    """Combine arguments, environment variables and defaults."""
    if unknown := options.keys() - Options.__annotations__:
        known = ", ".join(Options.__annotations__)
        raise TypeError(f"unknown option {min(unknown)!r}; the options are {known}")
    env = os.environ.get

    ca = options.get("ca") or env("NEKOQ_CA")
    cert = options.get("cert") or env("NEKOQ_CERT")
    if endpoints is None:
        endpoints = _endpoints_of_environment()
    listed = endpoints.split(",") if isinstance(endpoints, str) else endpoints
    urls = [url.strip() for url in listed]
    scheme = "https" if ca or cert or any(url.startswith("tls://") for url in urls) else "http"
    parsed = [_parse_endpoint(url.removeprefix("tls://"), scheme) for url in urls]
    if not parsed:
        raise ValueError("endpoints is empty; pass a URL such as http://127.0.0.1:9310")
    if (options.get("ca") or options.get("cert")) and not all(e.secure for e in parsed):
        raise ValueError("ca and cert need endpoints that begin with https://")

    tls = None
    if any(endpoint.secure for endpoint in parsed):
        tls = ssl.create_default_context(cafile=ca or None)
        if cert:
            tls.load_cert_chain(cert, options.get("cert_key") or env("NEKOQ_CERT_KEY") or None)

    timeout = to_seconds(options.get("timeout"))
    if timeout is None:
        timeout = parse_duration(env("NEKOQ_TIMEOUT") or "30s")
    limit = options.get("max_response_bytes", 256 << 20)
    for name, value in (("timeout", timeout), ("max_response_bytes", limit)):
        if not 0 < value < math.inf:
            raise ValueError(f"{name} is {value}; it must be positive and finite")

    connections = options.get("max_connections", 64)
    if not isinstance(connections, int) or connections < 1:
        raise ValueError(f"max_connections is {connections!r}; use a whole number, 1 or more")
    return Settings(
        parsed, tls, timeout, limit, connections, options.get("name"), _credentials(options)
    )


def _endpoints_of_environment() -> str:
    env = os.environ.get
    if endpoints := env("NEKOQ_URL") or env("NEKOQ_ENDPOINTS"):
        return endpoints
    # Credentials for the context's cluster must not go to the default address.
    if (context := env("NEKOQ_CONTEXT")) and context != "default":
        raise ValueError(
            f"NEKOQ_CONTEXT is {context!r}, but only the CLI reads contexts; set NEKOQ_ENDPOINTS"
        )
    return "127.0.0.1:9310"


def _parse_endpoint(text: str, scheme: str) -> Endpoint:
    url = urlsplit(text if "://" in text else f"{scheme}://{text}")
    if url.username is not None:
        raise ValueError("an endpoint cannot contain credentials; pass user and password")
    if url.scheme not in ("http", "https") or not url.hostname or url.path.strip("/") or url.query:
        raise ValueError(f"invalid endpoint {text!r}; use the form https://HOST:PORT")

    secure = url.scheme == "https"
    port = url.port or (443 if secure else 80)
    return Endpoint(url.hostname, port, secure, url.netloc.encode("idna").decode())


def _credentials(options: Options) -> dict[str, str]:
    names = ("token", "user", "password", "key", "secret")
    given = {name: str(value) for name, value in options.items() if name in names and value}
    if not given and (token := os.environ.get("NEKOQ_TOKEN")):
        given = {"token": token}
    elif not given and (login := os.environ.get("NEKOQ_USER")):
        given = dict(zip(("user", "password"), login.split(":", 1), strict=False))

    if set(given) not in (set(), {"token"}, {"user", "password"}, {"key", "secret"}):
        raise ValueError(
            f"the credentials are {' and '.join(given)}; "
            "pass a token, or user and password, or key and secret"
        )
    if _SERVICE_KEY.fullmatch(given.get("user", "")):
        return {"key": given["user"], "secret": given["password"]}
    if "token" in given:
        given["token"] = header_value("token", given["token"].strip())
    return given


def header_value(name: str, value: str) -> str:
    if not (value and value.isascii() and value.isprintable()):
        raise ValueError(f"{name} must be printable ASCII and not empty")
    return value
