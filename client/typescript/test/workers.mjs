// Job handlers that hang, block the event loop or meet a shutdown.

import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { setImmediate } from "node:timers/promises";
import { promisify } from "node:util";

import { LocalSwitch } from "nekoq/testing";

import { aborted, blockUntil, eventually, it } from "./support.mjs";

const hang = () => new Promise(() => {});
const assertLogged = (warnings, pattern) => assert.match(warnings.join("\n"), new RegExp(pattern));

async function startImpatientServer(defer) {
  const server = await LocalSwitch.start({ settings: { "scheduling.worker_lease": "3s", "scheduling.kill_grace": "2s" } });
  defer(() => server.close());
  return server;
}

async function startRun(client, name, job = {}) {
  await client.jobs.set(name, { target: { worker: { queue: name } }, ...job });
  return (await client.jobs.run(name)).run;
}

it("abandons a handler that hangs after its timeout, and starts the next attempt", async ({ connect, defer, name, warnings }) => {
  const client = connect((await startImpatientServer(defer)).url);
  await client.jobs.work(name, ({ attempt }) => attempt === 1 && hang());
  const run = await startRun(client, name, { timeout: "2s", retry: { most: 1, wait: "1s" } });

  const { state, attempt } = await client.jobs.waitRun(run);
  assert.deepEqual([state, attempt], ["succeeded", 2]);
  assertLogged(warnings, `abandoning run ${run}: the handler has not stopped 2s after its cancellation`);
});

it("starts no retry beside an abandoned handler if the job has on_lost: fail", async ({ connect, defer, name }) => {
  const client = connect((await startImpatientServer(defer)).url);
  await client.jobs.work(name, ({ attempt }) => attempt === 1 && hang());
  const run = await startRun(client, name, { timeout: "2s", retry: { most: 1, wait: "1s" }, on_lost: "fail" });

  const { state, attempt } = await client.jobs.waitRun(run);
  assert.deepEqual([state, attempt], ["lost", 1]);
});

it("abandons a handler that hangs after its run was killed", async ({ connect, defer, name, warnings }) => {
  const client = connect((await startImpatientServer(defer)).url);
  const started = [];
  await client.jobs.work(name, ({ id }) => started.push(id) === 1 && hang());
  const run = await startRun(client, name);
  await eventually(() => started.length > 0);

  await client.call("scheduling-run-kill", { run });
  assert.equal((await client.jobs.waitRun(run)).state, "killed");
  assert.equal((await client.jobs.waitRun(await startRun(client, name))).state, "succeeded");
  await eventually(() => warnings.some((text) => text.includes(`abandoning run ${run}`)));
});

it("abandons a handler that hangs after its lease has expired", async ({ connect, startProxy, defer, name, warnings }) => {
  const server = await startImpatientServer(defer);
  const [client, proxy] = [connect(server.url), await startProxy(server.url)];
  await connect(proxy.url).jobs.work(name, async ({ id, attempt }) => {
    if (attempt > 1) return;
    proxy.down = true;
    await eventually(async () => (await client.jobs.getRun(id)).state !== "running");
    proxy.down = false;
    await hang();
  });

  const run = await startRun(client, name);
  assert.equal((await client.jobs.waitRun(run)).state, "succeeded");
  assertLogged(warnings, `cannot renew the lease; cancelling the runs ${run}.*\n(.*\n)*.*abandoning run ${run}`);
});

it("blames a blocked event loop for a lost lease, and keeps results strict", async ({ connect, defer, name, warnings }) => {
  const { url } = await startImpatientServer(defer);
  const client = connect(url);
  await client.jobs.work(name, ({ id, attempt }) => {
    if (attempt === 1) blockUntil(async (other, id) => (await other.jobs.getRun(id)).state !== "running", id, url);
    return `attempt ${attempt}`;
  });

  assert.equal((await client.jobs.waitRun(await startRun(client, name))).output, "attempt 2");
  assertLogged(warnings, "the lease has expired; registering again: the event loop was blocked.*worker thread");
  assert.doesNotMatch(warnings.join("\n"), /retrying after/);
});

it("lets a handler stop after the grace period, before its run passes on", async ({ client, name, warnings }) => {
  const states = [];
  const handle = async ({ id, signal }) => {
    worker.stop();
    await aborted(signal);
    await setImmediate();
    states.push((await client.jobs.getRun(id)).state);
  };
  const worker = await client.jobs.work(name, handle, { grace: 0 });
  const run = await startRun(client, name);

  await worker.wait();
  assert.deepEqual([...states, (await client.jobs.getRun(run)).state], ["running", "waiting"]);
  assertLogged(warnings, `the handler of run ${run} outlasted the grace period`);
});

const TERMINATED = ["sh", ["-c", "kill -TERM $$"]];

for (const [cause, handle] of Object.entries({
  "aborts it": (shutdown) => {
    shutdown.abort();
    shutdown.signal.throwIfAborted();
  },
  "ends its child process": (shutdown) => {
    shutdown.abort();
    return promisify(execFile)(...TERMINATED);
  },
  "ends its child process first": (shutdown) => {
    setImmediate().then(() => shutdown.abort());
    execFileSync(...TERMINATED);
  },
  "makes its child process exit with 143": (shutdown) => {
    shutdown.abort();
    return promisify(execFile)("sh", ["-c", "exit 143"]);
  },
  "makes its child process exit with 130 first": (shutdown) => {
    setImmediate().then(() => shutdown.abort());
    execFileSync("sh", ["-c", "exit 130"]);
  },
  "is the cause of its error's cause": async (shutdown) => {
    shutdown.abort();
    const cause = await promisify(execFile)(...TERMINATED).catch((error) => error);
    throw new Error("export failed", { cause: new Error("conversion failed", { cause }) });
  },
  "aborts a step, whose error it wraps": (shutdown) => {
    shutdown.abort();
    throw new Error("export failed", { cause: shutdown.signal.reason });
  },
})) {
  it(`repeats the run of a handler if the shutdown ${cause}`, async ({ client, name }) => {
    const shutdown = new AbortController();
    const worker = await client.jobs.work(name, () => handle(shutdown), { signal: shutdown.signal });
    const run = await startRun(client, name);

    await worker.wait();
    assert.equal((await client.jobs.getRun(run)).state, "waiting");
  });
}

for (const [what, fail] of Object.entries({
  "child process exits with 1": () => execFileSync("sh", ["-c", "exit 1"]),
  "error has the code 143, but no child process": () => Promise.reject(Object.assign(new Error("declined"), { code: 143 })),
  "error is its own cause": () => {
    const error = new Error("declined");
    error.cause = error;
    throw error;
  },
})) {
  it(`fails a run during a shutdown if its ${what}`, async ({ client, name }) => {
    const worker = await client.jobs.work(name, () => {
      worker.stop();
      return fail();
    });
    const run = await startRun(client, name);

    await worker.wait();
    assert.equal((await client.jobs.getRun(run)).state, "failed");
  });
}

it("fails a run whose child process is terminated without a shutdown, and logs the stack", async ({ client, name, warnings }) => {
  const convert = () => execFileSync(...TERMINATED);
  await client.jobs.work(name, convert);

  assert.equal((await client.jobs.waitRun(await startRun(client, name))).state, "failed");
  assertLogged(warnings, "at convert");
});
