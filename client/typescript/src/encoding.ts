// Conversions between JavaScript values and the REST API's requests and responses.

import type { IncomingHttpHeaders } from "node:http";

import { classOf, type Code, NekoQError, UnavailableError } from "./errors.js";
import { FRAMES, joinFrames, splitFrames } from "./frames.js";
import { type MqMessage, type MqTakeOutput, type NewMessage, type OperationName, OPERATIONS } from "./generated.js";
import { activeTraceHeaders } from "./opentelemetry.js";
import { parseDuration } from "./time.js";

/** Text, which is stored as UTF-8, or bytes. */
export type Data = string | Uint8Array;

export interface HttpRequest {
  method: string;
  path: string;
  headers: Record<string, string>;
  body: string | Uint8Array | undefined;
}

export interface HttpResponse {
  status: number;
  headers: IncomingHttpHeaders;
  body: Buffer;
}

export interface EncodedRequest extends HttpRequest {
  acceptsKey: boolean;
  acceptsHTML: boolean;
  /** Milliseconds for which the server may hold a long poll. */
  wait: number;
}

const HTML_OPERATIONS: OperationName[] = ["docs", "docs-file", "portal", "mq-next"];

/**
 * The server copies the trace of these requests to each message and run that has none of its own. In the body, the trace
 * would make a repetition with the same idempotency key a different request.
 */
const TRACED_OPERATIONS = new Set<OperationName>(["mq-ask", "mq-call", "mq-enqueue", "mq-prepare", "mq-publish", "mq-send", "scheduling-run", "system-txn"]);

/** The fields of requests that hold an application's text. The SDK's own reports, such as logs, must not fail for theirs. */
const TEXT_FIELDS = ["messages", "steps", "content", "params"];

/** Rejects half of a surrogate pair anywhere in a value. UTF-8 cannot hold one, so it would arrive as U+FFFD. */
export function checkWellFormed(path: string, value: unknown): void {
  if (typeof value === "string" && !value.isWellFormed()) {
    throw new TypeError(`${path} has half of a surrogate pair, which UTF-8 cannot hold; cut text between characters, or call toWellFormed()`);
  }
  if (typeof value !== "object" || value === null) return;

  for (const [key, part] of Object.entries(value)) {
    checkWellFormed(Array.isArray(value) ? `${path}[${key}]` : `${path}.${key}`, part);
  }
}

export function toBuffer(data: Data): Buffer {
  if (typeof data === "string") {
    checkWellFormed("value", data);
    return Buffer.from(data);
  }
  if (data instanceof Uint8Array) return Buffer.from(data.buffer, data.byteOffset, data.byteLength);
  throw new TypeError(`expected a string or a Uint8Array, not a value of type ${typeof data}; use JSON.stringify`);
}

/** Returns the beginning of a text as valid UTF-8. */
export function clip(text: string, maxBytes: number): string {
  // A streaming decoder holds back a character that was cut.
  return new TextDecoder().decode(Buffer.from(text.slice(0, maxBytes)).subarray(0, maxBytes), { stream: true });
}

/** Deeper values are not searched, because JSON.parse accepts more levels than the call stack has room for. */
const MAX_SEARCH_DEPTH = 64;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like JSON.parse, but an integer beyond 2^53 becomes a decimal string, so that it keeps its digits. */
export function parseJSON(text: string): unknown {
  const value: unknown = JSON.parse(text);
  if (!mayHaveLostDigits(value, MAX_SEARCH_DEPTH)) return value;
  return JSON.parse(text.replace(STRING_OR_NUMBER, (token) => (isLargeInteger(token) ? `"${token}"` : token)));
}

function mayHaveLostDigits(value: unknown, depth: number): boolean {
  if (typeof value === "number") return Math.abs(value) > Number.MAX_SAFE_INTEGER;
  if (typeof value !== "object" || value === null) return false;
  if (depth === 0) return true;
  if (Array.isArray(value)) return value.some((element) => mayHaveLostDigits(element, depth - 1));

  for (const key in value) {
    if (mayHaveLostDigits((value as Record<string, unknown>)[key], depth - 1)) return true;
  }
  return false;
}

function isLargeInteger(token: string): boolean {
  if (!/^-?[1-9]\d{15,}$/.test(token) || Number.isSafeInteger(Number(token))) return false;

  // JavaScript and Go write floats below 1e21 without an exponent. One that is too long for an ID stays a number.
  const isFloat = Math.abs(Number(token)) >= 1e20 && String(Number(token)) === token;
  return !isFloat;
}

function toURL(name: string, value: unknown): string {
  if (typeof value === "number" && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    throw new RangeError(`${name} is ${value}, which may have lost digits; pass it as a string`);
  }
  if (typeof value === "number" || typeof value === "boolean" || typeof value === "bigint") return String(value);
  if (typeof value !== "string") throw new TypeError(`${name} must be a string, a number or a boolean`);

  // Dots too, because "." and ".." would be resolved as directories.
  return encodeURIComponent(value).replaceAll(".", "%2E");
}

function formatRequest(fields: Record<string, unknown>): string {
  const text = JSON.stringify(fields);

  // JSON.stringify escapes a surrogate only if its other half is missing.
  if (/\\ud[89a-f]/.test(text)) {
    for (const name of TEXT_FIELDS) checkWellFormed(name, fields[name]);
  }
  return text;
}

