// What all sides share: the requests of test/bench, the callers, and the ledger of handled tasks.
// test/bench/sdk_program.go describes the requests and the environment.

import { openSync, readFileSync, writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout } from "node:timers/promises";

export interface Task {
  number: number;
  sent: number;
}

interface Request {
  operation: string;
  callers: number;
  seconds?: number;
  calls?: number;
  pause?: number;
}

type Operation = (request: Request) => Promise<Record<string, number | string>>;

export const QUEUE = "tasks";
export const PREFIX = "bench/";
export const VALUE = "x".repeat(200);
export const HANDLERS = Number(process.env.BENCH_HANDLERS ?? 1); // both libraries default to 1

export function setting(name: string): string {
  const value = process.env[name];
  if (value === undefined) throw new Error(`${name} is not set: run this program with make bench`);
  return value;
}

const body = JSON.parse(readFileSync(setting("BENCH_BODY"), "utf8")) as object;
const ledger = openSync(setting("BENCH_LEDGER"), "a");
const entry = new Float64Array(3);
const keys = Number(process.env.BENCH_KEYS ?? 1);
let nextNumber = 0;
let puts = 0;

/** Returns the seconds on a clock that all processes share. */
function now(): number {
  return Number(process.hrtime.bigint()) / 1e9;
}

export function newTask(): Task {
  return { ...body, number: nextNumber++, sent: now() };
}

export function nextKey(): string {
  return PREFIX + String(puts++ % keys).padStart(6, "0");
}

export function record(task: Task): void {
  entry.set([task.number, task.sent, now()]);
  writeSync(ledger, entry);
}

/** Returns an operation that repeats `call` in one chain of promises for each caller. */
export function repeated(call: () => Promise<unknown>): Operation {
  return async ({ callers, seconds = Infinity, calls = Infinity, pause }) => {
    const started = now();
    const latencies: number[] = [];
    let turns = 0;

    async function caller(): Promise<void> {
      for (let start = now(); start < started + seconds && turns++ < calls; start = now()) {
        await call();
        latencies.push(now() - start);
        if (pause) await setTimeout(1000 * pause);
      }
    }

    await Promise.all(Array.from({ length: callers }, caller));
    const took = now() - started;

    const sorted = Float64Array.from(latencies).sort();
    const count = sorted.length;
    return { count, seconds: took, p50: sorted[Math.floor(count / 2)], p99: sorted[Math.floor(count * 0.99)] };
  };
}

/** Returns an operation that responds with the result of `call`. */
export function once(call: () => Promise<number>): Operation {
  return async () => ({ count: await call() });
}

export async function serve(operations: Record<string, Operation>): Promise<void> {
  for await (const line of createInterface(process.stdin)) {
    const request = JSON.parse(line) as Request;
    console.log(JSON.stringify(await operations[request.operation](request)));
  }
}
