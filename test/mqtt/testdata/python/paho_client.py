"""Uses Paho with its default options.

Arguments: the URLs of the publisher's and the subscriber's node.
"""

import queue
import socket
import sys
import unittest
import uuid
from typing import Any
from urllib.parse import unquote, urlsplit

from paho.mqtt import client as mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

PUBLISHER, SUBSCRIBER = sys.argv[1:]


class Device:
    """A client whose calls wait for the server's response."""

    def __init__(self, address: str, **options: Any) -> None:
        self.url = urlsplit(address)
        self.responses: queue.Queue[Any] = queue.Queue()
        self.messages: queue.Queue[Any] = queue.Queue()

        transport = "websockets" if self.url.scheme.startswith("ws") else "tcp"
        self.client = mqtt.Client(transport=transport, **options)
        self.client.on_connect = lambda *args: self.responses.put(args[2:])
        self.client.on_subscribe = lambda *args: self.responses.put(args[3])
        self.client.on_message = lambda *args: self.messages.put(args[2])
        if self.url.username:
            self.client.username_pw_set(self.url.username, unquote(self.url.password or ""))
            self.client.tls_set()

    def connect(self) -> bool:
        """Returns whether the server has kept the session."""
        self.client.connect(self.url.hostname, self.url.port)
        self.client.loop_start()
        flags, code, *_ = self.responses.get()
        assert code == 0, code
        return bool(flags["session present"])

    def subscribe(self, topic: str, qos: int) -> None:
        self.client.subscribe(topic, qos)
        (granted,) = self.responses.get()
        assert granted == qos, granted

    def close(self) -> None:
        self.client.disconnect()
        self.client.loop_stop()


class Paho(unittest.TestCase):
    def setUp(self) -> None:
        self.topic = f"fleet/python/{uuid.uuid4()}"

    def connect(self, address: str, **options: Any) -> Device:
        device = Device(address, **options)
        device.connect()
        self.addCleanup(device.close)
        return device

    def test_a_session_keeps_messages_in_order(self) -> None:
        subscriber = self.connect(SUBSCRIBER, client_id=self.topic, clean_session=False)
        subscriber.subscribe(self.topic, 2)
        subscriber.close()

        publisher = self.connect(PUBLISHER).client
        payloads = [b"%d" % i for i in range(50)]
        for sent in [publisher.publish(self.topic, payload, qos=2) for payload in payloads]:
            sent.wait_for_publish()

        self.assertTrue(subscriber.connect())
        self.assertEqual(payloads, [subscriber.messages.get().payload for _ in payloads])

    def test_a_lost_connection_publishes_its_will(self) -> None:
        subscriber = self.connect(SUBSCRIBER)
        subscriber.subscribe(self.topic, 1)

        lost = Device(PUBLISHER)
        lost.client.will_set(self.topic, b"gone", qos=1)
        lost.connect()
        self.addCleanup(lost.close)
        with socket.fromfd(lost.client.socket().fileno(), socket.AF_INET, socket.SOCK_STREAM) as s:
            s.shutdown(socket.SHUT_RDWR)

        self.assertEqual(b"gone", subscriber.messages.get().payload)

    def test_a_shared_subscription_gets_properties(self) -> None:
        subscriber = self.connect(SUBSCRIBER, protocol=mqtt.MQTTv5)
        subscriber.subscribe(f"$share/workers/{self.topic}", 1)

        properties = Properties(PacketTypes.PUBLISH)
        properties.CorrelationData = b"\x00\xff"
        properties.UserProperty = [("tag", "b"), ("tag", "a")]
        publisher = self.connect(PUBLISHER, protocol=mqtt.MQTTv5).client
        publisher.publish(self.topic, b"job", qos=1, properties=properties)

        self.assertEqual(properties.json(), subscriber.messages.get().properties.json())


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
