// Keeps a consumer from repeating work when the server delivers a message that the consumer still has.

import type { Message } from "./message.js";

/** A consumer's deliveries of each message, in the order of their arrival. Only the first one may be handled. */
export class Deliveries {
  readonly #byId = new Map<string, Message[]>();
  #waiting = 0;

  /** The number of deliveries that wait for an earlier one. */
  get waiting(): number {
    return this.#waiting;
  }

  add(message: Message): void {
    if (!message.stored) return; // it has no ID, and comes only once

    const deliveries = this.#byId.get(message.id);
    if (deliveries) {
      deliveries.push(message);
      this.#waiting++;
    } else {
      this.#byId.set(message.id, [message]);
    }
  }

  /** Makes the deliveries of a message wait for an earlier one. There must be at least one. */
  addEarlier(earlier: Message): void {
    this.#byId.get(earlier.id)?.unshift(earlier);
    this.#waiting++;
  }

  /** Returns the next delivery of the same message, if that no longer has to wait. */
  delete(message: Message): Message | undefined {
    const deliveries = this.#byId.get(message.id) ?? [];
    const index = deliveries.indexOf(message);
    if (index < 0) return undefined;

    if (deliveries.length === 1) {
      this.#byId.delete(message.id);
      return undefined;
    }

    deliveries.splice(index, 1);
    this.#waiting--;
    return index === 0 ? deliveries[0] : undefined;
  }

  mustWait(message: Message): boolean {
    return this.#waiting > 0 && (this.#byId.get(message.id)?.indexOf(message) ?? 0) > 0;
  }

  /** Returns the deliveries that wait for the given one. */
  after(first: Message): Message[] {
    return this.#byId.get(first.id)?.slice(1) ?? [];
  }
}
