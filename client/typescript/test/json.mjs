// A value arrives as it was sent, or sending it fails.

import assert from "node:assert/strict";
import { test } from "node:test";

import { step } from "nekoq";

import { parseJSON } from "../dist/encoding.js";
import { formatJSON, formatStrictJSON } from "../dist/json.js";
import { eventually, it, makeQueue } from "./support.mjs";

class Money {
  #cents = 1;

  get cents() {
    return this.#cents;
  }
}

const COLLIDING_KEYS = new Map([[1, "a"], ["1", "b"]]);
const LOSSES = [NaN, -Infinity, () => {}, Symbol(), new Date(NaN), new Error(), /a/, Promise.resolve(), new Money(), COLLIDING_KEYS];
const KEYS = ["id", "", "__proto__", 'a."b', "é\ud800"];

/** Makes pairs of a value and what the manual says that json() returns for it. Now and then a part has no JSON form. */
class Values {
  lossPaths = [];
  #state;

  constructor(seed) {
    this.#state = seed;
  }

  #below(limit) {
    this.#state = (this.#state * 48271) % 0x7fffffff;
    return this.#state % limit;
  }

  #pick(choices) {
    return choices[this.#below(choices.length)];
  }

  #scalar() {
    const small = this.#below(1e9);
    const large = (2n ** 53n + BigInt(small)) * 10n ** BigInt(this.#below(30)) + 1n;
    const unchanged = [null, true, "", "\ud83d", `:${large}`, -small / 7, 2 ** 53 - 1, 1e20 + small * 1e11, small * 1e290];
    const bytes = Buffer.from(String(small));

    return this.#pick([
      ...unchanged.map((value) => [value, value]),
      [BigInt(small), small],
      [large, String(large)],
      [-large, String(-large)],
      [new Date(small), new Date(small).toISOString()],
      [bytes, bytes.toString("base64")],
      [{ toJSON: () => bytes }, bytes.toString("base64")],
    ]);
  }

  #list(path, depth) {
    const pairs = Array.from({ length: this.#below(4) }, (_, index) => this.pair([...path, String(index)], this.#below(depth)));
    const sent = pairs.map(([value]) => value);
    const set = new Set(sent);
    return [set.size === sent.length ? this.#pick([sent, set]) : sent, pairs.map(([, value]) => value)];
  }

  #object(path, depth) {
    const fields = KEYS.filter(() => this.#below(2)).map((key) => [key, ...this.pair([...path, key], this.#below(depth))]);
    const sent = [["optional", undefined], ...fields.map(([key, value]) => [key, value])];
    const received = Object.fromEntries(fields.map(([key, , value]) => [key, value]));
    return [this.#pick([Object.fromEntries(sent), new Map(sent)]), received];
  }

  pair(path, depth) {
    if (this.#below(40) === 0) {
      this.lossPaths.push(path);
      return [this.#pick(LOSSES)];
    }
    if (depth === 0) return this.#scalar();
    return this.#below(2) ? this.#list(path, depth) : this.#object(path, depth);
  }
}

test("decodes a generated body as it was sent, or names the path of what would be lost", () => {
  for (let seed = 1; seed <= 2000; seed++) {
    const values = new Values(seed);
    const [value, expected] = values.pair(["value"], 5);

    if (values.lossPaths.length > 0) {
      const place = `${values.lossPaths[0].map((key) => JSON.stringify(key)).join(".")} in the body is `;
      assert.throws(() => formatStrictJSON({ value }), ({ message }) => message.startsWith(place), `seed ${seed}`);
    } else {
      assert.deepEqual(parseJSON(formatStrictJSON({ value })), { value: expected }, `seed ${seed}`);
      assert.equal(formatJSON({ value }), formatStrictJSON({ value }), `seed ${seed}`);
    }
  }
});

test("writes and reads a generated value alike on the fast and the slow path", () => {
  const attempt = (work) => {
    try {
      return work();
    } catch (error) {
      return error.message;
    }
  };

  for (let seed = 1; seed <= 4000; seed++) {
    const [value] = new Values(seed).pair([], seed % 4);

    // A bigint needs the replacer, and one beyond 2^53 makes the reader look at the digits.
    for (const format of [formatStrictJSON, formatJSON]) {
      const fast = attempt(() => format([value, 1]));
      assert.equal(fast, attempt(() => format([value, 1n])), `seed ${seed}`);
    }
    const text = attempt(() => formatJSON([value]));
    if (text.startsWith("[")) assert.deepEqual(parseJSON(text), parseJSON(`[${text},${2n ** 64n}]`)[0], `seed ${seed}`);
  }
});

test("leaves holes, cycles, hidden conversions and deep values to the slow path", () => {
  assert.throws(() => formatStrictJSON(Array(1)), /"0" in the body is undefined/);
  assert.throws(() => formatStrictJSON(Object.defineProperty({}, "toJSON", { value: () => NaN })), /the body is NaN/);

  const cycle = {};
  cycle.left = cycle.right = cycle;
  assert.throws(() => formatStrictJSON(cycle), /circular/);

  const nest = (inner) => `${"[".repeat(200)}${inner}${"]".repeat(200)}`;
  assert.equal(JSON.stringify(parseJSON(nest("9007199254740993"))), nest('"9007199254740993"'));
  assert.ok(parseJSON(`${"[".repeat(50_000)}${"]".repeat(50_000)}`));
});

test("rejects a body whose toJSON returns nothing", () => {
  assert.throws(() => formatStrictJSON({ toJSON() {} }), /the body is undefined/);
});

test("writes an object without a JSON form into a result as its text", () => {
  const result = { error: new RangeError("too far"), total: Promise.resolve(1), mean: NaN, empty: new (class {})(), boxed: Object(1) };
  assert.deepEqual(JSON.parse(formatJSON(result)), { error: "RangeError: too far", total: "[object Promise]", mean: null, empty: {}, boxed: 1 });
  assert.throws(() => formatJSON({ counts: COLLIDING_KEYS }), /"counts" in the result is a Map with keys that have the same text/);
});

it("rejects text that was cut inside a character", async ({ client, name }) => {
  const cut = "thanks 🎉".slice(0, -1);
  for (const [place, send] of [
    ["messages[0].text", () => client.mq.enqueue(name, cut)],
    ["messages[1].text", () => client.mq.publishMany(name, ["whole", cut])],
    ["messages[0].headers.subject", () => client.mq.publish(name, "", { headers: { subject: cut } })],
    ["steps[0].with.messages[0].text", () => client.transact([step.enqueue(name, cut)])],
    ["params.note", () => client.jobs.run(name, { params: { note: cut } })],
    ["content", () => client.config.set(name, "greeting", cut)],
    ["value", () => client.kv.put(name, cut)],
  ]) {
    await assert.rejects(send, ({ message }) => message.startsWith(`${place} has half of a surrogate pair`), place);
  }
});

it("delivers whole characters and JSON's escapes unchanged", async ({ client, name }) => {
  await makeQueue(client, name);
  await client.mq.publishMany(name, ["🎉 C:\\udata \\ud83c", { body: { cut: "\ud83c", wei: 2n ** 70n } }]);

  const messages = [];
  await client.mq.consume(name, (message) => messages.push(message));
  await eventually(() => messages.length === 2);
  assert.equal(messages[0].text, "🎉 C:\\udata \\ud83c");
  assert.deepEqual(messages[1].json(), { cut: "\ud83c", wei: "1180591620717411303424" });
});
