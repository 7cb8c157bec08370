// A small, complete application of NekoQ's TypeScript SDK. See ../../README.md.

import type { Client, Message } from "nekoq";

/** The body of a message, and the value of a key. */
export interface Order {
  id: string;
  email: string;
  cents: number;
}

/** The result of the job sales-report. */
export interface Sales {
  orders: number;
  cents: number;
}

type SendReceipt = (order: Order) => void | Promise<void>;

/** Takes orders, and handles them in the background. */
export class Shop {
  private readonly client: Client;
  sendReceipt: SendReceipt;

  constructor(client: Client, sendReceipt: SendReceipt) {
    this.client = client;
    this.sendReceipt = sendReceipt;
  }

  /** Queues an order, and returns its ID. */
  async placeOrder(email: string, cents: number): Promise<string> {
    const order: Order = { id: await this.client.ids.next("orders"), email, cents };
    await this.client.mq.enqueue("orders", order);
    return order.id;
  }

  /** Runs the job sales-report, and waits for its result. */
  async report(): Promise<Sales> {
    const { run: id } = await this.client.jobs.run("sales-report");
    const run = await this.client.jobs.waitRun(id, { timeout: "1m" });
    if (run.state !== "succeeded") throw new Error(`the report ended as ${run.state}: ${run.reason}`);
    return JSON.parse(run.output ?? "") as Sales;
  }

  /** Handles orders and reports in the background, until the client is closed. */
  async work(): Promise<void> {
    await this.client.mq.consume("orders", (message) => this.handleOrder(message), { concurrency: 8, timeout: "30s" });
    await this.client.jobs.work("reports", () => this.addUpSales());
  }

  /** Runs again after an error. It then writes the same key, so that no order counts twice. */
  private async handleOrder(message: Message): Promise<void> {
    const order = message.json<Order>();
    await this.client.kv.put(`orders/${order.id}`, message.body);
    await this.sendReceipt(order);
  }

  private async addUpSales(): Promise<Sales> {
    const orders = (await this.client.kv.list("orders/")).map((entry) => entry.json() as Order);
    return { orders: orders.length, cents: orders.reduce((sum, order) => sum + order.cents, 0) };
  }
}
