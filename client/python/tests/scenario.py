"""The runner of the scenarios in test/sdk, whose README describes the protocol."""

import asyncio
import functools
import os
import sys
import threading
import time

import nekoq

NAME = os.environ["SCENARIO_NAME"]
ENDPOINTS = os.environ["SCENARIO_ENDPOINTS"]
REVISION = int(os.environ["SCENARIO_REVISION"])
CACHE = os.environ["SCENARIO_CACHE"]
OPTIONS: nekoq.Options = {
    "ca": os.environ["SCENARIO_CA"],
    "key": os.environ["SCENARIO_KEY"],
    "secret": os.environ["SCENARIO_SECRET"],
    "timeout": 60,
}


def say(event: str, value: object) -> None:
    os.write(sys.stdout.fileno(), f"{event} {value}\n".encode())


def handle_message(message: nekoq.Message) -> None:
    say("message", message.text)
    if message.text == "endless":
        while not message.lost:
            time.sleep(0.01)
        say("abandoned", message.text)
        raise nekoq.Retry("abandoned")


async def handle_message_async(message: nekoq.Message) -> None:
    say("message", message.text)
    if message.text == "endless":
        try:
            await asyncio.Event().wait()
        finally:
            say("abandoned", message.text)


def say_config(values: nekoq.ConfigValues) -> None:
    say("config", values["value"])


registrations: dict[str, nekoq.Registration] = {}
async_registrations: dict[str, nekoq.aio.Registration] = {}


def handle_run(run: nekoq.Run) -> None:
    say("run", run.job)
    if run.job.endswith("-endless"):
        run.cancelled.wait()
        say("cancelled", run.job)


async def handle_run_async(run: nekoq.Run) -> None:
    say("run", run.job)
    if run.job.endswith("-endless"):
        try:
            await asyncio.Event().wait()
        finally:
            say("cancelled", run.job)


def execute(client: nekoq.Client, command: list[str]) -> object:
    match command:
        case ["invoice"]:
            return client.ids.invoice_number(NAME)
        case ["publish", body]:
            client.mq.publish(NAME, body)
            return body
        case ["put", key] if client.kv.compare_and_set(key, 0, "value"):
            return key
        case ["lookup"]:
            return len(client.discovery.lookup(NAME))
        case ["register", service]:
            registrations[service] = client.discovery.register(service, 8080, host="127.0.0.1")
            return service
        case ["deregister", service]:
            registrations.pop(service).close()
            return service
        case ["lock", name, seconds]:
            on_lost = functools.partial(say, "lost", name)
            client.lock(name, ttl=float(seconds), on_lost=on_lost).acquire()
            return name
    raise SystemExit(f"{command} is unknown or has failed")


def main() -> None:
    with nekoq.Client(ENDPOINTS, **OPTIONS) as client:
        watch = client.kv.watch(f"{NAME}/", after=REVISION)

        def follow() -> None:
            for event in watch:
                say("key", event.key)

        threading.Thread(target=follow).start()
        consumer = client.mq.consume(NAME, handle_message)
        say_config(client.config.listen(NAME, say_config, cache_file=CACHE).current)
        client.discovery.register(NAME, 8080, host="127.0.0.1")
        worker = client.jobs.work(NAME, handle_run)
        say("ready", NAME)

        for command in map(str.split, sys.stdin):
            say(command[0], execute(client, command))

    for loop in (watch, consumer, worker):
        loop.wait()  # raises the error that ended it


async def execute_async(client: nekoq.aio.Client, command: list[str]) -> object:
    match command:
        case ["invoice"]:
            return await client.ids.invoice_number(NAME)
        case ["publish", body]:
            await client.mq.publish(NAME, body)
            return body
        case ["put", key] if await client.kv.compare_and_set(key, 0, "value"):
            return key
        case ["lookup"]:
            return len(await client.discovery.lookup(NAME))
        case ["register", service]:
            registration = await client.discovery.register(service, 8080, host="127.0.0.1")
            async_registrations[service] = registration
            return service
        case ["deregister", service]:
            await async_registrations.pop(service).close()
            return service
        case ["lock", name, seconds]:
            on_lost = functools.partial(say, "lost", name)
            await client.lock(name, ttl=float(seconds), on_lost=on_lost).acquire()
            return name
    raise SystemExit(f"{command} is unknown or has failed")


async def main_async() -> None:
    async with nekoq.aio.Client(ENDPOINTS, **OPTIONS) as client:
        watch = await client.kv.watch(f"{NAME}/", after=REVISION)

        async def follow() -> None:
            async for event in watch:
                say("key", event.key)

        following = asyncio.create_task(follow())
        consumer = await client.mq.consume(NAME, handle_message_async)
        say_config((await client.config.listen(NAME, say_config, cache_file=CACHE)).current)
        await client.discovery.register(NAME, 8080, host="127.0.0.1")
        worker = await client.jobs.work(NAME, handle_run_async)
        say("ready", NAME)

        while command := (await asyncio.to_thread(sys.stdin.readline)).split():
            say(command[0], await execute_async(client, command))

    await asyncio.gather(following, consumer.wait(), worker.wait())


if __name__ == "__main__":
    if "--asyncio" in sys.argv:
        asyncio.run(main_async())
    else:
        main()
