// One HTTP exchange on a keep-alive connection. It uses node:http, because fetch cannot be given a CA.

import http from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";

import type { HttpRequest, HttpResponse } from "./encoding.js";
import { NekoQError, TLSError, TooLargeError, UnavailableError } from "./errors.js";
import type { Settings } from "./settings.js";
import { startTimer } from "./time.js";

/** A connection failed after the request may have been sent. */
export class NoResponseError extends UnavailableError {}

const TLS_FAILURE = /CERT|UNABLE_TO_|UNKNOWN_CA|INVALID_CA|INVALID_PURPOSE|WRONG_VERSION|EPROTO/;
const NOT_CONNECTED = /ECONNREFUSED|ENOTFOUND|EAI_AGAIN/;
const CLIENT_PORT_PREAMBLE = "NKQW";

/** One node, with its connections. Idle connections do not keep the process alive. */
export class Endpoint {
  readonly #url: URL;
  readonly #address: http.RequestOptions;
  readonly #protocol: typeof http | typeof https;
  readonly #agent: http.Agent;
  readonly #maxBytes: number;

  constructor(url: URL, settings: Settings) {
    this.#url = url;
    this.#address = urlToHttpOptions(url);
    this.#protocol = url.protocol === "https:" ? https : http;
    this.#agent = new this.#protocol.Agent({ keepAlive: true, maxFreeSockets: settings.maxConnections, secureContext: settings.tls });
    this.#maxBytes = settings.maxResponseBytes;
  }

  /** Rejects with a NekoQError, also when the signal aborts. With `unref`, the process may exit meanwhile. */
  exchange(request: HttpRequest, timeout: number, signal?: AbortSignal, unref = false): Promise<HttpResponse> {
    return new Promise((resolve, reject) => {
      const { hostname, port } = this.#address;
      const { method, path, headers } = request;
      const outgoing = this.#protocol.request({ agent: this.#agent, hostname, port, method, path, headers });

      const finish = () => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
      };
      const fail = (error: Error) => {
        finish();
        reject(error instanceof NekoQError ? error : this.#classify(error, outgoing));
        outgoing.destroy();
      };
      const abort = () => fail(new Error("aborted"));
      const timer = startTimer(timeout, () => fail(new Error(`no response within ${Math.round(timeout)} ms`)));
      signal?.addEventListener("abort", abort);
      timer.unref(); // the socket keeps the process alive, and this timer is cheaper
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

  /** Closes all connections, which fails the exchanges in progress. */
  close(): void {
    this.#agent.destroy();
  }

  #classify(cause: NodeJS.ErrnoException & { rawPacket?: Buffer }, outgoing: http.ClientRequest): NekoQError {
    const code = cause.code ?? "";
    const detail = `${this.#url.host}: ${cause.message || code}`;
    if (TLS_FAILURE.test(code)) return new TLSError("tls", `${detail}; check the URL, ca and cert`, { cause });
    if (cause.rawPacket?.indexOf(CLIENT_PORT_PREAMBLE) === 0) {
      const problem = `${this.#url.host} is the client port of an older server`;
      const advice = "upgrade it, or set NEKOQ_URL to its HTTP listener, port 9310 by default";
      return new UnavailableError("unavailable", `${problem}; ${advice}`, { retryable: true, cause });
    }

    const unsent = NOT_CONNECTED.test(code) || cause.syscall === "connect" || outgoing.socket?.connecting;
    return new (unsent ? UnavailableError : NoResponseError)("unavailable", detail, { retryable: true, cause });
  }
}
