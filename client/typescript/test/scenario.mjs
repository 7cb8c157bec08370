// The runner of the scenarios in test/sdk, whose README describes the protocol.

import { once } from "node:events";
import { createInterface } from "node:readline";

import { Client } from "nekoq";

const { env } = process;
const name = env.SCENARIO_NAME;
const client = new Client({
  endpoints: env.SCENARIO_ENDPOINTS,
  ca: env.SCENARIO_CA,
  key: env.SCENARIO_KEY,
  secret: env.SCENARIO_SECRET,
  timeout: "60s",
});

const say = (event, value) => void process.stdout.write(`${event} ${value}\n`);
const sayConfig = (values) => say("config", values.get("value"));

const registrations = new Map();

const commands = {
  invoice: () => client.ids.invoiceNumber(name),
  lookup: async () => (await client.discovery.lookup(name)).length,
  async publish(body) {
    await client.mq.publish(name, body);
    return body;
  },
  async put(key) {
    if (!(await client.kv.compareAndSet(key, 0, "value"))) throw new Error(`${key} exists already`);
    return key;
  },
  async register(service) {
    registrations.set(service, await client.discovery.register(service, 8080, { host: "127.0.0.1" }));
    return service;
  },
  async deregister(service) {
    await registrations.get(service).close();
    return service;
  },
  async lock(lock, seconds) {
    const held = await client.lock(lock, { ttl: `${seconds}s` }).acquire();
    held.signal.addEventListener("abort", () => held.lost && say("lost", lock));
    return lock;
  },
};

async function handleRun(run) {
  say("run", run.job);
  if (!run.job.endsWith("-endless")) return;
  await once(run.signal, "abort");
  say("cancelled", run.job);
}

async function follow(watch) {
  for await (const event of watch) say("key", event.key);
}

async function handleMessage({ text, signal }) {
  say("message", text);
  if (text !== "endless") return;
  await once(signal, "abort");
  say("abandoned", text);
  signal.throwIfAborted();
}

async function execute() {
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, ...args] = line.split(" ");
    say(command, await commands[command](...args));
  }
  client.stop();
}

const watch = await client.kv.watch(`${name}/`, { after: Number(env.SCENARIO_REVISION) });
await client.mq.consume(name, handleMessage);
sayConfig((await client.config.listen(name, sayConfig, { cacheFile: env.SCENARIO_CACHE })).current);
await client.discovery.register(name, 8080, { host: "127.0.0.1" });
await client.jobs.work(name, handleRun);
say("ready", name);

await Promise.all([follow(watch), execute(), client.runForever()]);
