import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdir, readFile, symlink, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { LocalSwitch } from "nekoq/testing";

import { eventually, it, makeQueue, PATIENCE, server } from "./support.mjs";

const root = fileURLToPath(new URL("..", import.meta.url));
const node = (args, options) => promisify(execFile)(process.execPath, args, { timeout: 2 * PATIENCE, ...options });

it("survives a restart of the server", async ({ connect, name, defer }) => {
  const own = await LocalSwitch.start();
  defer(() => own.close());
  const client = connect(own.url);
  await makeQueue(client, name);
  const seen = [];
  await client.mq.consume(name, ({ text }) => seen.push(text));

  await own.stop();
  const published = client.mq.publish(name, "after");
  await own.start();
  await published;
  await eventually(() => seen.includes("after"));

  await client.close();
  await own.close();
  assert.ok(!existsSync(own.dataDir));
});

it("says why a LocalSwitch does not start", async () => {
  await assert.rejects(LocalSwitch.start({ binary: join(root, "missing") }), /set NEKOQ_BIN/);
  await assert.rejects(LocalSwitch.start({ settings: { "no.such": "1" } }), /no\.such/);
});

it("lets a script exit without close after requests and lookups", async ({ name }) => {
  const script = `
    import { Client } from "nekoq";
    const client = new Client({ endpoints: "${server.url}" });
    await client.mq.createQueue("${name}");
    await Promise.all(Array.from({ length: 10 }, () => client.mq.enqueue("${name}", "")));
    console.log(await client.discovery.lookup("${name}"), await client.kv.get("${name}"));`;
  assert.equal((await node(["--input-type=module", "--eval", script], { cwd: root })).stdout, "[] undefined\n");
});

it("type-checks and runs the manual's examples, and exits cleanly at SIGTERM", async ({ client, makeDirectory, defer }) => {
  const manual = await readFile(join(root, "../../docs/build/typescript.md"), "utf8");
  const program = [...manual.matchAll(/^```ts.*\n([^]*?)^```/gm)].map(([, code]) => code).join("\n");
  const printed = [...program.matchAll(/\/\/ Output: (.*)/g)].map(([, line]) => `${line}\n`);
  const announce = 'process.on("newListener", (name) => name === "SIGTERM" && setImmediate(console.log, "listening"));';

  const cwd = await makeDirectory();
  await mkdir(join(cwd, "node_modules"));
  await symlink(root, join(cwd, "node_modules/nekoq"));
  await symlink(join(root, "node_modules/@types"), join(cwd, "node_modules/@types"));
  await writeFile(join(cwd, "manual.mts"), `${announce}\n${program}\nawait client.lock("closed").holder().catch(() => console.log("closed"));`);
  const required = `import { Client } from "nekoq"; import { LocalSwitch } from "nekoq/testing";
    new Client({ endpoints: "${server.url}" }).kv.get("missing").then((entry) => console.log(entry?.text, LocalSwitch.name));`;
  await writeFile(join(cwd, "required.cts"), required);
  const tsc = [join(root, "node_modules/typescript/bin/tsc"), "--strict", "--target", "es2022", "--lib", "es2022"];
  const compile = (...args) => node([...tsc, ...args], { cwd }).catch((error) => assert.fail(`${error.message}${error.stdout}`));
  await compile("--module", "nodenext", "--noEmit", "manual.mts");

  for (const module of ["nodenext", "commonjs"]) {
    await compile("--module", module, "required.cts");
    assert.deepEqual(await node(["required.cjs"], { cwd }), { stdout: "undefined LocalSwitch\n", stderr: "" });
  }

  const { NEKOQ_BIN: binary } = process.env;
  const env = { ...process.env, NEKOQ_URL: server.url, NEKOQ_BIN: binary?.includes("/") ? resolve(binary) : binary, NO_COLOR: "1" };
  const child = spawn(process.execPath, ["manual.mts"], { cwd, env, stdio: ["ignore", "pipe", "inherit"] });
  defer(() => child.kill("SIGKILL"));
  const closed = once(child, "close");
  let output = "";
  child.stdout.on("data", (chunk) => (output += chunk));

  await eventually(() => child.exitCode !== null || (output.includes("listening\n") && output.includes("resize photo\n")));
  child.kill("SIGTERM");
  assert.deepEqual(await closed, [0, null]);
  assert.ok(printed.length > 3);
  for (const line of [...printed, "closed\n"]) assert.ok(output.includes(line), `${line} is missing from:\n${output}`);
  assert.deepEqual(await client.discovery.lookup("resizer"), []);
});
