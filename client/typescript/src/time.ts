// Durations, pauses and waiting for conditions. All numbers are milliseconds.

import { inspect, types } from "node:util";

type Part<Unit extends string> = `${number}${Unit}` | "";

/** Milliseconds, or a text with units, such as "30s", "1h30m" or "7d". A day is 24 hours. */
export type Duration = number | Exclude<`${Part<"d">}${Part<"h">}${Part<"m">}${Part<"s">}${Part<"ms">}`, "">;

const UNITS: Record<string, number> = { ns: 1e-6, us: 1e-3, µs: 1e-3, ms: 1, s: 1e3, m: 6e4, h: 36e5, d: 864e5 };
const PART = /(\d+(?:\.\d*)?|\.\d+)(ns|us|µs|ms|s|m|h|d)/g;
const MAX_TIMER = 2 ** 31 - 1;
/** The longest delay of a message, well within what the server can store. */
export const MAX_DELAY = 100 * 365 * 864e5;

/** Parses a duration of the API, such as "2m0s". There, a text without a unit is seconds. */
export function parseDuration(text: string): number {
  const sign = text.startsWith("-") ? -1 : 1;
  const digits = sign < 0 ? text.slice(1) : text;
  if (/^\d+(\.\d*)?$/.test(digits)) return sign * Number(digits) * 1000;

  let total = 0;
  const rest = digits.replace(PART, (_, count: string, unit: string) => {
    total += Number(count) * (UNITS[unit] ?? NaN);
    return "";
  });
  if (rest || !digits) throw new RangeError(`invalid duration ${JSON.stringify(text)}; use a form such as 30s, 1m30s or 7d`);
  return sign * total;
}

export function milliseconds(name: string, value: Duration): number {
  const ms = typeof value === "string" ? parseDuration(value) : value;
  if (!Number.isFinite(ms) || ms < 0) throw new RangeError(`${name} is ${value}; it must be finite and not negative`);
  return ms;
}

/** Returns a duration as the API takes it. */
export function formatDuration(name: string, value: Duration): string;
export function formatDuration(name: string, value: Duration | undefined): string | undefined;
export function formatDuration(name: string, value: Duration | undefined): string | undefined {
  return value === undefined ? undefined : `${Math.ceil(milliseconds(name, value))}ms`;
}

/** A Date, a Temporal.Instant or a Temporal.ZonedDateTime. */
export type Time = Date | { readonly epochMilliseconds: number };

/** When a message is delivered. Pass one of the two. */
export interface DueOptions {
  /** Deliver after this time. A negative delay means now. */
  delay?: Duration;
  /** Deliver at this time. A past time means now. */
  at?: Time;
}

/** Returns the milliseconds until a message is due, which are 0 if that time has passed. */
export function timeUntilDue({ delay, at }: DueOptions): number | undefined {
  if (at !== undefined && delay !== undefined) throw new TypeError("both at and delay are set; pass only one of them");
  if (at === undefined && delay === undefined) return undefined;

  const ms = at === undefined ? signedDelay(delay) : epochMilliseconds(at) - Date.now();
  if (ms > MAX_DELAY) throw new RangeError(`${at ? "the time until at" : "delay"} is ${ms} ms; it must be at most 100 years`);
  return Math.max(ms, 0);
}

/** Returns `delay` or `at` as the API takes them. A time stays a time, so that a repeated request is the same one. */
export function formatDue(options: DueOptions): { delay?: string; at?: string } {
  const delay = timeUntilDue(options);
  if (options.at === undefined) return { delay: formatDuration("delay", delay) };

  // RFC 3339 has no form for the earliest dates of JavaScript.
  return { at: new Date(Math.max(epochMilliseconds(options.at), 0)).toISOString() };
}

function signedDelay(delay: unknown): number {
  const ms = typeof delay === "string" ? parseDuration(delay) : delay;
  if (typeof ms !== "number") throw new TypeError(`delay is ${inspect(delay)}; use milliseconds or a text such as "30s", or pass a time as at`);
  if (!Number.isFinite(ms)) throw new RangeError(`delay is ${ms}; it must be finite`);
  return ms;
}

function epochMilliseconds(at: Time): number {
  const ms = types.isDate(at) ? at.getTime() : at?.epochMilliseconds;
  if (typeof ms !== "number") throw new TypeError(`at is ${inspect(at)}; use a Date, a Temporal.Instant or a Temporal.ZonedDateTime`);
  if (Number.isNaN(ms)) throw new RangeError("at is an invalid Date; check the value that it was made from");
  return ms;
}

