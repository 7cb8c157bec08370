"""The worker of the maintenance test in test/sdk, whose README describes the protocol."""

import os
import sys
import time
from collections.abc import Callable

import nekoq

QUEUE = os.environ["SLOW_WORKER_QUEUE"]
SECONDS = int(os.environ["SLOW_WORKER_SECONDS"])


def say(event: str, kind: str, task: str) -> None:
    os.write(sys.stdout.fileno(), f"{event} {kind} {task}\n".encode())


def work(kind: str, task: str, is_cancelled: Callable[[], bool]) -> None:
    say("started", kind, task)
    end = time.monotonic() + SECONDS
    while time.monotonic() < end:
        if is_cancelled():
            say("cancelled", kind, task)
            raise RuntimeError("cancelled")
        time.sleep(0.05)
    say("finished", kind, task)


def handle_message(message: nekoq.Message) -> None:
    work("consumer", message.text, lambda: message.lost)


def handle_run(run: nekoq.Run) -> None:
    work("worker", run.id, run.cancelled.is_set)


if __name__ == "__main__":
    with nekoq.Client() as client:
        consumer = client.mq.consume(QUEUE, handle_message)
        worker = client.jobs.work(QUEUE, handle_run)
        consumer.wait()
        worker.wait()
