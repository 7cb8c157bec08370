// A consumer: one loop takes messages, workers handle them, and one loop reports on them.

import { setImmediate } from "node:timers/promises";

import { Background, type Stoppable, type Supervisor } from "./background.js";
import { clip, parseJSON } from "./encoding.js";
import { describe, hasCode } from "./errors.js";
import type { MqMessage } from "./generated.js";
import { asContext, checkOptions } from "./options.js";
import { checkRange } from "./settings.js";
import { type Duration, formatDuration, milliseconds, parseDuration } from "./time.js";
import { type Input, LONG_POLL } from "./transport.js";

const MAX_BATCH = 1000;
const MAX_AUTO_PREFETCH = 256;
const PREFETCH_TIME = 250;
const STALL_TIME = 1000;
const MAX_BUSY_TIME = 20;
const MAX_REASON_BYTES = 256;
const MAX_DELAY = 100 * 365 * 864e5;

export interface ConsumeOptions extends Stoppable {
  group?: string;
  /** How many handlers run at once. Default: 1. */
  concurrency?: number;
  /** How many messages this consumer may hold. Default: about a quarter of a second of work. */
  prefetch?: number;
  /** How soon after this process has failed its messages are delivered again. Default: the queue's. */
  ackWait?: Duration;
  /** How long running handlers may continue at shutdown. Default: 10 s. */
  grace?: Duration;
}

/** Throw it in a handler to have the message delivered again after `delay`. */
export class Retry extends Error {
  override readonly name = "Retry";
  readonly delay: number | undefined;

  constructor(reason = "", options: { delay?: Duration } = {}) {
    super(reason);
    const { delay } = checkOptions(options, ["delay"]);
    this.delay = delay === undefined ? undefined : milliseconds("delay", delay);
    // Checked in the handler, because a delay that the server rejects would stop the consumer.
    if ((this.delay ?? 0) > MAX_DELAY) throw new RangeError(`delay is ${this.delay} ms; it must be at most 100 years`);
  }
}

/** Throw it in a handler to make the message a dead letter. */
export class Reject extends Error {
  override readonly name = "Reject";
}

export class Message {
  readonly id: string;
  readonly body: Buffer;
  readonly topic: string;
  readonly key: string;
  readonly headers: Record<string, string | string[]>;
  readonly attempt: number;
  /** In a topic with `order_by`, messages with the same value are handled one at a time. */
  readonly order: string;
  /** @internal */
  readonly receipt: string;
  /** @internal */
  readonly ackWait: number;
  /** @internal */
  readonly receivedAt = performance.now();
  #lost: AbortController | undefined;

  constructor(item: MqMessage) {
    asContext(this);
    this.id = item.id;
    this.body = item.data === undefined ? Buffer.from(item.text ?? "") : Buffer.from(item.data, "base64");
    this.topic = item.topic;
    this.key = item.key ?? "";
    this.headers = item.headers ?? {};
    this.attempt = item.attempt ?? 1;
    this.order = item.order ?? "";
    this.receipt = item.receipt ?? "";
    this.ackWait = item.ack_wait ? parseDuration(item.ack_wait) : Infinity;
  }

  get text(): string {
    return this.body.toString();
  }

  /** Parses the body. Integers beyond 2^53 become strings. */
  json(): unknown {
    return parseJSON(this.text);
  }

  /** Whether this consumer can no longer acknowledge the message. */
  get lost(): boolean {
    return this.#lost?.signal.aborted ?? false;
  }

