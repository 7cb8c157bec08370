// How handlers are called: in a context of their own, and so that their bodies run.

import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";

import { eventually, it, makeQueue, queueCounts } from "./support.mjs";

const tenant = new AsyncLocalStorage();

/** Each starts a loop that calls the handler, and returns a function that causes one call. */
const LOOPS = {
  async consumer(client, name, handler) {
    await makeQueue(client, name, { max_deliveries: 1 });
    await client.mq.consume(name, handler);
    return () => client.mq.enqueue(name, "");
  },
  async worker(client, name, handler) {
    await client.jobs.set(name, { target: { worker: { queue: name } }, concurrency: "allow" });
    await client.jobs.work(name, handler);
    return () => client.jobs.run(name);
  },
  async listener(client, name, handler) {
    await client.config.listen(name, handler, { allowEmpty: true });
    return () => client.config.set(name, "key", crypto.randomUUID());
  },
};

for (const [loop, start] of Object.entries(LOOPS)) {
  it(`starts each call of a ${loop}'s handler in the context of its creation`, async ({ client, name }) => {
    const seen = [];
    const handle = async () => {
      const atStart = tenant.getStore();
      tenant.enterWith("before an await");
      await client.kv.get(name);
      const afterAwait = tenant.getStore();
      tenant.enterWith("after an await");
      seen.push([atStart, afterAwait]);
    };
    const cause = await tenant.run("application", () => start(client, name, handle));

    for (const count of [1, 2, 3]) {
      await tenant.run("request", cause);
      await eventually(() => seen.length === count);
    }
    assert.deepEqual(seen, Array(3).fill(["application", "before an await"]));
  });

  it(`rejects a ${loop}'s handler whose body would not run`, async ({ client, name }) => {
    await assert.rejects(start(client, `${name}-1`, function* () {}), /is a generator function/);
    await assert.rejects(start(client, `${name}-2`, async function* () {}), /is a generator function/);
    await assert.rejects(start(client, `${name}-3`, class Handler {}), /is a class/);
    await assert.rejects(start(client, `${name}-4`, Promise.resolve()), /must be a function, but it is a promise/);
  });
}

it("keeps the context of one message from the next one of its batch", async ({ client, name }) => {
  await makeQueue(client, name);
  await client.mq.publishMany(name, ["a", "b", "c", "d"]);

  const seen = [];
  const handle = ({ text }) => {
    seen.push(tenant.getStore());
    tenant.enterWith(text);
  };
  await client.mq.consume(name, handle, { prefetch: 4, concurrency: 2 });
  await eventually(() => seen.length === 4);
  assert.deepEqual(seen, Array(4).fill(undefined));
});

it("leaves the loop over a watch in its own context", async ({ client, name }) => {
  const watch = await tenant.run("creator", () => client.kv.watch(name));
  await tenant.run("request", () => client.kv.put(name, "x"));

  const seen = await tenant.run("reader", async () => {
    for await (const { key } of watch) return [key, tenant.getStore()];
  });
  assert.deepEqual(seen, [name, "reader"]);
});

function* generate() {
  yield assert.fail("the generator was started");
}

for (const [kind, handle] of Object.entries({
  "a wrapper": () => generate(),
  "an async wrapper": async () => (async function* () {})(),
  "a bound function": generate.bind(null),
  "compiled code": () => ({ next() {}, throw() {}, [Symbol.asyncIterator]() {} }),
})) {
  it(`fails a message and a run if ${kind} only returns a generator`, async ({ client, name }) => {
    await (await LOOPS.consumer(client, name, handle))();
    const [dead] = await eventually(async () => (await queueCounts(client, name)).dead && client.mq.peek(name));
    assert.match(dead.lastError, /returned a generator/);

    const { run } = await (await LOOPS.worker(client, name, handle))();
    assert.match((await client.jobs.waitRun(run)).reason, /returned a generator/);
  });
}

it("fails a message if a factory of handlers was passed in place of its result", async ({ client, name }) => {
  await (await LOOPS.consumer(client, name, () => () => {}))();
  const [dead] = await eventually(async () => (await queueCounts(client, name)).dead && client.mq.peek(name));
  assert.match(dead.lastError, /returned a function/);
});

it("rejects a generator that would do its work outside the lock", async ({ client, name }) => {
  await assert.rejects(client.lock(name).run(generate), /is a generator function/);
  await assert.rejects(client.lock(name).run(() => generate()), /returned a generator/);
});

it("runs a lazy thenable in the handler's context, and accepts other iterators as results", async ({ client, name }) => {
  const seen = [];
  const then = (resolve) => {
    seen.push(tenant.getStore());
    resolve(new Map().keys());
  };
  const enqueue = await tenant.run("application", () => LOOPS.consumer(client, name, () => ({ then })));

  await enqueue();
  await eventually(async () => (await queueCounts(client, name)).acked === 1);
  assert.deepEqual(seen, ["application"]);
});
