import type { Supervisor } from "./background.js";
import { type ConsumeOptions, Consumer } from "./consumer.js";
import { checkWellFormed, type Data } from "./encoding.js";
import { InvalidArgumentError, UnroutedError } from "./errors.js";
import type * as api from "./generated.js";
import { type Binary, formatStrictJSON, isBinary, viewOf } from "./json.js";
import { Merger, type Outgoing } from "./merging.js";
import { Message } from "./message.js";
import { withTraceparent } from "./opentelemetry.js";
import { type AnyCase, type Changes, checkOptions, checkPlainMap, onlySignal, toInput, withStored } from "./options.js";
import { type GroupOptions, type PeekOptions, QueuedMessage } from "./queued-message.js";
import { type DueOptions, type Duration, formatDue, formatDuration, formatDurations, type WithDurations } from "./time.js";
import type { Abortable, Input, Output } from "./transport.js";

const UNROUTED_WARNING_INTERVAL = 60_000;
const MAX_UNROUTED_TOPICS = 1024;
const ENQUEUE_OPTIONS = ["delay", "at", "traceparent", "signal"] as const;
const PUBLISH_OPTIONS = ["delay", "at", "traceparent", "unrouted", "signal"] as const;
export const MESSAGE_OPTIONS = ["key", "headers", "id", "priority", "ttl"] as const;

export type TopicOptions = AnyCase<Omit<WithDurations<Input<"mq-topic-set">>, "topic" | "if_revision">> & Abortable;
export type QueueOptions = AnyCase<Omit<WithDurations<Input<"mq-queue-set">>, "queue" | "if_revision">> & Abortable;
export type TopicChanges = Changes<Omit<TopicOptions, "signal">> & Abortable;
export type QueueChanges = Changes<Omit<QueueOptions, "signal">> & Abortable;
export type BindOptions = Pick<Input<"mq-bind">, "key" | "headers" | "match"> & Abortable;
export type UnbindOptions = Omit<BindOptions, "headers"> & { id?: string };
export type EnqueueManyOptions = Omit<PublishOptions, "unrouted">;
export type EnqueueOptions = Omit<MessageOptions, "key"> & EnqueueManyOptions;

export interface MessageOptions {
  /** The routing key. */
  key?: string;
  headers?: Record<string, string | string[]>;
  /** The topic or queue ignores a second message with the same ID. */
  id?: string;
  priority?: number;
  ttl?: Duration;
}

export interface NewMessage extends MessageOptions {
  /** A string or bytes are sent unchanged, and any other value as JSON. */
  body: unknown;
}

export interface PublishOptions extends Abortable, DueOptions {
  /** A W3C trace context, which consumers receive as a header. Default: that of OpenTelemetry's active span. */
  traceparent?: string;
  /** What to do if a message reaches no queue. Default: "warn", at most once a minute for each topic. */
  unrouted?: "warn" | "error" | "ignore";
}

/** A publish or, without messages, a commit. */
export interface Publication {
  topic: string;
  messages?: api.NewMessage[];
}

/** Returns the text or bytes of a body. */
export function encodeBody(body: unknown): Data {
  if (typeof body === "string") return body;
  if (isBinary(body)) return viewOf(body);
  if (body instanceof Message) throw new TypeError("the body is a Message; pass its body");
  return formatStrictJSON(body);
}

/** Returns a message without its body. */
export function encodeFields({ key, headers, id, priority, ttl }: MessageOptions, traceparent?: string): api.NewMessage {
  checkPlainMap("headers", headers);
  return { key, headers: withTraceparent(headers, traceparent), id, priority, ttl: formatDuration("ttl", ttl) };
}

/** Returns the body of a message as its frame holds it. */
function encodeFrame(body: unknown, index: number): Data {
  if (typeof body === "string") checkWellFormed(`messages[${index}].text`, body);
  return encodeBody(body);
}

function encodeOne(body: unknown, options: MessageOptions & Pick<PublishOptions, "traceparent">): Outgoing {
  return { messages: [encodeFields(options, options.traceparent)], bodies: [encodeFrame(body, 0)] };
}

const MAX_MESSAGES = 1000;

