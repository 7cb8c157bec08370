import type { MqMessage } from "./generated.js";
import { Message } from "./message.js";
import type { Abortable } from "./transport.js";

export type MessageState = NonNullable<MqMessage["state"]>;

export interface GroupOptions extends Abortable {
  /** The consumer group. Default: the queue's default group. */
  group?: string;
}

export interface PeekOptions extends GroupOptions {
  /** Default: every state. */
  state?: MessageState;
  /** Words that a message or its last error must contain. */
  search?: string;
  /** Selects a single message. */
  id?: string;
  /** The maximum number of messages. Default: 100. */
  limit?: number;
}

/** A message as `peek` returns it. `attempt` is the number of its deliveries so far. */
export class QueuedMessage extends Message {
  readonly state: MessageState;
  /** When the state began. */
  readonly since: Date;
  /** Why the latest failed delivery has failed. */
  readonly lastError: string | undefined;
  /** The innermost frames of the latest exception of a handler, one on each line. */
  readonly stack: string | undefined;
  /** The ID of the message that a blocked one waits for. */
  readonly blockedBy: string | undefined;
  /** The name of the consumer that has a running message. */
  readonly consumer: string | undefined;
  /** When a delayed message becomes ready. */
  readonly due: Date | undefined;

  /** @internal */
  constructor(item: MqMessage) {
    super({ attempt: 0, ...item });
    this.state = item.state ?? "ready";
    this.since = new Date(item.since ?? NaN);
    this.lastError = item.last_error;
    this.stack = item.stack;
    this.blockedBy = item.blocked_by;
    this.consumer = item.state === "running" ? item.holder?.member : undefined;
    this.due = item.due === undefined ? undefined : new Date(item.due);
  }
}
