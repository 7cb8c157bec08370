"""Defining jobs, starting their runs, and the start of workers."""

from __future__ import annotations

import math
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, cast

from .. import api
from .._generated import OPERATIONS, Duration
from ..errors import Error, ForbiddenError, NotFoundError
from .encoding import (
    check_fields,
    decode_body,
    duration,
    to_seconds,
    with_stored,
)
from .handlers import check_handler
from .runtime import Handler, sleep
from .transport import Transport, log
from .worker import Run, Worker

if TYPE_CHECKING:
    from typing_extensions import Unpack

_RUN_POLL_WAIT = 20.0
_RUN_POLL_PAUSE = 0.5  # after a failure
_JOB_FIELDS = OPERATIONS["scheduling-job-set"].body_fields
_MAX_SET_ATTEMPTS = 10


class Jobs:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport

    async def set(
        self,
        name: str,
        *,
        area: str | None = None,
        if_revision: int | None = None,
        **changes: Unpack[api.SchedulingJobChanges],
    ) -> api.Job:
        """Create a job, or change the given fields and keep the others. None removes a field.

        Fields have the names and types of the REST API, and each is replaced as a whole.
        A warning about the schedule is logged, and returned in the job's state.
        """
        check_fields("jobs.set", changes, _JOB_FIELDS)

        attempts_left = _MAX_SET_ATTEMPTS if if_revision is None else 1
        while True:
            try:
                job = await self._merge(name, area, if_revision, changes)
                break
            except Error as error:
                attempts_left -= 1
                if error.code != "revision_mismatch" or not attempts_left:
                    raise

        if warning := job["state"].get("warning"):
            log.warning("job %s: %s", name, warning)
        return job

    async def _merge(
        self, name: str, area: str | None, if_revision: int | None, changes: Mapping[str, Any]
    ) -> api.Job:
        """Write the changes over the stored job, unless another client changes it in between."""
        stored: Mapping[str, Any] = {"revision": 0}
        denial = None
        try:
            stored = await self.get(name, area=area)
        except NotFoundError:
            pass
        except ForbiddenError as error:  # the user may still create the job
            if if_revision:
                raise
            denial = error

        request = with_stored(changes, stored, _JOB_FIELDS)
        revision = stored["revision"] if if_revision is None else if_revision
        request |= {"job": name, "area": area, "if_revision": revision}
        try:
            return cast("api.Job", await self._transport.call("scheduling-job-set", request))
        except Error as error:
            if denial and error.code == "revision_mismatch":
                raise denial from None
            raise

    async def get(self, name: str, *, area: str | None = None) -> api.Job:
        """Return a job's definition and state."""
        request = {"job": name, "area": area}
        return cast("api.Job", await self._transport.call("scheduling-job-get", request))

    async def delete(self, name: str, *, area: str | None = None) -> None:
        await self._transport.call("scheduling-job-delete", {"job": name, "area": area})

    async def run(
        self,
        name: str,
        *,
        area: str | None = None,
        params: Mapping[str, str] | None = None,
        idempotency_key: str | None = None,
    ) -> api.Run:
        """Start a run now, without waiting for its end. `params` override those of the job.

        Raises `ConflictError` if the job is busy, and its `concurrency` has no room for the run.
        """
        request = {"job": name, "area": area, "params": dict(params or {})}
        key = idempotency_key or True
        return cast("api.Run", await self._transport.call("scheduling-run", request, key=key))

    async def get_run(self, id: str) -> api.Run:
        """Return a run as it is now, with its state and output."""
        return cast("api.Run", await self._transport.call("scheduling-run-get", {"run": id}))

    async def wait_run(self, id: str, *, timeout: Duration | None = None) -> api.Run:
        """Wait until a run has ended, and return it with its result in "output".

        A run that has failed raises nothing, so check its "state". The wait continues through an
        outage. It raises TimeoutError after `timeout`, and NotFoundError if the job is deleted.
        """
        seconds = math.inf if timeout is None else to_seconds(timeout)
        deadline = time.monotonic() + seconds
        while True:
            left = max(deadline - time.monotonic(), 0)
            wait = min(left, _RUN_POLL_WAIT)
            try:
                run = await self._poll_run(id, wait, left)
                if run["state"] not in ("waiting", "running"):
                    return run
                if not left:
                    raise TimeoutError(f"run {id} is still {run['state']} after {seconds:g} s")
            except Error as error:
                if not error.transient:
                    raise
                if not left:
                    raise TimeoutError(f"run {id} could not be read in {seconds:g} s") from error
                await sleep(self._transport.runtime, min(_RUN_POLL_PAUSE, left))

    async def _poll_run(self, id: str, wait: float, left: float) -> api.Run:
        """The request ends soon after the caller's timeout, even if no node responds."""
        transport = self._transport
        response = await transport.request(
            "scheduling-run-get",
            {"run": id, "wait": duration(wait or None)},
            timeout=min(max(left - wait, 1), transport.settings.timeout),
            wait_slots=transport.waits,
        )
        return cast("api.Run", decode_body(response))

    async def work(
        self,
        queues: str | Sequence[str],
        handler: Handler[Run],
        *,
        area: str | None = None,
        concurrency: int = 1,
        labels: Mapping[str, str] | None = None,
        weight: int | None = None,
        grace: Duration = 10,
    ) -> Worker:
        """Call the handler with each run of the queues, in the background.

        What the handler returns is the run's output, up to 32 KiB: a string as it is, and other
        values as JSON. An exception fails the run.
        A run is cancelled at its timeout, and before it can pass on because no node responds.
        A handler that has not stopped 10 s (`scheduling.kill_grace`) after its run has timed out,
        was killed or has passed on is abandoned, and runs beside later ones.
        At shutdown, running handlers have the time `grace` to finish.
        """
        check_handler(self._transport.runtime, "handler", handler)
        if concurrency < 1:
            raise ValueError(f"concurrency is {concurrency}; use 1 or more")

        profile = {
            "queues": [queues] if isinstance(queues, str) else list(queues),
            "area": area,
            "slots": concurrency,
            "labels": dict(labels or {}),
            "weight": weight,
            "name": self._transport.settings.name,
        }
        return await Worker(self._transport, profile, handler, to_seconds(grace))._open()
