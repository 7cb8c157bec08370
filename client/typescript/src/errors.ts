import { inspect } from "node:util";

import type { ErrorCode } from "./generated.js";

/** The server's stable error codes, and "tls" for a failed handshake. */
export type Code = ErrorCode | "tls";

export interface ErrorDetails {
  status?: number;
  retryable?: boolean;
  retryAfter?: number;
  requestId?: string;
  fields?: readonly Record<string, unknown>[];
  cause?: unknown;
}

/** A request failed. Branch on the subclass or on `code`, never on the text. */
export class NekoQError extends Error {
  /** The HTTP status, or 0 if the error did not come from a server. */
  readonly status: number;
  readonly retryable: boolean;
  /** Milliseconds that the server asked the client to wait. */
  readonly retryAfter: number;
  readonly requestId: string;
  /** The invalid fields, each with its value and limit. */
  readonly fields: readonly Record<string, unknown>[];

  constructor(
    readonly code: Code,
    readonly detail: string,
    details: ErrorDetails = {},
  ) {
    super(`${code}: ${detail}`, "cause" in details ? { cause: details.cause } : undefined);
    this.name = new.target.name;
    this.status = details.status ?? 0;
    this.retryable = details.retryable ?? false;
    this.retryAfter = details.retryAfter ?? 0;
    this.requestId = details.requestId ?? "";
    this.fields = details.fields ?? [];
  }

  /** Whether waiting may help. After `outcome_unknown`, repeat a write only with an idempotency key or a message ID. */
  get transient(): boolean {
    return this.retryable || this.code === "outcome_unknown";
  }
}

/** The server rejected a field, parameter or body. */
export class InvalidArgumentError extends NekoQError {}
/** Credentials are missing or invalid. */
export class UnauthenticatedError extends NekoQError {}
/** A permission is missing. */
export class ForbiddenError extends NekoQError {}
/** The resource does not exist. */
export class NotFoundError extends NekoQError {}
/** The resource exists already, or a condition on its state is false. */
export class ConflictError extends NekoQError {}
/** A fencing token or receipt is out of date. */
export class StaleTokenError extends NekoQError {}
/** A lock or leadership may have passed to another process. */
export class LockLostError extends NekoQError {}
/** A request or response exceeds its limit. */
export class TooLargeError extends NekoQError {}
/** No node served the request within the timeout. */
export class UnavailableError extends NekoQError {}
/** A write was sent but not confirmed within the timeout. It may have taken effect. */
export class OutcomeUnknownError extends NekoQError {}
/** The TLS handshake failed, such as for a certificate that is not trusted. */
export class TLSError extends NekoQError {}

/** Messages reached no queue. The other messages of their batch are stored. */
export class UnroutedError extends NotFoundError {
  constructor(
    detail: string,
    /** The IDs of all messages of the batch. */
    readonly ids: readonly string[],
    /** The positions of the unrouted ones. */
    readonly indexes: readonly number[],
  ) {
    super("not_found", detail);
  }
}

/** The client, or one of its loops, is closed. */
export class ClosedError extends NekoQError {
  constructor(what = "the client") {
    super("canceled", `${what} is closed`);
  }
}

const classes: [typeof NekoQError, Code[]][] = [
  [InvalidArgumentError, ["invalid_argument", "unknown_field", "duplicate_key", "too_many_operations"]],
  [UnauthenticatedError, ["unauthenticated"]],
  [ForbiddenError, ["forbidden"]],
  [NotFoundError, ["not_found", "lease_not_found"]],
  [ConflictError, ["conflict", "already_exists", "revision_mismatch", "failed_precondition", "no_binding"]],
  [StaleTokenError, ["stale_token"]],
  [TooLargeError, ["too_large"]],
  [UnavailableError, ["unavailable", "no_leader", "shutting_down", "not_ready", "deadline_exceeded", "too_many_requests"]],
  [OutcomeUnknownError, ["outcome_unknown"]],
];

export function classOf(code: Code): typeof NekoQError {
  return classes.find(([, codes]) => codes.includes(code))?.[0] ?? NekoQError;
}

/** Returns an equal error for one of several callers, each of whom may change it. */
export function copyError(error: unknown): unknown {
  if (error instanceof ClosedError) return new ClosedError();
  if (!(error instanceof NekoQError)) return error;
  return new (error.constructor as typeof NekoQError)(error.code, error.detail, error);
}

export function hasCode(error: unknown, ...codes: Code[]): error is NekoQError {
  return error instanceof NekoQError && codes.includes(error.code);
}

export function isTransient(error: unknown): error is NekoQError {
  return error instanceof NekoQError && error.transient;
}

const MAX_CAUSES = 32;
const STOP_SIGNALS: unknown[] = ["SIGTERM", "SIGINT"];
/** A shell or a JVM that one of these signals has stopped exits with 128 plus its number. */
const STOP_EXIT_CODES: unknown[] = [143, 130];

/** Tells whether an AbortSignal is among an error's causes, or a signal that asked a child process to stop. It never throws. */
export function interruptionOf(error: unknown): "abort" | "signal" | undefined {
  try {
    const chain = chainOfCauses(error);
    if (chain.some(isOfStoppedChild)) return "signal";
    return chain.some(({ name }) => name === "AbortError") ? "abort" : undefined;
  } catch {
    return undefined; // a getter or a proxy has thrown
  }
}

/** Returns an error and its causes. The limit ends a cycle. */
function chainOfCauses(error: unknown): Record<string, unknown>[] {
  const chain: Record<string, unknown>[] = [];
  while (typeof error === "object" && error !== null && chain.length < MAX_CAUSES) {
    const link = error as Record<string, unknown>;
    chain.push(link);
    error = link.cause;
  }
  return chain;
}

function isOfStoppedChild(error: Record<string, unknown>): boolean {
  // Libraries such as execa set exitCode. Node sets code or status, which are exit codes only beside a signal field.
  const exitCode = error.exitCode ?? ("signal" in error ? (error.status ?? error.code) : undefined);
  return STOP_SIGNALS.includes(error.signal) || STOP_EXIT_CODES.includes(exitCode);
}

/** Returns the text of whatever was thrown. It never throws itself. */
export function describe(error: unknown, { stack = false } = {}): string {
  try {
    return error instanceof Error ? String((stack && error.stack) || error) : inspect(error);
  } catch {
    return "an error that cannot be printed";
  }
}
