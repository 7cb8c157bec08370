"""NekoQ's Python SDK with default options. Usage: nekoq_side.py client|consumer|worker"""

import asyncio
import json
import sys

import nekoq

import load


def run_client(client: nekoq.Client, runner: asyncio.Runner) -> None:
    aio_client = nekoq.aio.Client()

    def enqueue() -> None:
        client.mq.enqueue(load.QUEUE, load.new_task())

    async def enqueue_async() -> None:
        await aio_client.mq.enqueue(load.QUEUE, load.new_task())

    def await_result() -> None:
        task = load.new_task()
        started = client.jobs.run(load.QUEUE, params={"task": json.dumps(task)})
        run = client.jobs.wait_run(started["run"], timeout="1m")
        load.expect("result", run.get("output"), str(task["number"]))

    def count_unfinished() -> int:
        (group,) = client.call("mq-queue-get", {"queue": load.QUEUE})["groups"]
        return int(group["waiting"] + group["held"])

    def purge() -> int:
        client.call("mq-purge", {"queue": load.QUEUE})
        return count_unfinished()

    def list_keys() -> None:
        load.expect("keys", len(client.kv.list(load.PREFIX)), load.KEYS)

    def last_revision() -> int:
        return max(entry.revision for entry in client.kv.list(load.PREFIX))

    load.serve(
        {
            "enqueue": load.in_threads(enqueue),
            "asyncio enqueue": load.in_coroutines(runner, enqueue_async),
            "result": load.in_threads(await_result),
            "unfinished": load.once(count_unfinished),
            "purge": load.once(purge),
            "put": load.in_threads(lambda: client.kv.put(load.next_key(), load.VALUE)),
            "list": load.in_threads(list_keys),
            "revision": load.once(last_revision),
        }
    )
    runner.run(aio_client.close())


def handle(message: nekoq.Message) -> None:
    load.record(message.json())


def run_job(run: nekoq.Run) -> str:
    return str(json.loads(run.params["task"])["number"])


def main() -> None:
    with nekoq.Client() as client:
        match sys.argv[1]:
            case "client":
                with asyncio.Runner() as runner:
                    run_client(client, runner)
            case "consumer":
                client.mq.consume(load.QUEUE, handle, concurrency=load.HANDLERS or 1)
                client.run_forever()
            case "worker":
                client.jobs.work(load.QUEUE, run_job)
                client.run_forever()


if __name__ == "__main__":
    main()
