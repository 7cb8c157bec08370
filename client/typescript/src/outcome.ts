// What a consumer reports about a message, and the errors with which a handler chooses that.

import { clip } from "./encoding.js";
import { checkOptions } from "./options.js";
import { type DueOptions, formatDuration, timeUntilDue } from "./time.js";
import type { Input } from "./transport.js";

const MAX_REASON_BYTES = 256;

/** Throw it in a handler to have the message delivered again after `delay` or at `at`. Default: after the queue's back-off. */
export class Retry extends Error {
  override readonly name = "Retry";
  /** In milliseconds, also if `at` was given. */
  readonly delay: number | undefined;

  constructor(reason = "", options: DueOptions = {}) {
    super(reason);
    // Checked in the handler, because a delay that the server rejects would stop the consumer.
    this.delay = timeUntilDue(checkOptions(options, ["delay", "at"]));
  }
}

/** Throw it in a handler to make the message a dead letter. */
export class Reject extends Error {
  override readonly name = "Reject";
}

export type Outcome = Pick<Input<"mq-settle">, "action" | "delay" | "reason" | "stack">;

export const ACK: Outcome = { action: "ack" };
export const RETURN: Outcome = { action: "return" };
/** By this reason, the server counts a lost delivery, and not a handler's failure. */
export const LOST: Outcome = { action: "retry", reason: "the client disconnected" };
/** Leaves the handler more time to stop. */
export const LOST_BUT_RUNNING: Outcome = { ...LOST, delay: "2s" };

/** Returns the outcome that a handler has asked for by throwing, if any. */
export function requestedOutcome(error: unknown): Outcome | undefined {
  try {
    if (error instanceof Reject) return reject(error.message);
    return error instanceof Retry ? retry(error.message, error.delay) : undefined;
  } catch {
    return undefined; // a getter or a proxy has thrown
  }
}

function reject(reason: string): Outcome {
  return { action: "reject", reason: clip(reason, MAX_REASON_BYTES) };
}

export function retry(reason: string, delay?: number): Outcome {
  // A negative delay selects the queue's back-off.
  return { action: "retry", reason: clip(reason, MAX_REASON_BYTES), delay: formatDuration("delay", delay) ?? "-1s" };
}
