import time
from collections.abc import Iterator
from pathlib import Path
from queue import Queue

import nekoq
import pytest
from nekoq.testing import LocalSwitch

from shop import Order, Sales, Shop

MANIFEST = Path(__file__).parent.parent / "nekoq.yaml"


@pytest.fixture
def client() -> Iterator[nekoq.Client]:
    with LocalSwitch(manifest=MANIFEST, set_env=True), nekoq.Client() as client:
        yield client


def test_order_gets_a_receipt_and_is_reported(client: nekoq.Client) -> None:
    receipts: Queue[Order] = Queue()
    shop = Shop(client, receipts.put)
    shop.work()

    order_id = shop.place_order("ada@example.com", 1250)
    assert receipts.get(timeout=30) == Order(order_id, "ada@example.com", 1250)
    assert shop.report() == Sales(orders=1, cents=1250)


def test_order_outlasts_the_mail_server(client: nekoq.Client) -> None:
    def fail(order: Order) -> None:
        raise ConnectionError("the mail server is down")

    shop = Shop(client, fail)
    shop.work()
    order_id = shop.place_order("ada@example.com", 1250)

    deadline = time.monotonic() + 30
    while not (failed := client.mq.peek("orders", state="retrying")):
        assert time.monotonic() < deadline, "the order has not failed"
        time.sleep(0.01)
    assert "the mail server is down" in (failed[0].last_error or "")

    receipts: Queue[Order] = Queue()
    shop.send_receipt = receipts.put
    client.mq.retry("orders", failed[0].id)
    assert receipts.get(timeout=30).id == order_id
    assert shop.report() == Sales(orders=1, cents=1250), "two attempts count as one order"
