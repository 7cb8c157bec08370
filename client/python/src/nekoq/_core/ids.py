"""ID generators."""

from __future__ import annotations

from typing import Any

from .._generated import GENERATOR_OPTIONS
from ..errors import ConflictError, ForbiddenError
from .encoding import check_fields, decode_body
from .transport import Transport, log


class IDs:
    """IDs are strings, whatever their kind."""

    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._gapless: set[str] = set()

    async def create(self, /, name: str, kind: str, **options: Any) -> None:
        """Create a generator, unless it exists with the same kind and options."""
        check_fields("ids.create", options, GENERATOR_OPTIONS)
        request = {"name": name, "kind": kind, "options": options}
        generator = await self._transport.call("numgen-create-put", request)
        if warning := generator.get("warning"):
            log.warning("generator %r: %s", name, warning)

    async def set(self, name: str, next: int, *, allow_lower: bool = False) -> None:
        """Set the next number of a sequence or segment, which ends its wait after a restore.

        A sequence goes back only with `allow_lower`, because it can then repeat numbers.
        """
        request = {"name": name, "next": str(next), "allow_lower": allow_lower}
        await self._transport.call("numgen-set", request)

    async def next(self, name: str) -> str:
        """Return one ID."""
        return (await self.batch(name, 1))[0]

    async def batch(
        self, name: str, count: int, *, idempotency_key: str | None = None
    ) -> list[str]:
        """Return up to 10,000 IDs. An unknown name creates a generator and logs a warning."""
        response = await self._transport.request(
            "numgen-ids", {"name": name, "count": count}, key=idempotency_key or True
        )
        if "nekoq-generator-created" in response.headers:
            log.warning("created the generator %r with the default kind; see ids.create", name)
        ids: list[str] = decode_body(response)["ids"]
        return ids

    async def invoice_number(self, name: str, *, idempotency_key: str | None = None) -> str:
        """Return the next number of an existing generator that leaves no gaps.

        With a key such as the order's ID, a call after a crash or an `OutcomeUnknownError`
        returns the same number, for 24 hours.
        """
        if name not in self._gapless:
            await self._check_gapless(name)
            self._gapless.add(name)
        return (await self.batch(name, 1, idempotency_key=idempotency_key))[0]

    async def _check_gapless(self, name: str) -> None:
        try:
            generator = await self._transport.call("numgen-get", {"name": name})
        except ForbiddenError:
            return  # generating needs only the permission to write

        kind = generator["kind"]
        if kind == "format":
            kind = generator["options"].get("of", "sequence")
        if kind != "sequence":
            raise ConflictError(
                "failed_precondition",
                f"the generator {name!r} is of kind {kind}, which leaves gaps; use a sequence",
            )
