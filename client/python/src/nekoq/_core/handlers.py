"""What consumers, workers and listeners need to know about the application's handlers.

Some callables return without an error before their body has begun. Without the checks here, their
messages would be acknowledged and their runs would succeed, although nothing was done.
"""

from __future__ import annotations

import functools
import inspect
import signal
import subprocess
from collections.abc import Iterator
from contextlib import AsyncContextDecorator, ContextDecorator
from types import AsyncGeneratorType, FunctionType, GeneratorType, MethodType
from typing import Any

from .runtime import Runtime

USE_ASYNCIO = "the blocking client cannot await it; use nekoq.aio.Client"

# The return codes of a child process that SIGINT or SIGTERM has ended, and of a shell that ran it.
_STOPPED_CODES = (-signal.SIGINT, -signal.SIGTERM, 128 + signal.SIGINT, 128 + signal.SIGTERM)


def check_handler(runtime: Runtime, name: str, handler: object) -> None:
    """Raise TypeError if no call can run the handler's body. `name` is that of the parameter."""
    if not callable(handler):
        raise TypeError(f"{name} is of type {type(handler).__name__}; pass a function")

    handler = _unwrap(handler)
    if isinstance(handler, type):
        if any("__call__" in vars(base) for base in handler.__mro__):
            raise TypeError(
                f"{name} is the class {handler.__name__}, so its __call__ would never run; "
                "pass an instance"
            )
        return

    # A decorator may well run a coroutine or a generator, so what it wraps is not examined.
    for function in (handler, type(handler).__call__):
        # Not isinstance: a mock with a spec claims to be a function, but has no real code flags.
        if type(function) is not FunctionType:
            continue
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(
                f"{name} is a generator function, so it would never run; remove its yield"
            )
        if inspect.iscoroutinefunction(function) and not runtime.awaits_handlers:
            raise TypeError(f"{name} is a coroutine function, and {USE_ASYNCIO}")


def _unwrap(handler: Any) -> Any:
    """Return the callable behind partials and bound methods."""
    if issubclass(type(handler), functools.partial):
        return _unwrap(handler.func)
    if type(handler) is MethodType:
        return _unwrap(handler.__func__)
    return handler


def check_result(result: object) -> object:
    """Return what a handler has returned, unless that is work which nothing will run."""
    if isinstance(result, GeneratorType | AsyncGeneratorType):
        raise TypeError(
            f"the handler returned the generator {result.__name__}, which nothing iterates over; "
            "remove the yield, or return a list"
        )
    if issubclass(type(result), ContextDecorator | AsyncContextDecorator):
        raise TypeError(
            "the handler returned a context manager, which nothing enters; "
            "remove its @contextmanager, or use it in a with statement"
        )
    if issubclass(type(result), FunctionType | MethodType | functools.partial):
        raise TypeError(
            "the handler returned a function instead of calling it; "
            "check it and its decorators for missing parentheses"
        )
    return result


def is_stopped_child(error: Exception) -> bool:
    """Whether an error, or any of its causes, says that a child process was told to stop."""
    return any(
        isinstance(one, subprocess.CalledProcessError) and one.returncode in _STOPPED_CODES
        for one in _with_causes(error)
    )


def _with_causes(error: BaseException) -> Iterator[BaseException]:
    pending, seen = [error], set()  # a chain can have a cycle
    while pending:
        one = pending.pop()
        if id(one) not in seen:
            seen.add(id(one))
            yield one
            pending += [cause for cause in (one.__cause__, one.__context__) if cause is not None]
