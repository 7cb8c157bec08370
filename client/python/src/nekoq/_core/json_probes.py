"""Finds out how an application's code comes to a field's value, by running it on other inputs."""

from __future__ import annotations

import copy
import sys
from collections.abc import Callable
from contextlib import suppress
from types import FrameType
from typing import Any, NamedTuple, NoReturn

from .json_models import set_field, stored_fields
from .json_values import is_record, is_same

_CLOCKS = frozenset({"time", "time_ns", "now", "utcnow", "today", "gmtime", "localtime"})


class Probe(NamedTuple):
    """A constructor or validator, and the inputs for which it has changed a field."""

    run: Callable[[dict[str, Any]], object]
    """Returns the field's value for some inputs."""
    inputs: dict[str, Any]
    key: str
    """The field's own input."""


def is_overwritten(probe: Probe, sent: object, result: object) -> bool:
    """Return whether the code has made `result` without reading the parts of `sent` that differ.

    Comparing results cannot tell: `date.today()` and `max(count, 1)` both give one result for many
    arguments.
    """
    reads: list[str] = []
    try:
        value = probe.run(probe.inputs | {probe.key: _mask(sent, result, _Unreadable(reads))})
        repr(value)  # fails if a placeholder is still in the field
    except (_WasRead, Exception):
        return False
    return not reads


def _mask(sent: Any, result: Any, placeholder: object) -> object:
    """Replace only what differs, because `self.meta["time"] = now()` does read `self.meta`."""
    if is_same(sent, result):
        return sent
    if type(sent) is type(result) is dict and sent.keys() == result.keys():
        return {key: _mask(sent[key], result[key], placeholder) for key in sent}
    if type(sent) is not type(result) or not is_record(sent) or isinstance(sent, tuple):
        return placeholder

    masked, results = copy.copy(sent), stored_fields(result)
    for name, value in stored_fields(sent).items():
        set_field(masked, name, _mask(value, results[name], placeholder))
    return masked


def is_derived(probe: Probe) -> bool:
    """Return whether the field follows from the others alone, as `price * count` does."""
    try:
        value = probe.run(probe.inputs)
        is_repeatable = is_same(value, probe.run(probe.inputs))
        return is_repeatable and _follows_inputs(probe, value) and not _reads_clock(probe)
    except Exception:
        return False


def _follows_inputs(probe: Probe, value: object) -> bool:
    for key in probe.inputs.keys() - {probe.key}:
        with suppress(Exception):  # the type has no other value, or the code rejects it
            varied = probe.inputs | {key: _vary(probe.inputs[key])}
            if not is_same(value, probe.run(varied)):
                return True
    return False


def _vary(value: Any) -> object:
    if isinstance(value, bool):
        return not value
    if isinstance(value, dict | set):
        return type(value)()
    return value + value if value else type(value)("1")


def _reads_clock(probe: Probe) -> bool:
    """No result tells `date.today() + term` from a derived field, but the names in its code do."""
    names: set[str] = set()

    def note_names(frame: FrameType, *_: object) -> None:
        names.update(frame.f_code.co_names)

    tracer = sys.gettrace()
    sys.settrace(note_names)
    try:
        probe.run(probe.inputs)
    finally:
        sys.settrace(tracer)
    return not names.isdisjoint(_CLOCKS)


class _WasRead(BaseException):
    """It is no `Exception`, so that a constructor's fallback for invalid values cannot hide it."""


class _Unreadable:
    """An argument that fails at any use. The operators that are left out raise a TypeError."""

    def __init__(self, reads: list[str]) -> None:
        self._reads = reads

    def __getattribute__(self, name: str) -> object:
        if name == "__deepcopy__":
            return lambda _: self
        if name != "__class__":
            raise _WasRead

        # Pydantic would print an exception from `isinstance`, and go on.
        object.__getattribute__(self, "_reads").append(name)
        return _Unreadable

    def _fail(self, *_: object) -> NoReturn:
        raise _WasRead

    __eq__ = __hash__ = __bool__ = __int__ = __float__ = __repr__ = _fail
