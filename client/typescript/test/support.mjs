// Tools that the tests share.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import http from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Client } from "nekoq";
import { LocalSwitch } from "nekoq/testing";

for (const variable of Object.keys(process.env)) {
  if (variable.startsWith("NEKOQ_") && variable !== "NEKOQ_BIN") delete process.env[variable];
}

export const PATIENCE = 60_000;
export const LONG = "10m";
export const server = await LocalSwitch.start({ settings: { "doors.names": "nekoq.test" } });

/** Declares a test. It gets a unique name, a client, and a second client that goes through a proxy. */
export function it(title, body) {
  test(title, { timeout: 3 * PATIENCE }, async (t) => {
    const cleanUps = [];
    const defer = (cleanUp) => cleanUps.unshift(cleanUp);
    t.after(async () => {
      for (const cleanUp of cleanUps) await cleanUp();
    });

    const warnings = [];
    const connect = (endpoints, options) => {
      const client = new Client({ endpoints, timeout: PATIENCE, logger: { warn: (text) => warnings.push(text) }, ...options });
      defer(() => client.close());
      return client;
    };
    const startProxy = async (target = server.url) => {
      const proxy = new FaultProxy(target);
      await once(proxy.listen(0, "127.0.0.1"), "listening");
      defer(() => proxy.close().closeAllConnections());
      return proxy;
    };
    const makeDirectory = async () => {
      const path = await mkdtemp(join(tmpdir(), "nekoq-test-"));
      defer(() => rm(path, { recursive: true }));
      return path;
    };

    const proxy = await startProxy();
    const name = `test-${randomBytes(4).toString("hex")}`;
    const clients = { client: connect(server.url), proxied: connect(proxy.url) };
    await body({ t, name, proxy, warnings, connect, startProxy, makeDirectory, defer, ...clients });
  });
}

export async function eventually(check) {
  for (const deadline = performance.now() + PATIENCE; ; await setTimeout(10)) {
    const result = await check();
    if (result) return result;
    assert.ok(performance.now() < deadline, `the condition did not become true: ${check}`);
  }
}

/** Blocks the event loop until a check succeeds, and returns its result. It runs in another process, with only a client and the given value. */
export function blockUntil(check, value, url = server.url) {
  const script = `
    import { setTimeout } from "node:timers/promises";
    import { Client } from "nekoq";
    const client = new Client({ endpoints: "${url}" });
    let result;
    while (!(result = await (${check})(client, ${JSON.stringify(value)}))) await setTimeout(50);
    console.log(JSON.stringify(result));`;
  return JSON.parse(execFileSync(process.execPath, ["--input-type=module", "--eval", script], { cwd: import.meta.dirname, timeout: PATIENCE }));
}

export async function aborted(signal) {
  if (!signal.aborted) await once(signal, "abort");
}

export async function makeQueue(client, name, queue = {}, topic = {}) {
  await client.call("mq-topic-set", { topic: name, ...topic });
  await client.call("mq-queue-set", { queue: name, ack_wait: LONG, ...queue });
  await client.call("mq-bind", { topic: name, queue: name });
}

export async function queueCounts(client, name) {
  return (await client.call("mq-queue-get", { queue: name })).groups[0];
}

/** Returns a canned response with a value. */
export function json(value) {
  return (response) => response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify(value));
}

/** Returns a canned response with an error. */
export function problem(status, code, fields) {
  return (response) => response.writeHead(status).end(JSON.stringify({ code, detail: "injected", ...fields }));
}

/** Forwards requests to a server, records them, and injects faults. */
class FaultProxy extends http.Server {
  seen = [];
  /** For each entry, the response to one request whose path contains it is lost. */
  lose = [];
  /** Functions that respond to the next requests in place of the server. */
  canned = [];
  /** Gets the record of each other request, and may return such a function for it. */
  intercept = () => undefined;
  down = false;
  /** Functions of the path that delay a request and its response. */
  beforeForward = () => {};
  holdBack = () => {};

  constructor(target) {
    super({ keepAliveTimeout: 3 * PATIENCE });
    this.on("request", (request, response) => this.#forward(target, request, response).catch(() => response.destroy()));
  }

  get url() {
    return `http://127.0.0.1:${this.address().port}`;
  }

  requests(part) {
    return this.seen.filter(({ path }) => path.includes(part));
  }

  async #forward(target, request, response) {
    const { url: path, method, headers } = request;
    const body = await buffer(request);
    const record = { path, headers, bytes: body, body: body.toString(), port: request.socket.remotePort, time: performance.now() };
    this.seen.push(record);
    response.on("finish", () => (record.isAnswered = true));

    const respond = this.canned.shift() ?? this.intercept(record);
    if (respond) return respond(response);
    if (this.down) return response.destroy();
    this.beforeForward(path);

    const outgoing = http.request(target, { path, method, headers, agent: false }).end(body);
    outgoing.on("error", () => response.destroy());
    response.on("close", () => outgoing.destroy());
    const [incoming] = await once(outgoing, "response");
    const content = await buffer(incoming);
    await this.holdBack(path);

    const lost = this.lose.findIndex((part) => path.includes(part));
    if (lost < 0) return response.writeHead(incoming.statusCode, incoming.headers).end(content);
    this.lose.splice(lost, 1);
    response.destroy();
  }
}
