// Locks and leader elections.

import { Background, type Supervisor } from "./background.js";
import { ClosedError, hasCode, LockLostError, NekoQError } from "./errors.js";
import type { Lease } from "./generated.js";
import { checkHandler, isGenerator, RETURNED_GENERATOR } from "./handler.js";
import { asContext, checkOptions, onlySignal } from "./options.js";
import { type Duration, formatDuration, milliseconds, parseDuration, sleep, startTimer } from "./time.js";
import type { Abortable } from "./transport.js";

const QUEUE_WAIT = 5000;

type Kind = "lock" | "election";

export interface LockOptions {
  /** How long after this process has failed the lock passes on. Default: 10 s. */
  ttl?: Duration;
  /** The name that others see. Default: the client's name. */
  holder?: string;
}

/** A lock, or the leadership of an election. It is not reentrant. */
export class Lock {
  readonly #supervisor: Supervisor;
  readonly #ttl: string;
  readonly #holder: string;

  constructor(
    supervisor: Supervisor,
    readonly kind: Kind,
    readonly name: string,
    options: LockOptions = {},
  ) {
    const { ttl = "10s", holder = supervisor.transport.settings.name } = checkOptions(options, ["ttl", "holder"]);
    this.#supervisor = supervisor;
    this.#ttl = formatDuration("ttl", ttl);
    this.#holder = holder;
  }

  /** Returns the name of the current holder or leader. */
  async holder(options?: Abortable): Promise<string | undefined> {
    return (await this.#supervisor.transport.call(`warehouse-${this.kind}-get`, { name: this.name }, onlySignal(options))).holder || undefined;
  }

  /** Waits in the queue for as long as it takes. */
  async acquire(options?: Abortable): Promise<HeldLock> {
    for (;;) {
      const held = await this.#attempt(Infinity, onlySignal(options).signal);
      if (held) return held;
    }
  }

  /** Returns undefined after the timeout. By default it tries once. */
  async tryAcquire(options: Abortable & { timeout?: Duration } = {}): Promise<HeldLock | undefined> {
    const { timeout = 0, signal } = checkOptions(options, ["timeout", "signal"]);
    const deadline = performance.now() + milliseconds("timeout", timeout);
    for (;;) {
      const held = await this.#attempt(deadline, signal);
      if (held || performance.now() >= deadline) return held;
    }
  }

  /** Calls a function while holding the lock. Rejects with a LockLostError if the lock was lost meanwhile. */
  async run<T>(work: (held: HeldLock) => T | Promise<T>, options?: Abortable): Promise<T> {
    checkHandler("the work", work);
    const held = await this.acquire(options);
    try {
      const result = await work(held);
      if (isGenerator(result)) throw new TypeError(RETURNED_GENERATOR);
      if (held.lost) throw held.signal.reason;
      return result;
    } finally {
      await held.release();
    }
  }

  /** Returns undefined at the deadline, or if the lease expires in the queue. */
  async #attempt(deadline: number, signal: AbortSignal | undefined): Promise<HeldLock | undefined> {
    // Each waiter on the server takes a connection, so those above the limit wait here.
    const { slots } = this.#supervisor.transport;
    const pool = `${this.kind}/${this.name}`;
    if (!(await slots.acquire(pool, deadline - performance.now(), signal))) return undefined;
    return this.#waitOnServer(deadline, signal).finally(() => slots.release(pool));
  }

