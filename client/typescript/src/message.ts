// One delivery of a message, as its handler sees it.

import { AckDeadline } from "./ack-deadline.js";
import { parseJSON } from "./encoding.js";
import type { MqMessage } from "./generated.js";
import { asContext } from "./options.js";
import { MAX_DELAY, parseDuration } from "./time.js";

/** The messages that each consumer of this process holds. A handler can settle its message through any client. */
export const heldByConsumers = new Set<ReadonlySet<Message>>();

/** Sets `isSettledByApplication` for a request that has only the receipts of its messages. */
export function noteSettledByApplication(receipts: ReadonlySet<string>): void {
  if (receipts.size === 0) return;
  for (const held of heldByConsumers) {
    for (const message of held) message.isSettledByApplication ||= receipts.has(message.receipt);
  }
}

/** Most messages have the same ack wait as the one before, and parsing it is a large part of their cost. */
let lastAckWait = { text: "", ms: MAX_DELAY };

function parseAckWait(text = ""): number {
  if (text !== lastAckWait.text) lastAckWait = { text, ms: text ? parseDuration(text) : MAX_DELAY };
  return lastAckWait.ms;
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

  // The consumer's bookkeeping uses accessors, which console.log and JSON.stringify leave out.

  /** @internal */
  accessor deadline: AckDeadline;
  /** @internal Whether it has waited for a message with the same `order`. */
  accessor follows = false;
  /** @internal Whether a handler relies on its deadline. */
  accessor watched = false;
  /** @internal */
  accessor receivedAt = performance.now();
  /** @internal When the time limit of its running handler ends. */
  accessor timesOutAt = Infinity;
  /** @internal */
  accessor isLoggedAsLate = false;
  /**
   * @internal It rules out a late acknowledgement. If the application's own request fails, such as a transaction with a
   * stale receipt, the work has not been done, even if the handler then returns normally.
   */
  accessor isSettledByApplication = false;
  #lost: AbortController | undefined;
  #mayKnowOfLoss = false;

  constructor(item: MqMessage & { body?: Buffer }, requestedAt = performance.now()) {
    asContext(this);
    this.id = item.id;
    this.body = item.body ?? (item.data === undefined ? Buffer.from(item.text ?? "") : Buffer.from(item.data, "base64"));
    this.topic = item.topic;
    this.key = item.key ?? "";
    this.headers = item.headers ?? {};
    this.attempt = item.attempt ?? 1;
    this.order = item.order ?? "";
    this.receipt = item.receipt ?? "";
    this.deadline = new AckDeadline(requestedAt, parseAckWait(item.ack_wait));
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
    return this.deadline.isOver && this.stored && !this.isSettledByApplication;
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

  /** @internal */
  lose(): void {
    this.watched = false;
    (this.#lost ??= new AbortController()).abort();
  }
}
