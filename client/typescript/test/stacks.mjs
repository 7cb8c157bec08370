// The frames that a message keeps of its handler's exception.

import assert from "node:assert/strict";
import { runInThisContext } from "node:vm";

import { Reject, Retry } from "nekoq";

import { eventually, it, makeQueue, queueCounts } from "./support.mjs";

/** Returns the stack of the dead letter that a handler leaves, without the directory and the line numbers of this file. */
async function stackOf(client, name, handle) {
  await makeQueue(client, name, { max_deliveries: 1 });
  await client.mq.enqueue(name, "");
  await client.mq.consume(name, handle);
  await eventually(async () => (await queueCounts(client, name)).dead === 1);

  const [{ stack }] = await client.mq.peek(name);
  assert.equal((await client.call("mq-dead-list", { queue: name })).messages[0].stack, stack);
  return stack?.replaceAll(import.meta.filename, "here").replace(/here:\d+/g, "here");
}

const compile = (source, filename) => runInThisContext(source, { filename });

for (const Class of [Error, Retry, Reject]) {
  it(`keeps the frames of a thrown ${Class.name}, but not its message`, async ({ client, name }) => {
    const charge = () => {
      throw new Class("declined\n    at secret (card.js:4242:1)");
    };
    const handle = () => [1].forEach(() => charge());
    assert.equal(await stackOf(client, name, handle), "charge (here)\n<anonymous> (here)\nhandle (here)");
  });
}

for (const [how, [message, change]] of Object.entries({
  "gets a prefix": ["declined\n    at secret (card.js:4242:1)", (text) => `order 7: ${text}`],
  "gets a suffix": ["declined\n    at secret (card.js:4242:1)", (text) => `${text} (order 7)`],
  "is replaced": ["declined\n    at secret (card.js:4242:1)\n", () => "failed"],
})) {
  it(`keeps nothing of a message that ${how} after the stack was read`, async ({ client, name }) => {
    const handle = () => {
      const error = new Error(message);
      assert.match(error.stack, /secret/);
      error.message = change(message);
      throw error;
    };
    assert.equal(await stackOf(client, name, handle), "handle (here)");
  });
}

it("keeps the frames of async functions", async ({ client, name }) => {
  const load = compile("(async function load(wait) {\n await wait;\n throw new Error();\n})", "/my app (old)/load.js");
  const handle = async () => {
    await load(client.kv.get(name));
  };
  assert.equal(await stackOf(client, name, handle), "load (/my app (old)/load.js:3)\nhandle (here)");
});

it("keeps the innermost frames that fit", async ({ client, name }) => {
  const path = `/${"é".repeat(200)}.js`;
  const handle = compile("function inner() { throw new Error() }\nfunction middle() { inner() }\n(function outer() { middle() })", path);
  assert.equal(await stackOf(client, name, handle), `inner (${path}:1)\nmiddle (${path}:2)`);
});

it("cuts the start of a path that does not fit", async ({ client, name }) => {
  const handle = compile("(function fail() { throw new Error() })", `/${"é".repeat(2000)}/a.js`);
  assert.equal(await stackOf(client, name, handle), `fail (${"é".repeat(505)}/a.js:1)`);
});

it("keeps no source text of a data URL", async ({ client, name }) => {
  const { fail } = await import("data:text/javascript,export function fail() { throw new Error('secret') }");
  assert.equal(await stackOf(client, name, fail), "fail (<anonymous>:1)");
});

it("keeps no frames of a value that is no error", async ({ client, name }) => {
  assert.equal(await stackOf(client, name, () => Promise.reject("    at text (a.js:1:1)")), undefined);
});
