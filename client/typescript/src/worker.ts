// A job worker: one loop polls for runs, and another reports their logs and results.

import { Background, STOP_TIME, type Supervisor } from "./background.js";
import { clip } from "./encoding.js";
import { ClosedError, describe, hasCode } from "./errors.js";
import type { Assignment, DoneRun, Polled } from "./generated.js";
import { Handler } from "./handler.js";
import { formatJSON } from "./json.js";
import { asContext } from "./options.js";
import { checkRange } from "./settings.js";
import { describeStall } from "./stalls.js";
import { Alarm, formatDuration, parseDuration } from "./time.js";
import type { Input, RequestOptions } from "./transport.js";

// One character more than a run keeps, or the server could not mark a result as truncated.
const MAX_RESULT_BYTES = (32 << 10) + 4;
const MAX_PENDING_CHARS = 1 << 20;
const MAX_REPORT_CHARS = 128 << 10;
const MAX_REPORT_ENTRIES = 1000;
const MAX_POLL_WAIT = 10_000;
// Runs are cancelled after this part of the lease. The rest is for stopping them, and for the fifteenth
// by which a server may postpone a renewal.
const SAFE_LEASE = 3 / 4;
const TIMEOUT_CHECK_LEAD = 1000; // a poll ends this long before a timeout, which may have changed
const LOG_PIECES = /[^]{1,8192}/gu; // a character has at most four bytes

/** One attempt of a job. */
export interface Run {
  readonly id: string;
  readonly job: string;
  readonly input: string;
  readonly params: Readonly<Record<string, string>>;
  readonly attempt: number;
  readonly due: Date;
  readonly shard: number;
  readonly shards: number;
  /** A fencing token that increases with each attempt. */
  readonly token: number;
  /** Aborts when the run is killed or times out, and before it can pass on because no node responds. */
  readonly signal: AbortSignal;
  /** Adds lines to the run's log. It never blocks: a backlog over 1 MiB is dropped. */
  readonly log: (text: string) => void;
  readonly progress: (percent: number) => void;
}

/** The worker's record of a run. */
interface Execution {
  readonly ref: { run: string; token: number };
  readonly cancel: AbortController;
  /** Whether the server asked to cancel it. */
  killed: boolean;
  /** Why this process has cancelled it by its own clock. */
  stoppedAs?: "timed_out" | "lost";
  /** Whether the handler has taken the signal, and so may leave its work unfinished. */
  watchesSignal: boolean;
  timeoutAt: number;
  readonly timeoutAlarm: Alarm;
  /** When the worker gives up on a handler that ignores the end of its run. */
  abandonAt: number;
  readonly abandonAlarm: Alarm;
  isAbandoned: boolean;
  droppedChars: number;
}

/** A result or, without an outcome, a log entry. */
interface Report {
  execution: Execution;
  text: string;
  outcome?: DoneRun["outcome"];
}

function stop(execution: Execution, reason: Execution["stoppedAs"]): void {
  execution.stoppedAs ??= reason;
  execution.cancel.abort();
}

function setTimeLeft(execution: Execution, left: string): void {
  execution.timeoutAt = performance.now() + parseDuration(left);
  execution.timeoutAlarm.set(execution.timeoutAt);
}

/** Returns what to report for a handler that has succeeded or failed. */
function finalOutcome({ killed, stoppedAs, watchesSignal }: Execution, outcome: Report["outcome"]): Report["outcome"] {
  if (killed) return "killed";
  if (outcome === "succeeded" && !watchesSignal) return outcome;
  return stoppedAs ?? outcome;
}

/** Whether a run is certain to meet its start_within. It may be as old as its poll. */
function isInTime({ start_within: left }: Assignment, asked: number): boolean {
  return !left || performance.now() - asked < parseDuration(left);
}

/** Executes runs until it is closed. It registers again if its lease expires. */
export class Worker extends Background {
  /** @internal */
  override readonly serves = true;
  readonly #profile: Input<"scheduling-worker-register">;
  readonly #handler: Handler<Run>;
  readonly #grace: number;
  readonly #stopReporting = new AbortController();

  #id = "";
  #lease = 0;
  /** How long the handler of a run that has ended keeps its slot. Until then, the job's `concurrency` and limits protect its work. */
  #killGrace = 0;
  /** When the last poll was sent that has renewed the lease. */
  #renewedAt = 0;
  /** Until when runs may continue without another poll. */
  #deadline = 0;
  readonly #deadlineAlarm = new Alarm(() => this.#enforceLease());
  /** Whether the shutdown's first poll has ended, which asks the servers to assign no more runs. */
  #isDraining = false;

