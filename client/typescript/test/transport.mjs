import assert from "node:assert/strict";

import { Client, ClosedError, InvalidArgumentError, NotFoundError, OutcomeUnknownError, parseDuration, TooLargeError, UnavailableError } from "nekoq";

import { eventually, it, server } from "./support.mjs";

const json = (text) => (response) => response.writeHead(200, { "Content-Type": "application/json" }).end(text);

it("reuses its connection", async ({ proxied, proxy, name }) => {
  for (let count = 0; count < 3; count++) await proxied.kv.get(name);
  assert.equal(new Set(proxy.seen.map(({ port }) => port)).size, 1);
});

it("fails over, and stays with the node that responds", async ({ connect, proxy, name }) => {
  proxy.down = true;
  const client = connect([proxy.url, proxy.url, server.url]);
  await client.kv.put(name, "1");
  const failures = proxy.seen.length;
  assert.equal((await client.kv.get(name)).text, "1");
  assert.equal(proxy.seen.length, failures);
});

it("moves a read from a node that is behind to one that is ready, or stays", async ({ connect, proxy }) => {
  const behind = (response) => response.writeHead(200, { "Content-Type": "application/json", "Nekoq-Behind": "true" }).end('{"revision":-1}');
  const status = (text, code) => (response) => response.writeHead(code).end(text);
  const client = connect([proxy.url, proxy.url]);
  const read = async () => (await client.call("warehouse-status", { stale: true })).revision;

  proxy.canned = [behind, status("ok", 200), json('{"revision":7}')];
  assert.equal(await read(), 7);
  assert.notEqual(proxy.seen[0].port, proxy.seen[2].port);

  proxy.canned = [behind, status("no leader", 503)];
  assert.equal(await read(), -1);
  assert.equal(proxy.requests("/readyz").length, 2);
});

it("warns once of a node that is behind", async ({ proxied, proxy, warnings }) => {
  const behind = (response) => response.writeHead(200, { "Content-Type": "application/json", "Nekoq-Behind": "true" }).end("{}");
  for (const count of [1, 2]) {
    proxy.canned = [behind, behind];
    for (let i = 0; i < 3; i++) await proxied.call("warehouse-status", { stale: true }); // the last response is current
    assert.equal(warnings.filter((text) => text.includes("may be out of date")).length, count);
  }
});

it("honours Retry-After", async ({ proxied, proxy, name }) => {
  proxy.canned = [(response) => response.writeHead(429, { "Retry-After": "1" }).end("busy")];
  await proxied.kv.get(name);
  assert.ok(proxy.seen[1].time - proxy.seen[0].time >= 1000);
});

it("leaves a stopping node at once", async ({ proxy, startProxy, connect, name }) => {
  const other = await startProxy();
  const problem = JSON.stringify({ code: "shutting_down", detail: "injected", retryable: true });
  proxy.canned = other.canned = [(response) => response.writeHead(503, { "Retry-After": "3600" }).end(problem)];
  await connect([proxy.url, other.url]).kv.get(name);
  assert.equal(proxy.seen.length + other.seen.length, 2);
});

it("tells an unknown outcome from a failure", async ({ proxied, proxy, connect, name }) => {
  const giveUp = (response) => response.writeHead(503, { "Retry-After": "3600" }).end();
  await proxied.kv.put(name, "opens the session");
  proxy.canned = [giveUp];
  await assert.rejects(proxied.kv.put(name, "1"), UnavailableError);
  proxy.canned = [(response) => response.destroy(), giveUp];
  await assert.rejects(proxied.kv.put(name, "1"), OutcomeUnknownError);

  proxy.canned = [() => {}];
  proxy.down = true;
  await assert.rejects(connect(proxy.url, { timeout: 100 }).kv.get(name), UnavailableError);
});

it("has typed errors", async ({ client, name }) => {
  await assert.rejects(client.call("mq-queue-get", { queue: name }), (error) => {
    assert.ok(error instanceof NotFoundError && error.requestId);
    assert.deepEqual([error.name, error.code, error.status], ["NotFoundError", "not_found", 404]);
    return true;
  });
  await assert.rejects(client.call("mq-queue-set", { queue: name, ack_wiat: "1s" }), InvalidArgumentError);
  await assert.rejects(client.call("constructor", {}), /unknown operation/);
  await assert.rejects(client.call("warehouse-get", { key: name, colour: 1 }), /no parameter "colour"/);
  await assert.rejects(client.kv.get(""), /non-empty/);
  await assert.rejects(client.kv.put(name, {}), /JSON.stringify/);
  await assert.rejects(client.call("warehouse-get", { key: name }, { idempotencyKey: "k" }), /does not accept/);
});

