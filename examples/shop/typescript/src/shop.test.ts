import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Client } from "nekoq";
import { LocalSwitch } from "nekoq/testing";

import { type Order, Shop } from "./shop.ts";

// The tests run from the directory dist.
const manifest = new URL("../../nekoq.yaml", import.meta.url);

/** Replaces the shop's mail server, and returns the next order that gets a receipt. */
function nextReceipt(shop: Shop): Promise<Order> {
  return new Promise((resolve) => (shop.sendReceipt = resolve));
}

await test("an order gets a receipt and is reported", async () => {
  await using server = await LocalSwitch.start({ manifest });
  await using client = new Client({ endpoints: server.endpoint });
  const shop = new Shop(client, () => {});
  const receipt = nextReceipt(shop);
  await shop.work();

  const id = await shop.placeOrder("ada@example.com", 1250);
  assert.deepEqual(await receipt, { id, email: "ada@example.com", cents: 1250 });
  assert.deepEqual(await shop.report(), { orders: 1, cents: 1250 });
});

await test("an order outlasts the mail server", async () => {
  await using server = await LocalSwitch.start({ manifest });
  await using client = new Client({ endpoints: server.endpoint });
  const shop = new Shop(client, () => Promise.reject(new Error("the mail server is down")));
  await shop.work();
  const id = await shop.placeOrder("ada@example.com", 1250);

  const listFailed = () => client.mq.peek("orders", { state: "retrying" });
  while ((await listFailed()).length === 0) await setTimeout(10);
  const [failed] = await listFailed();
  assert.match(failed.lastError ?? "", /the mail server is down/);

  const receipt = nextReceipt(shop);
  await client.mq.retry("orders", failed.id);
  assert.equal((await receipt).id, id);
  assert.deepEqual(await shop.report(), { orders: 1, cents: 1250 }, "two attempts count as one order");
});
