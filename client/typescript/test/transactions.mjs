import assert from "node:assert/strict";

import { ConflictError, NotFoundError, step, txn } from "nekoq";

import { it, makeQueue, queueCounts } from "./support.mjs";

it("declares, changes and deletes topics, queues and jobs", async ({ client: { mq, jobs }, name }) => {
  await mq.updateTopic(name, (await mq.createTopic(name)).revision, { description: "topic" });
  await mq.updateQueue(name, (await mq.createQueue(name)).revision, { max_deliveries: 2 });
  await assert.rejects(mq.createQueue(name), ConflictError);
  await assert.rejects(mq.createQueue(name, { ackWiat: "1s" }), /ackWiat/);
  assert.deepEqual((await mq.createQueue(`${name}-2`, { back_off: [2000, "3s"] })).back_off, ["2s", "3s"]);
  await mq.createGroup(name, "audit");
  assert.deepEqual([(await mq.getTopic(name)).description, (await mq.getQueue(name)).max_deliveries], ["topic", 2]);

  await mq.createQueue(`${name}-slow`, { rate: 600, maxUnacked: 5 });
  const paused = await mq.pauseQueue(`${name}-slow`);
  assert.deepEqual([paused.rate, paused.max_unacked, paused.paused, paused.groups[0].wait_reason], [600, 5, true, "queue_paused"]);
  assert.ok(!(await mq.resumeQueue(`${name}-slow`)).paused);

  const publish = () => mq.publish(name, "", { key: "a.b", unrouted: "error" });
  await mq.bind(name, name, { key: "a.*" }).then(publish);
  await mq.unbind(name, name, { key: "a.*" });
  await assert.rejects(publish, /no queue/);

  const job = await jobs.set(name, { target: { worker: { queue: name } }, schedule: { every: 3_600_000 } });
  assert.equal(job.schedule.every, "1h0m0s");
  assert.equal((await jobs.getRun((await jobs.run(name)).run)).job, name);
  await Promise.all([mq.deleteTopic(name), mq.deleteQueue(name), jobs.delete(name)]);
  await Promise.all([mq.getTopic(name), mq.getQueue(name), jobs.get(name)].map((read) => assert.rejects(read, NotFoundError)));
});

it("keeps the settings that an update does not name", async ({ client: { mq, jobs }, name }) => {
  const created = await mq.createTopic(name, { keepAge: "1h", producers: ["shop"] });
  const topic = await mq.updateTopic(name, created.revision, { description: "new", producers: null });
  assert.deepEqual([topic.keep_age, topic.producers ?? []], ["1h0m0s", []]);

  const first = await mq.createQueue(name, { rate: 600, maxUnacked: 5, backOff: [1000] });
  const queue = await mq.updateQueue(name, first.revision, { description: "new", maxUnacked: 0, rate: undefined });
  assert.deepEqual([queue.rate, queue.back_off, queue.max_unacked], [600, ["1s"], undefined]);
  await assert.rejects(mq.updateQueue(name, first.revision, { rate: 1 }), ConflictError);

  await jobs.set(name, { target: { worker: { queue: name } }, schedule: { cron: "0 6 * * *" } });
  await Promise.all([jobs.set(name, { description: "new" }), jobs.set(name, { labels: { team: "shop" } })]);
  const job = await jobs.get(name);
  assert.deepEqual([job.schedule.cron, job.description, job.labels], ["0 6 * * *", "new", { team: "shop" }]);
  assert.equal((await jobs.set(name, { schedule: null })).schedule, undefined);
  await assert.rejects(jobs.set(name, { ifRevision: job.revision, description: "stale" }), ConflictError);
});

it("schedules by Quartz's weekdays, and rejects them in cron", async ({ client: { jobs }, name, warnings }) => {
  const target = { worker: { queue: name } };
  const job = await jobs.set(name, { target, schedule: { quartz: "0 0 2 ? * 6L 2150" } });
  assert.deepEqual([job.state.next, warnings], ["2150-01-30T02:00:00Z", []]);

  await assert.rejects(jobs.set(name, { target, schedule: { cron: "0 0 2 ? * 6L" } }), /would run on the last Saturday/);

  await jobs.set(name, { target, schedule: { quartz: "0 0 2 ? * 6L 1999" } });
  assert.match(warnings.pop(), /have passed/);
});

it("applies all steps once, or none", async ({ client, name, warnings }) => {
  await client.mq.createTopic(name, { keep_messages: 1 });
  await client.ids.create(name, "sequence");
  await client.jobs.set(name, { target: { worker: { queue: name } } });
  const steps = () => [
    step.ids(name, 2),
    step.publish(name, Buffer.of(255)),
    step.config(name, "a", "b"),
    step.runJob(name),
    step.kv({ when: [txn.missing(name)], then: [txn.put(name, "")] }),
  ];

  const first = await client.transact(steps(), { idempotencyKey: name });
  assert.deepEqual(await client.transact(steps(), { idempotencyKey: name }), first);
  await assert.rejects(client.transact(steps()), ConflictError);
  assert.deepEqual([first.answers[0].ids, await client.ids.next(name)], [["1", "2"], "3"]);
  assert.match(warnings.join(), /reached no queue/);
});

it("lets a handler acknowledge in a transaction", async ({ client, name, warnings }) => {
  await makeQueue(client, name);
  await client.mq.publish(name, "once");
  const consumer = await client.mq.consume(name, (message) => client.transact([step.ack(name, message)]).finally(() => consumer.stop()));
  await consumer.wait();
  assert.deepEqual([(await queueCounts(client, name)).acked, warnings], [1, []]);
});
