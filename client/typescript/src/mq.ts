import { randomUUID } from "node:crypto";

import type { Supervisor } from "./background.js";
import { type ConsumeOptions, Consumer, type Message } from "./consumer.js";
import { type Data, toBuffer } from "./encoding.js";
import { UnroutedError } from "./errors.js";
import type * as api from "./generated.js";
import { type Duration, formatDuration } from "./time.js";
import type { Abortable } from "./transport.js";

const DEFAULT_DEDUPE_WINDOW = 120_000;
const UNROUTED_WARNING_INTERVAL = 60_000;
const MAX_UNROUTED_TOPICS = 1024;

export interface MessageOptions {
  /** The routing key. */
  key?: string;
  headers?: Record<string, string | string[]>;
  /** The topic ignores a second message with the same ID. Default: a random one. */
  id?: string;
  priority?: number;
  ttl?: Duration;
}

export interface NewMessage extends MessageOptions {
  body: Data;
}

export interface PublishOptions extends Abortable {
  delay?: Duration;
  /** A W3C trace context, which consumers receive as a header. */
  traceparent?: string;
  /** What to do if a message reaches no queue. Default: "warn", at most once a minute for each topic. */
  unrouted?: "warn" | "error" | "ignore";
}

/** A publish or, without messages, a commit. */
export interface Publication {
  topic: string;
  messages?: api.NewMessage[];
}

function encode(body: Data, { key, headers, id, priority, ttl }: MessageOptions, traceparent?: string): api.NewMessage {
  return {
    text: typeof body === "string" ? body : undefined,
    data: typeof body === "string" ? undefined : toBuffer(body).toString("base64") || undefined,
    key,
    headers: traceparent ? { traceparent, ...headers } : headers,
    id: id || randomUUID(),
    priority,
    ttl: formatDuration("ttl", ttl),
  };
}

/** Topics and queues. */
export class MQ {
  readonly #supervisor: Supervisor;
  /** By topic: the time of the last warning about unrouted messages. */
  readonly #warnedAt = new Map<string, number>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  /** Stores a message and returns its ID, which is empty for an at_most_once topic. */
  async publish(topic: string, body: Data, options: MessageOptions & PublishOptions = {}): Promise<string> {
    return (await this.#send(topic, [encode(body, options, options.traceparent)], options)).ids[0] ?? "";
  }

  /** Stores up to 1,000 messages, all or none, and returns their IDs. */
  async publishMany(topic: string, messages: readonly (NewMessage | Data)[], options: PublishOptions = {}): Promise<string[]> {
    const encoded = messages.map((one) => {
      const message = typeof one === "string" || one instanceof Uint8Array ? { body: one } : one;
      return encode(message.body, message, options.traceparent);
    });
    if (encoded.length === 0) return [];

    const { ids } = await this.#send(topic, encoded, options);
    return encoded.map((_, index) => ids[index] ?? "");
  }

  /**
   * Calls the handler with each message of a queue, in the background. A message is acknowledged when the
   * handler has finished. After an error it is delivered again with the queue's back-off; see also `Retry` and `Reject`.
   */
  async consume(queue: string, handler: (message: Message) => unknown, options: ConsumeOptions = {}): Promise<Consumer> {
    return new Consumer(this.#supervisor, queue, handler, options).open(options.signal);
  }

  /** @internal Warns or throws if messages reached no queue. */
  checkRouted({ topic, messages }: Publication, published: api.Published, policy: PublishOptions["unrouted"] = "warn"): void {
    if (!published.unrouted || policy === "ignore") return;
    const indexes = published.unrouted_at ?? [];
    const first = messages?.[indexes[0] ?? 0];
    const which = first ? `the message with key ${JSON.stringify(first.key ?? "")}` : "a prepared message";
    const detail = `${which} reached no queue; check the bindings of topic "${topic}"`;
    if (policy === "error") throw new UnroutedError(detail, published.ids, indexes);

    const now = performance.now();
    if (now - (this.#warnedAt.get(topic) ?? -Infinity) < UNROUTED_WARNING_INTERVAL) return;
    if (this.#warnedAt.size >= MAX_UNROUTED_TOPICS) this.#warnedAt.clear();
    this.#warnedAt.set(topic, now);
    this.#supervisor.transport.settings.warn(detail);
  }

  async #send(topic: string, messages: api.NewMessage[], { delay, signal, unrouted = "warn" }: PublishOptions): Promise<api.Published> {
    if (!["warn", "error", "ignore"].includes(unrouted)) throw new TypeError(`unrouted is "${unrouted}"; use "warn", "error" or "ignore"`);

    // The IDs make a retry safe, and cost the server much less than an idempotency key.
    const { transport } = this.#supervisor;
    const key = transport.settings.timeout < DEFAULT_DEDUPE_WINDOW ? false : undefined;
    const published = await transport.call("mq-publish", { topic, messages, delay: formatDuration("delay", delay) }, { key, signal });
    this.checkRouted({ topic, messages }, published, unrouted);
    return published;
  }
}
