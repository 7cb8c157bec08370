"""Conversions between Python values and the REST API's requests and responses."""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple, overload
from urllib.parse import quote

from .._generated import OPERATIONS, Duration
from ..errors import Error, InvalidArgumentError, UnavailableError, class_of
from .frames import CONTENT_TYPE, decode_frames
from .http import Response

_UNITS = {"ns": 1e-9, "us": 1e-6, "µs": 1e-6, "ms": 1e-3, "s": 1, "m": 60, "h": 3600, "d": 86400}
_NUMBER = r"\d+(?:\.\d*)?|\.\d+"
_DURATION_PART = re.compile(f"({_NUMBER})({'|'.join(_UNITS)})")
_DURATION = re.compile(f"(?:{_DURATION_PART.pattern})+")
_EPOCH = datetime.fromtimestamp(0, timezone.utc)
_HTML_OPERATIONS = ("docs", "docs-file", "portal", "mq-next")
_is_url_safe = re.compile(r"[\w-][\w/-]*", re.ASCII).fullmatch


def parse_duration(text: str) -> float:
    """Return the seconds in a duration such as "2m0s", "7d" or "30". A day is 24 hours."""
    sign, digits = (-1, text[1:]) if text.startswith("-") else (1, text)
    if re.fullmatch(_NUMBER, digits):
        return sign * float(digits)
    if not _DURATION.fullmatch(digits):
        raise ValueError(f"invalid duration {text!r}; use seconds, or a form such as 1m30s or 7d")
    return sign * sum(float(n) * _UNITS[unit] for n, unit in _DURATION_PART.findall(digits))


@overload
def to_seconds(value: Duration) -> float: ...


@overload
def to_seconds(value: None) -> None: ...


def to_seconds(value: Duration | None) -> float | None:
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, str):
        return parse_duration(value)
    if isinstance(value, datetime):
        raise TypeError(f"{value} is a time, not a duration; use seconds or a timedelta")
    return value


def duration(value: Duration | None) -> str | None:
    """Return a duration as the API takes it."""
    seconds = to_seconds(value)
    return None if seconds is None else f"{seconds:.6f}".rstrip("0").rstrip(".") + "s"


def check_delay_or_time(delay: Duration | None, at: datetime | None) -> None:
    """Check the two options with which a caller can say when a message is due."""
    if isinstance(delay, datetime):
        raise TypeError(f"{delay} is a time, not a duration; pass it as at, not as delay")
    if at is not None and not isinstance(at, datetime):
        raise TypeError(f"at is {at!r}; use a datetime, or pass a duration as delay")
    if at is not None and delay is not None:
        raise ValueError(f"both at ({at}) and delay ({delay}) are given; use one of them")


def to_utc(at: datetime) -> datetime:
    """Return a due time in UTC. A naive one is in the local zone."""
    # Neither datetime.min nor datetime.max can be converted to every zone.
    if at.year < _EPOCH.year:
        return _EPOCH
    if at.year == datetime.max.year:
        raise ValueError(f"at is {at}; use a time at most 100 years from now")
    return at.astimezone(timezone.utc)


def parse_time(text: str) -> datetime:
    """Parse RFC 3339. Python 3.10 accepts neither "Z" nor nanoseconds."""
    text = re.sub(r"\.(\d+)", lambda digits: "." + digits[1][:6].ljust(6, "0"), text)
    return datetime.fromisoformat(text.replace("Z", "+00:00"))


def to_bytes(value: str | bytes) -> bytes:
    if isinstance(value, str):
        return value.encode()
    if not isinstance(value, bytes | bytearray | memoryview):
        raise TypeError(f"expected str or bytes, not {type(value).__name__}")
    return bytes(value)


def to_base64(value: str | bytes) -> str:
    return base64.b64encode(to_bytes(value)).decode()


def clip(text: str, max_bytes: int) -> str:
    """Return the beginning of a text as valid UTF-8."""
    return text[:max_bytes].encode(errors="replace")[:max_bytes].decode(errors="ignore")


def describe(value: object, convert: Callable[[object], str] = repr) -> str:
    """Return the text of one of the application's values, even if its own method fails."""
    try:
        return convert(value)
    except Exception:
        return f"<{type(value).__name__}>"


def present(**members: Any) -> Any:
    """Return a JSON object of the members that are not None."""
    return {name: value for name, value in members.items() if value is not None}


def _to_json(value: object) -> str | None:
    if isinstance(value, timedelta):
        return duration(value)
    if isinstance(value, datetime):
        return value.astimezone().isoformat()
    if isinstance(value, bytes):
        return to_base64(value)
    raise TypeError(f"cannot send a value of type {type(value).__name__}")


_dumps = json.JSONEncoder(
    separators=(",", ":"), ensure_ascii=False, allow_nan=False, default=_to_json
).encode


