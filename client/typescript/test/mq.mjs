import assert from "node:assert/strict";

import { NotFoundError, Reject, Retry, step } from "nekoq";

import { aborted, eventually, it, LONG, makeQueue, PATIENCE, queueCounts } from "./support.mjs";

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
const acked = (client, name, count) => eventually(async () => (await queueCounts(client, name)).acked === count);

it("delivers text, bytes and headers", async ({ client, name }) => {
  await makeQueue(client, name);
  const first = await client.mq.publish(name, Buffer.from("text"), { key: "a.b", id: "1", traceparent });
  assert.equal(await client.mq.publish(name, "a duplicate", { id: "1" }), first);
  const batch = await client.mq.publishMany(name, [Buffer.of(255), Buffer.of(), { body: "[1]", headers: { a: "b" } }]);

  const messages = [];
  await client.mq.consume(name, (message) => messages.push(message));
  await acked(client, name, 4);
  assert.deepEqual(messages.map(({ id }) => id), [first, ...batch]);
  assert.deepEqual(messages.map(({ body }) => body.toString("latin1")), ["text", "\xff", "", "[1]"]);
  assert.deepEqual([messages[0].key, messages[0].headers, messages[3].json()], ["a.b", { traceparent }, [1]]);
});

it("enqueues once to a queue with any name", async ({ client, proxied, proxy, name }) => {
  const queue = `${name}/../a b?c#%2F`;
  await client.mq.createQueue(queue);
  proxy.lose = ["/messages"];
  const id = await proxied.mq.enqueue(queue, "hello");

  const { messages } = await client.call("mq-peek", { queue });
  assert.deepEqual(messages.map((message) => [message.id, message.key]), [[id, queue]]);
});

it("enqueues with an ID and a delay", async ({ client, name }) => {
  await client.mq.createQueue(name, { dedupeWindow: 3_600_000 });
  const first = await client.mq.enqueue(name, "hello", { id: "a", delay: 3_600_000 });
  assert.equal(await client.mq.enqueue(name, "again", { id: "a" }), first);

  await client.transact(["a", "b"].map((id) => step.enqueue(name, "", { id, delay: 3_600_000 })));
  const { groups } = await client.mq.getQueue(name);
  assert.deepEqual([groups[0].waiting, groups[0].delayed], [0, 2]);
});

it("reports mistakes in a consumer at once", async ({ client, name }) => {
  await assert.rejects(client.mq.consume(name, () => {}), NotFoundError);
  await assert.rejects(client.mq.consume(name, () => {}, { concurrency: 0 }), /concurrency is 0/);
  await assert.rejects(client.mq.consume(name, {}), /must be a function/);
});

it("publishes and acknowledges once despite lost responses", async ({ client, proxied, proxy, name, warnings }) => {
  await makeQueue(client, name);
  proxy.lose = ["/messages", "/receipts/ack"];
  await proxied.mq.publish(name, "once");
  const consumer = await proxied.mq.consume(name, () => consumer.stop());
  await consumer.wait();

  const { published, acked } = await queueCounts(client, name);
  assert.deepEqual([published, acked, proxy.lose, warnings], [1, 1, [], []]);
});

it("retries and rejects", async ({ client, name }) => {
  await makeQueue(client, name);
  await client.mq.publishMany(name, ["bug", "poison", "busy"]);
  const consumer = await client.mq.consume(name, async ({ text, attempt }) => {
    if (text === "bug") throw new Error("é".repeat(1000));
    if (text === "poison") throw new Reject("unreadable");
    if (attempt === 1) throw new Retry("busy", { delay: 0 });
  });
  await acked(client, name, 1);
  await consumer.close();

  // The failed message waits out the queue's back-off.
  const { delivered, dead, held } = await queueCounts(client, name);
  assert.deepEqual([delivered, dead, held], [4, 1, 1]);
  assert.match(JSON.stringify(await client.call("mq-dead-list", { queue: name })), /unreadable/);
});

it("fails only the message whose delay is too long", async ({ client, name, warnings }) => {
  await makeQueue(client, name);
  await client.mq.publishMany(name, ["1e15", "3153600000000", ""]);
  const consumer = await client.mq.consume(name, ({ text }) => {
    if (text) throw new Retry("busy", { delay: Number(text) });
  });
  await acked(client, name, 1);
  consumer.stop();
  await consumer.wait();
  assert.equal(warnings.filter((text) => text.includes("at most 100 years")).length, 1);
});

it("shows none of the consumer's bookkeeping in a message", async ({ client, name }) => {
  await makeQueue(client, name);
  await client.mq.publish(name, "x");
  const [queued] = await client.mq.peek(name);
  const { promise, resolve } = Promise.withResolvers();
  await client.mq.consume(name, resolve);

  const fields = ["id", "body", "topic", "key", "headers", "attempt", "order", "receipt"];
  assert.deepEqual(Reflect.ownKeys(await promise), fields);
  assert.deepEqual(Reflect.ownKeys(queued), [...fields, "state", "since", "lastError", "stack", "blockedBy", "consumer", "due"]);
});

