// Handlers that complete their work after their message's deadline.

import assert from "node:assert/strict";
import { setImmediate } from "node:timers/promises";

import { step } from "nekoq";

import { LateAcks } from "../dist/late-acks.js";
import { aborted, blockUntil, eventually, it, makeQueue, queueCounts } from "./support.mjs";

const QUICK = { ack_wait: "1s" };

const acked = (client, name, count) => eventually(async () => (await queueCounts(client, name)).acked === count);
const ackRequests = (proxy) => proxy.requests("/receipts/ack").map(({ body }) => JSON.parse(body));
const lateAcks = (proxy) => ackRequests(proxy).filter(({ late }) => late);

/** Blocks the event loop until the server has ended the delivery. */
function outlast(queue, { id, attempt }) {
  const hasEnded = async (other, { queue, id, attempt }) => {
    const [message] = await other.mq.peek(queue, { id });
    return message?.state !== "running" || message.attempt > attempt;
  };
  blockUntil(hasEnded, { queue, id, attempt });
}

/** Until the next delivery, the server still accepts the old receipt. So an extension may succeed, and it blocks again. */
async function outlastUntilRedelivered(client, queue, message) {
  do outlast(queue, message);
  while ((await client.mq.peek(queue, { id: message.id }))[0]?.attempt === message.attempt);
}

/** Blocks the event loop until another consumer has received a message, and returns its receipt. */
function loseToOther(queue) {
  const take = async (other, queue) => (await other.call("mq-take", { queue, wait: "20s", ack_wait: "10m" })).messages[0]?.receipt;
  return blockUntil(take, queue);
}

/** Each blocks the event loop by calling `block`. `pause` lasts until the consumer has asked for more messages. */
const HANDLERS = {
  "at once": (block) => block(),
  "after an await": async (block, pause) => {
    await pause();
    block();
  },
  "before an await": async (block, pause) => {
    block();
    await pause();
  },
  "between awaits": async (block, pause) => {
    await pause();
    block();
    await pause();
  },
};

for (const [when, handle] of Object.entries(HANDLERS)) {
  for (const concurrency of [1, 4]) {
    it(`does the work once if a handler blocks ${when}, with concurrency ${concurrency}`, async ({ client, name, warnings }) => {
      await makeQueue(client, name, QUICK);
      await client.mq.publish(name, "");

      let calls = 0;
      const count = (message) => {
        calls++;
        return handle(() => outlast(name, message), () => client.kv.put(name, ""));
      };
      const consumer = await client.mq.consume(name, count, { concurrency });
      await acked(client, name, 1);
      await consumer.close();

      assert.equal(calls, 1);
      assert.equal(warnings.length, 1, warnings.join("\n"));
      assert.match(warnings[0], / late\b.*: the event loop was blocked.*worker thread, or raise ackWait/);
    });
  }
}

for (const [kind, { queue, topic, options }] of Object.entries({
  "concurrency 4": { options: { concurrency: 4 } },
  "a prefetch": { options: { prefetch: 10 } },
  "ordering keys": { topic: { order_by: "key" }, options: { concurrency: 4, prefetch: 10 } },
  max_unacked: { queue: { max_unacked: 2 }, options: { concurrency: 4 } },
})) {
  it(`handles a backlog of fast and blocking messages once, with ${kind}`, async ({ client, name }) => {
    const bodies = ["a1", "b1", "a2 slow", "b2 slow", "a3", "b3 slow", "a4", "b4"];
    await makeQueue(client, name, { ...QUICK, max_deliveries: 3, ...queue }, topic);
    await client.mq.publishMany(name, bodies.map((body) => ({ body, key: body[0] })));

    const handled = [];
    const handle = async (message) => {
      await setImmediate();
      if (message.text.endsWith("slow")) outlast(name, message);
      handled.push(message.text);
    };
    const consumer = await client.mq.consume(name, handle, options);
    await eventually(async () => (await client.mq.peek(name)).every(({ state }) => state === "dead"));
    await consumer.close();

    const byKey = (a, b) => a[0].localeCompare(b[0]);
    assert.deepEqual(handled.toSorted(topic && byKey), bodies.toSorted());
    assert.deepEqual(await client.mq.peek(name), []);
  });
}

it("deletes the dead letter of a message that had only one delivery", async ({ client, name }) => {
  await makeQueue(client, name, { ...QUICK, max_deliveries: 1 });
  await client.mq.publish(name, "");
  await client.mq.consume(name, (message) => outlast(name, message));

  await acked(client, name, 1);
  assert.deepEqual(await client.mq.peek(name), []);
});

it("counts the work of a handler that has taken its signal, but was never interrupted", async ({ client, name }) => {
  await makeQueue(client, name, { ...QUICK, max_deliveries: 1 });
  await client.mq.publish(name, "");
  await client.mq.consume(name, async (message) => {
    await client.kv.get(name, { signal: message.signal });
    outlast(name, message);
  });
  await acked(client, name, 1);
});

