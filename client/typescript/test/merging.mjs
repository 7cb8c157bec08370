// Concurrent enqueues and publishes share requests, and each caller still gets what it would get alone.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { setImmediate } from "node:timers/promises";

import { ClosedError, InvalidArgumentError, OutcomeUnknownError, TooLargeError, UnavailableError, UnroutedError } from "nekoq";

import { splitFrames } from "../dist/frames.js";
import { eventually, it, json, LONG, makeQueue, problem } from "./support.mjs";

const lost = (response) => response.destroy();
const range = (length) => Array.from({ length }, (_, index) => String(index));

/** Returns the number of messages in each request, in descending order. */
const sizes = (proxy) => proxy.requests("/messages").map(({ bytes }) => splitFrames(bytes).length - 1).sort((a, b) => b - a);

async function stored(client, queue) {
  const messages = await client.mq.peek(queue, { limit: 10_000 });
  return messages.filter(({ text }) => text !== "first");
}

const storedTexts = async (client, queue) => (await stored(client, queue)).map(({ text }) => text);

/**
 * Declares a test whose `merged` makes the given calls share one request. Two other calls, with the body "first", go alone
 * before them. `canned` responds to the requests after those.
 */
function itMerges(title, body, { queue, timeout } = {}) {
  it(title, async (tools) => {
    const { client, connect, proxy, name } = tools;
    await makeQueue(client, name, queue);
    const proxied = timeout ? connect(proxy.url, { timeout }) : tools.proxied;
    await eventually(() => proxied.kv.put(name, "opens the session").catch(() => false));

    const merged = async (calls, canned = []) => {
      await setImmediate(); // an earlier batch counts as in flight until then
      proxy.intercept = ({ body: text }) => (text.endsWith("first") ? json({ ids: ["1-0"], revision: 1 }) : canned.shift());

      const first = [proxied.mq.enqueue(name, "first"), proxied.mq.enqueue(name, "first")];
      const results = await Promise.allSettled([...first, ...calls()]);
      return results.slice(first.length).map(({ value, reason }) => value ?? reason);
    };
    await body({ ...tools, proxied, merged });
  });
}

itMerges("gives each caller its own IDs, and keeps their order", async ({ client, proxied, proxy, merged, name }) => {
  const ids = await merged(() => [...range(10).map((n) => proxied.mq.enqueue(name, n)), proxied.mq.enqueueMany(name, ["10", "11"])]);

  assert.deepEqual(sizes(proxy), [12, 1, 1]);
  assert.deepEqual((await stored(client, name)).map(({ id, text }) => [id, text]), ids.flat().map((id, n) => [id, String(n)]));
});