it("extends a message until it is lost", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name, { ack_wait: "300ms", max_deliveries: 1000 });
  await client.mq.publish(name, "slow");
  let lost = 0;
  await proxied.mq.consume(name, ({ signal }) => aborted(signal).then(() => lost++), { grace: 0 });
  await eventually(() => proxy.requests("/receipts/extend").length >= 2);

  proxy.down = true;
  assert.equal((await client.call("mq-take", { queue: name, wait: "60s", ack_wait: LONG })).messages.length, 1);
  proxy.down = false;
  await eventually(() => lost);
});

it("aborts a handler without a word from the server", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await client.mq.publish(name, "slow");
  let lost = 0;
  const handle = async ({ signal }) => {
    await aborted(signal);
    lost++;
    throw new Reject("aborted");
  };
  await proxied.mq.consume(name, handle, { ackWait: 1500, grace: 0 });
  const extension = await eventually(() => proxy.requests("/receipts/extend")[0]);
  assert.equal(JSON.parse(extension.body).delay, "1500ms");

  proxy.down = true;
  await eventually(() => lost);
  proxy.down = false;

  const retry = await eventually(() => proxy.requests("/receipts/retry")[0]);
  assert.equal(JSON.parse(retry.body).reason, "the client disconnected");
});

for (const [looks, action] of [[true, "retry"], [false, "ack"]]) {
  it(`sends ${action} for a lost message whose handler returns`, async ({ client, proxied, proxy, name, warnings }) => {
    await makeQueue(client, name);
    await client.mq.publish(name, "slow");
    const handle = async (message) => {
      if (message.attempt > 1) return aborted(message.signal);
      proxy.down = true;
      await eventually(() => warnings.some((text) => text.includes("is late")));
      proxy.down = false;
      if (looks) assert.ok(message.lost);
    };
    await proxied.mq.consume(name, handle, { ackWait: 1500, grace: 0 });

    const first = await eventually(() => ["ack", "retry"].find((sent) => proxy.requests(`/receipts/${sent}`).length > 0));
    assert.equal(first, action);
  });
}

it("gets the message of a lost response before its deadline", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await client.mq.publish(name, "x");
  proxy.lose.push("/take");
  let attempt;
  await proxied.mq.consume(name, (message) => (attempt = message.attempt));
  assert.equal(await eventually(() => attempt), 1);
});

for (const [ending, handle] of Object.entries({
  returns: ({ signal }) => aborted(signal),
  throws: ({ signal }) => aborted(signal).then(() => signal.throwIfAborted()),
  "goes on": () => new Promise(() => {}),
})) {
  it(`skips the back-off for an interrupted handler that ${ending}`, async ({ client, name }) => {
    await makeQueue(client, name, { back_off: [LONG] });
    await client.mq.publish(name, "x");
    let started = false;
    const start = (message) => {
      started = true;
      return handle(message);
    };
    const consumer = await client.mq.consume(name, start, { grace: 0 });
    await eventually(() => started);

    await consumer.close();
    assert.equal((await client.call("mq-take", { queue: name, wait: "20s" })).messages.length, 1);
  });
}

it("starts no handler for a delivery that came too late", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  const respond = (body) => (response) => response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(body));
  const refusal = respond({ messages: [], refused: [{ receipt: "stale", code: "stale_token" }] });
  proxy.canned = [respond({ messages: [{ id: "1", receipt: "stale", topic: name, ack_wait: "1ms" }] }), ...Array(10).fill(refusal)];

  const handled = [];
  await proxied.mq.consume(name, (message) => handled.push(message), { prefetch: 1 });
  await eventually(() => proxy.requests("/receipts/return").length);
  assert.deepEqual(handled, []);
});

it("takes batches for a fast handler", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await client.mq.publishMany(name, Array(500).fill("x"));
  await proxied.mq.consume(name, () => {});
  await acked(client, name, 500);

  const sizes = proxy.requests("/take").map(({ body }) => JSON.parse(body).max);
  assert.ok(sizes[0] === 1 && sizes.length < 250);
});

it("prefetches no message that has only one delivery, unless it is told to", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name, { max_deliveries: 1 });
  const largestTake = async (total, options) => {
    proxy.seen = [];
    await client.mq.enqueueMany(name, Array(20).fill(""));
    const consumer = await proxied.mq.consume(name, () => {}, { concurrency: 2, ...options });
    await acked(client, name, total);
    await consumer.close();
    return Math.max(...proxy.requests("/take").map(({ body }) => JSON.parse(body).max ?? 0));
  };

  assert.equal(await largestTake(20), 2);
  assert.equal(await largestTake(40, { prefetch: 10 }), 10);
});

