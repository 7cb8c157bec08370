import { Supervisor } from "./background.js";
import { Config } from "./config.js";
import { Discovery } from "./discovery.js";
import type { OperationName, Published } from "./generated.js";
import { IDs } from "./ids.js";
import { Jobs } from "./jobs.js";
import { KV } from "./kv.js";
import { Lock, type LockOptions } from "./locks.js";
import { noteSettledByApplication } from "./message.js";
import { MQ, type Publication } from "./mq.js";
import { type AnyCase, checkOptions, toInput } from "./options.js";
import { type ClientOptions, loadSettings } from "./settings.js";
import type { Committed, Step } from "./step.js";
import type { Duration } from "./time.js";
import { type Abortable, type Input, type Output, Transport } from "./transport.js";

export interface CallOptions extends Abortable {
  /** Makes a write safe to repeat in another call or process. The retries of one call need none. */
  idempotencyKey?: string;
  timeout?: Duration;
}

/** Returns the receipts that a request settles, itself or in a step. The server judges a request that is malformed. */
function settledReceipts(operation: OperationName, input: object): string[] {
  if (operation !== "mq-settle" && operation !== "system-txn") return [];

  const requests = operation === "mq-settle" ? [input] : [(input as Input<"system-txn">).steps].flat().map((step) => step?.with);
  return requests.flatMap((request) => (request as Partial<Input<"mq-settle">> | undefined)?.receipts ?? []);
}

/** A client of one cluster. Create one for each process; it connects on first use. */
export class Client implements AsyncDisposable {
  readonly ids: IDs;
  readonly kv: KV;
  readonly config: Config;
  readonly mq: MQ;
  readonly discovery: Discovery;
  readonly jobs: Jobs;

  readonly #supervisor: Supervisor;
  #stopping = false;
  #closed: Promise<void> | undefined;

  constructor(options: ClientOptions = {}) {
    const supervisor = new Supervisor(new Transport(loadSettings(options)));
    this.#supervisor = supervisor;
    this.ids = new IDs(supervisor.transport);
    this.kv = new KV(supervisor);
    this.config = new Config(supervisor);
    this.mq = new MQ(supervisor);
    this.discovery = new Discovery(supervisor);
    this.jobs = new Jobs(supervisor);
  }

  /** Returns a lock to acquire. */
  lock(name: string, options?: LockOptions): Lock {
    return new Lock(this.#supervisor, "lock", name, options);
  }

  /** Returns a candidacy. It works like a lock: to acquire it is to become the leader. */
  election(name: string, options?: LockOptions): Lock {
    return new Lock(this.#supervisor, "election", name, options);
  }

  /** Applies steps of any services atomically. If one is rejected, none takes effect. See the module `step`. */
  async transact<const Steps extends readonly Step[]>(steps: Steps, options?: CallOptions): Promise<Committed<Steps>> {
    const committed = await this.call("system-txn", { steps: [...steps] }, options);
    for (const [index, step] of steps.entries()) {
      const publishes = step.do === "mq.publish" || step.do === "mq.finish";
      if (publishes) this.mq.checkRouted(step.with as Publication, committed.answers[index] as Published);
    }
    return committed as Committed<Steps>;
  }

  /** Calls any operation by its OpenAPI ID. */
  async call<Name extends OperationName>(
    operation: Name,
    request: Input<Name> | AnyCase<Input<Name>>,
    options: CallOptions = {},
  ): Promise<Output<Name>> {
    const { idempotencyKey: key, timeout, signal } = checkOptions(options, ["idempotencyKey", "timeout", "signal"]);
    const input = toInput(operation, request ?? {});
    noteSettledByApplication(new Set(settledReceipts(operation, input)));
    return this.#supervisor.transport.call(operation, input, { key, timeout, signal, pollPool: "polls" });
  }

  /**
   * Waits for SIGTERM, SIGINT or `stop`, and then closes the client. A second signal ends the process at once.
   * If a consumer or worker fails for good, it closes the client and rejects with that error.
   */
  async runForever(): Promise<void> {
    const supervisor = this.#supervisor;
    const stop = () => this.stop();
    const keepAlive = setInterval(() => undefined, 3_600_000); // signal listeners alone let the process exit
    process.on("SIGTERM", stop).on("SIGINT", stop);
    await supervisor.state.until(() => this.#stopping || supervisor.failure !== undefined);
    process.off("SIGTERM", stop).off("SIGINT", stop);
    clearInterval(keepAlive);

    await this.close();
    if (supervisor.failure) throw supervisor.failure;
  }

  /** Makes `runForever` return. Unlike `close`, a handler may call it. */
  stop(): void {
    this.#stopping = true;
    this.#supervisor.state.notify();
  }

  /** Deregisters instances, lets handlers finish, releases locks and closes the connections. */
  close(): Promise<void> {
    this.stop();
    return (this.#closed ??= this.#supervisor.close().finally(() => this.#supervisor.transport.close()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
