// The helper with which users test their applications.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";

import { Client } from "nekoq";
import { LocalSwitch } from "nekoq/testing";

import { it, server } from "./support.mjs";

const cli = (...args) => execFileSync(process.env.NEKOQ_BIN || "nekoq", args, { encoding: "utf8" });

it("setEnv hides another cluster until close", async ({ name, makeDirectory, defer }) => {
  const directory = await makeDirectory();
  const manifest = join(directory, "nekoq.yaml");
  await writeFile(manifest, `queues: [{name: ${name}}]`);

  const original = { ...process.env };
  defer(() => {
    for (const variable of Object.keys(process.env)) delete process.env[variable];
    Object.assign(process.env, original);
  });
  Object.assign(process.env, { XDG_CONFIG_HOME: directory, NEKOQ_ENDPOINTS: server.endpoint, NEKOQ_URL: server.url });
  cli("context", "add", "production", "--endpoints", server.endpoint);
  for (const variable of ["CONTEXT", "TOKEN", "USER", "CA", "CERT", "CERT_KEY"]) process.env[`NEKOQ_${variable}`] = "production";
  const before = { ...process.env };

  const local = await LocalSwitch.start({ manifest, setEnv: true });
  defer(() => local.close());
  const client = new Client();
  defer(() => client.close());

  await client.mq.enqueue(name, "hello");
  await local.stop();
  await local.start();
  assert.match(cli("mq", "peek", name), /hello/);
  assert.doesNotMatch(cli("context", "list"), /production/);

  await local.close();
  assert.deepEqual({ ...process.env }, before);
});

it("an invalid manifest fails the start", async ({ makeDirectory }) => {
  const manifest = join(await makeDirectory(), "nekoq.yaml");
  await writeFile(manifest, "bindings: [{topic: missing, queue: missing}]");
  await assert.rejects(LocalSwitch.start({ manifest }), /nekoq\.yaml: line 1/);
});
