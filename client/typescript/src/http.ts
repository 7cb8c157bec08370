// One HTTP exchange on a keep-alive connection. It uses node:http, because fetch cannot be given a CA.

import http from "node:http";
import https from "node:https";
import { isIP, type LookupFunction } from "node:net";
import { urlToHttpOptions } from "node:url";

import type { HttpRequest, HttpResponse } from "./encoding.js";
import { NekoQError, TLSError, TooLargeError, UnavailableError } from "./errors.js";
import type { Settings } from "./settings.js";
import { startTimer } from "./time.js";

/** A connection failed after the request may have been sent. */
export class NoResponseError extends UnavailableError {}

/** No connection could be opened. */
export class NotConnectedError extends UnavailableError {}

/** Ends an exchange with a frozen node early, but lets a slow one go on. */
export interface LivenessCheck {
  /** The time for which the request asks the server to wait. */
  wait: number;
  /** The time of further silence before each check, and the time for that check. */
  interval: number;
  isFrozen(): Promise<boolean>;
}

export interface ExchangeOptions {
  signal?: AbortSignal;
  /** Whether the process may exit meanwhile. */
  unref?: boolean;
  /** The limit for opening a TCP connection. */
  connectTimeout?: number;
  liveness?: LivenessCheck;
}

const TLS_FAILURE = /CERT|UNABLE_TO_|UNKNOWN_CA|INVALID_CA|INVALID_PURPOSE|WRONG_VERSION|EPROTO/;

/** One address of an endpoint, with its connections. Idle connections do not keep the process alive. */
export class Node {
  readonly #url: URL;
  readonly #address: http.RequestOptions;
  readonly #protocol: typeof http | typeof https;
  readonly #agent: http.Agent;
  readonly #maxBytes: number;

  /** If the URL has a name, `ip` is one of its addresses. The Host header and TLS still use the name. */
  constructor(
    url: URL,
    settings: Settings,
    readonly ip?: string,
  ) {
    this.#url = url;
    this.#address = urlToHttpOptions(url);
    this.#protocol = url.protocol === "https:" ? https : http;
    this.#agent = new this.#protocol.Agent({
      keepAlive: true,
      maxFreeSockets: settings.maxConnections,
      secureContext: settings.tls,
      lookup: ip === undefined ? undefined : fixedLookup(ip),
    });
    this.#maxBytes = settings.maxResponseBytes;
  }

  get label(): string {
    return this.ip === undefined ? this.#url.host : `${this.#url.host} (${this.ip})`;
  }

  get hasIdleConnection(): boolean {
    return Object.keys(this.#agent.freeSockets).length > 0;
  }

  /** Rejects with a NekoQError, also when the signal aborts. */
  exchange(request: HttpRequest, timeout: number, { signal, unref, connectTimeout, liveness }: ExchangeOptions): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const { hostname, port } = this.#address;
      const { method, path, headers } = request;
      const outgoing = this.#protocol.request({ agent: this.#agent, hostname, port, method, path, headers });

      const finish = () => {
        stopTimeout();
        clearTimeout(connectTimer);
        signal?.removeEventListener("abort", abort);
      };
      const fail = (error: Error) => {
        finish();
        reject(error instanceof NekoQError ? error : this.#classify(error, outgoing));
        outgoing.destroy();
      };
      const abort = () => fail(new Error("aborted"));
      const abortIfConnecting = () => outgoing.socket?.connecting && fail(new Error(`no connection within ${connectTimeout} ms`));
      const stopTimeout = startTimeout(timeout, liveness, (elapsed) => fail(new Error(`no response within ${Math.round(elapsed)} ms`)));
      const connectTimer = connectTimeout && !outgoing.reusedSocket ? startTimer(connectTimeout, abortIfConnecting).unref() : undefined;
      signal?.addEventListener("abort", abort);
      if (unref) outgoing.on("socket", (socket) => socket.unref());

      outgoing.on("error", fail);
      outgoing.on("response", (incoming) => {
        const chunks: Buffer[] = [];
        let size = 0;
        incoming.on("error", fail);
        incoming.on("data", (chunk: Buffer) => {
          size += chunk.length;
          if (size <= this.#maxBytes) chunks.push(chunk);
          else fail(new TooLargeError("too_large", `the response exceeds ${this.#maxBytes} bytes; raise maxResponseBytes`));
        });
        incoming.on("end", () => {
          finish();
          resolve({ status: incoming.statusCode ?? 0, headers: incoming.headers, body: Buffer.concat(chunks) });
        });
      });
      outgoing.end(request.body);
    });
  }

  /** Closes the idle connections, and the others when their exchanges end. Returns whether none is in progress. */
  drain(): boolean {
    this.#agent.maxFreeSockets = 0;
    for (const socket of Object.values(this.#agent.freeSockets).flat()) socket?.destroy();
    return Object.keys(this.#agent.sockets).length === 0;
  }

  /** Closes all connections, which fails the exchanges in progress. */
  close(): void {
    this.#agent.destroy();
  }

  #classify(cause: NodeJS.ErrnoException, outgoing: http.ClientRequest): NekoQError {
    const code = cause.code ?? "";
    const detail = `${this.label}: ${cause.message || code}`;
    if (TLS_FAILURE.test(code)) return new TLSError("tls", `${detail}; check the URL, ca and cert`, { cause });

    const unsent = cause.syscall === "connect" || outgoing.socket?.connecting;
    return new (unsent ? NotConnectedError : NoResponseError)("unavailable", detail, { retryable: true, cause });
  }
}

/** Returns a resolver that always finds `address`. It responds later, because an error of the connection would otherwise precede its listeners. */
function fixedLookup(address: string): LookupFunction {
  const family = isIP(address);
  return (_, { all }, callback) => setImmediate(callback, null, all ? [{ address, family }] : address, family);
}

/**
 * Calls `expire` after the timeout, or once the liveness check finds the node frozen. Returns a function that cancels this.
 *
 * The timers do not keep the process alive: the socket does that, and such timers are cheaper.
 */
function startTimeout(timeout: number, liveness: LivenessCheck | undefined, expire: (elapsed: number) => void): () => void {
  const began = performance.now();
  let timer: NodeJS.Timeout;
  let cancelled = false;

  const schedule = (wait: number) => {
    const left = timeout - (performance.now() - began);
    if (liveness && wait + 2 * liveness.interval < left) {
      timer = startTimer(wait + liveness.interval, () => void liveness.isFrozen().then(afterCheck)).unref();
    } else {
      timer = startTimer(left, () => expire(timeout)).unref();
    }
  };
  const afterCheck = (isFrozen: boolean) => {
    if (cancelled) return;
    if (isFrozen) expire(performance.now() - began);
    else schedule(0);
  };

  schedule(liveness?.wait ?? 0);
  return () => {
    cancelled = true;
    clearTimeout(timer);
  };
}
