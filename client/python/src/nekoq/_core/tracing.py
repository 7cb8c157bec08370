"""Carries the application's OpenTelemetry span to the server, and from there into handlers.

It uses that library only if the application has imported it. It does not use the global
propagator, which could send baggage, or another format than W3C Trace Context.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple
from urllib.parse import unquote

# The server copies the trace of these requests into their messages and runs, unless those name one.
_TRACED_OPERATIONS = {
    "mq-ask",
    "mq-call",
    "mq-enqueue",
    "mq-prepare",
    "mq-publish",
    "mq-send",
    "scheduling-run",
    "system-txn",
}

_MAX_TRACESTATE_CHARS = 512

# Versions after 00 may add fields.
_TRACEPARENT = re.compile(
    r"(?!ff)(?P<version>[0-9a-f]{2})-(?!0{32})(?P<trace>[0-9a-f]{32})"
    r"-(?!0{16})(?P<span>[0-9a-f]{16})-(?P<flags>[0-9a-f]{2})(?P<more>-.*)?"
)


class Trace(NamedTuple):
    trace_id: int
    span_id: int
    flags: int
    state: str


def parse_trace(parent: str, state: str) -> Trace | None:
    """Return the trace of a traceparent and a tracestate, or None if the former is invalid."""
    match = _TRACEPARENT.fullmatch(parent)
    if not match or (match["more"] and match["version"] == "00"):
        return None

    trace_id, span_id = int(match["trace"], 16), int(match["span"], 16)
    return Trace(trace_id, span_id, int(match["flags"], 16), _shorten_state(state))


def _shorten_state(state: str) -> str:
    """Drop the last entries of a long one, like the server. The library would parse for seconds."""
    if len(state) <= _MAX_TRACESTATE_CHARS:
        return state
    return state[: _MAX_TRACESTATE_CHARS + 1].rpartition(",")[0]


def message_trace(headers: Mapping[str, str | Sequence[str]]) -> Trace | None:
    """Return the trace in a message's headers, or else in its attributes as a CloudEvent."""
    if not headers or not _library():
        return None

    values: dict[str, str] = {}
    for name, value in headers.items():
        values.setdefault(name.lower(), value if isinstance(value, str) else value[0])

    if trace := parse_trace(values.get("traceparent", ""), values.get("tracestate", "")):
        return trace
    return parse_trace(values.get("ce-traceparent", ""), unquote(values.get("ce-tracestate", "")))


def with_trace(
    headers: Mapping[str, Any], traceparent: str | None, current: Mapping[str, str]
) -> dict[str, Any]:
    """Add a trace to a message's headers, unless they have one: the given, or the current one."""
    if any(name.lower() in ("traceparent", "ce-traceparent") for name in headers):
        return dict(headers)
    if traceparent:
        return {**headers, "traceparent": traceparent}
    if not current:
        return dict(headers)

    # As on the server, a state without its parent does not carry over to the current trace.
    kept = {name: value for name, value in headers.items() if name.lower() != "tracestate"}
    return {**kept, **current}


def current_headers() -> dict[str, str]:
    """Return the headers that name the caller's current span, if it has one."""
    library = _library()
    if not library:
        return {}
    span = library.get_current_span().get_span_context()
    if not span.is_valid:
        return {}

    headers = {"traceparent": f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"}
    if state := _shorten_state(span.trace_state.to_header() if span.trace_state else ""):
        headers["tracestate"] = state
    return headers


def current_header_lines() -> str:
    return "".join([f"{name}: {value}\r\n" for name, value in current_headers().items()])


def request_headers(operation: str) -> str:
    """Return the HTTP header lines with the caller's current span, if the operation passes it on.

    In the body, the span would make a repetition with the same idempotency key a different request.
    """
    return current_header_lines() if operation in _TRACED_OPERATIONS else ""


def enter(trace: Trace | None) -> None:
    """Make a trace the current one for the rest of this `contextvars.Context`.

    None leaves the current trace. A message without one would otherwise join the trace in which its
    consumer was started, as would all others for as long as the consumer runs.
    """
    library = _library()
    if not library:
        return

    if trace:
        flags = library.TraceFlags(trace.flags)
        state = library.TraceState.from_header([trace.state])
        remote = library.SpanContext(
            trace.trace_id, trace.span_id, is_remote=True, trace_flags=flags, trace_state=state
        )
        span = library.NonRecordingSpan(remote)
    elif library.get_current_span() is library.INVALID_SPAN:
        return
    else:
        span = library.INVALID_SPAN
    sys.modules["opentelemetry.context"].attach(library.set_span_in_context(span))


def _library() -> Any:
    """Return the module opentelemetry.trace, or None if it is not loaded."""
    module = sys.modules.get("opentelemetry.trace")
    # Another thread may still be importing it. This function is the last that it defines.
    return module if module and hasattr(module, "use_span") else None
