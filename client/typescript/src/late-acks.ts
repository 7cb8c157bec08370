// What a consumer remembers of the messages that it has acknowledged late.

import { Message } from "./message.js";
import { formatDuration } from "./time.js";

const MAX_REMEMBERED = 1000;

export interface LateAck {
  receipt: string;
  wasRefused: boolean;
}

/**
 * The latest late acknowledgements, by message ID. Such a message can arrive again: a delivery was already on its way,
 * or the server refused because another consumer was running it. If this consumer started that delivery, the other's
 * acknowledgement would be refused in turn, and the two would repeat the work until the deliveries ran out.
 */
export class LateAcks {
  readonly #byId = new Map<string, LateAck>();

  get(id: string): LateAck | undefined {
    return this.#byId.get(id);
  }

  set(id: string, ack: LateAck): void {
    this.#byId.delete(id); // makes it the newest
    this.#byId.set(id, ack);

    const [oldest = ""] = this.#byId.keys();
    if (this.#byId.size > MAX_REMEMBERED) this.#byId.delete(oldest);
  }

  delete(id: string): void {
    this.#byId.delete(id);
  }

  /** Returns the completed delivery of the same message, if there was one. It has no body, and can only be acknowledged late. */
  recall({ id, topic, deadline }: Message): Message | undefined {
    const ack = this.#byId.get(id);
    if (!ack) return undefined;

    const completed = new Message({ id, topic, receipt: ack.receipt, ack_wait: formatDuration("ackWait", deadline.extension) });
    completed.deadline.refused = true;
    completed.isLoggedAsLate = true;
    return completed;
  }
}
