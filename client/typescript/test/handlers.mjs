// JSON bodies, and the time limit of handlers.

import assert from "node:assert/strict";

import { step } from "nekoq";

import { aborted, eventually, it, makeQueue, queueCounts } from "./support.mjs";

const deadLetters = async (client, queue) => (await client.call("mq-dead-list", { queue })).messages;

it("sends objects as JSON, and strings and bytes unchanged", async ({ client, name }) => {
  await makeQueue(client, name);
  const bytes = Uint8Array.from(Buffer.from("abcd")).buffer;
  await client.mq.enqueue(name, { "é<": [1, 2.5, null, true, Buffer.of(1, 2), 1n << 63n], optional: undefined });
  await client.mq.publish(name, new Map([[1, new Date(0)]]));
  await client.mq.publishMany(name, [{ body: null }, "a", bytes, new Uint16Array(bytes, 2), new DataView(bytes, 1, 2)]);
  await client.transact([step.publish(name, new Set(["a"]))]);

  const texts = [];
  await client.mq.consume(name, (message) => texts.push(message.text));
  await eventually(() => texts.length === 8);
  assert.deepEqual(texts, [
    '{"é<":[1,2.5,null,true,"AQI=",9223372036854775808]}',
    '{"1":"1970-01-01T00:00:00.000Z"}',
    ...["null", "a", "abcd", "cd", "bc", '["a"]'],
  ]);
});

it("rejects a body without a JSON form", async ({ client, name }) => {
  const values = [undefined, NaN, Infinity, () => {}, Symbol(), new Date(NaN), new Map([[{}, 1]]), Promise.resolve(), new Error(), /a/, new Blob([])];
  for (const value of values) {
    await assert.rejects(client.mq.enqueue(name, value), /the body is .* no JSON form/);
    await assert.rejects(client.mq.enqueue(name, { list: [value] }), /"0" in the body is .* no JSON form/);
  }

  const cycle = [];
  cycle.push(cycle);
  await assert.rejects(client.mq.enqueue(name, cycle), /circular/);
  await assert.rejects(client.mq.publishMany(name, [{ key: "a" }]), /as \{ body \}/);
});

it("retries a body that is not JSON until it becomes a dead letter", async ({ client, name }) => {
  await makeQueue(client, name, { back_off: ["1ms"], max_deliveries: 3 });
  await client.mq.publish(name, "not JSON");

  let deliveries = 0;
  await client.mq.consume(name, (message) => {
    deliveries++;
    message.json();
  });

  await eventually(async () => (await deadLetters(client, name)).length > 0);
  assert.equal(deliveries, 3);
  assert.match(JSON.stringify(await deadLetters(client, name)), /SyntaxError/);
});

for (const [kind, hang] of Object.entries({
  "obeys its signal": (message) => aborted(message.signal),
  "never settles": () => new Promise(() => {}),
  "blocks the event loop": (message) => {
    while (!message.lost);
  },
})) {
  it(`fails a slow handler that ${kind}, and goes on with its ordering key`, async ({ client, name }) => {
    await makeQueue(client, name, { back_off: ["1ms"], max_deliveries: 2 }, { order_by: "key" });
    await client.mq.publishMany(name, ["slow", "quick"].map((body) => ({ body, key: "a" })));

    const seen = [];
    const handle = (message) => {
      seen.push(message.text);
      return message.text === "slow" && hang(message);
    };
    await client.mq.consume(name, handle, { timeout: 200 });

    await eventually(async () => (await queueCounts(client, name)).acked === 1);
    assert.deepEqual(seen, ["slow", "slow", "quick"]);
    assert.match(JSON.stringify(await deadLetters(client, name)), /timeout: the handler exceeded its time limit of 0.2s/);
    await assert.rejects(client.mq.consume(name, handle, { timeout: 0 }), /timeout is 0/);
  });
}

it("peeks at messages, and retries, rejects and redrives them by ID", async ({ client, name }) => {
  await makeQueue(client, name);
  const failing = await client.mq.enqueue(name, { to: "nobody" });
  const later = await client.mq.enqueue(name, "later", { delay: "1h" });
  const consumer = await client.mq.consume(name, () => Promise.reject(new Error("no route")));
  await eventually(async () => (await client.mq.peek(name, { state: "retrying" })).length === 1);
  await consumer.stop();

  const [first, second] = await client.mq.peek(name);
  assert.deepEqual([first.id, first.attempt, first.json()], [failing, 1, { to: "nobody" }]);
  assert.match(first.lastError, /no route/);
  assert.deepEqual([second.id, second.state, second.attempt], [later, "delayed", 0]);
  assert.ok(second.due > second.since);

  assert.equal(await client.mq.retry(name, [failing, later, "1-0"]), 2);
  assert.equal(await client.mq.reject(name, [failing, later], { reason: "given up" }), 2);
  await assert.rejects(client.mq.redrive(name, []), /"all"/);
  await assert.rejects(client.mq.redrive(name), /"all"/);
  assert.equal(await client.mq.redrive(name, later), 1);
  assert.deepEqual((await client.mq.peek(name)).map((message) => message.state), ["ready", "dead"]);
  assert.equal(await client.mq.redrive(name, "all"), 1);
  await assert.rejects(client.mq.retry(name, "1-0"), { code: "not_found" });
});
