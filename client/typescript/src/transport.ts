// Requests with authentication, retries and failover.

import { randomInt, randomUUID } from "node:crypto";
import { setMaxListeners } from "node:events";

import { decodeBody, decodeError, type EncodedRequest, encodeRequest, type HttpResponse } from "./encoding.js";
import { ClosedError, hasCode, isTransient, type NekoQError, OutcomeUnknownError, UnavailableError } from "./errors.js";
import type { AccessToken, OperationName, Operations, Session } from "./generated.js";
import { Endpoint, NoResponseError } from "./http.js";
import type { Abortable, Input } from "./options.js";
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

/** A node that has no leader, or lags far behind it, adds this header to its responses. */
const BEHIND = "nekoq-behind";
const PROBE_MS = 1000;
/** For how long credentials replace a token while authentication is disabled. */
const BASIC_MS = 60_000;
/** Unreachable nodes must not delay every read of an outage. */
const SEARCH_PAUSE_MS = 5000;

/** Each pool has `maxConnections` slots. */
type Pool = "requests" | "upkeep" | "polls";

export type { Abortable, Input };
export type Output<Name extends OperationName> = Operations[Name]["response"];

export interface RequestOptions extends Abortable {
  /** The idempotency key; by default a random one. False saves the server a log entry if repeating is safe. */
  key?: string | false;
  timeout?: Duration;
  /** Whether the process may exit during the request. */
  unref?: boolean;
  /** The pool of a long poll. A background loop has only one poll at a time, and needs none. */
  pollPool?: Pool;
  /** Returns the input for each attempt after the first. It is for a request without an idempotency key. */
  retryInput?: () => object;
}

export class Transport {
  readonly slots: Slots;
  readonly #endpoints: Endpoint[];
  readonly #closed = new AbortController();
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
    this.#endpoints = settings.endpoints.map((url) => new Endpoint(url, settings));
    this.#current = randomInt(this.#endpoints.length);
    this.#token = settings.credentials.token ? `Bearer ${settings.credentials.token}` : "";
    this.#logsIn = Boolean(settings.credentials.user || settings.credentials.key);
    setMaxListeners(0, this.#closed.signal);
  }

  async call<Name extends OperationName>(name: Name, input: Input<Name>, options?: RequestOptions): Promise<Output<Name>> {
    return decodeBody(await this.request(name, input, options)) as Output<Name>;
  }

  /** Tries the nodes in turn until one responds. All attempts of a write carry one idempotency key. */
  request<Name extends OperationName>(name: Name, input: Input<Name>, options: RequestOptions = {}): Promise<HttpResponse> {
    const request = encodeRequest(name, input);
    if (typeof options.key === "string") {
      if (!request.acceptsKey) throw new TypeError(`${name} does not accept an idempotency key`);
      request.headers["Idempotency-Key"] = headerValue("idempotencyKey", options.key);
    } else if (options.key !== false && request.acceptsKey) {
      request.headers["Idempotency-Key"] = randomUUID();
    }

    const { retryInput } = options;
    const renew = retryInput && (() => encodeRequest(name, retryInput()));
    const pool = UPKEEP.has(name) ? "upkeep" : "requests";
    return this.#retry(request, options, true, request.wait > 0 ? options.pollPool : pool, renew);
  }

