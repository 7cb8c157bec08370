"""HTTP/1.1 over a `Stream`. The standard library has no HTTP client for asyncio."""

from __future__ import annotations

import ssl
import time
from collections.abc import Awaitable, Callable
from typing import NamedTuple

from ..errors import TooLargeError
from .runtime import Stream

_MAX_HEAD_BYTES = 64 << 10
_SEND_BYTES = 64 << 10
_TRUSTED_SECONDS = 1.0  # for which a connection is reused without a check


class Response(NamedTuple):
    status: int
    headers: dict[str, str]
    """By lower-case name."""
    body: bytes


class LivenessCheck(NamedTuple):
    """Ends an exchange with a frozen node early, but lets a slow one go on."""

    wait: float
    """The seconds for which the request asks the server to wait."""
    interval: float
    """The seconds of further silence before each check, and the time for that check."""
    is_frozen: Callable[[float], Awaitable[bool]]
    """The check, which takes a deadline."""


class Connection:
    """Carries one request at a time. A broken or malformed response is an `OSError`."""

    def __init__(self, stream: Stream, max_body_bytes: int) -> None:
        self.reusable = False
        self._stream = stream
        self._max_body_bytes = max_body_bytes
        self._buffer = bytearray()
        self._deadline = 0.0
        self._used_at = 0.0
        self._liveness: LivenessCheck | None = None

    def is_stale(self) -> bool:
        """Report whether the server has closed the connection since its last use.

        A write would fail on it, and it would be unknown whether that has taken effect.
        """
        return time.monotonic() - self._used_at >= _TRUSTED_SECONDS and self._stream.is_closed()

    def close(self) -> None:
        self._stream.close()

    async def exchange(
        self, request: bytes, deadline: float, liveness: LivenessCheck | None
    ) -> Response:
        self.reusable, self._deadline, self._liveness = False, deadline, liveness
        self._used_at = time.monotonic()

        try:
            if liveness and len(request) > _SEND_BYTES:
                await self._send_in_parts(request, liveness)
            else:
                await self._stream.send(request, deadline)
        except (ConnectionError, ssl.SSLEOFError):
            pass  # a server that rejects a large request responds before it has read all of it

        try:
            return await self._read_response()
        except ValueError as error:
            raise ConnectionError("the response is not valid HTTP") from error

    async def _send_in_parts(self, request: bytes, liveness: LivenessCheck) -> None:
        # A frozen node stops reading. A send cannot be resumed after a check, so each part gets
        # the time of an interval and a check.
        for start in range(0, len(request), _SEND_BYTES):
            limit = min(self._deadline, time.monotonic() + 2 * liveness.interval)
            await self._stream.send(request[start : start + _SEND_BYTES], limit)

    async def _receive(self) -> bytes:
        if not self._liveness:
            return await self._stream.receive(self._deadline)

        wait, interval, is_frozen = self._liveness
        check_at = time.monotonic() + wait + interval
        while check_at + interval < self._deadline:
            try:
                return await self._stream.receive(check_at)
            except TimeoutError as error:
                is_broken = error.errno is not None  # the kernel has given up on the connection
                if is_broken or await is_frozen(time.monotonic() + interval):
                    raise
            check_at = time.monotonic() + interval
        return await self._stream.receive(self._deadline)

    async def _read_response(self) -> Response:
        status_line, *lines = (await self._read_until(b"\r\n\r\n")).decode("latin-1").split("\r\n")
        if not status_line.startswith("HTTP/1."):
            raise ValueError(status_line)
        status = int(status_line[9:12])
        if status < 200:
            raise ValueError(status_line)

        headers = {}
        for line in lines:
            name, _, value = line.partition(":")
            headers[name.lower()] = value.strip()

        if status in (204, 304):
            body = b""
        elif "transfer-encoding" in headers:
            body = await self._read_chunks()
        elif "content-length" in headers:
            body = await self._read(self._allow(int(headers["content-length"])))
        else:
            return Response(status, headers, await self._read_to_end())

        keep_alive = status_line.startswith("HTTP/1.1") and headers.get("connection") != "close"
        self.reusable = keep_alive and not self._buffer
        return Response(status, headers, body)

    def _allow(self, size: int) -> int:
        if size < 0:
            raise ValueError(size)
        if size > self._max_body_bytes:
            raise TooLargeError(
                "too_large",
                f"the response has at least {size} bytes, over the limit of "
                f"{self._max_body_bytes}; request less, or raise max_response_bytes",
            )
        return size

    async def _fill(self) -> None:
        data = await self._receive()
        if not data:
            raise ConnectionResetError("the server closed the connection")
        self._buffer += data

    async def _read(self, size: int) -> bytes:
        while len(self._buffer) < size:
            await self._fill()
        data = bytes(self._buffer[:size])
        del self._buffer[:size]
        return data

    async def _read_until(self, separator: bytes) -> bytearray:
        while (end := self._buffer.find(separator)) < 0:
            if len(self._buffer) > _MAX_HEAD_BYTES:
                raise ValueError("the header is too long")
            await self._fill()
        data = self._buffer[:end]
        del self._buffer[: end + len(separator)]
        return data

    async def _read_chunks(self) -> bytes:
        body = bytearray()
        while size := int((await self._read_until(b"\r\n")).partition(b";")[0], 16):
            self._allow(len(body) + self._allow(size))
            body += await self._read(size)
            await self._read(2)

        while await self._read_until(b"\r\n"):
            pass  # trailers
        return bytes(body)

    async def _read_to_end(self) -> bytes:
        while True:
            self._allow(len(self._buffer))
            data = await self._receive()
            if not data:
                return bytes(self._buffer)
            self._buffer += data
