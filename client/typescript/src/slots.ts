import { race } from "./time.js";

/** A semaphore for each name. Waiters are served in the order of their arrival. */
export class Slots {
  readonly #pools = new Map<string, { taken: number; waiters: Set<() => void> }>();

  constructor(readonly size: number) {}

  /** Resolves to false after the timeout. After true, the caller must call `release`. */
  async acquire(name: string, timeout: number, signal?: AbortSignal, unref = false): Promise<boolean> {
    let pool = this.#pools.get(name);
    if (!pool) this.#pools.set(name, (pool = { taken: 0, waiters: new Set() }));
    if (pool.taken < this.size) {
      pool.taken++;
      return true;
    }

    // A waiter that is no longer in the set has been given a slot.
    const { promise: granted, resolve: grant } = Promise.withResolvers<void>();
    pool.waiters.add(grant);
    try {
      await race(granted, timeout, [signal], unref);
    } catch (error) {
      if (!pool.waiters.delete(grant)) this.release(name);
      throw error;
    }
    return !pool.waiters.delete(grant);
  }

  release(name: string): void {
    const pool = this.#pools.get(name);
    if (!pool) return;

    const [grant] = pool.waiters;
    if (grant) {
      pool.waiters.delete(grant);
      grant();
    } else if (--pool.taken === 0) {
      this.#pools.delete(name);
    }
  }
}