it("returns what it has prefetched when the queue is changed to one delivery", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await client.mq.enqueueMany(name, Array(30).fill("")); // these make the window grow
  await proxied.mq.consume(name, () => {});
  await acked(client, name, 30);
  await eventually(() => proxy.requests("/take").some(({ body, isAnswered }) => !isAnswered && JSON.parse(body).max >= 5));

  await client.mq.updateQueue(name, (await client.mq.getQueue(name)).revision, { maxDeliveries: 1 });
  await client.mq.enqueueMany(name, Array(5).fill(""));
  await acked(client, name, 35);

  const [returned] = proxy.requests("/receipts/return");
  assert.equal(JSON.parse(returned.body).receipts.length, 5);
});

it("keeps the order through concurrency and retries", async ({ client, name }) => {
  await makeQueue(client, name, {}, { order_by: "key" });
  const numbers = [...Array(20).keys()];
  await client.mq.publishMany(name, numbers.map((n) => ({ body: String(n), key: "ab"[n % 2] })));

  const handled = { a: [], b: [] };
  const handle = ({ key, text, attempt }) => {
    if (text === "4" && attempt === 1) throw new Retry("", { delay: 0 });
    handled[key].push(Number(text));
  };
  await client.mq.consume(name, handle, { concurrency: 4, prefetch: 20 });
  await acked(client, name, 20);
  assert.deepEqual(handled, { a: numbers.filter((n) => n % 2 === 0), b: numbers.filter((n) => n % 2 === 1) });
});

it("finishes one message at shutdown and returns the rest", async ({ client, name }) => {
  await makeQueue(client, name);
  await client.mq.publishMany(name, ["1", "2", "3"]);
  const controller = new AbortController();
  const handle = async () => {
    controller.abort();
    await eventually(async () => (await queueCounts(client, name)).waiting === 2);
  };
  await (await client.mq.consume(name, handle, { prefetch: 3, grace: PATIENCE, signal: controller.signal })).wait();

  const { messages } = await client.call("mq-take", { queue: name, max: 3 });
  assert.deepEqual(messages.map(({ text, attempt }) => [text, attempt]), [["2", 1], ["3", 1]]);
  assert.equal((await queueCounts(client, name)).acked, 1);
});

it("ends runForever when the queue is deleted", async ({ client, name }) => {
  await makeQueue(client, name);
  await client.mq.publish(name, "x");
  await client.mq.consume(name, () => client.call("mq-queue-delete", { queue: name }), { prefetch: 1 });
  await assert.rejects(client.runForever(), NotFoundError);
});

it("returns the messages that wait behind a slow handler, and keeps their order", async ({ client, name }) => {
  await makeQueue(client, name, {}, { order_by: "key" });
  await client.mq.publishMany(name, ["a1", "b1", "a2", "b2"].map((body) => ({ body, key: body[0] })));

  const seen = [];
  const handle = async ({ text, attempt }) => {
    if (text === "a1") await eventually(() => seen.length === 2);
    seen.push(`${text}/${attempt}`);
  };
  await client.mq.consume(name, handle, { prefetch: 100 });
  await client.mq.consume(name, handle);
  await acked(client, name, 4);
  assert.deepEqual(seen, ["b1/1", "b2/1", "a1/1", "a2/1"]);
});

it("survives whatever a handler throws", async ({ client, name }) => {
  const { proxy: revoked, revoke } = Proxy.revocable({}, {});
  revoke();
  const unprintable = Object.assign(new Error(), { message: Symbol(), stack: Symbol() });
  const faults = [undefined, revoked, unprintable, Object.assign(new Reject(), { message: 1 }), AbortSignal.abort().reason];
  await makeQueue(client, name, { back_off: ["10ms"] });
  await client.mq.publishMany(name, Object.keys(faults));

  await client.mq.consume(name, ({ text, attempt }) => {
    if (attempt === 1) throw faults[text];
  });
  await acked(client, name, faults.length);
});

it("reports messages that reach no queue", async ({ client, name, warnings }) => {
  await client.call("mq-topic-set", { topic: name });
  await assert.rejects(client.mq.publish(name, ""), { name: "ConflictError", code: "no_binding", retryable: true });

  await client.mq.createQueue(name);
  await client.mq.bind(name, name, { key: "other" });
  await assert.rejects(client.mq.publishMany(name, ["a", "b"], { unrouted: "error" }), { name: "UnroutedError", indexes: [0, 1] });
  await assert.rejects(client.mq.publish(name, "", { unrouted: "throw" }), TypeError);
  await client.mq.publish(name, "", { unrouted: "ignore" });
  for (const key of ["first", "second"]) await client.mq.publish(name, "", { key });
  assert.deepEqual(warnings, [`nekoq: the message with key "first" reached no queue; check the bindings of topic "${name}"`]);
});
