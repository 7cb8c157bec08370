// A consumer: one loop takes messages, workers handle them, and one loop reports on them.

import { setImmediate } from "node:timers/promises";

import { Background, STOP_TIME, type Stoppable, type Supervisor } from "./background.js";
import { Deliveries } from "./deliveries.js";
import { describe, hasCode } from "./errors.js";
import { Handler } from "./handler.js";
import { LateAcks } from "./late-acks.js";
import { heldByConsumers, Message } from "./message.js";
import { traceOfHeaders } from "./opentelemetry.js";
import { ACK, LOST, LOST_BUT_RUNNING, type Outcome, requestedOutcome, retry, RETURN } from "./outcome.js";
import { Receiver } from "./receiver.js";
import { checkRange } from "./settings.js";
import { formatStack } from "./stack.js";
import { describeStall } from "./stalls.js";
import { Alarm, type Duration, formatDuration, milliseconds, startTimer } from "./time.js";
import { type Input, LONG_POLL } from "./transport.js";

const MAX_BATCH = 1000;
const MAX_AUTO_PREFETCH = 256;
const PREFETCH_TIME = 250;
const STALL_TIME = 1000;
const MAX_BUSY_TIME = 20;

export interface ConsumeOptions extends Stoppable {
  group?: string;
  /** How many handlers run at once. Default: 1. */
  concurrency?: number;
  /**
   * How many messages this consumer may hold. Default: about a quarter of a second of work, but only
   * `concurrency` if the queue has `max_deliveries: 1` or `max_unacked`.
   */
  prefetch?: number;
  /** How soon after this process has failed its messages are delivered again. Default: the queue's, with 15 s in place of 5 s. */
  ackWait?: Duration;
  /** How long running handlers may continue at shutdown. Default: 10 s. */
  grace?: Duration;
  /**
   * A handler that runs for longer has failed, and `message.signal` aborts. If it is still running a second later, it
   * is abandoned, and the next message takes its place, even one with the same ordering key. Default: no limit.
   */
  timeout?: Duration;
}

/** Handles messages until it is closed. Then it returns those that it has not started. */
export class Consumer extends Background {
  /** @internal */
  override readonly serves = true;
  readonly #source: Input<"mq-take">;
  readonly #receiver: Receiver;
  readonly #handler: Handler<Message>;
  readonly #concurrency: number;
  readonly #prefetch: number | undefined;
  readonly #grace: number;
  readonly #timeout: number | undefined;
  readonly #stopReporting = new AbortController();
  #reporting = true;
  #workers = 0;
  /** A moving average. */
  #handlerTime = 0;
  #lastStart = 0;
  /** Whether messages were returned, and no handler has finished quickly since. */
  #stalled = false;
  /** Whether messages that wait here would do harm, as when a crash would use up their only delivery. The server decides. */
  #noPrefetch = false;
  #stallCheckAt = Infinity;
  #extendAt = Infinity;
  #watchAt = Infinity;
  #watchdog: NodeJS.Timeout | undefined;
  /** Ends once the server has the messages of the take that the shutdown aborted. */
  #lastTakeReturned: Promise<void> | undefined;

  /** Every message that is not yet settled. Each is also in one of the five collections below. */
  readonly #held = new Set<Message>();
  /** By order: those that wait for an earlier message. */
  readonly #lanes = new Map<string, Message[]>();
  /** Those that would be ready, but wait for an earlier delivery of the same message. */
  readonly #parked = new Set<Message>();
  readonly #ready: Message[] = [];
  readonly #running = new Set<Message>();
  readonly #outcomes = new Map<Message, Outcome>();

  readonly #deliveries = new Deliveries();
  readonly #lateAcks = new LateAcks();

