"""Steps for `Client.transact`. Any other step is a dictionary with "do" and "with"."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime

from . import api
from ._core.encoding import present
from ._core.kv import Fence, if_holding
from ._core.message import Message, note_settlement
from ._core.outgoing import NewMessage, encode_due, message_as_json
from ._generated import Duration

__all__ = ["ack", "config", "enqueue", "ids", "kv", "publish", "run_job"]


def kv(
    *,
    when: Sequence[api.Condition] = (),
    then: Sequence[api.Operation] = (),
    holding: Fence | None = None,
) -> api.Step:
    """Run operations of `nekoq.txn`. A false condition or a lost lock aborts the transaction."""
    request = {"if": when, "then": then, "if_holding": if_holding(holding)}
    return {"do": "warehouse.txn", "with": request}


def publish(
    topic: str,
    body: object,
    *,
    key: str | None = None,
    headers: Mapping[str, str | Sequence[str]] | None = None,
    id: str | None = None,
    priority: int | None = None,
    ttl: Duration | None = None,
    delay: Duration | None = None,
    at: datetime | None = None,
    traceparent: str | None = None,
) -> api.Step:
    message = NewMessage(body, key=key, headers=headers, id=id, priority=priority, ttl=ttl)
    encoded = message_as_json(message, traceparent)
    request = {"topic": topic, "messages": [encoded], **encode_due(delay, at)}
    return {"do": "mq.publish", "with": request}


def enqueue(
    queue: str,
    body: object,
    *,
    headers: Mapping[str, str | Sequence[str]] | None = None,
    id: str | None = None,
    priority: int | None = None,
    ttl: Duration | None = None,
    delay: Duration | None = None,
    at: datetime | None = None,
    traceparent: str | None = None,
) -> api.Step:
    """Store a message straight in a queue."""
    message = NewMessage(body, headers=headers, id=id, priority=priority, ttl=ttl)
    encoded = message_as_json(message, traceparent)
    request = {"queue": queue, "messages": [encoded], **encode_due(delay, at)}
    return {"do": "mq.enqueue", "with": request}


def ack(queue: str, *messages: Message) -> api.Step:
    """Acknowledge messages. If one has passed to another consumer, the transaction is aborted."""
    receipts = [message.receipt for message in messages]
    request = {"queue": queue, "action": "ack", "receipts": receipts}
    note_settlement(request)  # the transaction may be sent after the handler has returned
    return {"do": "mq.settle", "with": request}


def config(group: str, key: str, content: str, *, area: str = "default") -> api.Step:
    request = {"area": area, "group": group, "key": key, "content": content}
    return {"do": "config.publish", "with": request}


def ids(name: str, count: int = 1) -> api.Step:
    """Take IDs. An aborted transaction leaves no gap in a sequence."""
    return {"do": "numgen.ids", "with": {"name": name, "count": count}}


def run_job(
    name: str, *, area: str | None = None, params: Mapping[str, str] | None = None
) -> api.Step:
    return {"do": "scheduling.run", "with": present(job=name, area=area, params=dict(params or {}))}
