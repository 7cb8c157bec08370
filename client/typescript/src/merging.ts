// Merges small concurrent calls for one queue or topic into one request, which costs the client and the servers much less.
// Each caller still has its own result, error, trace and signal.

import { AsyncLocalStorage } from "node:async_hooks";
import { setImmediate } from "node:timers/promises";

import { type Data, snapshotMessages } from "./encoding.js";
import { copyError, hasCode, NekoQError } from "./errors.js";
import type { NewMessage, Published } from "./generated.js";
import { activeTraceHeaders, withTrace, withTraceHeaders } from "./opentelemetry.js";
import { startTimer } from "./time.js";
import type { RequestOptions, Transport } from "./transport.js";

/** The number of requests in flight in a lane at which merging starts. */
const MAX_IN_FLIGHT = 2;
/**
 * After a request with this many callers, only one is in flight at a time, because a second would double the servers' disk
 * syncs. With fewer callers, that limit would only make them wait for each other.
 */
const MANY_CALLERS = 8;
/** The longest that a batch waits for a request in flight to finish. */
const LINGER_MS = 3;
/** A batch that reaches either limit is sent at once. It then stays below 1 MiB, which many proxies allow by default. */
const MAX_BATCH_MESSAGES = 512;
const MAX_BATCH_BYTES = 512 << 10;
/** A call that exceeds either limit is not merged. */
const MAX_CALL_MESSAGES = 64;
const MAX_CALL_BYTES = 128 << 10;
/** The number of lanes at which the idle ones are forgotten. */
const MAX_LANES = 4096;

/** The messages of one call. `messages` have no content, and `bodies` has one entry for each of them. */
export interface Outgoing {
  messages: NewMessage[];
  bodies: Data[];
}

/** The `delay` or `at` of a request. */
interface Due {
  delay?: string;
  at?: string;
}

/** A call that has joined a batch. */
interface Part extends Outgoing {
  /** Without a response, the batch has been rejected, and the caller sends its messages alone. */
  resolve(response?: Published): void;
  reject(error: unknown): void;
}

/** One request for several callers. */
class Batch {
  /** The callers that are still waiting. */
  readonly parts = new Set<Part>();
  /** Aborts when no caller is left. */
  readonly abandoned = new AbortController();
  messages = 0;
  bytes = 0;

  constructor(readonly linger: NodeJS.Timeout) {}
}

/** The calls for one queue or topic. */
class Lane {
  inFlight = 0;
  /** The number of callers in the last request. */
  callers = 0;
  pending: Batch | undefined;

  /** Event logs and at_most_once topics may store only some messages of a request. They are not atomic, and nothing is merged for them. */
  constructor(
    readonly name: string,
    public isAtomic: boolean,
  ) {}

  get canSend(): boolean {
    return this.inFlight === 0 || (this.inFlight < MAX_IN_FLIGHT && this.callers < MANY_CALLERS);
  }
}

/** Sends the enqueues or the publishes of one client. */
export class Merger {
  readonly #transport: Transport;
  readonly #operation: "mq-enqueue" | "mq-publish";
  readonly #lanes = new Map<string, Lane>();
  readonly #inClientContext = AsyncLocalStorage.snapshot();

  constructor(transport: Transport, operation: "mq-enqueue" | "mq-publish") {
    this.#transport = transport;
    this.#operation = operation;
  }

  /** Sends messages to a queue or topic, alone or in a batch. It has copied them when it returns its promise. */
  async send(name: string, outgoing: Outgoing, due: Due, signal: AbortSignal | undefined): Promise<Published> {
    signal?.throwIfAborted();
    const bytes = sizeOf(outgoing.bodies);
    const isDelayed = due.delay !== undefined || due.at !== undefined;
    if (isDelayed || !isSmall(outgoing.messages.length, bytes)) return this.#request(name, outgoing, { signal }, due);

    const lane = this.#laneOf(name);
    if (lane.isAtomic && !lane.canSend) return this.#sendMerged(lane, outgoing, bytes, signal);

    lane.callers = 1;
    try {
      return await this.#requestInLane(lane, outgoing, { signal });
    } finally {
      this.#endRequest(lane);
    }
  }

  #laneOf(name: string): Lane {
    let lane = this.#lanes.get(name);
    if (lane) return lane;

    if (this.#lanes.size >= MAX_LANES) {
      for (const idle of this.#lanes.values().filter(({ inFlight }) => inFlight === 0)) this.#lanes.delete(idle.name);
    }

    // Only a response shows what kind of topic it is.
    lane = new Lane(name, this.#operation === "mq-enqueue");
    this.#lanes.set(name, lane);
    return lane;
  }

  #request(name: string, { messages, bodies }: Outgoing, options: RequestOptions, due?: Due): Promise<Published> {
    const input = this.#operation === "mq-enqueue" ? { queue: name, messages, ...due } : { topic: name, messages, ...due };
    return this.#transport.call(this.#operation, input, { ...options, bodies });
  }

