import assert from "node:assert/strict";

import { eventually, it } from "./support.mjs";

it("follows registrations", async ({ client, name }) => {
  await assert.rejects(client.discovery.pick(name), /check its name/);
  const mine = await client.discovery.register(name, 80, { host: "::1", tags: ["v2"], metadata: { a: "b" } });
  const found = await eventually(async () => (await client.discovery.lookup(name))[0]);
  assert.deepEqual([found.id, found.address, found.metadata], [mine.id, "[::1]:80", { a: "b" }]);
  assert.deepEqual(await client.discovery.lookup(name, { tags: ["v2", "v3"] }), []);
  await assert.rejects(client.discovery.lookup(name, { where: "((" }), { code: "invalid_argument" });

  await mine.close();
  await eventually(async () => (await client.discovery.lookup(name)).length === 0);
});

it("stays in its area if the lookup is exact", async ({ client, name }) => {
  await client.call("areas-create", { name });
  await client.discovery.register(name, 80);
  await eventually(async () => (await client.discovery.lookup(name, { area: name })).length === 1);
  assert.deepEqual(await client.discovery.lookup(name, { area: name, exact: true }), []);
  await assert.rejects(client.discovery.pick(name, { area: name, exact: true }), { code: "not_found" });
});

it("picks by weight, also while no node responds", async ({ client, proxied, proxy, name }) => {
  for (const weight of [1, 4]) await client.discovery.register(name, weight, { weight, zone: `z${weight}` });
  await eventually(async () => (await proxied.discovery.lookup(name)).length === 2);
  assert.equal((await proxied.discovery.pick(name, { zone: "z1" })).port, 1);

  proxy.down = true;
  const counts = { 1: 0, 4: 0 };
  for (let count = 0; count < 1000; count++) counts[(await proxied.discovery.pick(name)).port]++;
  assert.ok(counts[1] > 0 && counts[4] > 2 * counts[1]);
});

it("registers again when the server does not know it", async ({ client, proxied, proxy, name }) => {
  const { instances } = await client.call("naming-register", { client: name, instances: [{ service: `${name}-other`, port: 80 }] });
  const registered = JSON.stringify({ instances: [{ id: name, token: instances[0].token }], interval: "10ms" });
  proxy.canned = [(response) => response.writeHead(200, { "Content-Type": "application/json" }).end(registered)];
  await proxied.discovery.register(name, 80);
  assert.equal((await eventually(async () => (await client.discovery.lookup(name))[0])).id, name);
});
