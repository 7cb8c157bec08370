// Tells a stall of this process from lost contact. To a deadline, both look the same.

const TICK = 250;
/** A timer is often a little late on a busy machine. */
const MIN_STALL = 100;
const MAX_STALLS = 64;

/** Measures how late a timer of its own fires. */
export class StallMeter {
  #stalls: { end: number; length: number }[] = [];
  #lastTick = 0;
  #timer: NodeJS.Timeout | undefined;

  start(): void {
    this.#lastTick = performance.now();
    this.#timer = setInterval(() => this.#tick(), TICK).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /** Returns for how many milliseconds this process has stalled since a time of `performance.now`. */
  since(time: number): number {
    if (this.#timer) this.#tick(); // the caller may run before the late timer does
    return this.#stalls.reduce((sum, { end, length }) => (end > time ? sum + Math.min(length, end - time) : sum), 0);
  }

  #tick(): void {
    const now = performance.now();
    const length = now - this.#lastTick;
    this.#lastTick = now;
    if (length >= TICK + MIN_STALL) this.#stalls = [...this.#stalls.slice(1 - MAX_STALLS), { end: now, length }];
  }
}

export function describeStall(length: number): string {
  return `the event loop was blocked, or the process suspended, for ${(length / 1000).toFixed(1)}s`;
}