it("counts the work of a handler that stops its consumer", async ({ client, name }) => {
  await makeQueue(client, name, QUICK, { order_by: "key" });
  await client.mq.publish(name, "", { key: "a" });
  const handle = async (message) => {
    await client.kv.put(name, "");
    outlast(name, message);
    consumer.stop();
  };
  const consumer = await client.mq.consume(name, handle, { concurrency: 2 });

  await consumer.wait();
  assert.equal((await queueCounts(client, name)).acked, 1);
});

it("keeps a later delivery until its handler ends, and meanwhile handles other messages", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name, QUICK);
  await client.mq.publish(name, "slow");

  const started = [];
  const handle = async (message) => {
    started.push(message.text);
    if (message.text !== "slow") return;
    await outlastUntilRedelivered(client, name, message);

    const extensions = proxy.requests("/receipts/extend").length;
    await eventually(() => proxy.requests("/receipts/extend").length > extensions + 6);
    await client.mq.publish(name, "other");
    await acked(client, name, 1);
  };
  await proxied.mq.consume(name, handle, { concurrency: 2 });
  await acked(client, name, 2);

  assert.deepEqual(started, ["slow", "other"]);
  assert.ok(lateAcks(proxy).at(-1).unstarted.length > 0);
  assert.deepEqual(proxy.requests("/receipts/return"), []);
});

it("asks the server about a delivery that arrives after the late acknowledgement", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name, QUICK, { order_by: "key" });
  await client.mq.publish(name, "", { key: "a" });

  let calls = 0;
  const handle = async (message) => {
    calls++;
    proxy.holdBack = (path) => path.includes("/take") && eventually(() => proxy.requests("/receipts/ack").some(({ isAnswered }) => isAnswered));
    await eventually(() => proxy.requests("/take").length > 1);
    await client.kv.put(name, "");
    await outlastUntilRedelivered(client, name, message);
  };
  const consumer = await proxied.mq.consume(name, handle, { concurrency: 2 });
  await acked(client, name, 1);
  await eventually(() => lateAcks(proxy).length > 1);
  await consumer.close();

  assert.equal(calls, 1);
  assert.deepEqual(lateAcks(proxy).map(({ unstarted }) => unstarted?.length), [undefined, 1]);
});

/** Completes an ordered message while another consumer runs it, and then handles one with another key. */
async function completeBesideOther({ client, proxied, proxy, name, warnings }) {
  await makeQueue(client, name, QUICK, { order_by: "key" });
  await client.mq.publish(name, "slow", { key: "a" });

  const handled = [];
  let other;
  const handle = (message) => {
    if (handled.push(message.text) === 1) other = loseToOther(name);
  };
  await proxied.mq.consume(name, handle);
  await eventually(() => lateAcks(proxy).length > 0);

  await client.mq.publish(name, "other", { key: "b" });
  await acked(client, name, 1);
  await eventually(() => warnings.some((text) => text.includes("does not count")));
  return { handled, other };
}

const giveUp = (client, queue, receipt) => client.call("mq-settle", { queue, action: "return", receipts: [receipt] });

it("does not repeat a completed message that comes back from another consumer", async (context) => {
  const { client, name, warnings } = context;
  const { handled, other } = await completeBesideOther(context);
  await giveUp(client, name, other);

  await acked(client, name, 2);
  assert.deepEqual(handled, ["slow", "other"]);
  await eventually(() => warnings.at(-1).endsWith("counts after all"));
});

it("remembers a completed message whose next delivery has passed to another consumer too", async (context) => {
  const { client, proxy, name } = context;
  const { handled, other } = await completeBesideOther(context);

  let third;
  proxy.beforeForward = (path) => {
    if (path.includes("/receipts/ack")) third ??= loseToOther(name);
  };
  await giveUp(client, name, other);
  await eventually(() => proxy.requests("/receipts/return").length > 0);
  await giveUp(client, name, third);

  await acked(client, name, 2);
  assert.deepEqual(handled, ["slow", "other"]);
});

it("logs that another consumer has acknowledged the message first", async ({ client, name, warnings }) => {
  await makeQueue(client, name, QUICK);
  await client.mq.publish(name, "");

  const ack = (other, request) => other.call("mq-settle", { action: "ack", ...request });
  await client.mq.consume(name, () => blockUntil(ack, { queue: name, receipts: [loseToOther(name)] }));
  await eventually(() => warnings.some((text) => text.includes("changed nothing, because it was already acknowledged")));
});

it("remembers only the latest 1,000 late acknowledgements", () => {
  const acks = new LateAcks();
  for (let id = 0; id <= 1000; id++) acks.set(`${id}`, { receipt: `receipt ${id}`, wasRefused: false });
  assert.deepEqual(["0", "1", "1000"].map((id) => acks.get(id)?.receipt), [undefined, "receipt 1", "receipt 1000"]);
});

