"""Signal handlers that the child of a fork does not inherit.

A child with the handler of `run_forever` would survive SIGTERM, and `multiprocessing.Pool` would
wait for ever for it to end.
"""

from __future__ import annotations

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any

_STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM)

_replaced: dict[signal.Signals, Any] = {}  # the application's own handlers
_forking = threading.local()


@contextlib.contextmanager
def on_stop_signals(handler: Callable[[int, FrameType | None], object]) -> Iterator[None]:
    """Handle SIGINT and SIGTERM in this process. Outside the main thread, do nothing."""
    if threading.current_thread() is not threading.main_thread():
        yield
        return

    previous = {number: signal.getsignal(number) or signal.SIG_DFL for number in _STOP_SIGNALS}
    is_outermost = not _replaced
    try:
        if is_outermost:
            _replaced.update(previous)
        for number in _STOP_SIGNALS:
            signal.signal(number, handler)
        yield
    finally:
        for number, own in previous.items():
            signal.signal(number, own)
        if is_outermost:
            _replaced.clear()


def _block_signals() -> None:
    """Without this, a signal would be lost if it reached the child before `_restore_in_child`."""
    _forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, _STOP_SIGNALS) if _replaced else None


def _unblock_signals() -> None:
    if _forking.mask is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, _forking.mask)


def _restore_in_child() -> None:
    while _replaced:
        signal.signal(*_replaced.popitem())
    _unblock_signals()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_block_signals, after_in_parent=_unblock_signals, after_in_child=_restore_in_child
    )
