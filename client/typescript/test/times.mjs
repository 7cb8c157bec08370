// The options at and delay.

import assert from "node:assert/strict";

import { Retry, step } from "nekoq";

import { eventually, it, makeQueue, queueCounts } from "./support.mjs";

const HOUR = 3_600_000;

const SENDERS = [
  (client, name, options) => client.mq.enqueue(name, "", options),
  (client, name, options) => client.mq.publish(name, "", options),
  (client, name, options) => client.mq.publishMany(name, [""], options),
  async (client, name, options) => client.transact([step.enqueue(name, "", options)]),
  async (client, name, options) => client.transact([step.publish(name, "", options)]),
];

it("delays a message until a time", async ({ client, name }) => {
  await makeQueue(client, name);
  const due = new Date(Date.now() + HOUR);
  const instant = due.toTemporalInstant();
  for (const at of [due, instant, instant.toZonedDateTimeISO("Asia/Tokyo")]) {
    for (const send of SENDERS) await send(client, name, { at });
  }

  const stored = (await client.mq.peek(name)).map((message) => [message.state, message.due]);
  assert.deepEqual(stored, Array(3 * SENDERS.length).fill(["delayed", due]));
});

it("takes a past time and a negative delay as now", async ({ client, name }) => {
  await makeQueue(client, name);
  const past = [{ at: new Date(Date.now() - 2000) }, { at: new Date(-8e15) }, { delay: -2000 }, { delay: "-1h" }];
  for (const options of past) {
    for (const send of SENDERS) await send(client, name, options);
  }

  assert.equal((await queueCounts(client, name)).waiting, past.length * SENDERS.length);
});

it("rejects a time or a delay that it cannot honour", async ({ client, name }) => {
  const mistakes = [
    [{ at: new Date(), delay: 0 }, /both at and delay/],
    [{ at: new Date("soon") }, /at is an invalid Date/],
    [{ at: 1700000000 }, /at is 1700000000; use a Date/],
    [{ at: null }, /at is null/],
    [{ at: Temporal.Now.plainDateTimeISO() }, /use a Date/],
    [{ at: new Date(8e15) }, /at most 100 years/],
    [{ delay: new Date() }, /pass a time as at/],
    [{ delay: NaN }, /delay is NaN/],
  ];
  for (const [options, expected] of mistakes) {
    assert.throws(() => new Retry("", options), expected);
    for (const send of SENDERS) await assert.rejects(send(client, name, options), expected);
  }
});

it("retries at a time, and at once if that has passed", async ({ client, name }) => {
  await makeQueue(client, name, { back_off: ["10h"] });
  const at = new Date(Date.now() + HOUR);
  const options = { past: { at: new Date(0) }, negative: { delay: -1 }, future: { at } };
  await client.mq.publishMany(name, Object.keys(options));

  const consumer = await client.mq.consume(name, ({ text, attempt }) => {
    if (attempt === 1) throw new Retry("", options[text]);
  });
  await eventually(async () => (await queueCounts(client, name)).acked === 2);
  await consumer.close();

  assert.deepEqual((await client.mq.peek(name)).map(({ text, state }) => [text, state]), [["future", "retrying"]]);
  assert.equal(Math.round(new Retry("", { at }).delay / HOUR), 1);
});
