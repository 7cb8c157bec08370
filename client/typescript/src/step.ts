// Steps for Client.transact. Any other step is an object with `do` and `with`.

import type { ConfigSetOptions } from "./config.js";
import type * as api from "./generated.js";
import { toBase64 } from "./json.js";
import { encodeTransaction, type Transaction } from "./kv.js";
import type { Message } from "./message.js";
import { encodeBody, encodeFields, type EnqueueOptions, MESSAGE_OPTIONS, type MessageOptions, type PublishOptions } from "./mq.js";
import { type AnyCase, checkOptions, toInput } from "./options.js";
import { formatDue } from "./time.js";
import type { Input, Output } from "./transport.js";

declare const answer: unique symbol;

/** One operation of a transaction. The symbol exists only for the compiler, to carry the type of the response. */
export interface Step<Answer = unknown> extends api.Step {
  readonly [answer]?: Answer;
}

/** The result of a transaction, with the response of each step. */
export interface Committed<Steps extends readonly Step[]> {
  revision: number;
  answers: { [Index in keyof Steps]: Steps[Index] extends Step<infer Answer> ? Answer : never };
}

/** Runs operations of the module `txn`. A false condition or a lost lock aborts the whole transaction. */
export function kv(transaction: Pick<Transaction, "when" | "then" | "holding">): Step<Output<"warehouse-txn">> {
  return { do: "warehouse.txn", with: encodeTransaction(checkOptions(transaction, ["when", "then", "holding"])) };
}

export function publish(
  topic: string,
  body: unknown,
  options: MessageOptions & Pick<PublishOptions, "delay" | "at" | "traceparent"> = {},
): Step<api.Published> {
  if ("unrouted" in options) throw new TypeError("a step has no option unrouted; read unrouted in its answer");
  checkOptions(options, [...MESSAGE_OPTIONS, "delay", "at", "traceparent"]);
  return { do: "mq.publish", with: { topic, messages: [encodeMessage(body, options)], ...formatDue(options) } };
}

/** Stores a message straight in a queue. */
export function enqueue(queue: string, body: unknown, options: Omit<EnqueueOptions, "signal"> = {}): Step<api.Published> {
  checkOptions(options, ["headers", "id", "priority", "ttl", "delay", "at", "traceparent"]);
  return { do: "mq.enqueue", with: { queue, messages: [encodeMessage(body, options)], ...formatDue(options) } };
}

/** A transaction is JSON, so its messages contain their bodies. */
function encodeMessage(body: unknown, options: MessageOptions & Pick<PublishOptions, "traceparent">): api.NewMessage {
  const encoded = encodeBody(body);
  const content = typeof encoded === "string" ? { text: encoded } : { data: toBase64(encoded) || undefined };
  return { ...content, ...encodeFields(options, options.traceparent) };
}

/** Acknowledges messages. If one has passed to another consumer, the transaction is aborted. */
export function ack(queue: string, ...messages: Message[]): Step<Output<"mq-settle">> {
  // The handler may return before the transaction is sent.
  for (const message of messages) message.isSettledByApplication = true;
  return { do: "mq.settle", with: { queue, action: "ack", receipts: messages.map(({ receipt }) => receipt) } };
}

export function config(
  group: string,
  key: string,
  content: string,
  options: Omit<ConfigSetOptions, "signal"> = {},
): Step<Output<"config-publish">> {
  const { area = "default", contentType, secret } = checkOptions(options, ["area", "contentType", "secret"]);
  return { do: "config.publish", with: { area, group, key, content, content_type: contentType, secret } };
}

/** Generates IDs. An aborted transaction leaves no gap in a sequence. */
export function ids(name: string, count = 1): Step<Output<"numgen-ids">> {
  return { do: "numgen.ids", with: { name, count } };
}

export function runJob(job: string, options: AnyCase<Omit<Input<"scheduling-run">, "job">> = {}): Step<Output<"scheduling-run">> {
  return { do: "scheduling.run", with: toInput("scheduling-run", { ...options, job }) };
}