  /** Aborts when the message is lost, which includes the end of the grace period. */
  get signal(): AbortSignal {
    return (this.#lost ??= new AbortController()).signal;
  }

  /** @internal */
  lose(): void {
    (this.#lost ??= new AbortController()).abort();
  }
}

type Outcome = Pick<Input<"mq-settle">, "action" | "delay" | "reason">;

const ACK: Outcome = { action: "ack" };
const RETURN: Outcome = { action: "return" };
const EXTEND: Outcome = { action: "extend" };

/** Returns the outcome that a handler has asked for by throwing, if any. */
function requestedOutcome(error: unknown): Outcome | undefined {
  try {
    if (error instanceof Reject) return { action: "reject", reason: clip(error.message, MAX_REASON_BYTES) };
    return error instanceof Retry ? retry(error.message, error.delay) : undefined;
  } catch {
    return undefined; // a getter or a proxy has thrown
  }
}

function retry(reason: string, delay?: number): Outcome {
  // A negative delay selects the queue's back-off.
  return { action: "retry", reason: clip(reason, MAX_REASON_BYTES), delay: formatDuration("delay", delay) ?? "-1s" };
}

/** Handles messages until it is closed. Then it returns those that it has not started. */
export class Consumer extends Background {
  /** @internal */
  override readonly serves = true;
  readonly #source: Input<"mq-take">;
  readonly #handler: (message: Message) => unknown;
  readonly #concurrency: number;
  readonly #prefetch: number | undefined;
  readonly #grace: number;
  readonly #stopReporting = new AbortController();
  #reporting = true;
  #workers = 0;
  /** A moving average. */
  #handlerTime = 0;
  #lastStart = 0;
  /** Whether messages were returned, and no handler has finished quickly since. */
  #stalled = false;
  #stallCheckAt = Infinity;
  #extendAt = Infinity;

  /** Every message that is not yet settled. Each is also in one of the four collections below. */
  readonly #held = new Set<Message>();
  /** By order: those that wait for an earlier message. */
  readonly #lanes = new Map<string, Message[]>();
  readonly #ready: Message[] = [];
  readonly #running = new Set<Message>();
  readonly #outcomes = new Map<Message, Outcome>();

  constructor(supervisor: Supervisor, queue: string, handler: (message: Message) => unknown, options: ConsumeOptions) {
    super(supervisor, `consumer of "${queue}"`);
    const { group, concurrency = 1, prefetch, ackWait, grace = "10s" } = options;
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    checkRange("concurrency", concurrency, 1, MAX_BATCH);
    if (prefetch !== undefined) checkRange("prefetch", prefetch, concurrency, MAX_BATCH);

    this.#source = { queue, group, ack_wait: formatDuration("ackWait", ackWait), member: this.transport.settings.name };
    this.#handler = handler;
    this.#concurrency = concurrency;
    this.#prefetch = prefetch;
    this.#grace = milliseconds("grace", grace);
  }

  /** @internal Starts, after a first request has shown that the queue exists and may be read. */
  async open(signal: AbortSignal | undefined): Promise<this> {
    await this.#take(undefined, signal);
    return this.start(signal);
  }

  protected async run(): Promise<void> {
    void this.#report();
    await setImmediate(); // handlers may refer to the result of consume

    for (;;) {
      this.#dispatch();
      await this.state.until(() => this.stopping.aborted || this.#wantsMore());
      await this.persist(() => this.#take(LONG_POLL, this.stopping));
    }
  }

  protected override async cleanUp(): Promise<void> {
    for (const message of this.#ready.splice(0)) this.#finish(message, RETURN);

    await this.state.until(() => this.#running.size === 0, this.#grace);
    for (const message of this.#running) {
      this.warn(`the handler of message ${message.id} outlasted the grace period`);
      this.#finish(message, retry("the consumer shut down"));
      message.lose();
    }

    await this.state.until(() => this.#outcomes.size === 0 || !this.#reporting, this.transport.settings.timeout);
    if (this.#outcomes.size > 0) this.warn(`${this.#outcomes.size} messages were not settled and may be delivered again`);
    this.#stopReporting.abort(this.stopping.reason);
    this.state.notify();
  }

  /** Returns how many unhandled messages to hold: few for slow handlers, many for fast ones. */
  #window(): number {
    if (this.#stalled) return this.#concurrency;
    const each = this.#handlerTime ? Math.floor(PREFETCH_TIME / this.#handlerTime) : 1;
    return this.#prefetch ?? Math.max(this.#concurrency, Math.min(each * this.#concurrency, MAX_AUTO_PREFETCH));
  }

  #room(): number {
    const unhandled = this.#held.size - this.#outcomes.size;
    return Math.min(this.#window() - unhandled, MAX_BATCH - this.#held.size);
  }

  #wantsMore(): boolean {
    const room = this.#room();
    const hasIdleWorker = this.#running.size + this.#ready.length < this.#concurrency;
    return room > 0 && (hasIdleWorker || 2 * room >= this.#window());
  }

  async #take(wait: string | undefined, signal: AbortSignal | undefined): Promise<void> {
    const input = { ...this.#source, max: Math.max(this.#room(), 1), wait };
    const { messages } = await this.transport.call("mq-take", input, { key: false, signal });

    const now = performance.now();
    for (const item of messages) {
      const message = new Message(item);
      this.#held.add(message);
      this.#extendAt = Math.min(this.#extendAt, now + message.ackWait / 3);
      this.#stallCheckAt = Math.min(this.#stallCheckAt, now + STALL_TIME);

      const lane = this.#lanes.get(message.order);
      (lane ?? this.#ready).push(message);
      if (message.order && !lane) this.#lanes.set(message.order, []);
    }
    this.state.notify();
  }

  #dispatch(): void {
    while (this.#workers < this.#concurrency && this.#ready.length > 0 && !this.stopping.aborted) void this.#work();
  }

  async #work(): Promise<void> {
    this.#workers++;
    let busySince = performance.now();
    for (let message; !this.stopping.aborted && (message = this.#ready.shift()); ) {
      this.#running.add(message);
      const outcome = message.lost ? RETURN : await this.#handle(message);
      if (this.#running.has(message)) this.#finish(message, outcome);

      // Synchronous handlers must leave the event loop time for extensions.
      if (performance.now() - busySince > MAX_BUSY_TIME) {
        await setImmediate();
        busySince = performance.now();
      }
    }
    this.#workers--;
  }

  async #handle(message: Message): Promise<Outcome> {
    const started = (this.#lastStart = performance.now());
    try {
      await this.#handler(message);
      return ACK;
    } catch (error) {
      const requested = requestedOutcome(error);
      if (!requested) this.warn(`the handler of message ${message.id} failed: ${describe(error, { stack: true })}`);
      return requested ?? retry(describe(error));
    } finally {
      const elapsed = performance.now() - started;
      this.#handlerTime = ((this.#handlerTime || elapsed) * 3 + elapsed) / 4;
      this.#stalled &&= elapsed >= STALL_TIME;
    }
  }

  /** Records an outcome. A message that will come again takes its successors with it. */
  #finish(message: Message, outcome: Outcome): void {
    this.#running.delete(message);
    this.#outcomes.set(message, outcome);

    const lane = this.#lanes.get(message.order) ?? [];
    const isFinal = outcome === ACK || outcome.action === "reject";
    const successor = isFinal && !this.stopping.aborted && lane.shift();
    if (successor) {
      this.#ready.push(successor);
    } else {
      for (const waiting of lane) this.#outcomes.set(waiting, RETURN);
      this.#lanes.delete(message.order);
    }
    this.state.notify();
  }

  /** Gives all unstarted messages back once they have waited too long, so that other consumers can take them. */
  #returnStalled(): void {
    // The server has no copy of an at_most_once message, whose receipt begins with "direct-".
    const stays = (message: Message) => this.#running.has(message) || this.#outcomes.has(message) || message.receipt.startsWith("direct-");
    const waiting = [...this.#held].filter((message) => !stays(message));

    // An explicit prefetch lets messages wait for as long as handlers keep starting.
    this.#stallCheckAt = Math.max(waiting[0]?.receivedAt ?? Infinity, this.#prefetch ? this.#lastStart : 0) + STALL_TIME;
    if (performance.now() < this.#stallCheckAt) return;
    this.#stallCheckAt = Infinity;
    this.#stalled = true;

    for (const [order, lane] of this.#lanes) this.#lanes.set(order, lane.filter(stays));
    for (const message of this.#ready.splice(0)) {
      if (stays(message)) this.#ready.push(message);
      else this.#finish(message, RETURN);
    }
    for (const message of waiting) this.#outcomes.set(message, RETURN);
  }

  /** Sends outcomes and extensions in turn, so that no extension overrides a retry's delay. */
  async #report(): Promise<void> {
    const { signal } = this.#stopReporting;
    const nextDue = () => Math.min(this.#extendAt, this.#stallCheckAt);
    const step = async () => {
      if (performance.now() >= this.#extendAt) await this.#extend();
      await this.#sendOutcomes();
    };

    try {
      while (!signal.aborted) {
        const due = nextDue();
        await this.state.until(() => signal.aborted || this.#outcomes.size > 0 || nextDue() < due, due - performance.now());
        if (performance.now() >= this.#stallCheckAt) this.#returnStalled();
        await setImmediate(); // let the outcomes of one batch gather
        await this.persist(step, { signal });
      }
    } catch (error) {
      this.#reporting = false;
      this.fail(error);
    }
  }

  async #extend(): Promise<void> {
    const now = performance.now();
    const due = [...this.#held].filter((message) => !message.lost && !this.#outcomes.has(message));
    const refused = await this.#settle(EXTEND, due);

    for (const message of due) if (refused.has(message.receipt)) message.lose();
    this.#extendAt = now + Math.min(...[...this.#held].map((message) => message.ackWait)) / 3;
  }

  async #sendOutcomes(): Promise<void> {
    const batches = new Map<Outcome, Message[]>();
    for (const [message, outcome] of this.#outcomes) {
      const batch = batches.get(outcome);
      if (batch) batch.push(message);
      else batches.set(outcome, [message]);
    }

    for (const [outcome, messages] of batches) {
      if (performance.now() >= this.#extendAt) await this.#extend();
      const refused = await this.#settle(outcome, messages);
      for (const message of messages) {
        this.#held.delete(message);
        this.#outcomes.delete(message);
      }
      this.state.notify();

      // The other refusal, not_found, is the response to a repeated acknowledgement.
      const stale = [...refused.values()].filter((code) => code === "stale_token").length;
      if (outcome === ACK && stale > 0) this.warn(`${stale} handled messages were also redelivered`);
    }
  }

  /** Returns the error code of each receipt that the server refused. */
  async #settle(outcome: Outcome, messages: Message[]): Promise<Map<string, string>> {
    if (!messages[0]) return new Map();
    const receipts = messages.map((message) => message.receipt);

    // A frozen node must be abandoned before the messages are redelivered.
    const timeout = Math.min(Math.max(messages[0].ackWait, 3000), this.transport.settings.timeout);
    const options = { key: false, timeout, signal: this.#stopReporting.signal } as const;
    try {
      const { refused } = await this.transport.call("mq-settle", { queue: this.#source.queue, receipts, ...outcome }, options);
      return new Map(refused?.map(({ receipt, code }) => [receipt, code]));
    } catch (error) {
      if (!hasCode(error, "stale_token", "not_found")) throw error;
      return new Map(receipts.map((receipt) => [receipt, error.code]));
    }
  }
}
