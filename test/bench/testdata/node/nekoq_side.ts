// NekoQ's TypeScript SDK with default options. Usage: nekoq_side.ts client|consumer|worker

import assert from "node:assert/strict";
import type * as SDK from "../../../../client/typescript/dist/index.js";
import { HANDLERS, newTask, nextKey, once, PREFIX, QUEUE, record, repeated, serve, setting, type Task, VALUE } from "./load.ts";

const { Client } = (await import(setting("BENCH_SDK"))) as typeof SDK;
await using client = new Client();

async function awaitResult(): Promise<void> {
  const task = newTask();
  const started = await client.jobs.run(QUEUE, { params: { task: JSON.stringify(task) } });
  const run = await client.jobs.waitRun(started.run, { timeout: "1m" });
  assert.equal(run.output, String(task.number));
}

async function countUnfinished(): Promise<number> {
  const { groups } = await client.call("mq-queue-get", { queue: QUEUE });
  return groups[0].waiting + groups[0].held;
}

async function purge(): Promise<number> {
  await client.call("mq-purge", { queue: QUEUE });
  return countUnfinished();
}

async function lastRevision(): Promise<number> {
  const entries = await client.kv.list(PREFIX);
  return Math.max(...entries.map((entry) => entry.revision));
}

switch (process.argv[2]) {
  case "client":
    await serve({
      enqueue: repeated(() => client.mq.enqueue(QUEUE, newTask())),
      result: repeated(awaitResult),
      unfinished: once(countUnfinished),
      purge: once(purge),
      put: repeated(() => client.kv.put(nextKey(), VALUE)),
      revision: once(lastRevision),
    });
    break;
  case "consumer":
    await client.mq.consume(QUEUE, (message) => record(message.json<Task>()), { concurrency: HANDLERS });
    await client.runForever();
    break;
  case "worker":
    await client.jobs.work(QUEUE, (run) => String((JSON.parse(run.params.task) as Task).number));
    await client.runForever();
    break;
}