function encodeMany(list: readonly (NewMessage | string | Binary)[], traceparent: string | undefined): Outgoing {
  if (typeof list?.entries !== "function") throw new TypeError("messages must be an array");
  if (list.length > MAX_MESSAGES) {
    const detail = `messages: ${list.length} are over the limit of ${MAX_MESSAGES}; split them`;
    throw new InvalidArgumentError("invalid_argument", detail, { status: 400, fields: [{ field: "messages" }] });
  }

  const outgoing: Outgoing = { messages: [], bodies: [] };
  for (const [index, one] of list.entries()) {
    const message: NewMessage = typeof one === "string" || isBinary(one) ? { body: one } : one;
    if (message?.body === undefined) throw new TypeError("a message has no body; pass each JSON body as { body }");
    if (!(message instanceof Message)) checkOptions(message, ["body", ...MESSAGE_OPTIONS]);

    outgoing.messages.push(encodeFields(message, traceparent));
    outgoing.bodies.push(encodeFrame(message.body, index));
  }
  return outgoing;
}

/** Topics and queues. */
export class MQ {
  readonly #supervisor: Supervisor;
  readonly #enqueues: Merger;
  readonly #publishes: Merger;
  /** By topic: the time of the last warning about unrouted messages. */
  readonly #warnedAt = new Map<string, number>();

  constructor(supervisor: Supervisor) {
    this.#supervisor = supervisor;
    this.#enqueues = new Merger(supervisor.transport, "mq-enqueue");
    this.#publishes = new Merger(supervisor.transport, "mq-publish");
  }

  /** Creates a topic. It also succeeds if the topic exists with the same settings. */
  async createTopic(topic: string, { signal, ...spec }: TopicOptions = {}): Promise<Output<"mq-topic-set">> {
    const input = formatDurations<Input<"mq-topic-set">>({ ...toInput("mq-topic-set", spec), topic });
    return this.#supervisor.transport.call("mq-topic-set", input, { signal });
  }

  /** Changes the given settings of a topic, which must be at the revision, and keeps the others. null restores a default. */
  async updateTopic(topic: string, revision: number, { signal, ...spec }: TopicChanges): Promise<Output<"mq-topic-set">> {
    const changes = toInput("mq-topic-set", spec);
    const settings = withStored("mq-topic-set", changes, await this.getTopic(topic, { signal }));
    const input = formatDurations<Input<"mq-topic-set">>({ ...settings, topic, if_revision: revision });
    return this.#supervisor.transport.call("mq-topic-set", input, { signal });
  }

  async getTopic(topic: string, options?: Abortable): Promise<Output<"mq-topic-get">> {
    return this.#supervisor.transport.call("mq-topic-get", { topic }, onlySignal(options));
  }

  /** Deletes a topic and its bindings. Queues keep their messages. */
  async deleteTopic(topic: string, options?: Abortable): Promise<Output<"mq-topic-delete">> {
    return this.#supervisor.transport.call("mq-topic-delete", { topic }, onlySignal(options));
  }

  /** Creates a queue. It also succeeds if the queue exists with the same settings. */
  async createQueue(queue: string, { signal, ...spec }: QueueOptions = {}): Promise<Output<"mq-queue-set">> {
    const input = formatDurations<Input<"mq-queue-set">>({ ...toInput("mq-queue-set", spec), queue });
    return this.#supervisor.transport.call("mq-queue-set", input, { signal });
  }

  /** Changes the given settings of a queue, which must be at the revision, and keeps the others. null restores a default. */
  async updateQueue(queue: string, revision: number, { signal, ...spec }: QueueChanges): Promise<Output<"mq-queue-set">> {
    const changes = toInput("mq-queue-set", spec);
    const settings = withStored("mq-queue-set", changes, await this.getQueue(queue, { signal }));
    const input = formatDurations<Input<"mq-queue-set">>({ ...settings, queue, if_revision: revision });
    return this.#supervisor.transport.call("mq-queue-set", input, { signal });
  }

  async getQueue(queue: string, options?: Abortable): Promise<Output<"mq-queue-get">> {
    return this.#supervisor.transport.call("mq-queue-get", { queue }, onlySignal(options));
  }