/** The members that hold durations in the settings of topics, queues and jobs. */
const DURATION_SETTINGS = [
  ...(["dedupe_window", "keep_age", "ttl", "ack_wait", "back_off", "dead_retention"] as const),
  ...(["every", "after_end", "jitter", "grace", "window", "wait", "max_wait", "timeout", "late_after"] as const),
  ...(["start_within"] as const),
];

type OrMilliseconds<T> = T extends string[] ? (string | number)[] : T | number;

/** Settings of the API whose durations may also be milliseconds. */
export type WithDurations<T> = {
  [Name in keyof T]: Name extends (typeof DURATION_SETTINGS)[number] ? OrMilliseconds<T[Name]> : WithDurations<T[Name]>;
};

/** Gives a unit to the durations in settings, because the API would take a number as seconds. */
export function formatDurations<T>(settings: WithDurations<T>): T {
  const format = (name: string, value: unknown): unknown => {
    if (!DURATION_SETTINGS.some((known) => known === name)) return value;
    if (Array.isArray(value)) return value.map((one) => format(name, one));
    return typeof value === "number" ? formatDuration(name, value) : value;
  };
  return JSON.parse(JSON.stringify(settings, format)) as T;
}

/** Like setTimeout, which would fire at once for a delay of more than 24 days. */
export function startTimer(ms: number, callback: () => void): NodeJS.Timeout {
  return setTimeout(callback, Math.max(0, Math.min(Math.ceil(ms), MAX_TIMER)));
}

/** Calls a function at a time of `performance.now`, however distant. It does not keep the process alive. */
export class Alarm {
  #timer: NodeJS.Timeout | undefined;

  constructor(private readonly callback: () => void) {}

  /** Replaces the earlier time. */
  set(time: number): void {
    this.clear();
    const check = () => (performance.now() < time ? this.set(time) : this.callback());
    this.#timer = startTimer(time - performance.now(), check).unref();
  }

  clear(): void {
    clearTimeout(this.#timer);
  }
}

/** Rejects with the reason of the first signal that aborts. With `unref`, the process may exit meanwhile. */
export async function sleep(ms: number, signals: (AbortSignal | undefined)[], unref = false): Promise<void> {
  await race(undefined, ms, signals, unref);
}

/** Waits until a promise is fulfilled, for at most `ms`. Rejects as the promise does, or as `sleep` does. */
export async function race(
  promise: Promise<unknown> | undefined,
  ms: number,
  signals: (AbortSignal | undefined)[],
  unref = false,
): Promise<void> {
  for (const signal of signals) signal?.throwIfAborted();

  let wake!: () => void;
  const woken = new Promise<void>((resolve) => (wake = resolve));
  const timer = startTimer(ms, wake);
  if (unref) timer.unref();
  for (const signal of signals) signal?.addEventListener("abort", wake);

  try {
    await (promise ? Promise.race([promise, woken]) : woken);
  } finally {
    clearTimeout(timer);
    for (const signal of signals) signal?.removeEventListener("abort", wake);
  }
  for (const signal of signals) signal?.throwIfAborted();
}

/** Exponentially growing pauses with jitter. */
export class Backoff {
  #ceiling = 20;

  next(retryAfter: number): number {
    this.#ceiling = Math.min(2 * this.#ceiling, 2000);
    return retryAfter + (this.#ceiling * (1 + Math.random())) / 2;
  }
}

/** Lets tasks wait for a condition on shared state. Whoever changes the state calls `notify`. */
export class Monitor {
  readonly #waiters = new Set<() => void>();

  notify(): void {
    for (const check of this.#waiters) check();
  }

  /** Resolves to true once the condition has held, or to false after the timeout. */
  until(condition: () => boolean, timeout = Infinity): Promise<boolean> {
    if (condition()) return Promise.resolve(true);

    return new Promise((resolve) => {
      const finish = (result: boolean) => {
        clearTimeout(timer);
        this.#waiters.delete(check);
        resolve(result);
      };
      const check = () => {
        if (condition()) finish(true);
      };
      const timer = timeout === Infinity ? undefined : startTimer(timeout, () => finish(false));
      this.#waiters.add(check);
    });
  }
}
