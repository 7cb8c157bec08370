"""A small, complete application of NekoQ's Python SDK. See ../README.md."""

import json
import sys
from collections.abc import Callable
from dataclasses import dataclass

import nekoq


@dataclass
class Order:
    """The body of a message, and the value of a key."""

    id: str
    email: str
    cents: int


@dataclass
class Sales:
    """The result of the job sales-report."""

    orders: int
    cents: int


class Shop:
    """Takes orders, and handles them in the background."""

    def __init__(self, client: nekoq.Client, send_receipt: Callable[[Order], None]) -> None:
        self.client = client
        self.send_receipt = send_receipt

    def place_order(self, email: str, cents: int) -> str:
        """Queue an order, and return its ID."""
        order = Order(self.client.ids.next("orders"), email, cents)
        self.client.mq.enqueue("orders", order)
        return order.id

    def report(self) -> Sales:
        """Run the job sales-report, and wait for its result."""
        run = self.client.jobs.run("sales-report")
        run = self.client.jobs.wait_run(run["run"], timeout="1m")
        if run["state"] != "succeeded":
            raise RuntimeError(f"the report ended as {run['state']}: {run.get('reason')}")
        return Sales(**json.loads(run["output"]))

    def work(self) -> None:
        """Handle orders and reports in the background, until the client is closed."""
        self.client.mq.consume("orders", self._handle_order, concurrency=8, timeout="30s")
        self.client.jobs.work("reports", self._add_up_sales)

    def _handle_order(self, message: nekoq.Message) -> None:
        # This runs again after an error, and then writes the same key: no order counts twice.
        order = message.json(into=Order)
        self.client.kv.put(f"orders/{order.id}", message.body)
        self.send_receipt(order)

    def _add_up_sales(self, run: nekoq.Run) -> Sales:
        orders = [Order(**entry.json()) for entry in self.client.kv.list("orders/")]
        return Sales(len(orders), sum(order.cents for order in orders))


def print_receipt(order: Order) -> None:
    print(f"receipt for order {order.id} to {order.email}", flush=True)


def main() -> None:
    with nekoq.Client() as client:
        shop = Shop(client, print_receipt)
        match sys.argv[1:]:
            case ["order", email, cents]:
                print("order", shop.place_order(email, int(cents)))
            case ["work"]:
                shop.work()
                client.run_forever()
            case ["report"]:
                sales = shop.report()
                print(f"orders: {sales.orders}, cents: {sales.cents}")
            case _:
                sys.exit("usage: shop order EMAIL CENTS | work | report")


if __name__ == "__main__":
    main()
