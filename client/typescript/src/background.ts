// The life cycle of everything that runs until it is closed.

import { ClosedError, describe, interruptionOf, isTransient, NekoQError } from "./errors.js";
import { StallMeter } from "./stalls.js";
import { Backoff, Monitor, sleep } from "./time.js";
import type { Transport } from "./transport.js";

/** How long a consumer or worker waits for a handler that it has cancelled, before it passes the work on. */
export const STOP_TIME = 1000;
/** How much sooner this process may notice the end of a child process than the signal that both have received. */
const SIGNAL_LAG = 1000;
/** The shortest timeout of a loop's request. */
const STALL_OF_REQUEST = 1000;

export interface Stoppable {
  /** Aborting it is like calling `stop`. */
  signal?: AbortSignal;
}

/** The loops of one client. */
export class Supervisor {
  readonly loops = new Set<Background>();
  readonly state = new Monitor();
  /** Requests still work, but no more loops start. */
  closing = false;
  /** The error that ended a consumer or worker. */
  failure: Error | undefined;

  constructor(readonly transport: Transport) {}

  /** Closes what serves first, because its handlers may still use locks and configuration. */
  async close(): Promise<void> {
    await Promise.all([...this.loops].filter((loop) => loop.serves).map((loop) => loop.close()));
    this.closing = true;
    await Promise.all([...this.loops].map((loop) => loop.close()));
  }
}

/** A loop that runs until it is closed. Closing the client closes it too. */
export abstract class Background implements AsyncDisposable {
  /** @internal Whether the application exists to run it: it stops first, and its failure is fatal. */
  readonly serves: boolean = false;
  protected readonly transport: Transport;
  protected readonly state = new Monitor();
  protected readonly stopping: AbortSignal;
  /** @internal It measures only while the loop serves. */
  protected readonly stalls = new StallMeter();

  readonly #supervisor: Supervisor;
  readonly #name: string;
  readonly #stop = new AbortController();
  #ended: Promise<void> | undefined;
  #error: Error | undefined;

  constructor(supervisor: Supervisor, name: string) {
    this.transport = supervisor.transport;
    this.stopping = this.#stop.signal;
    this.#supervisor = supervisor;
    this.#name = name;
  }

  /** Begins a graceful shutdown and returns. Unlike `close`, a handler may call it. */
  stop(): void {
    this.#stop.abort(new ClosedError(`the ${this.#name}`));
    this.state.notify();
  }

  /** Waits for the end, and rejects with the error that caused it. */
  async wait(): Promise<void> {
    await this.#ended;
    if (this.#error) throw this.#error;
  }

  /** Shuts down gracefully, and waits for that. */
  async close(): Promise<void> {
    this.stop();
    await this.#ended;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  /** @internal */
  start(signal?: AbortSignal): this {
    if (this.#supervisor.closing) throw new ClosedError();
    this.#supervisor.loops.add(this);
    if (this.serves) this.stalls.start();
    this.#ended = this.#main(signal);
    return this;
  }

  /** Works until `stopping` aborts. */
  protected abstract run(): Promise<void>;

  /** Runs after `run`, however that ended. */
  protected cleanUp?(): Promise<void>;

  protected warn(message: string): void {
    this.transport.settings.warn(`${this.#name}: ${message}`);
  }

  /** Stops the loop because of an error. */
  protected fail(error: unknown): void {
    if (!this.#error && !(error instanceof ClosedError)) {
      this.#error = error instanceof Error ? error : new Error(describe(error));
      this.warn(`stopped after ${describe(error)}`);
    }
    this.stop();
  }

  /**
   * Whether the shutdown is why a handler has failed. The AbortSignal that stops this loop may have aborted the handler
   * too, and a service manager or Ctrl-C signals the handler's child processes along with this one.
   */
  protected async isCausedByShutdown(error: unknown): Promise<boolean> {
    const interruption = interruptionOf(error);
    if (interruption === "signal") await this.state.until(() => this.stopping.aborted, SIGNAL_LAG);
    return interruption !== undefined && this.stopping.aborted;
  }

  /** Repeats a step until it succeeds: after transient errors or, with `always`, after all errors of requests. */
  protected async persist<T>(step: () => Promise<T>, { always = false, signal = this.stopping, unref = false } = {}): Promise<T> {
    const backoff = new Backoff();
    let logged = "";
    for (;;) {
      const started = performance.now();
      try {
        return await step();
      } catch (error) {
        if (!(error instanceof NekoQError) || error instanceof ClosedError || !(always || isTransient(error))) throw error;

        // A request also times out if this process was too busy to read the response, which is not the server's fault.
        const hasStalled = this.stalls.since(started) > STALL_OF_REQUEST && error.status === 0;
        if (!hasStalled && logged !== error.code) {
          this.warn(`retrying after ${error.message}`);
          logged = error.code;
        }
        await sleep(backoff.next(error.retryAfter), [signal], unref);
      }
    }
  }

  async #main(signal: AbortSignal | undefined): Promise<void> {
    const stop = () => this.stop();
    signal?.addEventListener("abort", stop);
    if (signal?.aborted) stop();

    await this.run().catch((error: unknown) => this.fail(error));
    signal?.removeEventListener("abort", stop);
    stop();
    await this.cleanUp?.().catch((error: unknown) => this.warn(`did not shut down cleanly: ${describe(error)}`));

    this.stalls.stop();
    this.#supervisor.loops.delete(this);
    if (this.serves) this.#supervisor.failure ??= this.#error;
    this.#supervisor.state.notify();
  }
}
