import assert from "node:assert/strict";

import { Client, Retry, step, txn } from "nekoq";
import { LocalSwitch } from "nekoq/testing";

import { it } from "./support.mjs";

const handler = () => undefined;

/** The arguments before the options, for each method. Null means that it has no options. */
const METHODS = {
  client: { lock: ["a"], election: ["a"], transact: [[]], call: ["system-node", {}], runForever: null, stop: null, close: null },
  ids: { create: ["a", "sequence"], next: ["a"], batch: ["a", 1], invoiceNumber: ["a"], set: ["a", 1] },
  kv: { get: ["a"], put: ["a", "v"], compareAndSet: ["a", 0, "v"], delete: ["a"], list: ["a"], txn: [], watch: ["a"] },
  config: { set: ["a", "k", "v"], draft: ["a", "k", "v"], drafts: ["a"], publish: ["a", "k"], get: ["a"], listen: ["a", handler] },
  mq: {
    ...{ createTopic: ["a"], updateTopic: ["a", 1], getTopic: ["a"], deleteTopic: ["a"], bind: ["a", "q"], unbind: ["a", "q"] },
    ...{ createQueue: ["a"], updateQueue: ["a", 1], getQueue: ["a"], deleteQueue: ["a"], createGroup: ["a", "g"] },
    ...{ pauseQueue: ["a"], resumeQueue: ["a"], peek: ["a"], retry: ["a", "1-0"], reject: ["a", "1-0"], redrive: ["a", "1-0"] },
    ...{ publish: ["a", "v"], publishMany: ["a", ["v"]], enqueue: ["a", "v"], enqueueMany: ["a", ["v"]] },
    ...{ consume: ["a", handler], checkRouted: null },
  },
  discovery: { register: ["a", 80], lookup: ["a"], pick: ["a"] },
  jobs: { set: ["a"], get: ["a"], delete: ["a"], run: ["a"], getRun: ["a"], waitRun: ["a"], work: ["a", handler] },
  lock: { holder: [], acquire: [], tryAcquire: [], run: [handler] },
  step: { kv: [], publish: ["a", "v"], enqueue: ["a", "v"], config: ["a", "k", "v"], runJob: ["a"], ack: null, ids: null },
  txn: { put: ["a", "v"], exists: null, missing: null, revisionIs: null, valueIs: null, get: null, delete: null },
};

it("every method rejects an unknown option before it sends anything", async ({ proxied: client, proxy }) => {
  let requests = 0;
  proxy.on("request", () => requests++);
  const misspelt = { ifRevison: 0 };
  const rejects = (call, what) => assert.rejects(async () => call(), /"ifRevison"/, what);

  const objects = { client, ...client, lock: client.lock("a"), step, txn };
  assert.deepEqual(Object.keys(objects).sort(), Object.keys(METHODS).sort());
  for (const [name, object] of Object.entries(objects)) {
    const methods = Object.getOwnPropertyNames(Object.getPrototypeOf(object) ?? object).filter((one) => one !== "constructor");
    assert.deepEqual(methods.sort(), Object.keys(METHODS[name]).sort(), `list the methods of ${name}`);
    for (const [method, before] of Object.entries(METHODS[name])) {
      if (before) await rejects(() => object[method](...before, misspelt), `${name}.${method}`);
    }
  }

  for (const call of [
    () => new Client(misspelt),
    () => new Retry("", misspelt),
    () => LocalSwitch.start(misspelt),
    () => client.call("mq-queue-set", { queue: "a", ...misspelt }),
    () => client.kv.txn({ then: [{ put: { key: "a", ...misspelt } }] }),
    () => client.mq.publishMany("a", [{ body: "v", ...misspelt }]),
    () => client.jobs.set("a", { schedule: misspelt }),
  ]) {
    await rejects(call, String(call));
  }
  await assert.rejects(client.kv.put("a", "v", { if_revision: 0 }), /unknown option "if_revision"; the options are ifRevision/);
  await assert.rejects(client.mq.createQueue("a", { ackWait: 1000, ack_wait: 2000 }), /two spellings/);
  assert.equal(requests, 0);
});

it("a held lock can be passed for its signal", async ({ client, name }) => {
  const held = await client.lock(name).acquire();
  await client.kv.put(name, "v", held);
  await held.release();
  await assert.rejects(client.kv.get(name, held));
});

it("fields may be in camelCase, and the keys of maps stay as they are", async ({ client, name }) => {
  const queue = await client.mq.createQueue(name, { maxDeliveries: 3, ackWait: 7000, back_off: [1000] });
  assert.deepEqual([queue.max_deliveries, queue.ack_wait, queue.back_off], [3, "7s", ["1s"]]);
  await assert.rejects(client.call("mq-queue-delete", { queue: name, ifRevision: queue.revision + 1 }), { code: "revision_mismatch" });

  const params = { lateAfter: "a", if_revision: "b" };
  const job = await client.jobs.set(name, { params, schedule: { afterEnd: 3_600_000 }, target: { worker: { queue: name } }, ifRevision: 0 });
  assert.deepEqual([job.params, job.schedule.after_end], [params, "1h0m0s"]);

  const remove = (ifRevision) => client.transact([{ do: "scheduling.job_delete", with: { job: name, ifRevision } }]);
  await assert.rejects(remove(job.revision + 1), { code: "revision_mismatch" });
  await remove(job.revision);
});

it("rejects a Map or a Headers object, whose entries JSON would drop", async ({ client, name }) => {
  const entries = [["tenant", "north"]];
  await assert.rejects(client.mq.enqueue(name, "x", { headers: new Headers(entries) }), /headers must be a plain object/);
  await assert.rejects(client.jobs.run(name, { params: new Map(entries) }), /params must be a plain object/);
});