  /** Deletes a queue with its groups, bindings and messages. */
  async deleteQueue(queue: string, options?: Abortable): Promise<Output<"mq-queue-delete">> {
    return this.#supervisor.transport.call("mq-queue-delete", { queue }, onlySignal(options));
  }

  /** Stops all deliveries of a queue. It still accepts messages, and its consumers wait. */
  async pauseQueue(queue: string, options?: Abortable): Promise<Output<"mq-queue-pause">> {
    return this.#supervisor.transport.call("mq-queue-pause", { queue }, onlySignal(options));
  }

  /** Ends the pause of a queue. */
  async resumeQueue(queue: string, options?: Abortable): Promise<Output<"mq-queue-resume">> {
    return this.#supervisor.transport.call("mq-queue-resume", { queue }, onlySignal(options));
  }

  /** Creates a consumer group, which receives the messages published from now on. */
  async createGroup(queue: string, group: string, options?: Abortable): Promise<Output<"mq-group-set">> {
    return this.#supervisor.transport.call("mq-group-set", { queue, group }, onlySignal(options));
  }

  /** Routes a topic's messages to a queue: all, or those that match. */
  async bind(topic: string, queue: string, { signal, ...filter }: BindOptions = {}): Promise<Output<"mq-bind">> {
    return this.#supervisor.transport.call("mq-bind", { ...toInput("mq-bind", filter), topic, queue }, { signal });
  }

  /** Removes a binding by its `key`, or by its `id` if it has `headers`. */
  async unbind(topic: string, queue: string, { signal, ...filter }: UnbindOptions = {}): Promise<Output<"mq-unbind">> {
    return this.#supervisor.transport.call("mq-unbind", { ...toInput("mq-unbind", filter), topic, queue }, { signal });
  }

