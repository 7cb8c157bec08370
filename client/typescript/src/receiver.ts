// The requests with which a consumer takes messages.

import { randomInt, randomUUID } from "node:crypto";

import { decodeTaken, type Taken } from "./encoding.js";
import { FRAMES } from "./frames.js";
import type { Input, RequestOptions, Transport } from "./transport.js";

/** The consumers of a process share an ID, because they crash together. */
const CONSUMER_ID = randomUUID();
const LAST_TAKE_TIME = 1000;

type Take = Input<"mq-take">;

/**
 * Sends one take at a time. It numbers every attempt, so that the next one can return the messages of a response
 * that was lost. They would otherwise wait for their deadline.
 */
export class Receiver {
  readonly #transport: Transport;
  readonly #source: Take;
  /** It starts apart from those of the process's other consumers. */
  #lastId = randomInt(2 ** 40);
  /** The attempts up to `#lastId` that got no response. */
  #unanswered = 0;

  constructor(transport: Transport, source: Take) {
    this.#transport = transport;
    this.#source = source;
  }

  take(max: number, wait: string | undefined, signal: AbortSignal | undefined): Promise<Taken> {
    return this.#send({ ...this.#source, max, wait }, { signal });
  }

  /** Returns what an aborted take has received. If that fails, the messages time out. */
  async returnUnanswered(): Promise<void> {
    if (this.#unanswered === 0) return;
    await this.#send({ ...this.#source, return_only: true }, { timeout: LAST_TAKE_TIME }).catch(() => undefined);
  }

  async #send(input: Take, options: RequestOptions): Promise<Taken> {
    const nextAttempt = () => this.#identifyAttempt(input);
    const response = await this.#transport.request("mq-take", nextAttempt(), { ...options, accept: FRAMES, retryInput: nextAttempt });
    const taken = decodeTaken(response);
    this.#unanswered = 0;
    return taken;
  }

  #identifyAttempt(input: Take): Take {
    const lostTakes = this.#unanswered++;
    return { ...input, consumer_id: CONSUMER_ID, take_id: ++this.#lastId, lost_takes: lostTakes || undefined };
  }
}