  async #waitOnServer(deadline: number, signal: AbortSignal | undefined): Promise<HeldLock | undefined> {
    // With a lease of its own, a repeated request finds its first claim.
    const requestedAt = performance.now();
    const lease = await this.#supervisor.transport.call("warehouse-lease-grant", { ttl: this.#ttl }, { numbered: false, signal });
    signal?.throwIfAborted();
    const held = new HeldLock(this.#supervisor, this.kind, this.name, lease, requestedAt).start();

    const stop = () => held.stop();
    signal?.addEventListener("abort", stop);
    try {
      if (await held.claim(this.#holder, deadline)) return held;
    } catch (error) {
      if (!hasCode(error, "lease_not_found") && !held.lost) {
        await held.release();
        signal?.throwIfAborted();
        throw error;
      }
    } finally {
      signal?.removeEventListener("abort", stop);
    }
    await held.release();
    return undefined;
  }
}

/**
 * One acquisition, whose lease is renewed until it is released. A process can stall and outlive its lock,
 * so pass this as `holding` to writes of keys, and its `token` to other systems.
 */
export class HeldLock extends Background {
  readonly #lease: string;
  readonly #ttl: number;
  readonly #ended = new AbortController();
  #token = 0;
  /** Counted from before the request, so that it passes before the server's expiry. */
  #expires: number;

  /** Aborts when the lock is no longer held. After a loss, its reason is a LockLostError. */
  readonly signal: AbortSignal = this.#ended.signal;

  constructor(
    supervisor: Supervisor,
    readonly kind: Kind,
    readonly name: string,
    lease: Lease,
    requestedAt: number,
  ) {
    super(supervisor, `${kind} "${name}"`);
    asContext(this);
    this.#lease = lease.id;
    this.#ttl = parseDuration(lease.ttl);
    this.#expires = requestedAt + this.#ttl;
  }

  /** The fencing token. It increases with each holder. */
  get token(): number {
    return this.#token;
  }

  /** Whether the lock may have passed to another process before it was released. */
  get lost(): boolean {
    // Timers are late after the event loop was blocked.
    if (performance.now() >= this.#expires) this.#lose();
    return this.signal.reason instanceof LockLostError;
  }

  /** Releases the lock, or resigns. If no node responds, it expires after its TTL. */
  release(): Promise<void> {
    return this.close();
  }

  override stop(): void {
    super.stop();
    this.#ended.abort(this.stopping.reason);
  }

  /** @internal Waits in the queue, and reports whether the lock is held. */
  async claim(holder: string, deadline: number): Promise<boolean> {
    do {
      const wait = formatDuration("wait", Math.max(0, Math.min(QUEUE_WAIT, deadline - performance.now())));
      const input = { name: this.name, holder, lease: this.#lease, stay: true, wait };
      const claim = await this.transport.call(`warehouse-${this.kind}-acquire`, input, { signal: this.stopping });
      if (claim.held) {
        this.#token = claim.token;
        return !this.lost;
      }
    } while (performance.now() < deadline);
    return false;
  }

  protected async run(): Promise<void> {
    while (!this.lost) {
      await sleep(this.#expires - (this.#ttl * 2) / 3 - performance.now(), [this.stopping]);

      const expiry = startTimer(this.#expires - performance.now(), () => this.#lose());
      try {
        await this.persist(() => this.#renew());
      } catch (error) {
        if (!(error instanceof NekoQError) || error instanceof ClosedError) throw error;
        this.#lose(error);
      } finally {
        clearTimeout(expiry);
      }
    }
  }

  protected override async cleanUp(): Promise<void> {
    const timeout = Math.min(this.#ttl, this.transport.settings.timeout);
    try {
      await this.transport.call("warehouse-lease-revoke", { id: this.#lease }, { numbered: false, timeout });
    } catch (error) {
      if (!hasCode(error, "lease_not_found", "not_found")) throw error;
    }
  }

  async #renew(): Promise<void> {
    const now = performance.now();
    const options = { timeout: Math.max(this.#expires - now, 1), signal: this.stopping };
    await this.transport.call("warehouse-lease-keepalive", { id: this.#lease }, options);
    if (!this.lost) this.#expires = now + this.#ttl;
  }

  #lose(cause?: NekoQError): void {
    if (this.signal.aborted) return;
    this.warn("the lease is lost");
    this.#ended.abort(new LockLostError("not_leader", `the ${this.kind} "${this.name}" was lost`, { cause }));
    this.stop();
  }
}
