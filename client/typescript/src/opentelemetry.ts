// W3C Trace Context to and from the application's OpenTelemetry.
//
// The SDK must not import @opentelemetry/api, which an application may lack. Every copy of that library finds the others
// through global symbols, and this module uses the same ones.

import { unescape } from "node:querystring";

const API = Symbol.for("opentelemetry.js.api.1");
const SPAN = Symbol.for("OpenTelemetry Context Key SPAN");

/** Later versions may add fields. An ID of only zeros is invalid. */
const TRACEPARENT = /^(?!ff|00.{54})[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})(?:-|$)/;
const TRACESTATE_ENTRY = /^[\w\-*/@]+=[ -~]+$/;
const MAX_TRACESTATE_BYTES = 512;
const MAX_TRACESTATE_ENTRIES = 32;

export interface Trace {
  traceparent?: string;
  tracestate?: string;
}

type Headers = Record<string, string | string[]>;

interface SpanContext {
  traceId: string;
  spanId: string;
  traceFlags: number;
  isRemote?: boolean;
  traceState?: { serialize(): string };
}

interface Context {
  getValue(key: typeof SPAN): { spanContext(): SpanContext } | undefined;
  setValue(key: typeof SPAN, span: RemoteSpan): Context;
  deleteValue(key: typeof SPAN): Context;
}

interface ContextManager {
  active(): Context;
  with<T>(context: Context, work: () => T): T;
}

/** Without a context manager, the library has no active span either. */
function contextManager(): ContextManager | undefined {
  return (globalThis as { [API]?: { context?: ContextManager } })[API]?.context;
}

/** Returns the HTTP headers for the active span, if there is one. */
export function activeTraceHeaders(): Trace | undefined {
  const span = contextManager()?.active().getValue(SPAN)?.spanContext();
  if (!span) return undefined;

  const flags = (span.traceFlags & 0xff).toString(16).padStart(2, "0");
  const traceparent = `00-${span.traceId}-${span.spanId}-${flags}`.toLowerCase();
  if (!TRACEPARENT.test(traceparent)) return undefined;

  const tracestate = new TraceState(span.traceState?.serialize()).serialize();
  return tracestate ? { traceparent, tracestate } : { traceparent };
}

/** Calls a function with a trace's span as the active one. Without a valid trace, no span is active. */
export function withTrace<T>(readTrace: (() => Trace) | undefined, work: () => T): T {
  const manager = contextManager();
  if (!manager) return work();

  const span = parseTrace(readTrace?.() ?? {});
  const active = manager.active();
  return manager.with(span ? active.setValue(SPAN, span) : active.deleteValue(SPAN), work);
}

/** Returns the trace in a message's headers, or else in the attributes of a CloudEvent in binary mode. */
export function traceOfHeaders(headers: Headers): Trace {
  const traceparent = findHeader(headers, "traceparent");
  if (TRACEPARENT.test(traceparent ?? "")) return { traceparent, tracestate: findHeader(headers, "tracestate") };

  // The attributes of a CloudEvent are percent-encoded.
  return { traceparent: findHeader(headers, "ce-traceparent"), tracestate: unescape(findHeader(headers, "ce-tracestate") ?? "") };
}

/** Adds a traceparent to a message's headers, unless they have one. */
export function withTraceparent(headers: Headers | undefined, traceparent: string | undefined): Headers | undefined {
  if (!traceparent || findHeader(headers ?? {}, "traceparent") !== undefined) return headers;
  return { ...headers, traceparent };
}

/** Adds a trace to a message's headers, unless they have one. The server does the same with the trace of a request. */
export function withTraceHeaders(headers: Headers | undefined, trace: Trace): Headers {
  const entries = Object.entries(headers ?? {}).filter(([, value]) => value !== undefined);
  if (entries.some(([name]) => /^(ce-)?traceparent$/i.test(name))) return Object.fromEntries(entries);

  const others = entries.filter(([name]) => name.toLowerCase() !== "tracestate");
  return { ...Object.fromEntries(others), ...trace };
}

function findHeader(headers: Headers, name: string): string | undefined {
  const value = Object.entries(headers).find(([given]) => given.toLowerCase() === name)?.[1];
  return Array.isArray(value) ? value[0] : value;
}

function parseTrace({ traceparent = "", tracestate }: Trace): RemoteSpan | undefined {
  const [, traceId, spanId, flags] = TRACEPARENT.exec(traceparent) ?? [];
  if (!traceId || !spanId || !flags) return undefined;

  const traceState = tracestate ? new TraceState(tracestate) : undefined;
  return new RemoteSpan({ traceId, spanId, traceFlags: parseInt(flags, 16), isRemote: true, traceState });
}

/** The library's interface TraceState. It drops invalid entries, and the last ones of a list that is too long. */
class TraceState {
  readonly #entries: string[];

  constructor(header = "") {
    const entries = header.split(",", MAX_TRACESTATE_ENTRIES).map((entry) => entry.trim());
    this.#entries = entries.filter((entry) => TRACESTATE_ENTRY.test(entry));
    while (this.serialize().length > MAX_TRACESTATE_BYTES) this.#entries.pop();
  }

  get(key: string): string | undefined {
    return this.#entries.find((entry) => entry.startsWith(`${key}=`))?.slice(key.length + 1);
  }

  set(key: string, value: string): TraceState {
    return new TraceState(`${key}=${value},${this.unset(key).serialize()}`);
  }

  unset(key: string): TraceState {
    return new TraceState(this.#entries.filter((entry) => !entry.startsWith(`${key}=`)).join(","));
  }

  serialize(): string {
    return this.#entries.join(",");
  }
}

/** The library's interface Span, for a span of another process. Handlers may call any method, and nothing is recorded. */
class RemoteSpan {
  readonly #context: SpanContext;

  constructor(context: SpanContext) {
    this.#context = context;
  }

  spanContext(): SpanContext {
    return this.#context;
  }

  isRecording(): boolean {
    return false;
  }

  setAttribute(): this {
    return this;
  }

  setAttributes(): this {
    return this;
  }

  addEvent(): this {
    return this;
  }

  addLink(): this {
    return this;
  }

  addLinks(): this {
    return this;
  }

  setStatus(): this {
    return this;
  }

  updateName(): this {
    return this;
  }

  recordException(): void {}

  end(): void {}
}