it("sends a refused acknowledgement again if its deadline has passed meanwhile", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name, { ...QUICK, max_deliveries: 1 });
  await client.mq.publish(name, "");

  await proxied.mq.consume(name, (message) => {
    proxy.beforeForward = (path) => path.includes("/receipts/ack") && outlast(name, message);
  });
  await acked(client, name, 1);
  assert.deepEqual(ackRequests(proxy).map(({ late }) => late), [undefined, true]);
});

it("sends only receipts for handlers that are in time", async ({ client, proxied, proxy, name }) => {
  await makeQueue(client, name);
  await client.mq.publish(name, "");
  await proxied.mq.consume(name, () => {});

  await acked(client, name, 1);
  assert.deepEqual(ackRequests(proxy).map(Object.keys), [["receipts"]]);
});

const ackStep = (queue, { receipt }) => ({ do: "mq.settle", with: { queue, action: "ack", receipts: [receipt] } });
const ignoreError = (request) => request.catch(() => "ignored");

for (const [what, { finish, options }] of Object.entries({
  "has timed out": { finish: () => {}, options: { timeout: 500 } },
  throws: { finish: () => Promise.reject(new Error("failed")) },
  "has seen the loss": { finish: (message) => assert.ok(message.lost) },
  "stops at its signal": { finish: (message) => aborted(message.signal) },
  "has made a step of the message": { finish: (message, { name }) => step.ack(name, message) },
  "hides a failed transaction": { finish: (message, { client, name }) => ignoreError(client.transact([step.ack(name, message)])) },
  "writes the step itself": { finish: (message, { client, name }) => ignoreError(client.call("system-txn", { steps: [ackStep(name, message)] })) },
  "settles the message itself": { finish: (message, { client, name }) => ignoreError(client.call("mq-settle", ackStep(name, message).with)) },
})) {
  it(`handles a message again, without a late acknowledgement, if its handler ${what}`, async ({ client, proxied, proxy, name }) => {
    await makeQueue(client, name, QUICK);
    await client.mq.publish(name, "");

    let calls = 0;
    const handle = async (message) => {
      if (++calls > 1) return;
      await outlastUntilRedelivered(client, name, message);
      return finish(message, { client, name });
    };
    await proxied.mq.consume(name, handle, { concurrency: 2, ...options });

    await acked(client, name, 1);
    assert.deepEqual([calls, lateAcks(proxy)], [2, []]);
  });
}

for (const [kind, topic] of Object.entries({ "": {}, " and its successor": { order_by: "key" } })) {
  it(`handles the later delivery${kind} on an exactly_once topic`, async ({ client, name, warnings }) => {
    await makeQueue(client, name, QUICK, { level: "exactly_once", ...topic });
    const bodies = topic.order_by ? ["first", "second"] : ["first"];
    await client.mq.publishMany(name, bodies.map((body) => ({ body, key: "a" })));

    const handled = [];
    const handle = (message) => handled.push(message.text) === 1 && outlastUntilRedelivered(client, name, message);
    await client.mq.consume(name, handle, { concurrency: 4 });

    await acked(client, name, bodies.length);
    assert.deepEqual(handled, ["first", ...bodies]);
    assert.match(warnings.join("\n"), /late acknowledgement of message \S+ does not count/);
  });
}

it("handles a message again that was redriven meanwhile", async ({ client, name }) => {
  await makeQueue(client, name, { ...QUICK, max_deliveries: 1 });
  await client.mq.publish(name, "");

  let calls = 0;
  const handle = () => ++calls === 1 && blockUntil((other, queue) => other.mq.redrive(queue, "all"), name);
  await client.mq.consume(name, handle, { concurrency: 2 });

  await acked(client, name, 1);
  assert.equal(calls, 2);
});

for (const [kind, queue, topic, count] of [
  ["neither an ordering key nor max_unacked", {}, {}, 1],
  ["an ordering key", {}, { order_by: "key" }, 0],
  ["max_unacked", { max_unacked: 1 }, {}, 0],
]) {
  it(`${count ? "ends" : "leaves"} the delivery of another consumer, with ${kind}`, async ({ client, name }) => {
    await makeQueue(client, name, { ...QUICK, ...queue }, topic);
    await client.mq.publish(name, "", { key: "a" });
    const consumer = await client.mq.consume(name, () => {
      loseToOther(name);
      consumer.stop();
    });

    await consumer.wait();
    assert.equal((await queueCounts(client, name)).acked, count);
  });
}

it("blames the connection if the event loop was free", async ({ client, proxied, proxy, name, warnings }) => {
  await makeQueue(client, name, { ack_wait: "3s", max_deliveries: 1 });
  await client.mq.publish(name, "");
  await proxied.mq.consume(name, async () => {
    proxy.down = true;
    await eventually(async () => (await queueCounts(client, name)).dead === 1);
    proxy.down = false;
  });

  await acked(client, name, 1);
  assert.match(warnings.join("\n"), /is late.*check the connection/);
  assert.doesNotMatch(warnings.join("\n"), /event loop/);
});
