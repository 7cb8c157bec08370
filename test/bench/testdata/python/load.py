"""What all sides share: the requests of test/bench, the callers, and the ledger of handled tasks.

test/bench/sdk_program.go describes the requests and the environment.
"""

import asyncio
import itertools
import json
import math
import os
import struct
import sys
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

Task = dict[str, Any]
Request = dict[str, Any]
Response = dict[str, float | str]
Operation = Callable[[Request], Response]

QUEUE = "tasks"
PREFIX = "bench/"
KEYS = int(os.environ.get("BENCH_KEYS", "1"))
VALUE = "x" * 200
HANDLERS = int(os.environ.get("BENCH_HANDLERS", "0"))  # 0 leaves the concurrency to the library

_body: Task = json.loads(Path(os.environ["BENCH_BODY"]).read_bytes())
_ledger = os.open(os.environ["BENCH_LEDGER"], os.O_WRONLY | os.O_APPEND)
_numbers = itertools.count()
_puts = itertools.count()


def new_task() -> Task:
    return {**_body, "number": next(_numbers), "sent": time.monotonic()}


def next_key() -> str:
    return f"{PREFIX}{next(_puts) % KEYS:06}"


def record(task: Task) -> None:
    """Append to the ledger. One write keeps the entries of several processes apart."""
    os.write(_ledger, struct.pack("<3d", task["number"], task["sent"], time.monotonic()))


def expect(what: str, actual: object, expected: object) -> None:
    if actual != expected:
        raise AssertionError(f"{what}: got {actual!r}, want {expected!r}")


class _Run:
    """The calls of one request, which all its callers share."""

    def __init__(self, request: Request) -> None:
        self._started = time.monotonic()
        self._deadline = self._started + request.get("seconds", math.inf)
        self._limit = request.get("calls", math.inf)
        self._turns = itertools.count()
        self._latencies: list[float] = []

    def turns(self) -> Iterator[None]:
        """Yield once for each call that a caller should make, and time it."""
        while (start := time.monotonic()) < self._deadline and next(self._turns) < self._limit:
            yield
            self._latencies.append(time.monotonic() - start)

    def response(self) -> Response:
        seconds = time.monotonic() - self._started
        latencies = sorted(self._latencies)
        count = len(latencies)
        return {
            "count": count,
            "seconds": seconds,
            "p50": latencies[count // 2],
            "p99": latencies[count * 99 // 100],
        }


def in_threads(call: Callable[[], object]) -> Operation:
    """Return an operation that repeats `call` in one thread for each caller."""

    def operation(request: Request) -> Response:
        run = _Run(request)
        pause = request.get("pause")

        def caller() -> None:
            for _ in run.turns():
                call()
                if pause:
                    time.sleep(pause)

        with ThreadPoolExecutor(request["callers"]) as pool:
            for future in [pool.submit(caller) for _ in range(request["callers"])]:
                future.result()
        return run.response()

    return operation


def in_coroutines(runner: asyncio.Runner, call: Callable[[], Awaitable[object]]) -> Operation:
    """Return an operation that repeats `call` in one coroutine for each caller."""

    async def operation(request: Request) -> Response:
        run = _Run(request)

        async def caller() -> None:
            for _ in run.turns():
                await call()

        await asyncio.gather(*(caller() for _ in range(request["callers"])))
        return run.response()

    return lambda request: runner.run(operation(request))


def once(call: Callable[[], int]) -> Operation:
    """Return an operation that responds with the result of `call`."""
    return lambda _: {"count": call()}


def serve(operations: Mapping[str, Operation]) -> None:
    for line in sys.stdin:
        request = json.loads(line)
        print(json.dumps(operations[request["operation"]](request)), flush=True)
