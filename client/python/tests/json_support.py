"""Sends bodies without a server."""

from typing import Any

import nekoq


def sent(body: object) -> nekoq.Message:
    request: Any = nekoq.step.publish("topic", body)["with"]
    return written(request["messages"][0]["text"])


def written(text: str) -> nekoq.Message:
    """Return a message of a producer that does not use this SDK."""
    return nekoq.Message("1", text.encode())


def assert_arrives(value: object, into: object = None) -> None:
    """Also compare the texts, which differ for 1 and True, or for two classes of NamedTuple."""
    received = sent(value).json(into or type(value))
    assert received == value
    assert repr(received) == repr(value)


def assert_item_arrives(value: object, into: Any) -> None:
    """Send a value in a list, because a string alone is not sent as JSON."""
    assert_arrives([value], list[into])
