"""Celery on Redis with default options and acks_late. Usage: celery_side.py client|consumer|worker"""

import os
import sys

import celery
import redis

import load

URL = f"redis://{os.environ['BENCH_REDIS']}"

app = celery.Celery("celery_side", broker=URL, backend=URL)
app.conf.task_acks_late = True
app.conf.worker_concurrency = load.HANDLERS or None


# Without ignore_result, each enqueue would also subscribe to a result that nobody reads.
@app.task(ignore_result=True)
def handle(task: load.Task) -> None:
    load.record(task)


@app.task
def run_job(task: load.Task) -> int:
    return int(task["number"])


def run_client() -> None:
    store = redis.Redis.from_url(URL)

    def enqueue() -> None:
        handle.delay(load.new_task())

    def await_result() -> None:
        task = load.new_task()
        load.expect("result", run_job.delay(task).get(timeout=60), task["number"])

    def count_unfinished() -> int:
        counts = store.pipeline()
        counts.llen("celery")
        counts.hlen("unacked")
        return sum(counts.execute())

    def purge() -> int:
        app.control.purge()
        return count_unfinished()

    load.serve(
        {
            "enqueue": load.in_threads(enqueue),
            "asyncio enqueue": load.in_threads(enqueue),  # Celery has no coroutines
            "result": load.in_threads(await_result),
            "unfinished": load.once(count_unfinished),
            "purge": load.once(purge),
            "version": lambda _: {"version": f"Celery {celery.__version__}"},
        }
    )


if __name__ == "__main__":
    if sys.argv[1] == "client":
        run_client()
    else:
        app.worker_main(["--quiet", "worker"])
