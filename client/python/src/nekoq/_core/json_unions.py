"""Chooses among the ways in which the options of a union read one value."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from datetime import date, time
from enum import Enum
from typing import Any
from uuid import UUID

from .json_paths import PartError, Step
from .json_values import is_record, is_same


@dataclass
class Reading:
    """A decoded value, and how well its type fitted."""

    value: Any = None
    unused: list[Step] = field(default_factory=list)
    """The fields that were ignored, at any depth."""
    conversions: int = 0
    """The number of parts that the encoder writes in another way, such as 1.5 for a Decimal."""
    tie: PartError | None = None
    """The error of a part that two options fit equally well.

    It is not raised at once, because an outer union would take it for an option that does not fit,
    and choose a worse one.
    """

    @property
    def cost(self) -> tuple[int, int]:
        """The option that was sent has no cost, so no other option can beat it."""
        return len(self.unused), self.conversions

    def include(self, part: Reading) -> None:
        self.unused += part.unused
        self.conversions += part.conversions
        self.tie = self.tie or part.tie


def choose(
    part: object, readings: list[Reading], errors: list[PartError], is_checked: bool
) -> Reading:
    """Return the best reading of a part of a body. `errors` are those of the other options.

    `is_checked` says that the producer has rejected each value that this function would misread.
    """
    lowest = min(reading.cost for reading in readings)
    best = [reading for reading in readings if reading.cost == lowest]
    _reject_fallback(best[0], errors)
    if len(best) == 1:
        return best[0]

    # Equal results are no tie. The type that JSON has wins, so `float | int` keeps an integer.
    if all(is_same(best[0].value, reading.value) for reading in best[1:]):
        ties = [reading for reading in best if reading.tie]
        exact = [reading for reading in best if type(reading.value) is type(part)]
        return (ties or exact or best)[0]

    if is_checked:
        first = min(_rank(reading.value, part) for reading in best)
        best = [reading for reading in best if _rank(reading.value, part) == first]
        if len(best) == 1:
            return best[0]

    names = " and ".join(type(reading.value).__name__ for reading in best)
    problem = (
        f"fits {names} equally well; "
        "remove one from the union, or use classes with a Literal field that tells them apart"
    )
    return replace(best[0], tie=PartError(problem))


def _rank(value: object, part: object) -> int:
    """Return the lowest rank for the reading that wins a tie.

    A string wins over a UUID or a date. The producer then rejects every UUID in that field, which
    its first test shows. Otherwise, it would reject only the strings that happen to look like one.
    """
    if is_record(value):
        return 0
    if type(value) is type(part):
        return 1 if is_same(value, part) else 2  # `list[str]` wins over `list[UUID]`
    return 3 if isinstance(value, Enum | UUID | date | time) else 4


def _reject_fallback(winner: Reading, errors: list[PartError]) -> None:
    """Raise the error of an option that failed in a field that the winner ignores.

    Otherwise, a refund with an invalid amount would be taken for a shipment, which has no amount.
    """
    if not winner.unused or not errors:
        return

    ignored = {step.identity for step in winner.unused}
    for error in errors:
        if error.suspects & ignored:
            raise error
