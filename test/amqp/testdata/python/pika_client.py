"""Uses pika with its default options.

Arguments: the URLs of the producer's and the consumer's node.
"""

import sys
import unittest

import pika


class Pika(unittest.TestCase):
    def setUp(self) -> None:
        self.producer, self.consumer = (
            self.enterContext(pika.BlockingConnection(pika.URLParameters(url))).channel()
            for url in sys.argv[1:]
        )

    def declare(self, arguments: dict[str, object] | None = None) -> str:
        declared = self.consumer.queue_declare("", exclusive=True, arguments=arguments)
        return str(declared.method.queue)

    def test_a_rejected_message_returns_through_a_retry_queue(self) -> None:
        retry = self.declare({"x-message-ttl": 1, "x-dead-letter-exchange": "amq.direct"})
        work = self.declare({"x-dead-letter-exchange": "", "x-dead-letter-routing-key": retry})
        self.consumer.queue_bind(work, "amq.direct", retry)
        self.producer.basic_publish("", work, b"job")

        deliveries = self.consumer.consume(work)
        method, _, _ = next(deliveries)
        self.consumer.basic_reject(method.delivery_tag, requeue=False)
        _, properties, body = next(deliveries)
        self.assertEqual(body, b"job")
        deaths = [(death["queue"], death["reason"]) for death in properties.headers["x-death"]]
        self.assertEqual(deaths, [(retry, "expired"), (work, "rejected")])

    def test_confirms_report_each_failure(self) -> None:
        queue = self.declare({"x-max-length": 1, "x-overflow": "reject-publish"})
        self.producer.confirm_delivery()
        self.producer.basic_publish("", queue, b"fits")

        with self.assertRaises(pika.exceptions.NackError):
            self.producer.basic_publish("", queue, b"overflows")
        with self.assertRaises(pika.exceptions.UnroutableError):
            self.producer.basic_publish("", "pika.missing", b"", mandatory=True)
        with self.assertRaisesRegex(pika.exceptions.ChannelClosedByBroker, "404.*no exchange"):
            self.producer.basic_publish("pika.missing", "", b"")

    def test_a_publish_just_before_the_close_is_kept(self) -> None:
        queue, body = self.declare(), bytes(range(256)) * 2000
        self.producer.basic_publish("", queue, body)
        self.producer.connection.close()

        self.assertEqual(next(self.consumer.consume(queue))[2], body)


unittest.main(argv=sys.argv[:1])