  /** Stores a message and returns its ID, which is empty for an at_most_once topic. A body is sent as JSON, unless it is a string or bytes. */
  async publish(topic: string, body: unknown, options: MessageOptions & PublishOptions = {}): Promise<string> {
    checkOptions(options, [...MESSAGE_OPTIONS, ...PUBLISH_OPTIONS]);
    return (await this.#publish(topic, encodeOne(body, options), options)).ids[0] ?? "";
  }

  /** Stores up to 1,000 messages, all or none, and returns their IDs. Pass a JSON body as `{ body }`. */
  async publishMany(topic: string, messages: readonly (NewMessage | string | Binary)[], options: PublishOptions = {}): Promise<string[]> {
    const outgoing = encodeMany(messages, checkOptions(options, PUBLISH_OPTIONS).traceparent);
    if (outgoing.messages.length === 0) return [];

    const { ids } = await this.#publish(topic, outgoing, options);
    return outgoing.messages.map((_, index) => ids[index] ?? "");
  }

  /** Stores a message straight in a queue, like AMQP's default exchange, and returns its ID. Concurrent calls share requests. */
  async enqueue(queue: string, body: unknown, options: EnqueueOptions = {}): Promise<string> {
    checkOptions<EnqueueOptions & MessageOptions>(options, [...MESSAGE_OPTIONS, ...ENQUEUE_OPTIONS]);
    const { ids } = await this.#enqueues.send(queue, encodeOne(body, options), formatDue(options), options.signal);
    return ids[0] ?? "";
  }

  /** Stores up to 1,000 messages straight in a queue, all or none, and returns their IDs. Pass a JSON body as `{ body }`. */
  async enqueueMany(queue: string, messages: readonly (Omit<NewMessage, "key"> | string | Binary)[], options: EnqueueManyOptions = {}): Promise<string[]> {
    const outgoing = encodeMany(messages, checkOptions(options, ENQUEUE_OPTIONS).traceparent);
    if (outgoing.messages.length === 0) return [];

    return (await this.#enqueues.send(queue, outgoing, formatDue(options), options.signal)).ids;
  }

  /**
   * Calls the handler with each message of a queue, in the background. A message is acknowledged when the
   * handler has finished. After an error it is delivered again with the queue's back-off; see also `Retry` and `Reject`.
   */
  async consume(queue: string, handler: (message: Message) => unknown, options: ConsumeOptions = {}): Promise<Consumer> {
    checkOptions(options, ["group", "concurrency", "prefetch", "ackWait", "grace", "timeout", "signal"]);
    return new Consumer(this.#supervisor, queue, handler, options).open(options.signal);
  }

  /** Returns messages without receiving them, by default up to 100 of every state. */
  async peek(queue: string, options: PeekOptions = {}): Promise<QueuedMessage[]> {
    const { group, state, search, id, limit = 100, signal } = checkOptions(options, ["group", "state", "search", "id", "limit", "signal"]);
    if (!(limit >= 1)) throw new RangeError(`limit is ${limit}; use 1 or more`);

    const input: Input<"mq-peek"> = { queue, group, state: state ?? "all", q: search, id };
    const messages: QueuedMessage[] = [];
    do {
      const page = await this.#supervisor.transport.call("mq-peek", input, { signal });
      messages.push(...page.messages.map((item) => new QueuedMessage(item)));
      input.page_token = page.next_page_token;
    } while (messages.length < limit && input.page_token);
    return messages.slice(0, limit);
  }

  /**
   * Delivers retrying, delayed or dead messages now, and returns how many are then ready. Those that are running,
   * blocked or gone are skipped, as are dead letters for which the queue has no room. With a single ID, that is an error.
   */
  async retry(queue: string, ids: string | readonly string[], options: GroupOptions = {}): Promise<number> {
    const { group, signal } = checkOptions(options, ["group", "signal"]);
    const input = { queue, group, ids: [ids].flat() };
    if (input.ids.length === 0) return 0;
    return (await this.#supervisor.transport.call("mq-retry", input, { signal })).messages;
  }

  /**
   * Makes messages dead letters, and returns their number. Those that are running or gone are skipped. With a single ID,
   * that is an error. A queue that drops its dead letters deletes the messages.
   */
  async reject(queue: string, ids: string | readonly string[], options: GroupOptions & { reason?: string } = {}): Promise<number> {
    const { group, reason, signal } = checkOptions(options, ["group", "reason", "signal"]);
    const input = { queue, group, reason, ids: [ids].flat() };
    if (input.ids.length === 0) return 0;
    return (await this.#supervisor.transport.call("mq-reject", input, { signal })).messages;
  }

  /**
   * Delivers dead letters again, each of them once, and returns their number. `ids` is their IDs, or the word "all".
   * An empty list is an error.
   */
  async redrive(queue: string, ids: string | readonly string[], options: GroupOptions = {}): Promise<number> {
    const { group, signal } = checkOptions(options, ["group", "signal"]);
    const input = { queue, group, ids: ids === "all" ? undefined : [ids ?? []].flat() };
    if (input.ids?.length === 0) throw new TypeError('no dead letter is selected; give their IDs, or "all"');
    return (await this.#supervisor.transport.call("mq-redrive", input, { signal })).messages;
  }

  /** @internal Warns or throws if messages reached no queue. */
  checkRouted({ topic, messages }: Publication, published: api.Published, policy: PublishOptions["unrouted"] = "warn"): void {
    if (!published.unrouted || policy === "ignore") return;
    const indexes = published.unrouted_at ?? [];
    const first = messages?.[indexes[0] ?? 0];
    const which = first ? `the message with key ${JSON.stringify(first.key ?? "")}` : "a prepared message";
    const detail = `${which} reached no queue; check the bindings of topic "${topic}"`;
    if (policy === "error") throw new UnroutedError(detail, published.ids, indexes);

    const now = performance.now();
    if (now - (this.#warnedAt.get(topic) ?? -Infinity) < UNROUTED_WARNING_INTERVAL) return;
    if (this.#warnedAt.size >= MAX_UNROUTED_TOPICS) this.#warnedAt.clear();
    this.#warnedAt.set(topic, now);
    this.#supervisor.transport.settings.warn(detail);
  }

  async #publish(topic: string, outgoing: Outgoing, options: PublishOptions): Promise<api.Published> {
    const { signal, unrouted = "warn" } = options;
    if (!["warn", "error", "ignore"].includes(unrouted)) throw new TypeError(`unrouted is "${unrouted}"; use "warn", "error" or "ignore"`);

    const published = await this.#publishes.send(topic, outgoing, formatDue(options), signal);
    this.checkRouted({ topic, messages: outgoing.messages }, published, unrouted);
    return published;
  }
}
