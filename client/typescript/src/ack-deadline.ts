// How long a consumer can rely on a message.

/** Keeps a very short ack wait from aborting handlers. */
const MIN_EXTENSION = 1000;

/**
 * The earliest `performance.now()` at which the server may deliver a message again. It counts from before the
 * request that took or extended the message, because the server's time may have started at any moment since.
 */
export class AckDeadline {
  /** What each extension asks for. */
  readonly extension: number;
  /** Whether the receipt is no longer valid. */
  refused = false;
  /** When the request was sent from which the deadline counts. */
  requestedAt: number;
  #at: number;

  constructor(requestedAt: number, ackWait: number) {
    this.extension = Math.max(ackWait, MIN_EXTENSION);
    this.requestedAt = requestedAt;
    this.#at = requestedAt + ackWait;
  }

  extendFrom(requestedAt: number): void {
    this.requestedAt = requestedAt;
    this.#at = requestedAt + this.extension;
  }

  /** Whether the server may have taken the message back. */
  get isOver(): boolean {
    return this.refused || performance.now() >= this.#at;
  }

  get extendAt(): number {
    return this.#at - (this.extension * 3) / 4;
  }

  /** Leaves time for an extension. After a long poll, the handler usually waits for one. */
  get startBy(): number {
    return this.#at - this.extension / 2;
  }

  /** Leaves the handler time to return. */
  get abortAt(): number {
    return this.#at - this.extension / 5;
  }
}
