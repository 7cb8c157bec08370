// Numbered writes take effect once, however often they are sent.

import assert from "node:assert/strict";

import { OutcomeUnknownError, UnavailableError } from "nekoq";

import { eventually, it, json, makeQueue, problem, server } from "./support.mjs";

const lost = (response) => response.destroy();
const opened = (proxy) => proxy.seen.filter(({ path }) => path === "/v1/system/sessions").length;

const parameters = (proxy) => proxy.requests("request_number=").map(({ path }) => path.split("request_number=")[1].split("."));

/** Returns the session, the number and the oldest unfinished number of each request. Numbers have gaps, so it gives their positions. */
function numbers(proxy) {
  const positions = new Map();
  for (const [session, requests] of Map.groupBy(parameters(proxy), ([id]) => id)) {
    const used = [...new Set(requests.map(([, number]) => number))].sort((a, b) => a - b);
    used.forEach((number, index) => positions.set(`${session}.${number}`, String(index + 1)));
  }
  return parameters(proxy).map(([session, ...rest]) => [session, ...rest.map((number) => positions.get(`${session}.${number}`))]);
}

/** Accepts puts without the server, for the tests that make thousands. */
const acceptPuts = ({ path }) => (path.includes("/kv/") ? json({ revision: 1 }) : undefined);

const endSession = (client, proxy) => client.call("system-session-close", { id: numbers(proxy).at(-1)[0] });

it("repeats a write with its number, and never invents a key", async ({ client, proxied, proxy, name }) => {
  await client.ids.create(name, "sequence");
  proxy.lose = ["/sessions", "/ids", "/ids"];
  assert.deepEqual([await proxied.ids.next(name), await proxied.ids.next(name)], ["1", "2"]);

  assert.deepEqual(numbers(proxy).map(([, number, oldest]) => `${number}.${oldest}`), ["1.1", "1.1", "1.1", "2.2"]);
  assert.ok(proxy.seen.every(({ headers }) => !headers["idempotency-key"]));
});

it("publishes once despite a lost response", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await client.mq.createTopic(`${name}-log`, { kind: "log" });
  for (const topic of [name, `${name}-log`]) {
    proxy.lose = ["/messages"];
    await proxied.mq.publish(topic, "once");
  }

  assert.equal(proxy.requests("/messages").length, 4);
  assert.equal((await client.mq.peek(name)).length, 1);
  assert.equal((await client.call("mq-log-read", { topic: `${name}-log` })).messages.length, 1);
});

it("returns a secret despite a lost response", async ({ proxied, proxy, name }) => {
  await proxied.call("auth-user-set", { user: name });
  proxy.lose = ["/tokens"];
  assert.ok((await proxied.call("auth-token-create", { user: name })).token);
  assert.deepEqual(proxy.lose, []);
});

it("sends a request once if it would act again", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  for (const verb of ["ask", "purge", "redrive"]) {
    proxy.lose = [`/${verb}`];
    await assert.rejects(proxied.call(`mq-${verb}`, { queue: name }), OutcomeUnknownError);
    assert.equal(proxy.requests(`/${verb}`).length, 1);
  }
});

it("opens no session for reads, idempotent changes and writes with a key", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await proxied.kv.get(name);
  await proxied.call("mq-purge", { queue: name });
  await proxied.ids.next(name, { idempotencyKey: name });

  assert.deepEqual(proxy.seen.map(({ headers }) => headers["idempotency-key"]), [undefined, undefined, name]);
  assert.deepEqual(numbers(proxy), []);
});

it("opens one session for all writes, even if the first of them leaves", async ({ proxied, proxy, name }) => {
  const { promise: mayRespond, resolve: respond } = Promise.withResolvers();
  proxy.holdBack = () => mayRespond;
  proxy.intercept = acceptPuts;
  const controller = new AbortController();
  const first = proxied.kv.put(`${name}/first`, "", { signal: controller.signal });
  const others = Array.from({ length: 2100 }, () => proxied.kv.put(name, ""));

  await eventually(() => opened(proxy));
  controller.abort(new Error("enough"));
  await assert.rejects(first, /enough/);
  respond();

  await Promise.all(others);
  assert.equal(new Set(numbers(proxy).map(([, number]) => number)).size, others.length);
  assert.deepEqual([opened(proxy), proxy.requests("first")], [1, []]);
});

it("does not let a write that times out fail the others that wait for the session", async ({ proxied, proxy, name }) => {
  const impatient = proxied.call("warehouse-put", { key: name }, { timeout: 200 }).catch((error) => error);
  proxy.holdBack = () => impatient;
  await proxied.kv.put(name, "");
  assert.ok((await impatient) instanceof UnavailableError);
});

it("knows that a write has failed if only its session was requested", async ({ proxied, proxy, name }) => {
  proxy.canned = [lost, problem(504, "outcome_unknown"), problem(403, "forbidden")];
  await assert.rejects(proxied.kv.put(name, ""), { code: "forbidden" });
});

it("goes on in a new session past one slow write", async ({ client, proxied, proxy, name }) => {
  await client.ids.create(name, "sequence");
  const { promise: mayRespond, resolve: respond } = Promise.withResolvers();
  proxy.holdBack = (path) => path.includes("/ids") && mayRespond;
  proxy.lose = ["/ids"];
  const slow = proxied.ids.next(name);
  await eventually(() => numbers(proxy).length === 1);

  proxy.intercept = acceptPuts;
  await Promise.all(Array.from({ length: 2100 }, () => proxied.kv.put(name, "")));
  respond();
  assert.equal(await slow, "1");

  const [[session]] = numbers(proxy);
  const inFirst = numbers(proxy).filter(([id]) => id === session);
  assert.deepEqual([opened(proxy), inFirst.length], [2, 2048 + 1]);
  assert.ok(inFirst.every(([, , oldest]) => oldest === "1"));
});

