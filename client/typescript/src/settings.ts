import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { hostname } from "node:os";
import { createSecureContext, type SecureContext } from "node:tls";

import { clip } from "./encoding.js";
import { checkOptions } from "./options.js";
import { type Duration, milliseconds } from "./time.js";

export interface ClientOptions {
  /** Addresses or URLs of nodes, as a list or separated by commas. Default: NEKOQ_URL, NEKOQ_ENDPOINTS, or 127.0.0.1:9310. */
  endpoints?: string | readonly string[];
  /** An API token. Default: NEKOQ_TOKEN. */
  token?: string;
  /** A user to log in as, with `password`. Default: NEKOQ_USER, as NAME:PASSWORD. */
  user?: string;
  password?: string;
  /** The ID of a service account's key, with `secret`. */
  key?: string;
  secret?: string;
  /** The trusted CAs: PEM, or the path of a PEM file. Default: NEKOQ_CA, or else those of Node.js. */
  ca?: string | Buffer;
  /** A client certificate, likewise. Default: NEKOQ_CERT. */
  cert?: string | Buffer;
  /** The certificate's private key, likewise. Default: NEKOQ_CERT_KEY, or else `cert`. */
  certKey?: string | Buffer;
  /** The time for a request with all its retries. Default: NEKOQ_TIMEOUT, or else 30 s. */
  timeout?: Duration;
  /** This process in lists of consumers, workers and lock holders. Default: HOST:PID. */
  name?: string;
  /** How many requests are sent at once. Others wait, within their timeout. Default: 64. */
  maxConnections?: number;
  /** Default: 256 MiB. */
  maxResponseBytes?: number;
  /** Receives what goes wrong in the background. Default: `console`. */
  logger?: { warn(message: string): void };
}

export type Credentials = Pick<ClientOptions, "token" | "user" | "password" | "key" | "secret">;

export interface Settings {
  endpoints: URL[];
  credentials: Credentials;
  tls: SecureContext | undefined;
  timeout: number;
  name: string;
  maxConnections: number;
  maxResponseBytes: number;
  warn: (message: string) => void;
}

const CREDENTIALS = ["token", "user", "password", "key", "secret"] as const;
const OPTIONS = ["endpoints", ...CREDENTIALS, "ca", "cert", "certKey", "timeout", "name", "maxConnections", "maxResponseBytes", "logger"] as const;

/** An empty variable counts as unset. */
const env = (name: string) => process.env[name] || undefined;

/** Combines options, environment variables and defaults. */
export function loadSettings(options: ClientOptions): Settings {
  if (typeof options !== "object") throw new TypeError("pass an object of options, such as { endpoints: url }");
  checkOptions(options, OPTIONS);

  const { ca = env("NEKOQ_CA"), cert = env("NEKOQ_CERT"), certKey = env("NEKOQ_CERT_KEY") ?? cert } = options;
  const given = options.endpoints ?? env("NEKOQ_URL") ?? env("NEKOQ_ENDPOINTS") ?? defaultEndpoint();
  const urls = (typeof given === "string" ? given.split(",") : given).map((url) => url.trim());
  const scheme = ca || cert || urls.some((url) => url.startsWith("tls://")) ? "https" : "http";
  const endpoints = urls.map((url) => parseEndpoint(url, scheme));
  if (endpoints.length === 0) throw new TypeError("endpoints is empty; pass a URL such as http://127.0.0.1:9310");

  const secure = endpoints.filter((url) => url.protocol === "https:");
  if ((options.ca || options.cert) && secure.length < endpoints.length) {
    throw new TypeError("ca and cert need endpoints that begin with https://");
  }

  const timeout = milliseconds("timeout", options.timeout ?? (env("NEKOQ_TIMEOUT") as Duration | undefined) ?? "30s");
  if (timeout === 0) throw new RangeError("timeout is 0; it must be positive");
  const { maxConnections = 64, maxResponseBytes = 256 << 20, logger = console } = options;
  checkRange("maxConnections", maxConnections, 1, 65535);
  checkRange("maxResponseBytes", maxResponseBytes, 1, Number.MAX_SAFE_INTEGER);

  return {
    endpoints,
    credentials: loadCredentials(options),
    tls: secure.length > 0 ? loadTLS(ca, cert, certKey) : undefined,
    timeout,
    name: options.name ?? `${clip(hostname(), 100)}:${process.pid}`,
    maxConnections,
    maxResponseBytes,
    warn: (message) => {
      try {
        logger.warn(`nekoq: ${message}`);
      } catch {
        console.warn(`nekoq: ${message}`); // a broken logger must not end a consumer
      }
    },
  };
}

export function checkRange(name: string, value: number, min: number, max: number): void {
  if (!Number.isInteger(value) || value < min || value > max) {
    throw new RangeError(`${name} is ${value}; use an integer from ${min} to ${max}`);
  }
}

export function headerValue(name: string, value: string): string {
  if (!/^[ -~]+$/.test(value)) throw new TypeError(`${name} must be printable ASCII and not empty`);
  return value;
}

/** Credentials for the cluster of a context must not go to whichever server is the default. */
function defaultEndpoint(): string {
  const context = env("NEKOQ_CONTEXT") ?? "default";
  if (context !== "default") throw new TypeError(`NEKOQ_CONTEXT is "${context}", but only the CLI reads contexts; set NEKOQ_ENDPOINTS`);
  return "127.0.0.1:9310";
}

function parseEndpoint(text: string, scheme: string): URL {
  if (text.includes("@")) throw new TypeError("an endpoint cannot contain credentials; pass user and password");

  const full = text.includes("://") ? text.replace(/^tls:/, "https:") : `${scheme}://${text}`;
  const url = URL.canParse(full) ? new URL(full) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.href !== `${url.origin}/`) {
    throw new TypeError(`invalid endpoint ${JSON.stringify(text)}; use the form https://HOST:PORT`);
  }
  return url;
}

function loadTLS(ca?: string | Buffer, cert?: string | Buffer, key?: string | Buffer): SecureContext {
  const read = (pem?: string | Buffer) => (typeof pem === "string" && !pem.includes("-----BEGIN") ? readFileSync(pem) : pem);

  // OpenSSL would silently ignore a CA that it cannot parse.
  const trusted = read(ca);
  try {
    if (trusted) new X509Certificate(trusted.toString());
  } catch (cause) {
    throw new TypeError("ca does not contain a certificate in PEM format", { cause });
  }
  return createSecureContext({ ca: trusted, cert: read(cert), key: cert && read(key) });
}

const SERVICE_KEY = /^nqs_[a-z2-7]{12}$/;

function loadCredentials(options: Credentials): Credentials {
  let given = options;
  if (!CREDENTIALS.some((name) => options[name])) {
    const [user, ...password] = env("NEKOQ_USER")?.split(":") ?? [];
    given = env("NEKOQ_TOKEN") ? { token: env("NEKOQ_TOKEN") } : { user, password: password.join(":") };
  }

  const names = CREDENTIALS.filter((name) => given[name]).join(" and ");
  if (!["", "token", "user and password", "key and secret"].includes(names)) {
    throw new TypeError(`the credentials are ${names}; pass a token, or user and password, or key and secret`);
  }
  const { token, user, password, key, secret } = given;
  if (user && SERVICE_KEY.test(user)) return { key: user, secret: password };
  return { token: token && headerValue("token", token.trim()), user, password, key, secret };
}
