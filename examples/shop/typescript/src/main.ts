import { Client } from "nekoq";

import { Shop } from "./shop.ts";

await using client = new Client();
const shop = new Shop(client, (order) => console.log(`receipt for order ${order.id} to ${order.email}`));
const [command, email, cents] = process.argv.slice(2);

if (command === "order" && Number.isInteger(Number(cents))) {
  console.log("order", await shop.placeOrder(email, Number(cents)));
} else if (command === "work") {
  await shop.work();
  await client.runForever();
} else if (command === "report") {
  const sales = await shop.report();
  console.log(`orders: ${sales.orders}, cents: ${sales.cents}`);
} else {
  console.error("usage: shop order EMAIL CENTS | work | report");
  process.exitCode = 1;
}
