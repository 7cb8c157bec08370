// BullMQ on Redis with default options. Usage: bullmq_side.ts client|consumer|worker

import assert from "node:assert/strict";
import { once as onceEmitted } from "node:events";
import { Queue, QueueEvents, Worker } from "bullmq";
import manifest from "./package.json" with { type: "json" };
import { HANDLERS, newTask, once, QUEUE, record, repeated, serve, setting, type Task } from "./load.ts";

const [host, port] = setting("BENCH_REDIS").split(":");
const options = { connection: { host, port: Number(port) } };

async function runClient(): Promise<void> {
  const queue = new Queue(QUEUE, options);
  let events: InstanceType<typeof QueueEvents> | undefined;

  async function awaitResult(): Promise<void> {
    // A listener receives the events of every job, which would slow the other rows down.
    if (events === undefined) {
      events = new QueueEvents(QUEUE, options);
      await events.waitUntilReady();
    }

    const task = newTask();
    const job = await queue.add("task", task);
    assert.equal(await job.waitUntilFinished(events, 60_000), task.number);
  }

  const countUnfinished = (): Promise<number> => queue.getJobCountByTypes("waiting", "active");

  async function purge(): Promise<number> {
    await queue.drain();
    return countUnfinished();
  }

  await serve({
    enqueue: repeated(() => queue.add("task", newTask())),
    result: repeated(awaitResult),
    unfinished: once(countUnfinished),
    purge: once(purge),
    version: async () => ({ version: `BullMQ ${manifest.dependencies.bullmq}` }),
  });
  await events?.close();
  await queue.close();
}

async function runWorker(handle: (task: Task) => unknown): Promise<void> {
  const worker = new Worker(QUEUE, async (job: { data: Task }) => handle(job.data), { ...options, concurrency: HANDLERS });
  await onceEmitted(process, "SIGTERM");
  await worker.close();
}

switch (process.argv[2]) {
  case "client":
    await runClient();
    break;
  case "consumer":
    await runWorker(record);
    break;
  case "worker":
    await runWorker((task) => task.number);
    break;
}
