// One delivery of a message, as its handler sees it.

import { AckDeadline } from "./ack-deadline.js";
import { parseJSON } from "./encoding.js";
import type { MqMessage } from "./generated.js";
import { asContext } from "./options.js";
import { MAX_DELAY, parseDuration } from "./time.js";

/** By receipt: the messages of this process that may be acknowledged late. A handler can settle one through any client. */
const lateCandidates = new Map<string, Message>();

/**
 * Rules out a late acknowledgement. If the application's own request fails, such as a transaction with a stale receipt,
 * the work of the message has not been done, even if the handler then returns normally.
 */
export function noteSettledByApplication(receipt: string): void {
  lateCandidates.delete(receipt);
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
  readonly deadline: AckDeadline;
  /** @internal Whether it has waited for a message with the same `order`. */
  follows = false;
  /** @internal Whether a handler relies on its deadline. */
  watched = false;
  /** @internal */
  readonly receivedAt = performance.now();
  /** @internal When the time limit of its running handler ends. */
  timesOutAt = Infinity;
  /** @internal */
  isLoggedAsLate = false;
  #lost: AbortController | undefined;
  #mayKnowOfLoss = false;

  constructor(item: MqMessage, requestedAt = performance.now()) {
    asContext(this);
    this.id = item.id;
    this.body = item.data === undefined ? Buffer.from(item.text ?? "") : Buffer.from(item.data, "base64");
    this.topic = item.topic;
    this.key = item.key ?? "";
    this.headers = item.headers ?? {};
    this.attempt = item.attempt ?? 1;
    this.order = item.order ?? "";
    this.receipt = item.receipt ?? "";
    this.deadline = new AckDeadline(requestedAt, item.ack_wait ? parseDuration(item.ack_wait) : MAX_DELAY);
  }

  get text(): string {
    return this.body.toString();
  }

  /** Parses the body. Integers beyond 2^53 become strings, and `T` is not checked at run time. */
  json<T = unknown>(): T {
    return parseJSON(this.text) as T;
  }

  /** Becomes true before another consumer may get the message. The handler should then return, and the message is delivered again. */
  get lost(): boolean {
    if (performance.now() >= this.timesOutAt) this.lose(); // a busy handler keeps timers from firing
    const { isLost } = this;
    this.#mayKnowOfLoss ||= isLost;
    return isLost;
  }

  /** @internal Whether the signal has aborted. A deadline that passed while a handler blocked the event loop has not done that. */
  get wasCancelled(): boolean {
    return this.#lost?.signal.aborted ?? false;
  }

  /** @internal Whether a handler that has returned may have left its work unfinished. */
  get hasStoppedHandler(): boolean {
    return this.#mayKnowOfLoss && this.wasCancelled;
  }

  /** @internal Whether the acknowledgement of a handler that has completed must be sent as late. */
  get needsLateAck(): boolean {
    return this.deadline.isOver && lateCandidates.get(this.receipt) === this;
  }

  /** @internal Like `lost`, for the consumer itself. */
  get isLost(): boolean {
    if (this.watched && performance.now() >= this.deadline.abortAt) this.lose(); // a busy handler keeps timers from firing
    return this.wasCancelled;
  }

  /** Aborts when the message is lost, which includes the end of the handler's time limit or of the grace period. */
  get signal(): AbortSignal {
    this.#mayKnowOfLoss = true;
    return (this.#lost ??= new AbortController()).signal;
  }

  /** @internal Whether the server has a copy, which it has not of an at_most_once message. */
  get stored(): boolean {
    return !this.receipt.startsWith("direct-");
  }

  /** @internal */
  get hasTimeToStart(): boolean {
    return !this.stored || performance.now() < this.deadline.startBy;
  }

  /** @internal Call it before the handler starts, and `forget` once the message is settled. */
  allowLateAck(): void {
    if (this.stored) lateCandidates.set(this.receipt, this);
  }

  /** @internal */
  forget(): void {
    lateCandidates.delete(this.receipt);
  }

  /** @internal */
  lose(): void {
    this.watched = false;
    (this.#lost ??= new AbortController()).abort();
  }
}
