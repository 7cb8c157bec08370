// The requests with which a consumer takes messages.

import { randomInt, randomUUID } from "node:crypto";

import { hasCode } from "./errors.js";
import type { MqTakeOutput } from "./generated.js";
import type { Input, RequestOptions, Transport } from "./transport.js";

/** The consumers of a process share an ID, because they crash together. */
const CONSUMER_ID = randomUUID();
/** How long a server that rejects a field is not sent it. */
const OLDER_SERVER_TIME = 60_000;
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
  #omitConsumerIdUntil = 0;
  #omitTakeIdUntil = 0;

  constructor(transport: Transport, source: Take) {
    this.#transport = transport;
    this.#source = source;
  }

  async take(max: number, wait: string | undefined, signal: AbortSignal | undefined): Promise<MqTakeOutput> {
    for (;;) {
      try {
        return await this.#send({ ...this.#source, max, wait }, { signal });
      } catch (error) {
        if (!hasCode(error, "unknown_field") || !this.#omitNewerFields(error.message)) throw error;
      }
    }
  }

  /** Returns what an aborted take has received. If that fails, the messages time out. */
  async returnUnanswered(): Promise<void> {
    if (this.#unanswered === 0 || performance.now() < this.#omitTakeIdUntil) return;
    await this.#send({ ...this.#source, return_only: true }, { timeout: LAST_TAKE_TIME }).catch(() => undefined);
  }

  async #send(input: Take, options: RequestOptions): Promise<MqTakeOutput> {
    const nextAttempt = () => this.#identifyAttempt(input);
    const taken = await this.#transport.call("mq-take", nextAttempt(), { ...options, key: false, retryInput: nextAttempt });
    this.#unanswered = 0;
    return taken;
  }

  #identifyAttempt(input: Take): Take {
    const now = performance.now();
    const attempt = { ...input };
    if (now >= this.#omitConsumerIdUntil) attempt.consumer_id = CONSUMER_ID;
    if (now >= this.#omitTakeIdUntil) {
      attempt.take_id = ++this.#lastId;
      attempt.lost_takes = this.#unanswered || undefined;
      this.#unanswered++;
    }
    return attempt;
  }

  /** Adapts to an older server, and reports whether another request is worth trying. */
  #omitNewerFields(rejection: string): boolean {
    const now = performance.now();
    if (now < this.#omitConsumerIdUntil) return false;

    const rejectsNumbers = /take_id|lost_takes/.test(rejection);
    if (now < this.#omitTakeIdUntil || !rejectsNumbers) this.#omitConsumerIdUntil = now + OLDER_SERVER_TIME;
    this.#omitTakeIdUntil = now + OLDER_SERVER_TIME;
    return true;
  }
}
