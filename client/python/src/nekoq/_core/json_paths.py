"""Errors that name the part of a body that is at fault."""

from __future__ import annotations

import reprlib
from typing import NamedTuple


class Step(NamedTuple):
    """Leads from a container to one of its items or fields."""

    container: object
    key: object
    is_field: bool = False

    @property
    def identity(self) -> tuple[int, object]:
        return id(self.container), self.key

    def __str__(self) -> str:
        return f".{self.key}" if self.is_field else f"[{reprlib.repr(self.key)}]"


class PartError(Exception):
    """A fault in a part of a body.

    Each container adds its step as the error passes through, so a valid body builds no paths.
    """

    def __init__(
        self,
        problem: str,
        path: tuple[Step, ...] = (),
        cause: Exception | None = None,
        suspects: frozenset[tuple[int, object]] = frozenset(),
    ) -> None:
        self.problem = problem
        """The rest of a sentence that begins with the path."""
        self.path = path
        self.cause = cause
        """The error of the application's own code, or of Pydantic."""
        self.suspects = suspects
        """The identities of the items and fields that contain the fault, or may have caused it."""

    def __str__(self) -> str:
        return f"{self.place} {self.problem}"

    @property
    def place(self) -> str:
        return "body" + "".join(map(str, self.path))

    def within(self, step: Step) -> PartError:
        """Return the error as the container reports it."""
        suspects = self.suspects | {step.identity}
        return type(self)(self.problem, (step, *self.path), self.cause, suspects)


class PartTypeError(PartError):
    """The type is at fault, so the application gets a TypeError in place of a ValueError."""


def not_finite_error(number: float) -> PartError:
    return PartError(f"is {number}, which has no JSON form; use None or a string")


def secret_error() -> PartError:
    return PartTypeError(
        "is a secret, which would arrive as asterisks; send its get_secret_value()"
    )


def public_error(error: PartError) -> Exception:
    """Return the exception that the application gets."""
    if error.cause is None:
        return (TypeError if isinstance(error, PartTypeError) else ValueError)(str(error))

    # The application may catch its own class of error, or Pydantic's ValidationError.
    if error.path and hasattr(error.cause, "add_note"):
        error.cause.add_note(f"in {error.place}")
    return error.cause
