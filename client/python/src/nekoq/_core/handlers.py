"""What consumers, workers and listeners need to know about the application's handlers.

Some callables return without an error before their body has begun. Without the checks here, their
messages would be acknowledged and their runs would succeed, although nothing was done.
"""

from __future__ import annotations

import functools
import inspect
import signal
import subprocess
from contextlib import AsyncContextDecorator, ContextDecorator
from types import AsyncGeneratorType, FunctionType, GeneratorType, MethodType

from .runtime import Runtime

USE_ASYNCIO = "the blocking client cannot await it; use nekoq.aio.Client"

# The return codes of a child process that SIGINT or SIGTERM has ended, and of a shell that ran it.
_STOPPED_CODES = (-signal.SIGINT, -signal.SIGTERM, 128 + signal.SIGINT, 128 + signal.SIGTERM)


def check_handler(runtime: Runtime, name: str, handler: object) -> None:
    """Raise TypeError if no call can run the handler's body. `name` is that of the parameter."""
    if not callable(handler):
        raise TypeError(f"{name} is of type {type(handler).__name__}; pass a function")

    while isinstance(handler, functools.partial):
        handler = handler.func
    if isinstance(handler, type):
        if any("__call__" in vars(base) for base in handler.__mro__):
            raise TypeError(
                f"{name} is the class {handler.__name__}, so its __call__ would never run; "
                "pass an instance"
            )
        return

    # A decorator may well run a coroutine or a generator, so what it wraps is not examined.
    for function in (handler, type(handler).__call__):
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(
                f"{name} is a generator function, so it would never run; remove its yield"
            )
        if inspect.iscoroutinefunction(function) and not runtime.awaits_handlers:
            raise TypeError(f"{name} is a coroutine function, and {USE_ASYNCIO}")


def check_result(result: object) -> object:
    """Return what a handler has returned, unless that is work which nothing will run."""
    if isinstance(result, GeneratorType | AsyncGeneratorType):
        raise TypeError(
            f"the handler returned the generator {result.__name__}, which nothing iterates over; "
            "remove the yield, or return a list"
        )
    if isinstance(result, ContextDecorator | AsyncContextDecorator):
        raise TypeError(
            "the handler returned a context manager, which nothing enters; "
            "remove its @contextmanager, or use it in a with statement"
        )
    if isinstance(result, FunctionType | MethodType | functools.partial):
        raise TypeError(
            "the handler returned a function instead of calling it; "
            "check it and its decorators for missing parentheses"
        )
    return result


def is_stopped_child(error: Exception) -> bool:
    """Whether an error, or its cause, says that a child process was told to stop."""
    return any(
        isinstance(one, subprocess.CalledProcessError) and one.returncode in _STOPPED_CODES
        for one in (error, error.__cause__, error.__context__)
    )
