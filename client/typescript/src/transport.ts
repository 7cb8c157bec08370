// Requests with authentication, retries and failover.

import { randomInt, randomUUID } from "node:crypto";
import { setMaxListeners } from "node:events";

import { type Data, decodeBody, decodeError, type EncodedRequest, encodeRequest, type HttpResponse } from "./encoding.js";
import { ClosedError, copyError, hasCode, isTransient, NekoQError, OutcomeUnknownError, TLSError, UnavailableError } from "./errors.js";
import { type OperationName, type Operations, OPERATIONS } from "./generated.js";
import { type ExchangeOptions, type Node, NoResponseError, NotConnectedError, type LivenessCheck } from "./http.js";
import { NodeGroup } from "./nodes.js";
import type { Abortable, Input } from "./options.js";
import { NumberedWrite, Sessions } from "./sessions.js";
import { headerValue, type Settings } from "./settings.js";
import { Slots } from "./slots.js";
import { Backoff, type Duration, milliseconds, race, sleep } from "./time.js";

export const LONG_POLL = "20s";

/** These keep messages, locks, runs and instances alive, so they must not wait behind the application's requests. */
const UPKEEP = new Set<OperationName>([
  "mq-settle",
  "naming-heartbeat",
  "naming-register",
  "scheduling-worker-poll",
  "warehouse-lease-keepalive",
  "warehouse-lease-revoke",
]);

/** A session does not keep the secret that these return, so a retry needs the stored response. */
const RETURNS_SECRET = new Set<OperationName>(["auth-key-create", "auth-token-create", "hosts-invite-create"]);

/** A retry of these would reach the responders twice, or act on newer messages and count only those. */
const SENT_ONCE = new Set<OperationName>(["mq-ask", "mq-call", "mq-dead-delete", "mq-log-purge", "mq-purge", "mq-redrive", "mq-seek"]);

/** A node that has no leader, or lags far behind it, adds this header to its responses. */
const BEHIND = "nekoq-behind";
const PROBE_MS = 1000;
/** How long a connection may take while its name has untried addresses, as in `net.connect`. */
const NEXT_ADDRESS_MS = 500;
/** For how long credentials replace a token while authentication is disabled. */
const BASIC_MS = 60_000;
/** Unreachable nodes must not delay every read of an outage. */
const SEARCH_PAUSE_MS = 5000;
const SESSION_CLOSE_MS = 500;

/** Each pool has `maxConnections` slots. */
type Pool = "requests" | "upkeep" | "polls";

export type { Abortable, Input };
export type Output<Name extends OperationName> = Operations[Name]["response"];

export interface RequestOptions extends Abortable {
  /** The application's idempotency key, which takes the place of a number. */
  key?: string;
  /** False for a write that its caller can safely repeat. It then needs no session. */
  numbered?: boolean;
  /** The bodies of the input's messages, which makes the request a sequence of frames. */
  bodies?: readonly Data[];
  /** The content type that the response should have. */
  accept?: string;
  /**
   * Selects the errors after which the caller sends the parts of a write as new writes. Such an error is not retried, and is
   * thrown only if no attempt can have taken effect.
   */
  splitsAfter?: (error: unknown) => boolean;
  timeout?: Duration;
  /** Whether the process may exit during the request. */
  unref?: boolean;
  /** The pool of a long poll. A background loop has only one poll at a time, and needs none. */
  pollPool?: Pool;
  /** Returns the input for each attempt after the first. It is for a request without a number or key. */
  retryInput?: () => object;
}

/** How the attempts of a request are made. */
interface Plan {
  authenticate: boolean;
  pool?: Pool;
  /** Returns the request for each attempt after the first. */
  renew?: () => EncodedRequest;
  /** If so, an attempt whose outcome is unknown is the last one. */
  takesEffectEachTime?: boolean;
  write?: NumberedWrite;
}

export class Transport {
  readonly slots: Slots;
  readonly #groups: NodeGroup[];
  readonly #closed = new AbortController();
  readonly #sessions = new Sessions();
  #current: number;
  #search: Promise<void> | undefined;
  #searchAt = 0;
  #warnedBehind = false;

  readonly #logsIn: boolean;
  /** With its scheme, as in the header. */
  #token: string;
  #renewAt = 0;
  #expiresAt = 0;
  #login: Promise<void> | undefined;