def encode_json(value: object) -> bytes:
    return _dumps(value).encode()


def _to_url(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    text = str(value if isinstance(value, str | int | float) else _to_json(value))
    if _is_url_safe(text):
        return text.replace("/", "%2F")
    # Dots too, because "." and ".." would be resolved as directories.
    return quote(text, safe="", errors="surrogateescape").replace(".", "%2E")


class Request(NamedTuple):
    method: str
    target: str
    content_type: str
    body: bytes
    accepts_key: bool
    accepts_number: bool
    wait: float
    """Seconds for which the server may hold a long poll."""
    accepts_html: bool

    # These take a third of the time of `_replace`.

    def with_body(self, content_type: str, body: bytes) -> Request:
        return Request(self.method, self.target, content_type, body, *self[4:])

    def with_parameter(self, parameter: str) -> Request:
        separator = "&" if "?" in self.target else "?"
        return Request(self.method, self.target + separator + parameter, *self[2:])


def check_fields(what: str, members: Mapping[str, Any], fields: Sequence[str]) -> None:
    """Raise the error with which the server would reject an unknown field."""
    if unknown := members.keys() - fields:
        known = ", ".join(fields)
        message = f"{what} has no parameter {min(unknown)!r}; it has: {known}"
        raise InvalidArgumentError(
            "unknown_field", message, status=400, fields=[{"field": min(unknown)}]
        )


def with_stored(
    changes: Mapping[str, Any], stored: Mapping[str, Any], fields: Sequence[str]
) -> dict[str, Any]:
    """Complete the changes from a response, because a PUT replaces all fields of its body."""
    kept = {name: value for name, value in stored.items() if name in fields}
    return {**kept, **changes}


def encode_request(operation: str, members: Mapping[str, Any]) -> Request:
    """Distribute members over the path, the query and the body. None means absent."""
    info = OPERATIONS.get(operation)
    if info is None:
        raise ValueError(f"unknown operation {operation!r}; see nekoq.api.OPERATIONS")
    rest = {name: value for name, value in members.items() if value is not None}
    if operation == "mq-seek":
        # A node of 0.7.0 deletes the earlier messages. Only the unknown field makes it reject this.
        rest.setdefault("skip", False)

    target = info.path
    for name in info.path_params:
        segment = _to_url(rest.pop(name, ""))
        if not segment:
            raise ValueError(f"{operation} needs a non-empty {name!r}")
        target = target.replace("{" + name + "}", segment)

    query = []
    for name in [name for name in rest if name in info.query_params]:
        value = rest.pop(name)
        values = value if isinstance(value, list | tuple) else [value]
        query += [f"{name}={_to_url(one)}" for one in values]
    if query:
        target += "?" + "&".join(query)

    content_type, body = "", b""
    if info.body == "json":
        check_fields(operation, rest, info.path_params + info.query_params + info.body_fields)
        content_type, body, rest = "application/json", encode_json(rest), {}
    elif info.body == "raw":
        content_type, body = "application/octet-stream", to_bytes(rest.pop("body", b""))
    if rest:
        known = ", ".join(info.path_params + info.query_params) or "none"
        raise ValueError(f"{operation} has no parameter {next(iter(rest))!r}; it has: {known}")

    wait, html = to_seconds(members.get("wait") or 0), operation in _HTML_OPERATIONS
    return Request(
        info.method, target, content_type, body, info.idempotency_key, info.numbered, wait, html
    )


def decode_body(response: Response) -> Any:
    """Return parsed JSON or frames, the bytes of any other content, or None if there is none."""
    content_type = response.headers.get("content-type", "").partition(";")[0]
    try:
        if content_type.endswith(("/json", "+json")):
            return json.loads(response.body.decode())
        if content_type == CONTENT_TYPE:
            return decode_frames(response.body)
    except (ValueError, RecursionError) as error:
        raise Error("internal", f"the response is not valid {content_type}: {error}") from error
    return response.body or None


def decode_error(response: Response) -> Error:
    """Return the exception for a problem document, or for the error page of a proxy."""
    status, header = response.status, response.headers.get("retry-after", "")
    retry_after = float(header) if header.isdecimal() else 0
    try:
        problem = json.loads(response.body)
        return class_of(problem["code"])(
            problem["code"],
            problem["detail"],
            status=status,
            retryable=bool(problem.get("retryable")),
            retry_after=retry_after,
            request_id=problem.get("request_id", ""),
            fields=problem.get("errors", ()),
        )
    except (ValueError, TypeError, KeyError, RecursionError):
        detail = f"HTTP {status}: {response.body[:200].decode(errors='replace')!r}"

    if status in (429, 502, 503, 504):
        return UnavailableError(
            "unavailable", detail, status=status, retryable=True, retry_after=retry_after
        )
    return Error("internal", detail, status=status)