  /** The caller must call `#endRequest` afterwards. */
  async #requestInLane(lane: Lane, outgoing: Outgoing, options: RequestOptions): Promise<Published> {
    lane.inFlight++;
    const response = await this.#request(lane.name, outgoing, options);
    lane.isAtomic = Boolean(response.revision);
    return response;
  }

  #endRequest(lane: Lane): void {
    lane.inFlight--;
    if (lane.canSend) this.#flush(lane);
  }

  async #sendMerged(lane: Lane, outgoing: Outgoing, bodyBytes: number, signal: AbortSignal | undefined): Promise<Published> {
    const deadline = performance.now() + this.#transport.settings.timeout;

    // The request is encoded later, when the caller may have changed its values, and outside of its trace.
    const { messages, bytes: fieldBytes } = snapshotMessages(withActiveTrace(outgoing.messages));
    const own = { messages, bodies: outgoing.bodies.map((body) => (typeof body === "string" ? body : Buffer.from(body))) };

    const bytes = bodyBytes + fieldBytes;
    const response = isSmall(messages.length, bytes) ? await this.#join(lane, own, bytes, signal) : undefined;
    return response ?? this.#request(lane.name, own, { signal, timeout: Math.max(deadline - performance.now(), 0) });
  }

  /** Adds a call to the pending batch, and waits for its part of the response. */
  #join(lane: Lane, { messages, bodies }: Outgoing, bytes: number, signal: AbortSignal | undefined): Promise<Published | undefined> {
    const { promise, resolve, reject } = Promise.withResolvers<Published | undefined>();
    const part: Part = { messages, bodies, resolve, reject };

    const batch = (lane.pending ??= new Batch(startTimer(LINGER_MS, () => this.#flush(lane))));
    batch.parts.add(part);
    batch.messages += messages.length;
    batch.bytes += bytes;
    if (batch.messages >= MAX_BATCH_MESSAGES || batch.bytes >= MAX_BATCH_BYTES) this.#flush(lane);
    if (!signal) return promise;

    const leave = () => {
      reject(signal.reason);
      batch.parts.delete(part);
      if (batch.parts.size === 0 && lane.pending !== batch) batch.abandoned.abort();
    };
    signal.addEventListener("abort", leave);
    return promise.finally(() => signal.removeEventListener("abort", leave));
  }

  /** Sends the pending batch, if there is one. */
  #flush(lane: Lane): void {
    const batch = lane.pending;
    if (!batch) return;
    lane.pending = undefined;
    clearTimeout(batch.linger);
    if (batch.parts.size === 0) return;

    // In the context of whoever flushes it, the request would give that caller's trace to all messages that have none.
    this.#inClientContext(() => withTrace(undefined, () => void this.#sendBatch(lane, batch)));
  }

  async #sendBatch(lane: Lane, batch: Batch): Promise<void> {
    const parts = [...batch.parts];
    const merged: Outgoing = { messages: [], bodies: [] };
    for (const { messages, bodies } of parts) {
      merged.messages.push(...messages);
      merged.bodies.push(...bodies);
    }

    lane.callers = parts.length;
    try {
      const response = await this.#requestInLane(lane, merged, { signal: batch.abandoned.signal, splitsAfter: mayBeCausedByPart });
      let first = 0;
      for (const part of parts) {
        part.resolve(partOf(response, first, part.messages.length));
        first += part.messages.length;
      }
    } catch (error) {
      for (const part of parts) {
        if (mayBeCausedByPart(error)) part.resolve();
        else part.reject(copyError(error));
      }
    }

    // The callers continue first, so that those who call again at once share the next batch.
    await setImmediate();
    this.#endRequest(lane);
  }
}

function sizeOf(bodies: Data[]): number {
  return bodies.reduce((sum, body) => sum + Buffer.byteLength(body), 0);
}

function isSmall(messages: number, bytes: number): boolean {
  return messages <= MAX_CALL_MESSAGES && bytes <= MAX_CALL_BYTES;
}

/** Gives messages the headers that the server would add if they were sent alone. */
function withActiveTrace(messages: NewMessage[]): NewMessage[] {
  const trace = activeTraceHeaders();
  if (!trace) return messages;
  return messages.map((message) => ({ ...message, headers: withTraceHeaders(message.headers, trace) }));
}

/** Whether a server or proxy has rejected a request, and might accept it without one of its messages, or with fewer. */
function mayBeCausedByPart(error: unknown): boolean {
  if (!(error instanceof NekoQError) || error.code === "canceled") return false;
  const isClientError = error.status >= 400 && error.status < 500;
  return isClientError || hasCode(error, "quota_exceeded");
}

/** Returns the response for `count` messages from the index `first`, as if they had been a request of their own. */
function partOf({ ids, revision, unrouted_at: unroutedAt = [] }: Published, first: number, count: number): Published {
  const unrouted = unroutedAt.map((index) => index - first).filter((index) => index >= 0 && index < count);
  return { ids: ids.slice(first, first + count), revision, unrouted: unrouted.length, unrouted_at: unrouted };
}