  readonly #running = new Set<Execution>();
  /** By run ID: the attempt whose handler has neither returned nor been abandoned, even under an earlier lease. */
  readonly #handling = new Map<string, Execution>();
  /** In order, so that a log precedes its result. */
  readonly #reports: Report[] = [];
  readonly #progress = new Map<Execution, number>();
  #pendingChars = 0;

  constructor(supervisor: Supervisor, profile: Input<"scheduling-worker-register">, handler: (run: Run) => unknown, grace: number) {
    super(supervisor, `worker of "${profile.queues.join(", ")}"`);
    this.#profile = profile;
    this.#handler = new Handler("the handler", handler);
    this.#grace = grace;
  }

  /** @internal */
  async register(signal?: AbortSignal): Promise<void> {
    const sent = performance.now();
    const registered = await this.transport.call("scheduling-worker-register", this.#profile, { signal });
    this.#id = registered.worker;
    this.#lease = parseDuration(registered.lease);
    this.#killGrace = parseDuration(registered.kill_grace ?? "0s");
    this.#extendLease(sent);
  }

  protected async run(): Promise<void> {
    void this.#report();
    for (;;) {
      try {
        for (;;) await this.persist(() => this.#poll(false));
      } catch (error) {
        if (!hasCode(error, "lease_not_found")) throw error;
      }
      this.warn(`the lease has expired; registering again${this.#explainStall()}`);
      this.#dropRunning();
      await this.persist(() => this.register(this.stopping));
    }
  }

  protected override async cleanUp(): Promise<void> {
    // An alarm ends the grace period, because a poll can take much longer while no node responds.
    const graceEnd = performance.now() + this.#grace;
    const graceAlarm = new Alarm(() => this.#interruptRunning());
    graceAlarm.set(graceEnd);

    // Keep the lease, but accept no more runs, until the handlers have ended or have had their time to stop.
    const deadline = graceEnd + STOP_TIME;
    do {
      await this.#poll(true).catch(() => undefined);
      this.#isDraining = true;
      this.state.notify();

      const pause = Math.min(deadline - performance.now(), this.#lease / 3, 1000);
      await this.state.until(() => this.#running.size === 0, pause);
    } while (this.#running.size > 0 && performance.now() < deadline);

    graceAlarm.clear();
    this.#dropRunning();
    this.#deadlineAlarm.clear();

    await this.state.until(() => this.#reports.length === 0, this.transport.settings.timeout);
    this.#stopReporting.abort(this.stopping.reason);
    this.state.notify();
    await this.transport.call("scheduling-worker-leave", { worker: this.#id }, { numbered: false, timeout: this.#timeout() });
  }

  /** Lets handlers stop before their runs go to another worker. */
  #interruptRunning(): void {
    for (const execution of this.#running) {
      if (execution.cancel.signal.aborted) continue;
      this.warn(`the handler of run ${execution.ref.run} outlasted the grace period`);
      stop(execution, "lost");
    }
  }

  /** Moves the deadline of the runs after a successful request, which was sent at the given time. */
  #extendLease(sent: number): void {
    this.#renewedAt = sent;
    this.#deadline = sent + this.#lease * SAFE_LEASE;
    this.#deadlineAlarm.set(this.#deadline);
  }

  /**
   * Cancels the runs by this process's clock: a worker that is cut off gets no cancellation.
   * They stay this worker's until their handlers return, because its lease may still be alive, and completed work then counts.
   */
  #enforceLease(): void {
    const runs = [...this.#running].map(({ ref }) => ref.run).join(", ");
    if (runs) this.warn(`cannot renew the lease; cancelling the runs ${runs}${this.#explainStall()}`);
    for (const execution of this.#running) stop(execution, "lost");
  }

  /** Returns an addition to a log line if this process, and not its connection, is why the lease was not renewed. */
  #explainStall(): string {
    const stall = this.stalls.since(this.#renewedAt);
    if (stall < this.#lease / 4) return "";
    return `: ${describeStall(stall)}; move blocking work to a worker thread, or raise scheduling.worker_lease`;
  }

  /** Only a response confirms a renewal, so a poll is shorter when runs depend on it. */
  #pollWait(): number {
    const now = performance.now();
    if (this.#deadline - now < this.#lease / 3) return 0;

    const checks = [...this.#running].map(({ timeoutAt }) => Math.ceil(timeoutAt - TIMEOUT_CHECK_LEAD - now));
    const usual = this.#lease / (checks.length > 0 ? 6 : 3);
    return Math.min(usual, MAX_POLL_WAIT, ...checks.filter((check) => check > 0));
  }

  /** A frozen node must be abandoned before the lease expires. */
  #timeout(): number {
    return Math.min(Math.max(this.#lease / 3, 1000), this.transport.settings.timeout);
  }

  #request(input: Omit<Input<"scheduling-worker-poll">, "worker">, options: RequestOptions): Promise<Polled> {
    return this.transport.call("scheduling-worker-poll", { worker: this.#id, ...input }, { timeout: this.#timeout(), ...options });
  }

  /** Cancels the runs of a lease that has ended. They get no result, so the job's on_lost applies. */
  #dropRunning(): void {
    const dropped = [...this.#running];
    this.#running.clear();
    for (const execution of dropped) this.#end(execution);
  }

  async #poll(leaving: boolean): Promise<void> {
    // A run that is not listed is assigned again, so it stays listed until its result has arrived.
    // A killed run is left out, or each poll would return at once to cancel it.
    const finished = this.#reports.filter(({ outcome }) => outcome).map(({ execution }) => execution);
    const listed = [...this.#running, ...finished].filter(({ killed }) => !killed);
    const wait = formatDuration("wait", leaving ? 0 : this.#pollWait());
    const input = {
      running: listed.map(({ ref }) => ref),
      wait,
      leaving,
      timeouts: true,
      trace_context: true,
    };

    const sent = performance.now();
    const polled = await this.#request(input, { signal: leaving ? undefined : this.stopping });
    this.#extendLease(sent);

    for (const execution of listed.filter(({ ref }) => polled.cancel?.includes(ref.run))) {
      execution.killed = true;
      this.#end(execution);
    }

    for (const { run, token, timeout } of polled.timeouts ?? []) {
      const execution = listed.find(({ ref }) => ref.run === run && ref.token === token);
      if (execution && this.#running.has(execution)) setTimeLeft(execution, timeout);
    }

    for (const assignment of polled.runs ?? []) {
      // Checked for each run, as a handler may block the event loop. A later poll has the runs again, if they are still this worker's.
      if (performance.now() >= this.#deadline) return;
      if (!isInTime(assignment, sent)) continue; // the next poll has the run again, unless it is too late
      void this.#execute(assignment);
    }
  }

  async #execute(assignment: Assignment): Promise<void> {
    const execution = this.#begin(assignment);
    const { outcome, output } = await this.#handle(execution, assignment);
    execution.timeoutAlarm.clear();

    if (this.#running.delete(execution)) this.#finish(execution, finalOutcome(execution, outcome), output);
    this.state.notify();
  }

  #begin({ run, token, timeout }: Assignment): Execution {
    const execution: Execution = {
      ref: { run, token },
      cancel: new AbortController(),
      killed: false,
      watchesSignal: false,
      timeoutAt: Infinity,
      timeoutAlarm: new Alarm(() => this.#timeOut(execution)),
      abandonAt: Infinity,
      abandonAlarm: new Alarm(() => this.#abandon(execution)),
      isAbandoned: false,
      droppedChars: 0,
    };
    this.#running.add(execution);

    if (timeout) setTimeLeft(execution, timeout);
    return execution;
  }

  async #handle(execution: Execution, assignment: Assignment): Promise<{ outcome: Report["outcome"]; output: string }> {
    const { run: id } = assignment;
    try {
      const result = await this.#callHandler(execution, assignment);
      return { outcome: "succeeded", output: this.#outputOf(id, result ?? "") };
    } catch (error) {
      // A deployment must not fail the run, which would then not be repeated.
      if (await this.isCausedByShutdown(error)) stop(execution, "lost");

      const details = describe(error, { stack: true });
      if (!execution.cancel.signal.aborted) this.warn(`the handler of run ${id} failed: ${details}`);
      this.#log(execution, details);
      return { outcome: "failed", output: describe(error) };
    }
  }

  /** First waits for the handler of the run's earlier attempt, which may ignore its cancellation. */
  async #callHandler(execution: Execution, assignment: Assignment): Promise<unknown> {
    const { run: id } = assignment;
    const { signal } = execution.cancel;
    while (this.#handling.has(id)) {
      signal.addEventListener("abort", () => this.state.notify());
      await this.state.until(() => signal.aborted || !this.#handling.has(id));
      signal.throwIfAborted();
    }

    this.#handling.set(id, execution);
    try {
      return await this.#handler.call(this.#contextOf(execution, assignment), () => assignment);
    } finally {
      execution.abandonAlarm.clear();
      if (!execution.isAbandoned) this.#handling.delete(id); // otherwise the entry may be a later attempt's
    }
  }

  #timeOut(execution: Execution): void {
    if (!execution.cancel.signal.aborted) this.warn(`run ${execution.ref.run} has timed out; cancelling its handler`);
    stop(execution, "timed_out");
    this.#end(execution);
  }

  /** Cancels a run for good, and limits the time that its handler has to stop. */
  #end(execution: Execution): void {
    execution.cancel.abort();
    if (this.#handling.get(execution.ref.run) !== execution) return;

    execution.abandonAt = Math.min(execution.abandonAt, performance.now() + this.#killGrace);
    execution.abandonAlarm.set(execution.abandonAt);
  }

  /** Frees the slot of a handler that does not stop, and lets the run's next attempt start. */
  #abandon(execution: Execution): void {
    const { run: id } = execution.ref;
    const problem = `the handler has not stopped ${this.#killGrace / 1000}s after its cancellation`;
    this.warn(`abandoning run ${id}: ${problem}, and runs beside others; stop it when run.signal aborts`);

    execution.isAbandoned = true;
    execution.timeoutAlarm.clear();
    this.#handling.delete(id);

    // The server ends an attempt that it has cancelled at about this time, and frees its slot. A result would confirm
    // that the work has stopped, so even on_lost: fail would allow a retry beside it.
    const wasRunning = this.#running.delete(execution);
    if (wasRunning && !execution.killed) this.#finish(execution, finalOutcome(execution, "failed"), problem);
    this.state.notify();
  }

  #contextOf(execution: Execution, assignment: Assignment): Run {
    const { run: id, job, input = "", params = {}, attempt, due, shard = 0, shards = 0, token } = assignment;
    return asContext({
      id,
      job,
      input,
      params,
      attempt,
      due: new Date(due),
      shard,
      shards,
      token,
      get signal() {
        execution.watchesSignal = true;
        return execution.cancel.signal;
      },
      log: (text: string) => this.#log(execution, text),
      progress: (percent: number) => this.#setProgress(execution, percent),
    });
  }

  #finish(execution: Execution, outcome: Report["outcome"], output: string): void {
    this.#enqueue({ execution, text: clip(output, MAX_RESULT_BYTES), outcome });
  }

  /** A result without a JSON form must not fail work that was done. */
  #outputOf(run: string, result: unknown): string {
    try {
      return typeof result === "string" ? result : formatJSON(result);
    } catch (error) {
      this.warn(`the result of run ${run} is stored as plain text, because it has no JSON form: ${describe(error)}`);
      return describe(result);
    }
  }

  #log(execution: Execution, text: string): void {
    if (!this.#running.has(execution)) return;
    for (const [piece] of text.matchAll(LOG_PIECES)) {
      if (this.#pendingChars + piece.length > MAX_PENDING_CHARS) execution.droppedChars += piece.length;
      else this.#enqueue({ execution, text: piece });
    }
  }

  #setProgress(execution: Execution, percent: number): void {
    checkRange("percent", Math.floor(percent), 0, 100);
    if (this.#running.has(execution)) this.#progress.set(execution, Math.floor(percent));
    this.state.notify();
  }

  #enqueue(report: Report): void {
    const { execution } = report;
    if (execution.droppedChars > 0) {
      const text = `(${execution.droppedChars} characters of the log were dropped)`;
      execution.droppedChars = 0;
      this.#enqueue({ execution, text });
    }

    this.#reports.push(report);
    this.#pendingChars += report.text.length;
    this.state.notify();
  }

  async #report(): Promise<void> {
    const { signal } = this.#stopReporting;
    for (;;) {
      await this.state.until(() => signal.aborted || this.#reports.length > 0 || this.#progress.size > 0);
      // Let log lines gather, but send a result at once.
      await this.state.until(() => signal.aborted || Boolean(this.#reports.at(-1)?.outcome), 100);
      // A result frees a slot, which the servers would fill again, perhaps with the run that the shutdown has just stopped.
      await this.state.until(() => !this.stopping.aborted || this.#isDraining);
      if (signal.aborted) return;

      let chars = 0;
      const batch: Report[] = [];
      for (const report of this.#reports.slice(0, MAX_REPORT_ENTRIES)) {
        batch.push(report);
        chars += report.text.length;
        if (chars >= MAX_REPORT_CHARS) break;
      }

      await this.#send(batch, signal);
      this.#reports.splice(0, batch.length);
      this.#pendingChars -= chars;
      this.state.notify();
    }
  }

  async #send(batch: Report[], signal: AbortSignal): Promise<void> {
    const input = {
      report_only: true,
      log: batch.filter(({ outcome }) => !outcome).map(({ execution, text }) => ({ ...execution.ref, text })),
      done: batch.filter(({ outcome }) => outcome).map(({ execution, text, outcome }) => ({ ...execution.ref, outcome, output: text })),
      running: [...this.#progress].map(([{ ref }, progress]) => ({ ...ref, progress })),
    };
    this.#progress.clear();

    try {
      const { refused = [] } = await this.persist(() => this.#request(input, { signal }), { signal });
      for (const { run, message } of refused) this.warn(`the result of run ${run} was rejected: ${message}`);
    } catch (error) {
      this.warn(error instanceof ClosedError ? "a report was not confirmed before the shutdown" : `a report was rejected: ${describe(error)}`);
    }
  }
}
