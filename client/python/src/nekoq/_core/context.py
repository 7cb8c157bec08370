"""The context variables with which handlers are called."""

from __future__ import annotations

import contextvars
import decimal


class HandlerContext:
    """A snapshot of the caller's context variables, from which each call gets its own copy."""

    def __init__(self) -> None:
        self._variables = contextvars.copy_context()

        # The decimal module keeps a mutable object in its variable. If that were shared, a handler
        # that sets `getcontext().prec` would change the arithmetic of the caller and later calls.
        # If the caller has none, the module creates one for each call that needs it.
        has_decimal = any(isinstance(one, decimal.Context) for one in self._variables.values())
        self._decimal = decimal.getcontext().copy() if has_decimal else None

    def copy(self) -> contextvars.Context:
        variables = self._variables.copy()
        if self._decimal is not None:
            variables.run(decimal.setcontext, self._decimal.copy())
        return variables