/** Returns a copy of messages that will be sent later, and about their size. It throws if they cannot be encoded. */
export function snapshotMessages(messages: NewMessage[]): { messages: NewMessage[]; bytes: number } {
  const text = formatRequest({ messages });
  return { messages: (JSON.parse(text) as { messages: NewMessage[] }).messages, bytes: text.length };
}

/** Distributes the fields of an input over the path, the query and the body. `bodies` are those of its messages. */
export function encodeRequest(operation: OperationName, input: object, bodies?: readonly Data[]): EncodedRequest {
  if (!Object.hasOwn(OPERATIONS, operation)) throw new TypeError(`unknown operation "${operation}"; see OPERATIONS`);
  const info = OPERATIONS[operation];
  const members = input as Record<string, unknown>;

  let path = info.path;
  for (const name of info.pathParams) {
    const segment = toURL(name, members[name] ?? "");
    if (!segment) throw new TypeError(`${operation} needs a non-empty "${name}"`);
    path = path.replace(`{${name}}`, segment);
  }

  const query: string[] = [];
  // A node of 0.7.0 deletes the messages before a seek. Only the unknown field makes it reject the request.
  const json: Record<string, unknown> = operation === "mq-seek" ? { skip: false } : {};
  for (const name of Object.keys(members)) {
    const value = members[name];
    if (value === undefined || info.pathParams.includes(name)) continue;

    if (info.queryParams.includes(name)) {
      for (const one of [value].flat()) query.push(`${name}=${toURL(name, one)}`);
    } else if (info.body === "json") {
      json[name] = value;
    } else if (info.body !== "raw" || name !== "body") {
      const known = [...info.pathParams, ...info.queryParams].join(", ") || "none";
      throw new TypeError(`${operation} has no parameter "${name}"; it has: ${known}`);
    }
  }
  if (query.length > 0) path += `?${query.join("&")}`;

  const headers: Record<string, string> = { "User-Agent": "nekoq-typescript" };
  if (TRACED_OPERATIONS.has(operation)) Object.assign(headers, activeTraceHeaders());

  let body: Data | undefined;
  if (bodies) {
    headers["Content-Type"] = FRAMES;
    body = joinFrames([formatRequest(json), ...bodies]);
  } else if (info.body) {
    headers["Content-Type"] = info.body === "json" ? "application/json" : "application/octet-stream";
    body = info.body === "json" ? formatRequest(json) : toBuffer((members.body ?? "") as Data);
  }
  if (body !== undefined) headers["Content-Length"] = String(Buffer.byteLength(body));

  const wait = typeof members.wait === "string" && members.wait ? parseDuration(members.wait) : 0;
  return { method: info.method, path, headers, body, acceptsKey: info.idempotencyKey, acceptsHTML: HTML_OPERATIONS.includes(operation), wait };
}

/** Returns parsed JSON, the bytes of any other content, or undefined if there is none. */
export function decodeBody({ headers, body }: HttpResponse): unknown {
  if (!/[/+]json(;|$)/.test(headers["content-type"] ?? "")) return body.length > 0 ? body : undefined;
  return parseDocument(body);
}

/** The response to a take, with the raw body of each message unless the server has sent JSON. */
export interface Taken extends MqTakeOutput {
  messages: (MqMessage & { body?: Buffer })[];
}

export function decodeTaken(response: HttpResponse): Taken {
  if (response.headers["content-type"] !== FRAMES) return decodeBody(response) as Taken;

  const [document = Buffer.alloc(0), ...bodies] = splitFrames(response.body);
  const taken = parseDocument(document) as Taken;
  if (bodies.length !== taken.messages.length) {
    throw new NekoQError("internal", `the response has ${taken.messages.length} messages, but ${bodies.length} bodies`);
  }

  for (const [index, message] of taken.messages.entries()) message.body = bodies[index];
  return taken;
}

function parseDocument(body: Buffer): unknown {
  try {
    return parseJSON(body.toString());
  } catch (cause) {
    throw new NekoQError("internal", "the response is not valid JSON", { cause });
  }
}

interface Problem {
  code?: Code;
  detail?: string;
  retryable?: boolean;
  request_id?: string;
  errors?: Record<string, unknown>[];
}

function parseProblem(body: Buffer): Problem {
  try {
    return parseJSON(body.toString()) ?? {};
  } catch {
    return {};
  }
}

/** Returns the error for a problem document, or for the error page of a proxy. */
export function decodeError({ status, headers, body }: HttpResponse): NekoQError {
  const header = headers["retry-after"] ?? "";
  const retryAfter = /^\d+$/.test(header) ? Number(header) * 1000 : Math.max(Date.parse(header) - Date.now(), 0) || 0;

  const { code, detail, retryable, request_id: requestId, errors: fields } = parseProblem(body);
  if (typeof code === "string" && typeof detail === "string") {
    return new (classOf(code))(code, detail, { status, retryable, retryAfter, requestId, fields });
  }

  const page = `HTTP ${status}: ${JSON.stringify(body.toString("utf8", 0, 200))}`;
  if ([429, 502, 503, 504].includes(status)) {
    return new UnavailableError("unavailable", page, { status, retryable: true, retryAfter });
  }
  return new NekoQError("internal", page, { status });
}
