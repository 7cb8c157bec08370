"""Finds out how an application's code comes to a field's value, by running it on other inputs."""

from __future__ import annotations

import copy
import sys
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any, NamedTuple, NoReturn

from .json_values import is_same

_CLOCKS = frozenset({"time", "time_ns", "now", "utcnow", "today", "gmtime", "localtime"})


class Probe(NamedTuple):
    """A constructor or validator, and the inputs for which it has changed a field."""

    run: Callable[[dict[str, Any]], object]
    """Returns the field's value for some inputs."""
    inputs: dict[str, Any]
    key: str
    """The field's own input."""


def is_overwritten(probe: Probe) -> bool:
    """Return whether the code sets the field without reading it.

    Comparing results cannot tell: `date.today()` and `max(count, 1)` both give one result for many
    arguments.
    """
    try:
        value = probe.run(probe.inputs | {probe.key: _Unreadable()})
        repr(value)  # fails if the argument is still in the field
    except (_WasRead, Exception):
        return False
    return True


def is_derived(probe: Probe) -> bool:
    """Return whether the field follows from the others alone, as `price * count` does."""
    try:
        value, names = _run_traced(probe)
        if names & _CLOCKS or not is_same(value, probe.run(probe.inputs)):
            return False
    except Exception:
        return False

    for key in probe.inputs.keys() - {probe.key}:
        with suppress(Exception):  # the type has no other value, or the code rejects it
            varied = probe.inputs | {key: _vary(probe.inputs[key])}
            if not is_same(value, probe.run(varied)):
                return True
    return False


def copy_input(value: Any) -> Any:
    """Return a deep copy, with which a probe cannot change the objects of the real instance."""
    return value if type(value) is _Unreadable else copy.deepcopy(value)


def _vary(value: Any) -> object:
    if isinstance(value, bool):
        return not value
    if isinstance(value, dict | set):
        return type(value)()
    return value + value if value else type(value)("1")


def _run_traced(probe: Probe) -> tuple[object, set[str]]:
    """Also return the names that the code has used. Only they reveal `date.today() + term`."""
    names: set[str] = set()

    def note_names(frame: FrameType, *_: object) -> None:
        names.update(frame.f_code.co_names)

    tracer = sys.gettrace()
    sys.settrace(note_names)
    try:
        return probe.run(probe.inputs), names
    finally:
        sys.settrace(tracer)


class _WasRead(BaseException):
    """It is no `Exception`, so that a constructor's fallback for invalid values cannot hide it."""


class _Unreadable:
    """An argument that fails at any use. The operators that are left out raise a TypeError."""

    def _fail(self, *_: object) -> NoReturn:
        raise _WasRead

    __getattribute__ = __eq__ = __hash__ = __bool__ = __int__ = __float__ = __repr__ = _fail