it("sends lone calls at once, without a timer", async ({ t, client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await Promise.all(range(20).map((n) => proxied.mq.enqueue(name, n)));
  await setImmediate();

  const timers = t.mock.method(globalThis, "setTimeout");
  for (const n of range(3)) await proxied.mq.enqueue(name, n);
  assert.ok(timers.mock.calls.every(({ arguments: [, delay] }) => delay > 1000));
  assert.deepEqual(sizes(proxy), [18, ...Array(5).fill(1)]);
});

itMerges("sends delayed and large messages alone", async ({ proxied: { mq }, proxy, merged, name }) => {
  const large = "é".repeat(65 << 10);
  const alone = [["", { delay: 1 }], ["", { at: new Date() }], [large], ["", { headers: { a: "x".repeat(129 << 10) } }]];
  await merged(() => [mq.enqueue(name, "a"), ...alone.map((call) => mq.enqueue(name, ...call)), mq.enqueueMany(name, range(65)), mq.enqueue(name, "b")]);
  assert.deepEqual(sizes(proxy), [65, 2, ...Array(6).fill(1)]);
});

itMerges("limits the messages and bytes of a request", async ({ proxied: { mq }, proxy, merged, name }) => {
  await merged(() => range(1030).map((n) => mq.enqueue(name, n)));
  assert.deepEqual(sizes(proxy), [512, 512, 6, 1, 1]);

  proxy.seen = [];
  await merged(() => range(20).map(() => mq.enqueue(name, Buffer.alloc(60 << 10))));
  assert.deepEqual(sizes(proxy), [9, 9, 2, 1, 1]);
});

itMerges("sends what a caller passed, whatever it changes afterwards", async ({ client, proxied, merged, name }) => {
  const bytes = Buffer.from("before");
  const value = { text: "before" };
  const headers = { list: ["before", "too"] };
  await merged(() => {
    const calls = [proxied.mq.enqueue(name, bytes, { headers }), proxied.mq.enqueue(name, value)];
    bytes.fill("x");
    value.text = headers.list[0] = "after";
    return calls;
  });

  const [first, second] = await stored(client, name);
  assert.deepEqual([first.text, first.headers, second.json()], ["before", { list: ["before", "too"] }, { text: "before" }]);
});

itMerges("fails only the callers whose messages are bad", async ({ client, proxied: { mq }, merged, name }) => {
  const bad = [[NaN], ["\ud83c"], ["", { headers: { cut: "\ud83c" } }], ["", { priority: 1n }], ["", { priority: 256 }], ["", { key: "other" }]];
  const [, ...errors] = await merged(() => [mq.enqueue(name, "good"), ...bad.map((call) => mq.enqueue(name, ...call))]);

  assert.deepEqual(errors.map(({ constructor }) => constructor), [...Array(4).fill(TypeError), InvalidArgumentError, InvalidArgumentError]);
  assert.deepEqual(await storedTexts(client, name), ["good"]);
});

itMerges(
  "fills a queue that has no room for the whole request",
  async ({ client, proxied, merged, name }) => {
    const results = await merged(() => range(5).map((n) => proxied.mq.enqueue(name, n)));
    assert.deepEqual(results.map(({ code }) => code).sort(), ["quota_exceeded", "quota_exceeded", undefined, undefined, undefined]);
    assert.equal((await stored(client, name)).length, 3);
  },
  { queue: { max_messages: 3 } },
);

itMerges("splits a request that is too much for a rate limit or a proxy", async ({ client, proxied, proxy, merged, name }) => {
  const throttled = problem(429, "too_many_requests", { retryable: true });
  for (const rejection of [throttled, (response) => response.writeHead(413).end()]) {
    await merged(() => range(3).map((n) => proxied.mq.enqueue(name, n)), [rejection]);
  }

  assert.deepEqual(sizes(proxy), [3, 3, ...Array(10).fill(1)]);
  assert.equal((await stored(client, name)).length, 6);
});

itMerges("stores a request once despite a lost response", async ({ client, proxied, proxy, merged, name }) => {
  proxy.lose = ["/messages"];
  const ids = await merged(() => range(3).map((n) => proxied.mq.enqueue(name, n)));
  assert.deepEqual((await stored(client, name)).map(({ id }) => id), ids);
  assert.deepEqual(sizes(proxy), [3, 3, 1, 1]);
});

itMerges("does not split a request that may have been stored", async ({ proxied, proxy, merged, name }) => {
  const calls = () => range(3).map((n) => proxied.mq.enqueue(name, n));
  const errors = await merged(calls, [lost, problem(429, "too_many_requests", { retryable: true }), problem(413, "too_large")]);

  assert.ok(errors.every((error) => error instanceof OutcomeUnknownError && error.cause instanceof TooLargeError));
  assert.equal(new Set(errors).size, 3);
  assert.deepEqual(sizes(proxy), [3, 3, 3, 1, 1]);
});

itMerges("ignores a repeated ID within a request", async ({ client, proxied, merged, name }) => {
  const ids = await merged(() => ["a", "b", "a"].map((id, n) => proxied.mq.enqueue(name, String(n), { id })));
  assert.equal(ids[2], ids[0]);
  assert.deepEqual(await storedTexts(client, name), ["0", "1"]);
});

itMerges("leaves out a caller that aborts in time, and serves the others if one aborts later", async ({ client, proxied, proxy, merged, name }) => {
  const [early, late] = [new AbortController(), new AbortController()];
  proxy.beforeForward = () => late.abort("late");
  const results = await merged(() => {
    const signals = [AbortSignal.abort("before"), early.signal, late.signal, undefined];
    const calls = signals.map((signal, n) => proxied.mq.enqueue(name, String(n), { signal }));
    early.abort("early");
    return calls;
  });

  assert.deepEqual(results, ["before", "early", "late", (await stored(client, name))[1].id]);
  assert.deepEqual(await storedTexts(client, name), ["2", "3"]);
});

itMerges(
  "ends a request that all its callers have left",
  async ({ proxied, merged, name }) => {
    const controller = new AbortController();
    const { promise: closed, resolve } = Promise.withResolvers();
    const stall = (response) => {
      response.on("close", resolve);
      controller.abort("enough");
    };

    const results = await merged(() => range(2).map((n) => proxied.mq.enqueue(name, n, { signal: controller.signal })), [stall]);
    assert.deepEqual(results, ["enough", "enough"]);
    await closed;
  },
  { timeout: LONG },
);

itMerges(
  "gives up at the timeout",
  async ({ proxied, merged, name }) => {
    const errors = await merged(() => range(2).map((n) => proxied.mq.enqueue(name, n)), [() => {}]);
    assert.ok(errors.every((error) => error instanceof OutcomeUnknownError));
  },
  { timeout: 2000 },
);

itMerges("tells each caller if no node has served the request", async ({ proxied, merged, name }) => {
  const down = (response) => response.writeHead(503, { "Retry-After": "3600" }).end();
  const errors = await merged(() => range(2).map((n) => proxied.mq.enqueue(name, n)), [down]);
  assert.ok(errors.every((error) => error instanceof UnavailableError));
});

itMerges("fails the waiting callers when the client closes", async ({ proxied, merged, name }) => {
  const [first, second] = await merged(() => [proxied.mq.enqueue(name, "0"), proxied.mq.enqueue(name, "1"), proxied.close().then(() => "closed")]);
  assert.ok(first instanceof ClosedError && second instanceof ClosedError && first !== second);
});

itMerges("sends a request in the context of none of its callers", async ({ proxied, merged, name, defer }) => {
  const tenant = new AsyncLocalStorage();
  const seen = [];
  const record = () => seen.push(tenant.getStore());
  subscribe("http.client.request.created", record);
  defer(() => unsubscribe("http.client.request.created", record));

  const enqueue = (n) => proxied.mq.enqueue(name, n).then(() => tenant.getStore());
  assert.deepEqual(await merged(() => range(3).map((n) => tenant.run(n, enqueue, n))), range(3));
  assert.deepEqual(new Set(seen), new Set([undefined]));
});

it("merges publishes once it knows the topic, and tells each caller whether its message was routed", async ({ client, proxied, proxy, name }) => {
  await client.mq.createTopic(name);
  await client.mq.createQueue(name);
  await client.mq.bind(name, name, { key: "routed" });
  const publish = (key) => proxied.mq.publish(name, "", { key, unrouted: "error" }).then(() => "stored", (error) => error);
  await Promise.all(Array(4).fill("routed").map(publish));

  const [, , first, error, last] = await Promise.all(["routed", "routed", "routed", "stray", "routed"].map(publish));
  assert.deepEqual(sizes(proxy), [3, ...Array(6).fill(1)]);
  assert.ok(error instanceof UnroutedError && error.message.includes('"stray"'));
  assert.deepEqual([first, last, error.indexes, error.ids.length], ["stored", "stored", [0], 1]);
});

for (const [kind, topic] of Object.entries({ "an event log": { kind: "log" }, "an at_most_once topic": { level: "at_most_once" } })) {
  it(`merges nothing for ${kind}`, async ({ client, proxied, proxy, name }) => {
    await client.mq.createTopic(name, topic);
    await proxied.mq.publish(name, "", { unrouted: "ignore" });
    await Promise.all(range(5).map((n) => proxied.mq.publish(name, n, { unrouted: "ignore" })));
    assert.deepEqual(sizes(proxy), Array(6).fill(1));
  });
}

it("enqueues many messages, all or none", async ({ client, name }) => {
  await makeQueue(client, name);
  await assert.rejects(client.mq.enqueueMany(name, ["good", { body: "", key: "other" }]), /key/);
  await assert.rejects(client.mq.enqueueMany(name, range(1001)), /1,?000/);
  await assert.rejects(client.mq.enqueueMany(name, [{ order: 1 }]), /pass each JSON body as \{ body \}/);
  assert.deepEqual(await client.mq.enqueueMany(name, []), []);

  const bodies = ["🎉", "", new Uint16Array([0xff, 0x100, 0]).subarray(0, 2), { body: { order: 1 }, headers: { a: "b" } }];
  const ids = await client.mq.enqueueMany(name, bodies);
  const messages = [];
  await client.mq.consume(name, (message) => messages.push(message));
  await eventually(() => messages.length === bodies.length);

  assert.deepEqual(messages.map(({ id }) => id), ids);
  assert.deepEqual(messages.map(({ body }) => body), ["🎉", "", [0xff, 0, 0, 1], '{"order":1}'].map((body) => Buffer.from(body)));
  assert.deepEqual(messages[3].headers, { a: "b" });
});

it("receives raw bodies that do not keep the whole response in memory", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  const bodies = range(8).map((n) => Buffer.alloc(100_000, n));
  await client.mq.enqueueMany(name, bodies);

  const received = [];
  await proxied.mq.consume(name, ({ body }) => received.push(body), { prefetch: 8 });
  await eventually(() => received.length === bodies.length);
  assert.deepEqual(received, bodies);
  assert.ok(received.every(({ buffer }) => buffer.byteLength < 200_000));
  assert.equal(proxy.requests("/take")[0].headers.accept, "application/vnd.nekoq.frames");
});

it("rejects a response whose frames do not fit its messages", async ({ proxied, proxy, name }) => {
  const document = '{"messages":[{"id":"1"}]}';
  const frame = `\0\0\0${String.fromCharCode(document.length)}${document}`;
  for (const body of ["", frame, `${frame}\0\0`, `${frame}\0\0\0\x02a`]) {
    proxy.canned = [(response) => response.writeHead(200, { "Content-Type": "application/vnd.nekoq.frames" }).end(body)];
    await assert.rejects(proxied.mq.consume(name, () => {}), { code: "internal" });
  }
});
