import assert from "node:assert/strict";

import { StaleTokenError, TLSError } from "nekoq";

import { eventually, it, LONG, makeQueue, queueCounts } from "./support.mjs";

it("bounds its connections", async ({ connect, proxy, name }) => {
  const client = connect(proxy.url, { maxConnections: 3 });
  await Promise.all(Array.from({ length: 50 }, () => client.kv.get(name)));
  assert.equal(new Set(proxy.seen.map(({ port }) => port)).size, 3);
});

it("consumes while requests wait for a connection", async ({ client, connect, proxy, name }) => {
  await makeQueue(client, name);
  const busy = connect(proxy.url, { maxConnections: 1 });
  await busy.mq.consume(name, () => {});
  await eventually(() => proxy.seen.length >= 2);

  const stuck = new Promise((resolve) => proxy.canned.push(resolve));
  const waiting = [busy.kv.get(name), busy.kv.get(name)];
  const response = await stuck;
  await assert.rejects(busy.call("warehouse-put", { key: name }, { timeout: 10 }), /UnavailableError.*raise maxConnections/);
  await assert.rejects(busy.kv.get(name, { signal: AbortSignal.timeout(1) }), /TimeoutError/);

  await client.mq.publish(name, "passes");
  await eventually(async () => (await queueCounts(client, name)).acked === 1);
  response.destroy();
  assert.deepEqual(await Promise.all(waiting), [undefined, undefined]);
});

it("gives each of many holders of one lock object its own token", async ({ connect, proxy, name }) => {
  const client = connect(proxy.url, { maxConnections: 2 });
  const lock = client.lock(name, { ttl: LONG });
  let former;
  const work = async (held) => {
    if (former) await assert.rejects(client.kv.put(name, "", { holding: former }), StaleTokenError);
    await client.kv.put(name, "", { holding: (former = held) });
    assert.ok(((await client.call("warehouse-lock-get", { name })).waiting ?? []).length <= 2);
  };
  await Promise.all(Array.from({ length: 8 }, () => lock.run(work)));
});

it("finds the cluster as the CLI does", async ({ connect, proxy, name, defer }) => {
  const { env } = process;
  const { host } = new URL(proxy.url);
  defer(() => (process.env = env));

  process.env = { NEKOQ_CONTEXT: "production", NEKOQ_URL: "" };
  assert.throws(() => connect(), /set NEKOQ_ENDPOINTS/);
  process.env.NEKOQ_ENDPOINTS = host;
  await connect().kv.get(name);
  process.env.NEKOQ_ENDPOINTS = `${host}, tls://${host}`;
  await assert.rejects(connect().kv.get(name), TLSError);
  process.env.NEKOQ_URL = proxy.url;
  await connect().kv.get(name);
  assert.equal(proxy.seen.length, 2);
});
