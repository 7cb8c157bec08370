// The worker of the maintenance test in test/sdk, whose README describes the protocol.

import { setTimeout } from "node:timers/promises";

import { Client } from "nekoq";

const queue = process.env.SLOW_WORKER_QUEUE;
const seconds = Number(process.env.SLOW_WORKER_SECONDS);

/**
 * @param {"consumer" | "worker"} kind
 * @param {string} task
 * @param {AbortSignal} signal
 */
async function work(kind, task, signal) {
  console.log("started", kind, task);
  try {
    await setTimeout(seconds * 1000, undefined, { signal });
  } catch (error) {
    console.log("cancelled", kind, task);
    throw error;
  }
  console.log("finished", kind, task);
}

const client = new Client();
await client.mq.consume(queue, (message) => work("consumer", message.text, message.signal));
await client.jobs.work(queue, (run) => work("worker", run.id, run.signal));
await client.runForever();