it("bounds and checks responses", async ({ connect, proxy, name }) => {
  const client = connect(proxy.url, { maxResponseBytes: 1000 });
  proxy.canned = [(response) => response.write("x".repeat(1001)), json("{"), (response) => response.writeHead(302, { Location: "/" }).end()];
  await assert.rejects(client.kv.get(name), TooLargeError);
  await assert.rejects(client.kv.get(name), /not valid JSON/);
  await assert.rejects(client.kv.get(name), { status: 302 });

  proxy.canned = [(response) => response.writeHead(200, { "Content-Length": 9 }).write("{", () => response.destroy())];
  assert.equal(await client.kv.get(name), undefined);
});

it("does not take an HTML page for a success", async ({ proxied, proxy, name }) => {
  const page = (response) => response.writeHead(200, { "Content-Type": "text/html; charset=utf-8" }).end("<html>");
  await proxied.kv.delete(name); // opens the session
  proxy.canned = [page, (response) => response.writeHead(503, { "Retry-After": "3600" }).end()];
  await assert.rejects(proxied.kv.put(name, "1"), OutcomeUnknownError);

  proxy.canned = [page];
  assert.equal(await proxied.kv.get(name), undefined);
  proxy.canned = [page];
  assert.equal(String(await proxied.call("docs", {})), "<html>");
});

it("keeps the digits of 64-bit numbers", async ({ client, proxied, proxy, name }) => {
  await client.ids.create(name, "sequence", { start: "9007199254740993" });
  assert.equal(await client.ids.next(name), "9007199254740993");

  proxy.canned = [json('[18446744073709551615, -9007199254740993, 9007199254740991, 0.12345678901234567, "\\":12345678901234567890"]')];
  const expected = ["18446744073709551615", "-9007199254740993", 9007199254740991, Number("0.12345678901234567"), '":12345678901234567890'];
  assert.deepEqual(await proxied.call("auth-self", {}), expected);
});

it("aborts requests by signal and by close", async ({ proxied, proxy, name }) => {
  proxy.canned = [() => {}, () => {}];
  const controller = new AbortController();
  const reason = new Error("enough");
  const first = assert.rejects(proxied.kv.get(name, { signal: controller.signal }), reason);
  const second = assert.rejects(proxied.kv.get(name), ClosedError);
  await eventually(() => proxy.seen.length === 2);

  controller.abort(reason);
  await first;
  await proxied.close();
  await second;
  await assert.rejects(proxied.discovery.lookup(name), ClosedError);
});

it("rejects invalid options", () => {
  for (const [options, message] of [
    [server.url, /object of options/],
    [{ url: server.url }, /unknown option "url"/],
    [{ endpoints: [] }, /empty/],
    [{ endpoints: `${server.url}/v1` }, /invalid endpoint/],
    [{ endpoints: "http://me:secret@127.0.0.1" }, /cannot contain credentials/],
    [{ endpoints: server.url, ca: "ca.pem" }, /https/],
    [{ ca: Buffer.from("text") }, /PEM/],
    [{ user: "me" }, /user and password/],
    [{ token: "a\nb" }, /printable/],
    [{ timeout: 0 }, /positive/],
    [{ timeout: "soon" }, /invalid duration/],
  ]) {
    assert.throws(() => new Client(options), message);
  }
});

it("parses durations", () => {
  assert.deepEqual(["2m0s", "1h1.5s", "250ms", "1500µs", "1d", "30", "-1s"].map(parseDuration), [120e3, 3601500, 250, 1.5, 864e5, 30e3, -1000]);
  assert.deepEqual(["1d12h", "1.5d"].map(parseDuration), [36 * 36e5, 36 * 36e5]);
  for (const text of ["", "s", "1x", "1s1"]) assert.throws(() => parseDuration(text), RangeError);
});

it("always says whether a seek skips", async ({ proxied, proxy }) => {
  proxy.canned = [json('{"messages":0}'), json('{"messages":0}')];
  await proxied.call("mq-seek", { queue: "work", topic: "orders" });
  await proxied.call("mq-seek", { queue: "work", topic: "orders", skip: true });
  assert.deepEqual(proxy.seen.map(({ body }) => JSON.parse(body).skip), [false, true]);
});
