// Jobs and their runs.

import type { Stoppable, Supervisor } from "./background.js";
import { hasCode, isTransient } from "./errors.js";
import type { OperationName } from "./generated.js";
import { type AnyCase, type Changes, checkOptions, onlySignal, toInput, withStored } from "./options.js";
import { checkRange } from "./settings.js";
import { type Duration, formatDuration, formatDurations, milliseconds, sleep, type WithDurations } from "./time.js";
import type { Abortable, Input, Output } from "./transport.js";
import { type Run, Worker } from "./worker.js";

const MAX_SET_ATTEMPTS = 10;
const RUN_POLL_WAIT = 20_000;
const RUN_POLL_PAUSE = 500; // after a failure

type JobOptions<Name extends OperationName> = AnyCase<Omit<WithDurations<Input<Name>>, "job">> & Abortable;
type JobChanges = Changes<Omit<JobOptions<"scheduling-job-set">, "signal">> & Abortable;

export interface WorkOptions extends Stoppable {
  area?: string;
  /** How many handlers run at once. Default: 1. */
  concurrency?: number;
  labels?: Record<string, string>;
  weight?: number;
  /** How long running handlers may continue at shutdown. Default: 10 s. */
  grace?: Duration;
}

export class Jobs {
  readonly #supervisor: Supervisor;

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
  }

  /**
   * Creates a job, or changes the given fields and keeps the others. Each field is replaced as a whole, and null removes it.
   * A warning about the schedule is logged, and returned in `state.warning`.
   */
  async set(job: string, { signal, ...spec }: JobChanges): Promise<Output<"scheduling-job-set">> {
    const changes = { ...toInput("scheduling-job-set", spec), job };
    const maxAttempts = changes.if_revision === undefined ? MAX_SET_ATTEMPTS : 1;

    for (let attempt = 1; ; attempt++) {
      try {
        const saved = await this.#merge(changes, signal);
        if (saved.state.warning) this.#supervisor.transport.settings.warn(`job ${job}: ${saved.state.warning}`);
        return saved;
      } catch (error) {
        if (!hasCode(error, "revision_mismatch") || attempt === maxAttempts) throw error;
      }
    }
  }

  /** Writes the changes over the stored job, unless another client changes it in between. */
  async #merge(changes: Input<"scheduling-job-set">, signal?: AbortSignal): Promise<Output<"scheduling-job-set">> {
    let stored: { revision?: number } = { revision: 0 };
    let denial: Error | undefined;
    try {
      stored = await this.get(changes.job, { area: changes.area ?? undefined, signal });
    } catch (error) {
      if (hasCode(error, "forbidden") && !changes.if_revision) denial = error; // the user may still create the job
      else if (!hasCode(error, "not_found")) throw error;
    }

    const definition = withStored("scheduling-job-set", changes, stored);
    const input = formatDurations<Input<"scheduling-job-set">>({ ...definition, if_revision: changes.if_revision ?? stored.revision });
    try {
      return await this.#supervisor.transport.call("scheduling-job-set", input, { signal });
    } catch (error) {
      throw denial && hasCode(error, "revision_mismatch") ? denial : error;
    }
  }

  async get(job: string, { signal, ...rest }: JobOptions<"scheduling-job-get"> = {}): Promise<Output<"scheduling-job-get">> {
    return this.#supervisor.transport.call("scheduling-job-get", { ...toInput("scheduling-job-get", rest), job }, { signal });
  }

  async delete(job: string, { signal, ...rest }: JobOptions<"scheduling-job-delete"> = {}): Promise<Output<"scheduling-job-delete">> {
    return this.#supervisor.transport.call("scheduling-job-delete", { ...toInput("scheduling-job-delete", rest), job }, { signal });
  }

  /** Starts a run now. `params` override the job's own. Fails with `ConflictError` if the job's `concurrency` has no room for the run. */
  async run(job: string, { signal, ...rest }: JobOptions<"scheduling-run"> = {}): Promise<Output<"scheduling-run">> {
    return this.#supervisor.transport.call("scheduling-run", { ...toInput("scheduling-run", rest), job }, { signal });
  }

  async getRun(run: string, options?: Abortable): Promise<Output<"scheduling-run-get">> {
    return this.#supervisor.transport.call("scheduling-run-get", { run }, onlySignal(options));
  }

  /**
   * Waits until a run has ended, and returns it with its result in `output`. A run that has failed is no error, so check
   * its `state`. The wait continues through an outage. It rejects with an error named "TimeoutError" after `timeout`, and
   * with a NotFoundError if the job is deleted.
   */
  async waitRun(id: string, options: Abortable & { timeout?: Duration } = {}): Promise<Output<"scheduling-run-get">> {
    const { signal, timeout } = checkOptions(options, ["timeout", "signal"]);
    const deadline = performance.now() + (timeout === undefined ? Infinity : milliseconds("timeout", timeout));

    for (;;) {
      const left = Math.max(deadline - performance.now(), 0);
      const wait = Math.min(left, RUN_POLL_WAIT);
      let problem: string;
      try {
        const run = await this.#pollRun(id, wait, left, signal);
        if (run.state !== "waiting" && run.state !== "running") return run;
        if (wait > 0) continue;
        problem = `it is still ${run.state}`;
      } catch (error) {
        if (!isTransient(error)) throw error;
        problem = error.message;
      }

      if (left === 0) throw new DOMException(`the wait for run ${id} timed out: ${problem}`, "TimeoutError");
      await sleep(Math.min(RUN_POLL_PAUSE, left), [signal]);
    }
  }

  /** The request ends soon after the caller's timeout, even if no node responds. */
  #pollRun(run: string, wait: number, left: number, signal?: AbortSignal): Promise<Output<"scheduling-run-get">> {
    const { transport } = this.#supervisor;
    const timeout = Math.min(Math.max(left - wait, 1000), transport.settings.timeout);
    return transport.call("scheduling-run-get", { run, wait: formatDuration("wait", wait || undefined) }, { signal, timeout, pollPool: "polls" });
  }

  /**
   * Calls the handler with each run of the queues, in the background. Its result is the run's output,
   * up to 32 KiB and as JSON unless it is a string. An error fails the run.
   *
   * A handler that is still running `scheduling.kill_grace` (10 s) after its run has timed out, was killed or has passed on is abandoned. It then runs
   * beside later ones, even beside another attempt of the same run.
   */
  async work(queues: string | readonly string[], handler: (run: Run) => unknown, options: WorkOptions = {}): Promise<Worker> {
    checkOptions(options, ["area", "concurrency", "labels", "weight", "grace", "signal"]);
    const { area, concurrency = 1, labels, weight, grace = "10s", signal } = options;
    checkRange("concurrency", concurrency, 1, Number.MAX_SAFE_INTEGER);

    const { name } = this.#supervisor.transport.settings;
    const profile = { queues: [queues].flat(), area, slots: concurrency, labels, weight, name };
    const worker = new Worker(this.#supervisor, profile, handler, milliseconds("grace", grace));
    await worker.register(signal);
    return worker.start(signal);
  }
}
