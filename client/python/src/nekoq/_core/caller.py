"""Values that belong to the calling thread or task."""

from __future__ import annotations

import sys
import threading
from contextvars import ContextVar
from typing import Any, Generic, NamedTuple
from weakref import WeakKeyDictionary, ref

from .runtime import T


class _Values(NamedTuple):
    owner: ref[object]
    own: WeakKeyDictionary[object, Any]
    inherited: WeakKeyDictionary[object, Any]


_values: ContextVar[_Values | None] = ContextVar("nekoq_caller", default=None)


def _caller() -> object:
    # A program that has not loaded asyncio has no tasks, and should not wait for the import.
    try:
        return sys.modules["asyncio"].current_task() or threading.current_thread()
    except (KeyError, AttributeError, RuntimeError):  # not loaded, still loading, or no event loop
        return threading.current_thread()


class CallerLocal(Generic[T]):
    """Like a `ContextVar`, but it can be garbage collected, and tells own from inherited values."""

    def get(self) -> T | None:
        """Return the caller's value, or else that of the task that started the caller."""
        values = _values.get()
        return values.own.get(self, values.inherited.get(self)) if values else None

    def setdefault(self, default: T) -> T:
        """Return the caller's own value. If it has none, that becomes `default`."""
        values, caller = _values.get(), _caller()
        if values is None or values.owner() is not caller:
            inherited = values.inherited | values.own if values else WeakKeyDictionary()
            values = _Values(ref(caller), WeakKeyDictionary(), inherited)
            _values.set(values)

        value: T = values.own.setdefault(self, default)
        return value