  constructor(readonly settings: Settings) {
    this.slots = new Slots(settings.maxConnections);
    this.#groups = settings.endpoints.map((url) => new NodeGroup(url, settings));
    this.#current = randomInt(this.#groups.length);
    this.#token = settings.credentials.token ? `Bearer ${settings.credentials.token}` : "";
    this.#logsIn = Boolean(settings.credentials.user || settings.credentials.key);
    setMaxListeners(0, this.#closed.signal);
  }

  async call<Name extends OperationName>(name: Name, input: Input<Name>, options?: RequestOptions): Promise<Output<Name>> {
    return decodeBody(await this.request(name, input, options)) as Output<Name>;
  }

  /** Tries the nodes in turn until one responds. All attempts of a write carry one number, or the caller's idempotency key. */
  async request<Name extends OperationName>(name: Name, input: Input<Name>, options: RequestOptions = {}): Promise<HttpResponse> {
    const { numbered = true, accept, bodies, retryInput } = options;
    const key = options.key ?? (RETURNS_SECRET.has(name) ? randomUUID() : undefined);
    const encode = (fields: object) => {
      const encoded = encodeRequest(name, fields, bodies);
      if (accept) encoded.headers.Accept = accept;
      return encoded;
    };

    const request = encode(input);
    const hasKey = typeof key === "string";
    if (hasKey) {
      if (!request.acceptsKey) throw new TypeError(`${name} does not accept an idempotency key`);
      request.headers["Idempotency-Key"] = headerValue("idempotencyKey", key);
    }

    const usualPool = UPKEEP.has(name) ? "upkeep" : "requests";
    const pool = request.wait > 0 ? options.pollPool : usualPool;
    const renew = retryInput && (() => encode(retryInput()));
    const write = OPERATIONS[name].numbered && numbered && !hasKey ? new NumberedWrite(this.#sessions) : undefined;
    const takesEffectEachTime = !hasKey && SENT_ONCE.has(name);
    try {
      return await this.#retry(request, options, { authenticate: true, pool, renew, write, takesEffectEachTime });
    } finally {
      write?.finish();
    }
  }

  /** Fails all requests, and closes the session and the connections. */
  async close(): Promise<void> {
    this.#closed.abort(new ClosedError());
    await this.#closeSession();
    for (const group of this.#groups) group.close();
  }

  /** Makes one attempt, because a shutdown must not wait for a cluster that is down. The session otherwise expires. */
  async #closeSession(): Promise<void> {
    const session = this.#sessions.current;
    if (!session) return;

    const request = encodeRequest("system-session-close", { id: session.id });
    if (this.#token) request.headers.Authorization = this.#token;
    await this.#currentNode?.exchange(request, SESSION_CLOSE_MS, {}).catch(() => undefined);
  }

  async #retry(request: EncodedRequest, options: RequestOptions, plan: Plan): Promise<HttpResponse> {
    const { authenticate, pool, renew, write, takesEffectEachTime } = plan;
    const { signal, unref, splitsAfter } = options;
    const timeout = milliseconds("timeout", options.timeout ?? this.settings.timeout);
    const deadline = performance.now() + timeout + request.wait;
    // A frozen node must leave time for the others.
    const attemptTimeout = timeout / Math.min(this.#groups.length, 3) + request.wait;
    const backoff = new Backoff();
    let uncertain = false;
    let rejectedToken = false;

    for (;;) {
      let index = this.#current;
      let token = "";
      try {
        if (authenticate && this.#logsIn && Date.now() >= this.#renewAt) await this.#renewToken(deadline, options);
        if (authenticate) token = this.#token;
        if (token) request.headers.Authorization = token;

        return await this.#withSlot(pool, deadline, options, () => {
          this.#throwIfAborted(signal);
          index = this.#current;
          const limit = Math.min(deadline, performance.now() + attemptTimeout);
          if (write) return this.#attemptNumbered(write, this.#group(index), request, limit, timeout / 3, options);
          return this.#attemptGroup(this.#group(index), request, limit, timeout / 3, options);
        });
      } catch (error) {
        this.#throwIfAborted(signal);
        if (hasCode(error, "unauthenticated") && token && this.#logsIn && !rejectedToken) {
          rejectedToken = true;
          if (this.#token === token) this.#renewAt = this.#expiresAt = 0;
          continue;
        }
        if (write?.renumberAfter(error, uncertain)) {
          uncertain = false;
          continue;
        }

        if (!uncertain && splitsAfter?.(error)) throw error;
        if (!isWorthRetrying(error)) {
          const isInconclusive = write && (ignoresEarlierAttempts(error) || splitsAfter?.(error));
          throw uncertain && isInconclusive ? unknownOutcome(error as NekoQError) : error;
        }

        rejectedToken = false; // the new token may expire during an outage too
        uncertain ||= authenticate && request.acceptsKey && mayHaveRun(error);
        // A session stores the rejection by a quota's write_rate, and would repeat it for the same number.
        if (!uncertain && error.code === "too_many_requests") write?.finish();

        const pause = backoff.next(this.#moveOn(index, error));
        if (uncertain && takesEffectEachTime) throw unknownOutcome(error);
        if (performance.now() + pause >= deadline) throw uncertain ? unknownOutcome(error) : error;

        await sleep(pause, [signal, this.#closed.signal], unref);
        request = renew?.() ?? request;
      }
    }
  }

  /** Leaves the endpoint at which a request has failed, unless it is only busy. Returns the least pause before the next attempt. */
  #moveOn(index: number, error: NekoQError): number {
    if (error.status !== 429 && this.#current === index) this.#current = (index + 1) % this.#groups.length;

    // The next node is not the one that asked to wait.
    const hasOtherNode = this.#groups.length > 1 || this.#group(index).nodes.length > 1;
    const leavesStoppingNode = error.code === "shutting_down" && hasOtherNode;
    return leavesStoppingNode ? 0 : error.retryAfter;
  }

  /** A write takes its number only when it has a connection, or a burst of waiting writes would fill one session after another. */
  async #attemptNumbered(write: NumberedWrite, group: NodeGroup, request: EncodedRequest, deadline: number, patience: number, options: RequestOptions): Promise<HttpResponse> {
    let number: string | undefined;
    while ((number = write.parameter()) === undefined) await this.#openSession(group, deadline, patience, options);

    const path = `${request.path}${request.path.includes("?") ? "&" : "?"}request_number=${number}`;
    try {
      return await this.#attemptGroup(group, { ...request, path }, deadline, patience, options);
    } catch (error) {
      const rejectsNumber = hasCode(error, "unknown_field") && error.fields.some(({ field }) => field === "request_number");
      throw rejectsNumber ? nodeTooOld(error) : error;
    }
  }

  /** Makes one attempt for all writes that need a session. Each of them handles a failure like that of its own attempt. */
  async #openSession(group: NodeGroup, deadline: number, patience: number, { signal, unref }: RequestOptions): Promise<void> {
    const requestId = async () => {
      const request = encodeRequest("system-session-open", {});
      if (this.#token) request.headers.Authorization = this.#token;
      const response = await this.#attemptGroup(group, request, deadline, patience, { unref: true });
      return sessionIdOf(response);
    };

    let isOpen: boolean;
    try {
      isOpen = await this.#sessions.open(requestId, deadline - performance.now(), signal, unref);
    } catch (error) {
      if (hasCode(error, "not_found")) throw nodeTooOld(error);

      // The caller's own request has not been sent.
      const isUnanswered = error instanceof NekoQError && mayHaveRun(error);
      throw isUnanswered ? new UnavailableError("unavailable", error.detail, { retryable: true, cause: error }) : copyError(error);
    }

    this.#throwIfAborted(signal);
    if (!isOpen) throw new UnavailableError("unavailable", "no response to the request for a session", { retryable: true });
  }

  #group(index: number): NodeGroup {
    return this.#groups[index] as NodeGroup;
  }

  get #currentNode(): Node | undefined {
    return this.#group(this.#current).nodes[0];
  }

  /** Sends a request to the first node of a group that accepts a connection. If the group has others, a frozen one costs only `patience`. */
  async #attemptGroup(group: NodeGroup, request: EncodedRequest, deadline: number, patience: number, { signal, unref }: RequestOptions): Promise<HttpResponse> {
    if (group.needsResolving) await group.resolve(deadline - performance.now(), [signal, this.#closed.signal], unref);

    for (let untried = group.nodes.length - 1; ; untried--) {
      const node = group.nodes[0] as Node;
      const connectTimeout = untried > 0 ? NEXT_ADDRESS_MS : undefined;
      const liveness = group.isName ? this.#livenessCheck(group, node, request.wait, patience / 2) : undefined;
      try {
        return checkResponse(request, await this.#attempt(node, request, deadline, { signal, unref, connectTimeout, liveness }));
      } catch (error) {
        this.#throwIfAborted(signal);
        const isFailure = isWorthRetrying(error) && error.status !== 429;
        if (isFailure || error instanceof TLSError) group.leave(node);

        // A server may listen on only one address of localhost, which must cost no pause.
        const canGoOn = untried > 0 && performance.now() < deadline;
        if (!(canGoOn && error instanceof NotConnectedError)) throw error;
      }
    }
  }

  /**
   * The addresses of a name may all lead to one server or load balancer. Giving up on each in turn would fail a request
   * that is merely slow, so a silent node may take its time while it is ready.
   */
  #livenessCheck(group: NodeGroup, node: Node, wait: number, interval: number): LivenessCheck {
    const isFrozen = async () => {
      group.refresh();
      return group.hasOtherThan(node) && !(await this.#isReady(node, interval, true));
    };
    return { wait, interval, isFrozen };
  }

  /** Sends a request to one node. If that is behind, reads move to a node that is ready, or stay if none is. */
  async #attempt(node: Node, request: EncodedRequest, deadline: number, options: ExchangeOptions): Promise<HttpResponse> {
    const { signal, unref } = options;
    const response = await node.exchange(request, deadline - performance.now(), options);
    if (request.method !== "GET") return response;
    if (!response.headers[BEHIND]) {
      this.#warnedBehind = false;
      return response;
    }

    const isPoll = request.wait > 0;
    if (this.#currentNode === node && (isPoll || performance.now() >= this.#searchAt)) {
      this.#search ??= this.#moveToReadyNode(node).finally(() => (this.#search = undefined));
      await race(this.#search, deadline - performance.now(), [signal], unref);
    }

    const current = this.#currentNode ?? node;
    if (current === node && response.status < 500) this.#warnBehind(node);

    // A watch continues on the other node with its next poll.
    if (current === node || isPoll) return response;
    return current.exchange(request, deadline - performance.now(), { signal, unref }).catch(() => response);
  }

  /** Warns once, until a node that is current has served a read. */
  #warnBehind(node: Node): void {
    if (this.#warnedBehind) return;
    this.#warnedBehind = true;
    this.settings.warn(`results may be out of date: ${node.label} has no leader or is behind, and no other is ready`);
  }

  async #moveToReadyNode(behind: Node): Promise<void> {
    const start = this.#current;
    this.#group(start).refresh();

    for (let step = 1; step <= this.#groups.length; step++) {
      const index = (start + step) % this.#groups.length;
      const group = this.#group(index);
      if (group.needsResolving) await group.resolve(PROBE_MS, [this.#closed.signal]).catch(() => undefined);

      for (const node of group.nodes) {
        if (node !== behind && (await this.#isReady(node, PROBE_MS))) {
          group.prefer(node);
          this.#current = index;
          return;
        }
      }
    }
    this.#searchAt = performance.now() + SEARCH_PAUSE_MS;
  }

  async #isReady(node: Node, timeout: number, unref = false): Promise<boolean> {
    const { signal } = this.#closed;
    if (signal.aborted) return false;
    const response = await node.exchange(encodeRequest("readyz", {}), timeout, { signal, unref }).catch(() => undefined);
    return response?.status === 200;
  }

  async #withSlot<T>(pool: Pool | undefined, deadline: number, { signal, unref }: RequestOptions, send: () => Promise<T>): Promise<T> {
    if (!pool) return send();
    if (!(await this.slots.acquire(pool, deadline - performance.now(), signal, unref))) {
      const detail = `all ${this.slots.size} connections stayed busy; make fewer calls at once, or raise maxConnections or timeout`;
      throw new UnavailableError("unavailable", detail, { retryable: true });
    }

    try {
      return await send();
    } finally {
      this.slots.release(pool);
    }
  }

  #throwIfAborted(signal: AbortSignal | undefined): void {
    signal?.throwIfAborted();
    this.#closed.signal.throwIfAborted();
  }

  /** Starts one login for all callers. They wait for it only if the old token has expired. */
  async #renewToken(deadline: number, { signal, unref }: RequestOptions): Promise<void> {
    if (!this.#login) {
      this.#login = this.#logIn().finally(() => (this.#login = undefined));
      this.#login.catch(() => (this.#renewAt = Math.min(Date.now() + 10_000, this.#expiresAt)));
    }
    if (Date.now() < this.#expiresAt) return;

    await race(this.#login, deadline - performance.now(), [signal], unref);
    if (this.#expiresAt === 0 || performance.now() >= deadline) {
      throw new UnavailableError("unavailable", "the login timed out", { retryable: true });
    }
  }

  async #logIn(): Promise<void> {
    const { user, password, key, secret } = this.settings.credentials;
    const request = user ? encodeRequest("auth-login", { user, password }) : encodeRequest("auth-access-token", { key, secret });
    let granted: Output<"auth-login" | "auth-access-token">;
    try {
      granted = decodeBody(await this.#retry(request, { unref: true }, { authenticate: false })) as typeof granted;
    } catch (error) {
      if (hasCode(error, "failed_precondition")) return this.#useBasic(`${user || key}`, `${password || secret}`);
      // The caller's own request has not been sent.
      throw error instanceof NoResponseError ? new UnavailableError(error.code, error.detail, error) : error;
    }

    // Tokens expire by the wall clock, which also advances while the machine is suspended.
    const now = Date.now();
    const life = Math.max("until" in granted ? Date.parse(granted.until) - now : granted.expires_in * 1000, 2000);
    this.#token = `Bearer ${"until" in granted ? granted.token : granted.access_token}`;
    this.#renewAt = now + life / 2;
    this.#expiresAt = now + life;
  }

  /** While authentication is disabled, requests carry the credentials themselves, so that they go on working once it is enabled. */
  #useBasic(name: string, secret: string): void {
    // The server would cut a name at its colon. A rejected token leads to a login.
    this.#token = name.includes(":") ? "Bearer none" : `Basic ${Buffer.from(`${name}:${secret}`).toString("base64")}`;
    this.#renewAt = Date.now() + BASIC_MS / 2;
    this.#expiresAt = Date.now() + BASIC_MS;
  }
}

/** Returns the response if it is a success, and otherwise throws. */
function checkResponse(request: EncodedRequest, response: HttpResponse): HttpResponse {
  if (response.status >= 300) throw decodeError(response);
  if (!request.acceptsHTML && response.headers["content-type"]?.startsWith("text/html")) {
    throw new NoResponseError("unavailable", "the response is an HTML page; check the URL and proxy", { retryable: true });
  }
  return response;
}

function sessionIdOf(response: HttpResponse): string {
  const id = (decodeBody(response) as Partial<Output<"system-session-open">> | undefined)?.id;
  if (typeof id !== "string" || !/^\d+$/.test(id)) throw new NekoQError("internal", "the response has no session ID; check the URL and proxy");
  return id;
}

function isWorthRetrying(error: unknown): error is NekoQError {
  // Only a user can bind a queue, so waiting would just hide the cause.
  return isTransient(error) && error.code !== "no_binding";
}

function mayHaveRun(error: NekoQError): boolean {
  const fromProxy = error.code === "unavailable" && (error.status === 502 || error.status === 504);
  return fromProxy || error instanceof NoResponseError || error.code === "outcome_unknown" || error.code === "deadline_exceeded";
}

/** Whether an error can arise without a look at the session's results, and so says nothing about an earlier attempt. */
function ignoresEarlierAttempts(error: unknown): boolean {
  return hasCode(error, "canceled", "forbidden", "internal", "service_off", "session_expired", "tls", "unauthenticated", "version_too_old");
}

function unknownOutcome(cause: NekoQError): NekoQError {
  return new OutcomeUnknownError("outcome_unknown", `the write may have taken effect; the last error was ${cause.message}`, { cause });
}

function nodeTooOld(cause: NekoQError): NekoQError {
  const detail = "this SDK numbers its writes, which a node of 0.7.0 or older does not support; upgrade the nodes before the SDK";
  return new NekoQError("version_too_old", detail, { cause });
}