it("replaces an expired session, unless an attempt may have taken effect", async ({ client, proxied, proxy, name }) => {
  await client.ids.create(name, "sequence");
  await proxied.ids.next(name);
  await endSession(client, proxy);
  assert.equal(await proxied.ids.next(name), "2");

  proxy.lose = ["/ids"];
  proxy.holdBack = (path) => proxy.lose.length > 0 && path.includes("/ids") && endSession(client, proxy);
  await assert.rejects(proxied.ids.next(name), OutcomeUnknownError);
  assert.equal(await proxied.ids.next(name), "4");
  assert.equal(opened(proxy), 3);
});

it("does not reuse the number that a clone of the process has taken", async ({ client, proxied, proxy, name }) => {
  await proxied.kv.put(name, "before the snapshot");
  const [[session, last]] = parameters(proxy);
  const next = Number(last) + 1;
  await fetch(`${server.url}/v1/warehouse/kv/${name}?request_number=${session}.${next}.${next}`, { method: "PUT", body: "the clone" });

  await proxied.kv.put(name, "the original");
  assert.equal((await client.kv.get(name)).text, "the original");
});

it("gives up when every new session has expired", async ({ proxied, proxy, name }) => {
  proxy.canned = Array(3).fill([json({ id: "1" }), problem(409, "session_expired")]).flat();
  await assert.rejects(proxied.kv.put(name, ""), { code: "session_expired" });
  assert.equal(proxy.seen.length, 6);
});

it("survives a pause that has ended both its session and its connection", async ({ t, client, proxied, proxy, name }) => {
  await proxied.kv.put(name, "before");
  await endSession(client, proxy);
  const later = Date.now() + 3_600_000;
  t.mock.method(Date, "now", () => later);

  proxy.canned = [lost];
  await proxied.kv.put(name, "after");
  assert.equal((await client.kv.get(name)).text, "after");
});

it("takes a new number when permissions have changed, five times at most", async ({ proxied, proxy, name }) => {
  const changed = problem(409, "conflict", { errors: [{ field: "auth_revision" }] });
  await proxied.kv.put(name, "");
  proxy.canned = [lost, changed];
  await proxied.kv.put(name, "");
  assert.deepEqual(numbers(proxy).map(([, number]) => number), ["1", "2", "2", "3"]);

  proxy.canned = Array(6).fill(changed);
  await assert.rejects(proxied.kv.put(name, ""), { code: "conflict" });
  assert.equal(proxy.canned.splice(0).length, 1);
});

it("takes a new number after a rate limit, unless an attempt may have taken effect", async ({ proxied, proxy, name }) => {
  const throttled = problem(429, "too_many_requests", { retryable: true });
  await proxied.kv.put(name, "");
  proxy.canned = [throttled, lost, throttled];
  await proxied.kv.put(name, "");
  assert.deepEqual(numbers(proxy).map(([, number]) => number), ["1", "2", "3", "3", "3"]);
});

it("does not take a rejection that ignores the session for the result of an earlier attempt", async ({ proxied, proxy, name }) => {
  await proxied.kv.put(name, "");
  for (const code of ["forbidden", "unauthenticated", "internal", "service_off"]) {
    proxy.canned = [problem(400, code)];
    await assert.rejects(proxied.kv.put(name, ""), { code });
    proxy.canned = [lost, problem(400, code)];
    await assert.rejects(proxied.kv.put(name, ""), OutcomeUnknownError);
  }

  proxy.canned = [lost];
  await assert.rejects(proxied.kv.put(name, "", { ifRevision: 0 }), { code: "revision_mismatch" });
});

it("asks for an upgrade of a node that has no sessions", async ({ proxied, proxy, name }) => {
  const tooOld = { code: "version_too_old", message: /upgrade the nodes before the SDK/ };
  proxy.canned = [problem(404, "not_found")];
  await assert.rejects(proxied.kv.put(name, ""), tooOld);

  await proxied.kv.put(name, "");
  const rejection = problem(400, "unknown_field", { errors: [{ field: "request_number" }] });
  proxy.canned = [rejection];
  await assert.rejects(proxied.kv.put(name, ""), tooOld);
  proxy.canned = [lost, rejection];
  await assert.rejects(proxied.kv.put(name, ""), OutcomeUnknownError);
});

it("rejects a response without a session ID", async ({ proxied, proxy, name }) => {
  proxy.canned = [json({})];
  await assert.rejects(proxied.kv.put(name, ""), /no session ID/);
});

it("closes its session, and ends even if that gets no response", async ({ connect, proxied, proxy, name }) => {
  await proxied.kv.put(name, "");
  await proxied.close();
  const [[session]] = numbers(proxy);
  const response = await fetch(`${server.url}/v1/warehouse/kv/${name}?request_number=${session}.2.2`, { method: "PUT", body: "" });
  assert.equal((await response.json()).code, "session_expired");

  const other = connect(proxy.url);
  await other.kv.put(name, "");
  proxy.canned = [() => {}];
  await other.close();
});
