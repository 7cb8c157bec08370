"""Runs a Celery worker with default options, and calls its tasks.

Celery reads the URL from CELERY_BROKER_URL.
"""

import subprocess
import sys

from celery import Celery, Task

app = Celery("celery_client", backend="rpc://")


@app.task
def multiply(a: int, b: int) -> int:
    return a * b


@app.task(bind=True, acks_late=True)
def fail_once(task: Task) -> int:
    if not task.request.retries:
        raise task.retry(countdown=0)
    return int(task.request.retries)


def call_tasks() -> None:
    # The worker holds these beyond its prefetch limit of 4, which it raises for each of them.
    for _ in range(6):
        multiply.apply_async((0, 0), countdown=3600)

    calls = [multiply.delay(n, n) for n in range(10)]
    assert [call.get(timeout=60) for call in calls] == [n * n for n in range(10)]
    assert fail_once.delay().get(timeout=60) == 1

    # Remote control uses a fanout exchange and temporary queues.
    (scheduled,) = app.control.inspect(timeout=60, limit=1).scheduled().values()
    assert len(scheduled) == 6, scheduled


if __name__ == "__main__":
    command = [sys.executable, "-m", "celery", "-A", "celery_client", "worker", "-c", "1"]
    with subprocess.Popen(command) as worker:
        try:
            call_tasks()
        finally:
            worker.terminate()
    assert app.control.purge() == 6, "the stopped worker's tasks are back in the queue"
