"""Conditions and operations for `kv.txn`. The types in `nekoq.api` describe all the others."""

from __future__ import annotations

from . import api
from ._core.encoding import duration, present, to_base64
from ._generated import Duration

__all__ = ["delete", "exists", "get", "missing", "put", "revision_is", "value_is"]


def exists(key: str) -> api.Condition:
    return {"key": key, "target": "mod_revision", "is": "greater", "number": 0}


def missing(key: str) -> api.Condition:
    return revision_is(key, 0)


def revision_is(key: str, revision: int) -> api.Condition:
    return {"key": key, "target": "mod_revision", "number": revision}


def value_is(key: str, value: str | bytes) -> api.Condition:
    return {"key": key, "target": "value", "value": to_base64(value)}


def get(key: str) -> api.Operation:
    return {"range": {"key": key}}


def put(key: str, value: str | bytes, *, ttl: Duration | None = None) -> api.Operation:
    return {"put": present(key=key, value=to_base64(value), ttl=duration(ttl))}


def delete(key: str) -> api.Operation:
    return {"delete": {"key": key}}