  constructor(supervisor: Supervisor, queue: string, handler: (message: Message) => unknown, options: ConsumeOptions) {
    super(supervisor, `consumer of "${queue}"`);
    const { group, concurrency = 1, prefetch, ackWait, grace = "10s", timeout } = options;
    checkRange("concurrency", concurrency, 1, MAX_BATCH);
    if (prefetch !== undefined) checkRange("prefetch", prefetch, concurrency, MAX_BATCH);

    this.#source = { queue, group, ack_wait: formatDuration("ackWait", ackWait), member: this.transport.settings.name };
    this.#receiver = new Receiver(this.transport, this.#source);
    this.#handler = new Handler("the handler", handler);
    this.#concurrency = concurrency;
    this.#prefetch = prefetch;
    this.#grace = milliseconds("grace", grace);
    this.#timeout = timeout === undefined ? undefined : milliseconds("timeout", timeout);
    if (this.#timeout === 0) throw new RangeError("timeout is 0; use a positive duration, or leave it out for no limit");
  }

  /** @internal Starts, after a first request has shown that the queue exists and may be read. */
  async open(signal: AbortSignal | undefined): Promise<this> {
    await this.#take(undefined, signal);
    return this.start(signal);
  }

  protected async run(): Promise<void> {
    heldByConsumers.add(this.#held);
    void this.#report();
    await setImmediate(); // handlers may refer to the result of consume

    for (;;) {
      this.#dispatch();
      await this.state.until(() => this.stopping.aborted || this.#wantsMore());
      await this.persist(() => this.#take(LONG_POLL, this.stopping));
    }
  }

  protected override async cleanUp(): Promise<void> {
    for (const message of this.#ready.splice(0)) this.#finish(message, RETURN);

    this.#lastTakeReturned = this.#receiver.returnUnanswered();
    await Promise.all([this.#lastTakeReturned, this.state.until(() => this.#running.size === 0, this.#grace)]);
    clearTimeout(this.#watchdog);
    await this.#interruptRunning();

    await this.state.until(() => this.#outcomes.size === 0 || !this.#reporting, this.transport.settings.timeout);
    if (this.#outcomes.size > 0) this.warn(`${this.#outcomes.size} messages were not settled and may be delivered again`);
    heldByConsumers.delete(this.#held);
    this.#stopReporting.abort(this.stopping.reason);
    this.state.notify();
  }

  /** Lets handlers stop before their messages go to another consumer. */
  async #interruptRunning(): Promise<void> {
    for (const message of this.#running) {
      this.warn(`the handler of message ${message.id} outlasted the grace period`);
      message.lose();
    }

    await this.state.until(() => this.#running.size === 0, STOP_TIME);
    for (const message of this.#running) this.#finish(message, LOST_BUT_RUNNING);
  }

  /** Returns how many unhandled messages to hold: few for slow handlers, many for fast ones. */
  #window(): number {
    if (this.#stalled) return this.#concurrency;
    const each = this.#handlerTime && !this.#noPrefetch ? Math.floor(PREFETCH_TIME / this.#handlerTime) : 1;
    return this.#prefetch ?? Math.max(this.#concurrency, Math.min(each * this.#concurrency, MAX_AUTO_PREFETCH));
  }

  #room(): number {
    // A delivery can wait for a hung handler for ever, and must not keep the other workers idle.
    const unhandled = this.#held.size - this.#outcomes.size - this.#deliveries.waiting;
    return Math.min(this.#window() - unhandled, MAX_BATCH - this.#held.size);
  }

  #wantsMore(): boolean {
    const room = this.#room();
    const hasIdleWorker = this.#running.size + this.#ready.length < this.#concurrency;
    return room > 0 && (hasIdleWorker || 2 * room >= this.#window());
  }

  async #take(wait: string | undefined, signal: AbortSignal | undefined): Promise<void> {
    const requestedAt = performance.now();
    const { messages, no_prefetch: noPrefetch = false } = await this.#receiver.take(Math.max(this.#room(), 1), wait, signal);
    for (const item of messages) this.#accept(new Message(item, requestedAt));

    // The queue may have been changed since the window has grown.
    this.#noPrefetch = noPrefetch && this.#prefetch === undefined;
    if (this.#noPrefetch && this.#room() < 0) this.#returnUnstarted();
    this.state.notify();
  }

  #accept(message: Message): void {
    this.#held.add(message);
    this.#deliveries.add(message);
    this.#extendAt = Math.min(this.#extendAt, message.deadline.extendAt);
    this.#stallCheckAt = Math.min(this.#stallCheckAt, message.receivedAt + STALL_TIME);

    const lane = this.#lanes.get(message.order);
    message.follows = lane !== undefined;
    if (lane) lane.push(message);
    else this.#makeReady(message);
    if (message.order && !lane) this.#lanes.set(message.order, []);
  }

  #makeReady(message: Message): void {
    this.#repeatLateAck(message);

    if (this.#deliveries.mustWait(message)) this.#parked.add(message);
    else if (this.stopping.aborted) this.#finish(message, RETURN);
    else this.#ready.push(message);
  }

  /**
   * Makes a delivery wait for another late acknowledgement if its message was completed here before. Only the server knows
   * whether it is a repetition, or new work after a seek or a redrive.
   */
  #repeatLateAck(message: Message): void {
    if (message.deadline.refused || this.#deliveries.mustWait(message)) return;

    const completed = this.#lateAcks.recall(message);
    if (!completed) return;
    this.#held.add(completed);
    this.#deliveries.addEarlier(completed);
    this.#outcomes.set(completed, ACK);
  }

  #dispatch(): void {
    while (this.#workers < this.#concurrency && this.#ready.length > 0 && !this.stopping.aborted) void this.#work();
  }

  async #work(): Promise<void> {
    this.#workers++;
    let busySince = performance.now();
    for (let message; !this.stopping.aborted && (message = this.#ready.shift()); ) {
      this.#running.add(message);
      // A follower does not wait, because its predecessor may be with another consumer by then.
      if (!message.hasTimeToStart && !message.follows) await this.#awaitExtension(message);
      const outcome = message.hasTimeToStart && !message.isLost ? await this.#handleInTime(message) : RETURN;
      if (this.#running.has(message)) this.#finish(message, outcome);

      // Synchronous handlers must leave the event loop time for extensions.
      if (performance.now() - busySince > MAX_BUSY_TIME) {
        await setImmediate();
        busySince = performance.now();
      }
    }
    this.#workers--;
  }

  async #awaitExtension(message: Message): Promise<void> {
    const decided = await this.state.until(() => message.hasTimeToStart || message.isLost || this.stopping.aborted, message.deadline.extension);
    if (!decided) this.warn(`returning message ${message.id} unhandled: ${this.#explainDelay(message)}`);
  }

  /** Has a running message lost before its deadline, whatever the requests are waiting for. */
  #watch(message: Message): void {
    if (message.deadline.abortAt >= this.#watchAt) return;
    this.#watchAt = message.deadline.abortAt;
    clearTimeout(this.#watchdog);
    this.#watchdog = startTimer(this.#watchAt - performance.now(), () => this.#checkDeadlines());
  }

  #checkDeadlines(): void {
    this.#watchAt = Infinity;
    for (const message of this.#running) {
      if (!message.watched) continue;
      if (message.isLost) {
        // It may yet complete, and be acknowledged.
        this.warn(`message ${message.id} is late, so its handler is asked to stop: ${this.#explainDelay(message)}`);
        message.isLoggedAsLate = true;
      } else {
        this.#watch(message);
      }
    }
  }

  /** Returns the likely reason why a deadline was not extended in time, and the way out. */
  #explainDelay({ deadline }: Message): string {
    const stall = this.stalls.since(deadline.requestedAt);
    if (stall < deadline.extension / 4) return "its deadline was not extended in time; check the connection, or raise ackWait";
    return `${describeStall(stall)}; move blocking work to a worker thread, or raise ackWait`;
  }

  /** Applies the time limit, if there is one. The worker must go on even if the handler never ends. */
  async #handleInTime(message: Message): Promise<Outcome> {
    if (this.#timeout === undefined) return this.#handle(message);

    const timesOutAt = (message.timesOutAt = performance.now() + this.#timeout);
    const cancellation = new Alarm(() => message.lose());
    cancellation.set(timesOutAt);
    let abandonment!: Alarm;
    const abandoned = new Promise<undefined>((resolve) => (abandonment = new Alarm(() => resolve(undefined))));
    abandonment.set(timesOutAt + STOP_TIME);

    const outcome = await Promise.race([this.#handle(message), abandoned]);
    cancellation.clear();
    abandonment.clear();
    message.timesOutAt = Infinity;
    if (outcome && performance.now() < timesOutAt) return outcome;

    const reason = `timeout: the handler exceeded its time limit of ${this.#timeout / 1000}s`;
    this.warn(`message ${message.id} failed: ${reason}`);
    if (!outcome) this.warn(`the handler of message ${message.id} does not stop, and runs beside others`);
    return retry(reason);
  }

  async #handle(message: Message): Promise<Outcome> {
    message.watched = message.stored;
    if (message.watched) this.#watch(message);

    const started = (this.#lastStart = performance.now());
    try {
      await this.#handler.call(message, () => traceOfHeaders(message.headers));
      return message.hasStoppedHandler ? LOST : ACK;
    } catch (error) {
      if (message.wasCancelled || (await this.isCausedByShutdown(error))) return LOST;

      const requested = requestedOutcome(error);
      if (!requested) this.warn(`the handler of message ${message.id} failed: ${describe(error, { stack: true })}`);
      return { ...(requested ?? retry(describe(error))), stack: formatStack(error) };
    } finally {
      const elapsed = performance.now() - started;
      this.#handlerTime = ((this.#handlerTime || elapsed) * 3 + elapsed) / 4;
      this.#stalled &&= elapsed >= STALL_TIME;
    }
  }

  #finish(message: Message, outcome: Outcome): void {
    const { isLost } = message;
    message.watched = false;
    this.#running.delete(message);
    this.#outcomes.set(message, outcome);

    const isFinal = outcome === ACK || outcome.action === "reject";
    this.#advanceLane(message.order, isFinal && !isLost);
    this.state.notify();
  }

  /** Lets the next message of an order go ahead. A message that may come again takes its successors with it. */
  #advanceLane(order: string, isFinal: boolean): void {
    const lane = this.#lanes.get(order);
    if (!lane) return;
    if (!isFinal || this.stopping.aborted) this.#returnLane(order, lane);

    const successor = this.#lanes.get(order)?.shift();
    if (successor) this.#makeReady(successor);
    else this.#lanes.delete(order);
  }

  /**
   * Returns the messages that wait in a lane. A later delivery stays, because another consumer would repeat its work. It can
   * no longer be handled here, though, as it might overtake one that was returned.
   */
  #returnLane(order: string, lane: Message[]): void {
    const kept: Message[] = [];
    for (const message of lane) {
      const mustWait = this.#deliveries.mustWait(message);
      if (mustWait) message.lose();

      if (mustWait || !message.stored) kept.push(message);
      else this.#outcomes.set(message, RETURN);
    }
    this.#lanes.set(order, kept);
  }

  /** Removes a delivery that is settled or void. The next one of the same message may then be handled. */
  #forget(message: Message): void {
    this.#held.delete(message);
    this.#outcomes.delete(message);

    const next = this.#deliveries.delete(message);
    if (next) this.#stallCheckAt = Math.min(this.#stallCheckAt, performance.now() + STALL_TIME);
    if (next && this.#parked.delete(next)) this.#makeReady(next);
  }

  #canBeReturned(message: Message): boolean {
    const isStarted = this.#running.has(message) || this.#outcomes.has(message);
    return !isStarted && message.stored && !this.#deliveries.mustWait(message);
  }

  /** Gives all unstarted messages back once they have waited too long, so that other consumers can take them. */
  #returnStalled(): void {
    const oldest = this.#held.values().find((message) => this.#canBeReturned(message));

    // An explicit prefetch lets messages wait for as long as handlers keep starting.
    this.#stallCheckAt = Math.max(oldest?.receivedAt ?? Infinity, this.#prefetch ? this.#lastStart : 0) + STALL_TIME;
    if (performance.now() < this.#stallCheckAt) return;
    this.#stallCheckAt = Infinity;
    this.#stalled = true;
    this.#returnUnstarted();
  }

  #returnUnstarted(): void {
    for (const [order, lane] of this.#lanes) {
      if (lane.some((message) => this.#canBeReturned(message))) this.#returnLane(order, lane);
    }
    for (const message of this.#ready.splice(0)) {
      if (this.#canBeReturned(message)) this.#finish(message, RETURN);
      else this.#ready.push(message);
    }
  }

  /** Sends outcomes and extensions in turn, so that no extension overrides a retry's delay. */
  async #report(): Promise<void> {
    const { signal } = this.#stopReporting;
    const nextDue = () => Math.min(this.#extendAt, this.#stallCheckAt);
    const step = async () => {
      if (performance.now() >= this.#extendAt) await this.#extend();
      await this.#sendOutcomes();
    };

    try {
      while (!signal.aborted) {
        const due = nextDue();
        await this.state.until(() => signal.aborted || this.#outcomes.size > 0 || nextDue() < due, due - performance.now());
        if (performance.now() >= this.#stallCheckAt) this.#returnStalled();
        await setImmediate(); // let the outcomes of one batch gather
        await this.persist(step, { signal });
      }
    } catch (error) {
      this.#reporting = false;
      this.fail(error);
    }
  }

  async #extend(): Promise<void> {
    for (const [extension, messages] of Map.groupBy(this.#extendable(), (message) => message.deadline.extension)) {
      const requestedAt = performance.now();
      const refused = await this.#settle({ action: "extend", delay: formatDuration("delay", extension) }, messages);

      for (const message of messages) {
        message.deadline.refused = refused.has(message.receipt);
        if (message.deadline.refused) message.lose();
        else message.deadline.extendFrom(requestedAt);
      }
      this.state.notify();
    }
    this.#extendAt = Math.min(...this.#extendable().map((message) => message.deadline.extendAt));
  }

  /** Includes lost messages, which are best left with a handler that goes on regardless. */
  #extendable(): Message[] {
    return [...this.#held].filter((message) => !message.deadline.refused && !this.#outcomes.has(message));
  }

  async #sendOutcomes(): Promise<void> {
    for (const [outcome, entries] of Map.groupBy(this.#outcomes, ([, outcome]) => outcome)) {
      const messages = entries.map(([message]) => message);
      if (performance.now() >= this.#extendAt) await this.#extend();

      if (outcome === ACK) {
        await this.#acknowledge(messages);
      } else {
        await this.#settle(outcome, messages);
        for (const message of messages) this.#forget(message);
      }
      this.state.notify();
    }
  }

  /** Decides only now which acknowledgements are late: another handler may have blocked the event loop since they finished. */
  async #acknowledge(messages: Message[]): Promise<void> {
    const { late = [], plain = [] } = Object.groupBy(messages, (message) => (message.needsLateAck ? "late" : "plain"));
    const refused = await this.#settle(ACK, plain);

    let redelivered = 0;
    for (const message of plain) {
      // The other refusal, not_found, is the response to a repeated acknowledgement, or means that it became a dead letter.
      const code = refused.get(message.receipt);
      if (code && message.needsLateAck) {
        late.push(message);
      } else {
        if (code === "stale_token") redelivered++;
        this.#forget(message);
      }
    }
    if (redelivered > 0) this.warn(`${redelivered} handled messages were also redelivered`);

    if (late.length > 0) await this.#acknowledgeLate(late);
  }

  async #acknowledgeLate(messages: Message[]): Promise<void> {
    this.#logLateAcks(messages);
    await this.#lastTakeReturned; // until then, the server takes its messages to be running

    const unstarted = new Set(messages.flatMap((message) => this.#deliveries.after(message)));
    const receipts = [...unstarted].map(({ receipt }) => receipt);
    const refused = await this.#settle({ ...ACK, late: true, unstarted: receipts.length > 0 ? receipts : undefined }, messages);

    for (const message of messages) {
      const code = refused.get(message.receipt);
      const wasRefused = code === "stale_token";
      const later = this.#deliveries.after(message);
      const hasNewDelivery = !later.every((delivery) => unstarted.has(delivery));

      // A delivery that arrived during the request may be the only reason for a refusal.
      if (!(wasRefused && hasNewDelivery)) this.#noteLateAck(message, code);
      if (hasNewDelivery) continue; // the outcome stays, and is sent again

      // The response is final if the latest delivery is here. Otherwise one may be on its way, or with another consumer.
      const latest = later.at(-1);
      if (latest && !latest.deadline.isOver) this.#lateAcks.delete(message.id);

      if (!wasRefused) for (const delivery of later) this.#discard(delivery);
      this.#forget(message);
    }
  }

  /** Logs the delay of each message once, however often its acknowledgement is sent. */
  #logLateAcks(messages: Message[]): void {
    const unlogged = messages.filter(({ isLoggedAsLate }) => !isLoggedAsLate);
    for (const message of unlogged) message.isLoggedAsLate = true;

    const [first] = unlogged;
    if (!first) return;
    const others = unlogged.length > 1 ? ` and ${unlogged.length - 1} more` : "";
    this.warn(`acknowledging message ${first.id}${others} late: ${this.#explainDelay(first)}`);
  }

  /** Remembers the response. It logs a refusal once, and corrects that line if a repetition is accepted. */
  #noteLateAck({ id, receipt }: Message, code: string | undefined): void {
    const previous = this.#lateAcks.get(id);
    this.#lateAcks.set(id, { receipt, wasRefused: code === "stale_token" });

    if (previous?.receipt === receipt) {
      if (previous.wasRefused && !code) this.warn(`the late acknowledgement of message ${id} counts after all`);
    } else if (code === "stale_token") {
      this.warn(`the late acknowledgement of message ${id} does not count, so its work may be repeated`);
    } else if (code) {
      this.warn(`the late acknowledgement of message ${id} changed nothing, because it was already acknowledged or removed`);
    }
  }

  /** Drops a later delivery of a message that has been acknowledged. The server needs no report. */
  #discard(message: Message): void {
    const lane = this.#lanes.get(message.order) ?? [];
    const wasParked = this.#parked.delete(message);
    if (lane.includes(message)) lane.splice(lane.indexOf(message), 1);

    this.#forget(message);
    if (wasParked) this.#advanceLane(message.order, !message.isLost);
  }

  /** Returns the error code of each receipt that the server refused. */
  async #settle(outcome: Omit<Input<"mq-settle">, "queue" | "receipts">, messages: Message[]): Promise<Map<string, string>> {
    if (!messages[0]) return new Map();
    const receipts = messages.map((message) => message.receipt);

    // A frozen node must be abandoned before the messages are redelivered.
    const timeout = Math.min(Math.max(messages[0].deadline.extension, 3000), this.transport.settings.timeout);
    const options = { numbered: false, timeout, signal: this.#stopReporting.signal };
    try {
      const { refused } = await this.transport.call("mq-settle", { queue: this.#source.queue, receipts, ...outcome }, options);
      return new Map(refused?.map(({ receipt, code }) => [receipt, code]));
    } catch (error) {
      if (!hasCode(error, "stale_token", "not_found")) throw error;
      return new Map(receipts.map((receipt) => [receipt, error.code]));
    }
  }
}
