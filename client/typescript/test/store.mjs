import assert from "node:assert/strict";

import { ClosedError, ConflictError, LockLostError, NotFoundError, StaleTokenError, txn } from "nekoq";
import { LocalSwitch } from "nekoq/testing";

import { aborted, eventually, it, LONG } from "./support.mjs";

it("issues invoice numbers only from generators without gaps", async ({ client, name, warnings }) => {
  await assert.rejects(client.ids.invoiceNumber(name), NotFoundError);
  assert.equal(new Set(await client.ids.batch(name, 3)).size, 3);
  assert.match(warnings[0], /created the generator/);
  await assert.rejects(client.ids.invoiceNumber(name), ConflictError);

  await client.ids.create(`${name}-n`, "sequence");
  const next = (idempotencyKey) => client.ids.invoiceNumber(`${name}-n`, { idempotencyKey });
  assert.deepEqual([await next(name), await next(name), await next()], ["1", "1", "2"]);
});

it("sets a counter", async ({ client, name, warnings }) => {
  await client.ids.create(name, "format", { template: "INV-{n:3}" });
  assert.match(warnings[0], /--after-restore/);
  await client.ids.create(`${name}-waits`, "format", { template: "INV-{n:3}", afterRestore: "wait" });
  assert.equal(warnings.length, 1);

  await client.ids.set(name, 735);
  assert.equal(await client.ids.next(name), "INV-735");
  await assert.rejects(client.ids.set(name, 6), ConflictError);
  await client.ids.set(name, 6n, { allowLower: true });
  assert.equal(await client.ids.next(name), "INV-006");
});

it("stores any key and value", async ({ client, name }) => {
  for (const key of [`${name}/../a`, `${name}//b?c#d%$&`, `${name}/é 猫`]) {
    const revision = await client.kv.put(key, Uint8Array.of(0, 255));
    assert.deepEqual({ ...(await client.kv.get(key)) }, { key, value: Buffer.of(0, 255), revision });
    assert.deepEqual([await client.kv.delete(key), await client.kv.delete(key)], [true, false]);
  }
  assert.deepEqual([await client.kv.compareAndSet(name, 0, ""), await client.kv.compareAndSet(name, 0, "2")], [true, false]);
  assert.equal((await client.kv.get(name)).text, "");
});

it("runs transactions and lists all pages", async ({ client, connect, proxied, proxy, name }) => {
  const create = { when: [txn.missing(name)], then: [txn.put(name, "[1]", { ttl: "1d" })], otherwise: [txn.get(name)] };
  assert.equal((await client.kv.txn(create)).succeeded, true);
  assert.deepEqual((await client.kv.txn(create)).entries.get(name).json(), [1]);
  await client.kv.txn({ when: [txn.exists(name), txn.valueIs(name, "[1]")], then: [txn.delete(name)] });
  assert.deepEqual(await client.kv.list(name), []);

  const keys = Array.from({ length: 1100 }, (_, index) => `${name}/${1000 + index}`);
  for (let start = 0; start < keys.length; start += 100) await client.kv.txn({ then: keys.slice(start, start + 100).map((key) => txn.put(key, "")) });
  assert.deepEqual((await proxied.kv.list(name)).map(({ key }) => key), keys);
  assert.equal(proxy.seen.length, 2);
  assert.equal((await connect(proxy.url, { maxResponseBytes: 30_000 }).kv.list(name)).length, keys.length);
  assert.equal((await client.kv.txn({ when: [txn.valueIs(keys[0], "")] })).succeeded, true);
});

it("lists keys on a server that allows only small pages", async ({ connect, name }) => {
  await using server = await LocalSwitch.start({ settings: { "warehouse.max_list_limit": "2", "warehouse.default_list_limit": "2" } });
  const { kv } = connect(server.url);
  await kv.txn({ then: ["a", "b", "c"].map((key) => txn.put(name + key, "")) });
  assert.equal((await kv.list(name)).length, 3);
});

it("watches across a lost response, until it is closed", async ({ client, proxied, proxy, name }) => {
  const watch = await proxied.kv.watch(name);
  proxy.lose = ["/watch"];
  await client.kv.put(name, "1");
  await client.kv.delete(name);

  const seen = [];
  for await (const event of watch) if (seen.push(`${event.type} ${event.text}`) === 2) watch.stop();
  assert.deepEqual([seen, proxy.lose], [["put 1", "delete "], []]);
});

it("lists again after compaction", async ({ client, name }) => {
  const first = await client.kv.put(name, "1");
  await client.kv.put(name, "2");
  await client.call("warehouse-compact", { revision: await client.kv.put(name, "3") });

  const seen = [];
  for await (const event of await client.kv.watch(name, { after: first - 1 })) {
    if (seen.push(`${event.type} ${event.text}`) === 3) break;
    if (event.type === "reset") await client.kv.put(name, "4");
  }
  assert.deepEqual(seen, ["reset ", "put 3", "put 4"]);
});

for (const kind of ["lock", "election"]) {
  it(`passes on the ${kind} and fences its last holder`, async ({ client, proxied, proxy, name }) => {
    proxy.lose = [name];
    const first = await proxied[kind](name, { holder: "first", ttl: LONG }).acquire();
    const rival = client[kind](name, { ttl: LONG });
    assert.deepEqual([await rival.tryAcquire(), await rival.holder(), proxy.lose], [undefined, "first", []]);
    await client.kv.put(name, "1", { holding: first });

    const waiting = rival.acquire();
    await first.release();
    assert.ok((await waiting).token > first.token);
    assert.deepEqual([first.signal.aborted, first.lost], [true, false]);
    await assert.rejects(client.kv.put(name, "2", { holding: first }), StaleTokenError);
    await assert.rejects(client.kv.txn({ then: [txn.delete(name)], holding: first }), StaleTokenError);
  });
}

it("leaves the queue of a lock on abort and on close", async ({ client, proxied, name }) => {
  await client.lock(name, { ttl: LONG }).acquire();
  const queued = async () => (await client.call("warehouse-lock-get", { name })).waiting.length;
  const controller = new AbortController();
  const first = assert.rejects(proxied.lock(name).acquire({ signal: controller.signal }), { name: "AbortError" });
  const second = assert.rejects(proxied.lock(name).acquire(), ClosedError);
  await eventually(async () => (await queued()) === 2);

  controller.abort();
  await first;
  await proxied.close();
  await second;
  assert.equal(await queued(), 0);
});

it("renews a lock, and signals its loss while no node responds", async ({ proxied, proxy, name }) => {
  const work = async (held) => {
    await eventually(() => proxy.requests("keepalive").length > 0 || held.lost);
    proxy.down = true;
    await aborted(held.signal);
    proxy.down = false;
  };
  await assert.rejects(proxied.lock(name, { ttl: "1s" }).run(work), LockLostError);
});

it("continues a watch within a transaction", async ({ client, name }) => {
  const events = (await client.kv.watch(name))[Symbol.asyncIterator]();
  await client.kv.txn({ then: [txn.put(`${name}a`, "1"), txn.put(`${name}b`, "1")] });
  await client.kv.put(`${name}c`, "1");

  for (const key of ["a", "c"]) {
    const { position } = (await events.next()).value;
    const continued = (await client.kv.watch(name, { after: position }))[Symbol.asyncIterator]();
    assert.equal((await continued.next()).value.key, name + key);
  }
});
