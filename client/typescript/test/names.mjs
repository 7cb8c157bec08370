// A client that is given one name for several nodes.

import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import http from "node:http";

import { ClosedError, UnavailableError } from "nekoq";

import { eventually, it } from "./support.mjs";

/** A timeout of which each frozen node takes a third. */
const SHORT = 6000;

const freeze = () => {};
const json = (status, body, headers) => (_, response) => response.writeHead(status, { "Content-Type": "application/json", ...headers }).end(JSON.stringify(body));
const reject = (code, headers) => json(503, { code, detail: "injected", retryable: true }, headers);

/** Declares a test that replaces the resolver for nekoq.test. Its machines use the proxy's port on other loopback addresses. */
function itResolves(title, body) {
  it(title, async (tools) => {
    const { t, proxy, defer } = tools;
    const { port } = proxy.address();
    let lastMachine = 1;

    const zone = {
      url: `http://nekoq.test:${port}`,
      records: [],
      lookups: 0,
      hangs: false,
      addRefusing() {
        this.records.push(`127.0.0.${++lastMachine}`);
      },
      /** The machine passes requests to the proxy, unless it has `respond`. */
      async add(respond) {
        const machine = { respond, seen: [] };
        const listener = http.createServer((request, response) => {
          machine.seen.push(request);
          if (machine.respond) machine.respond(request, response);
          else proxy.emit("request", request, response);
        });
        this.addRefusing();
        await once(listener.listen(port, this.records.at(-1)), "listening");
        defer(() => listener.close().closeAllConnections());
        return machine;
      },
    };

    const { lookup } = dns;
    t.mock.method(dns, "lookup", (hostname, options, callback) => {
      if (hostname !== "nekoq.test") return lookup(hostname, options, callback);
      zone.lookups++;
      const error = zone.records.length === 0 ? new Error("no such name") : null;
      if (!zone.hangs) setImmediate(callback, error, zone.records.map((address) => ({ address, family: 4 })));
    });
    await body({ ...tools, zone });
  });
}

for (const [fault, respond] of Object.entries({
  frozen: freeze,
  "without a leader": reject("no_leader"),
  starting: reject("not_ready"),
  stopping: reject("shutting_down", { "Retry-After": "3600" }),
})) {
  itResolves(`gets past an address that is ${fault}`, async ({ zone, connect, name, warnings }) => {
    zone.addRefusing();
    const useless = await zone.add(respond);
    const live = await zone.add(json(200, { id: "1" }));
    const client = connect(zone.url);

    await client.call("warehouse-put", { key: name }, { timeout: SHORT });
    const failures = useless.seen.length;
    await client.call("warehouse-put", { key: name });
    assert.equal(useless.seen.length, failures);
    assert.deepEqual(live.seen.map(({ headers }) => `http://${headers.host}`), Array(3).fill(zone.url)); // a session and two writes
    assert.deepEqual(warnings, []);
  });
}

itResolves("moves a read from an address that is behind", async ({ zone, connect }) => {
  await zone.add(json(200, { revision: -1 }, { "Nekoq-Behind": "true" }));
  zone.addRefusing();
  await zone.add();
  const client = connect(zone.url);

  for (let count = 0; count < 2; count++) assert.ok((await client.call("warehouse-status", { stale: true })).revision >= 0);
});

itResolves("waits for a slow address that is ready", async ({ zone, connect }) => {
  const [slow, other] = [await zone.add(), await zone.add()];
  const waiting = [];
  slow.respond = (request, response) => {
    waiting.push(response);
    if (request.url === "/readyz") response.end();
    if (waiting.length === 3) json(200, { revision: 7 })(request, waiting[0]);
  };

  assert.equal((await connect(zone.url, { timeout: SHORT }).call("warehouse-status", {})).revision, 7);
  assert.equal(other.seen.length, 0);
});

for (const [fault, respond] of Object.entries({ freezes: freeze, "has no leader": reject("no_leader"), dies: ({ socket }) => socket.destroy() })) {
  itResolves(`follows the records when the old address ${fault}`, async ({ zone, connect, name }) => {
    const old = await zone.add();
    const client = connect(zone.url);
    await client.kv.put(name, "1");

    zone.records = [];
    await zone.add(json(200, { revision: 7 }));
    old.respond = respond;
    assert.equal((await client.call("warehouse-status", {}, { timeout: SHORT })).revision, 7);
    await eventually(() => old.seen.every(({ socket }) => socket.destroyed));
  });
}

for (const complaint of ["no such name", "lookup of the name timed out"]) {
  itResolves(`outlasts a resolver that ends in "${complaint}"`, async ({ zone, connect, name }) => {
    const first = await zone.add();
    await zone.add();
    const client = connect(zone.url);
    for (const value of ["1", "2"]) await client.kv.put(name, value);
    assert.equal(zone.lookups, 1);

    zone.records = [];
    zone.hangs = complaint.includes("timed out");
    first.respond = reject("no_leader");
    assert.ok(await client.kv.get(name));

    const isExpected = (error) => error instanceof UnavailableError && error.message.includes(complaint);
    await assert.rejects(connect(zone.url, { timeout: 2000 }).kv.put(name, ""), isExpected);
  });
}

itResolves("closes during a lookup", async ({ zone, connect, name }) => {
  zone.hangs = true;
  const client = connect(zone.url, { timeout: "1h" });
  const call = assert.rejects(client.kv.get(name), ClosedError);
  await eventually(() => zone.lookups);

  await client.close();
  await call;
});