  close(): void {
    this.#closed.abort(new ClosedError());
    for (const endpoint of this.#endpoints) endpoint.close();
  }

  async #retry(request: EncodedRequest, options: RequestOptions, authenticate: boolean, pool?: Pool, renew?: () => EncodedRequest): Promise<HttpResponse> {
    const { signal, unref } = options;
    const timeout = milliseconds("timeout", options.timeout ?? this.settings.timeout);
    const deadline = performance.now() + timeout + request.wait;
    // A frozen node must leave time for the others.
    const attemptTimeout = timeout / Math.min(this.#endpoints.length, 3) + request.wait;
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

        const response = await this.#withSlot(pool, deadline, options, () => {
          this.#throwIfAborted(signal);
          index = this.#current;
          const limit = Math.min(attemptTimeout, deadline - performance.now());
          return this.#attempt(index, request, limit, options);
        });
        if (response.status >= 300) throw decodeError(response);
        if (!request.acceptsHTML && response.headers["content-type"]?.startsWith("text/html")) {
          throw new NoResponseError("unavailable", "the response is an HTML page; check the URL and proxy", { retryable: true });
        }
        return response;
      } catch (error) {
        this.#throwIfAborted(signal);
        if (hasCode(error, "unauthenticated") && token && this.#logsIn && !rejectedToken) {
          rejectedToken = true;
          if (this.#token === token) this.#renewAt = this.#expiresAt = 0;
          continue;
        }
        // Only a user can bind a queue, so waiting would just hide the cause.
        if (!isTransient(error) || error.code === "no_binding") throw error;

        rejectedToken = false; // the new token may expire during an outage too
        uncertain ||= authenticate && request.acceptsKey && mayHaveRun(error);
        if (error.status !== 429 && this.#current === index) this.#current = (index + 1) % this.#endpoints.length;

        // The next node is not the one that asked to wait.
        const leavesStoppingNode = error.code === "shutting_down" && this.#endpoints.length > 1;
        const pause = backoff.next(leavesStoppingNode ? 0 : error.retryAfter);
        if (performance.now() + pause >= deadline) {
          if (!uncertain) throw error;
          const detail = `the write may have taken effect; the last error was ${error.message}`;
          throw new OutcomeUnknownError("outcome_unknown", detail, { cause: error });
        }
        await sleep(pause, [signal, this.#closed.signal], unref);
        request = renew?.() ?? request;
      }
    }
  }

  /** Sends a request to one node. If that is behind, reads move to a node that is ready, or stay if none is. */
  async #attempt(index: number, request: EncodedRequest, timeout: number, { signal, unref }: RequestOptions): Promise<HttpResponse> {
    const deadline = performance.now() + timeout;
    const send = (to: number) => (this.#endpoints[to] as Endpoint).exchange(request, deadline - performance.now(), signal, unref);
    const response = await send(index);
    if (request.method !== "GET") return response;
    if (!response.headers[BEHIND]) {
      this.#warnedBehind = false;
      return response;
    }

    const isPoll = request.wait > 0;
    if (this.#current === index && (isPoll || performance.now() >= this.#searchAt)) {
      this.#search ??= this.#moveToReadyNode().finally(() => (this.#search = undefined));
      await race(this.#search, deadline - performance.now(), [signal], unref);
    }

    if (this.#current === index && response.status < 500) this.#warnBehind(index);

    // A watch continues on the other node with its next poll.
    if (this.#current === index || isPoll) return response;
    return send(this.#current).catch(() => response);
  }

  /** Warns once, until a node that is current has served a read. */
  #warnBehind(index: number): void {
    if (this.#warnedBehind) return;
    this.#warnedBehind = true;
    const { host } = this.settings.endpoints[index] as URL;
    this.settings.warn(`results may be out of date: ${host} has no leader or is behind, and no other is ready`);
  }

  async #moveToReadyNode(): Promise<void> {
    const start = this.#current;
    const probe = encodeRequest("readyz", {});
    for (let step = 1; step < this.#endpoints.length && !this.#closed.signal.aborted; step++) {
      const index = (start + step) % this.#endpoints.length;
      const response = await (this.#endpoints[index] as Endpoint).exchange(probe, PROBE_MS, this.#closed.signal).catch(() => undefined);
      if (response?.status === 200) {
        this.#current = index;
        return;
      }
    }
    this.#searchAt = performance.now() + SEARCH_PAUSE_MS;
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
    let granted: Session | AccessToken;
    try {
      granted = decodeBody(await this.#retry(request, { unref: true }, false)) as typeof granted;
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

function mayHaveRun(error: NekoQError): boolean {
  const fromProxy = error.code === "unavailable" && (error.status === 502 || error.status === 504);
  return fromProxy || error instanceof NoResponseError || error instanceof OutcomeUnknownError;
}
