import assert from "node:assert/strict";

import { aborted, eventually, it } from "./support.mjs";

async function startRun(client, name, params) {
  await client.call("scheduling-job-set", { job: name, target: { worker: { queue: name } } });
  return (await client.call("scheduling-run", { job: name, params })).run;
}

function ended(client, run) {
  return eventually(async () => {
    const found = await client.call("scheduling-run-get", { run });
    return found.ended && found;
  });
}

const logOf = async (client, { run }) => JSON.stringify(await client.call("scheduling-log", { run }));

it("reports results and logs", async ({ client, name }) => {
  await client.jobs.work(name, ({ params, log, progress }) => {
    log(`working on ${params.day}`);
    progress(50);
    if (params.day === "sunday") throw new Error("closed");
    return { pages: 42 };
  });

  const good = await ended(client, await startRun(client, name, { day: "friday" }));
  assert.deepEqual([good.state, good.output], ["succeeded", '{"pages":42}']);
  assert.match(await logOf(client, good), /working on friday/);
  const bad = await ended(client, await startRun(client, name, { day: "sunday" }));
  assert.equal(bad.state, "failed");
  assert.match(bad.reason, /Error: closed/);
});

it("executes a run once despite lost responses", async ({ client, proxied, proxy, name }) => {
  const runs = [];
  const handle = async ({ id }) => {
    runs.push(id);
    await eventually(() => proxy.requests("/poll").some(({ body }) => body.includes(id)));
    proxy.lose = ["/poll"];
  };
  const run = await startRun(client, name);
  proxy.lose = ["/poll"];
  const worker = await proxied.jobs.work(name, handle, { concurrency: 2 });

  assert.equal((await ended(client, run)).state, "succeeded");
  await worker.close();
  assert.deepEqual(runs, [run]);
});

it("aborts a run that is killed", async ({ client, name }) => {
  await client.jobs.work(name, async ({ id, signal }) => {
    await client.call("scheduling-run-kill", { run: id });
    await aborted(signal);
  });
  assert.equal((await ended(client, await startRun(client, name))).state, "killed");
});

it("registers a worker again after it has lost its lease", async ({ client, name }) => {
  await client.jobs.work(name, () => {});
  const { workers } = await client.call("scheduling-worker-list", {});
  await client.call("scheduling-worker-leave", { worker: workers.find(({ queues }) => queues?.includes(name)).worker });
  assert.equal((await ended(client, await startRun(client, name))).state, "succeeded");
});

it("starts an attempt only after the earlier handler has returned", async ({ client, proxied, proxy, name }) => {
  const events = [];
  let first;
  const isListedAgain = (id) => proxy.requests("/poll").some(({ path, body }) => !path.includes(`/${first}/`) && body.includes(id));
  const handle = async ({ id, attempt }) => {
    events.push(`begin ${attempt}`);
    await eventually(() => first && isListedAgain(id));
    events.push(`end ${attempt}`);
  };
  await proxied.jobs.work(name, handle, { concurrency: 2 });
  const run = await startRun(client, name);
  await eventually(() => events.length > 0);

  const { workers } = await client.call("scheduling-worker-list", {});
  first = workers.find(({ queues }) => queues?.includes(name)).worker;
  await client.call("scheduling-worker-leave", { worker: first });
  assert.equal((await ended(client, run)).state, "succeeded");
  assert.deepEqual(events, ["begin 1", "end 1", "begin 2", "end 2"]);
});

it("does not report success for a run that outlasts the grace period", async ({ client, name }) => {
  let run;
  const worker = await client.jobs.work(name, (started) => aborted((run = started).signal), { grace: 0 });
  await startRun(client, name);
  await eventually(() => run);
  await worker.close();
  assert.ok(run.signal.aborted);
  assert.notEqual((await client.call("scheduling-run-get", { run: run.id })).state, "succeeded");
});

it("bounds the backlog of a log", async ({ client, name }) => {
  await client.jobs.work(name, ({ log }) => log("x".repeat(2 << 20)));
  assert.match(await logOf(client, await ended(client, await startRun(client, name))), /were dropped/);
});

it("stores results in the form of the other SDKs", async ({ client, name }) => {
  const cycle = [];
  cycle.push(cycle);
  const results = {
    "": null,
    '{"é<":[true,null,"AQI=",9223372036854775808]}': new Map([["é<", new Set([true, NaN, Buffer.of(1, 2), 1n << 63n])]]),
    "<ref *1> [ [Circular *1] ]": cycle,
  };
  await client.jobs.work(name, ({ params }) => results[params.want]);

  for (const want of Object.keys(results)) {
    const { state, output = "" } = await ended(client, await startRun(client, name, { want }));
    assert.deepEqual([state, output], ["succeeded", want]);
  }
});

it("waits for a run and its whole result", async ({ client, name }) => {
  const run = await startRun(client, name, { size: "1000" });
  await assert.rejects(client.jobs.waitRun(run, { timeout: "100ms" }), { name: "TimeoutError", message: /still waiting/ });
  await assert.rejects(client.jobs.waitRun(run, { signal: AbortSignal.abort() }), { name: "AbortError" });

  await client.jobs.work(name, ({ params }) => "é".repeat(Number(params.size)));
  const whole = await client.jobs.waitRun(run);
  assert.deepEqual([whole.output, whole.output_truncated], ["é".repeat(1000), undefined]);
  const cut = await client.jobs.waitRun(await startRun(client, name, { size: "20000" }));
  assert.deepEqual([cut.output, cut.output_truncated], ["é".repeat(16 << 10), true]);
});
