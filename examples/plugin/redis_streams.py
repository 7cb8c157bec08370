#!/usr/bin/python3
"""A NekoQ plug-in that reads and writes Redis streams. It needs the redis package.

    nekoq connect --plugin redis=./redis_streams.py

    source:   # or sink
      plugin:
        name: redis
        config: {stream: orders}
        secrets: {url: {secret: default/shop/redis.url}}

As a source it turns each entry into an event whose data holds the entry's fields.
As a sink it adds an entry for each event, with the fields id, type, and data or
data_base64. The protocol is described in docs/build/pipelines-plugins.md.
"""

import base64
import json
import sys
from typing import Any

import redis

Message = dict[str, Any]

WAIT_MILLISECONDS = 500  # short, so that the plug-in notices the end of its input


class Number(str):
    """A JSON number as it was written. A float would lose digits."""


def encode(value: object) -> str:
    """Return compact JSON in which each Number has its own digits."""
    if isinstance(value, Number):
        return str(value)
    if isinstance(value, dict):
        members = (f"{json.dumps(k)}:{encode(v)}" for k, v in value.items())
        return "{" + ",".join(members) + "}"
    if isinstance(value, list):
        return "[" + ",".join(map(encode, value)) + "]"
    return json.dumps(value)


def text(value: bytes) -> str | Message:
    """Return a field's value as text, or in base64 if it is not UTF-8."""
    try:
        return value.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(value).decode()}


class Stream:
    """One Redis stream. A position is the ID of the last entry that was read."""

    def __init__(self, request: Message) -> None:
        config, url = request["config"], request["secrets"].get("url")
        if not isinstance(config, dict) or list(config) != ["stream"]:
            raise ValueError("config must be {stream: NAME}")
        if not url or not url.startswith(("redis://", "rediss://")):
            raise ValueError("secrets.url must be a URL such as redis://HOST:6379")
        # Its options could name files of the runtime's machine.
        if "?" in url:
            raise ValueError("secrets.url must have no options")

        self.name = str(config["stream"])
        self.redis: Any = redis.Redis.from_url(url, socket_timeout=30)
        self.follows = request["mode"] != "copy"
        self.position: str = request.get("position", "0-0")

        # This also fails if Redis is unreachable or the key is not a stream.
        newest: Any = self.redis.xrevrange(self.name, count=1)
        if newest and request["mode"] == "follow" and "position" not in request:
            self.position = newest[0][0].decode()

    def read(self, limit: int) -> Message:
        """Return the next entries."""
        wait = WAIT_MILLISECONDS if self.follows else None
        found = self.redis.xread({self.name: self.position}, limit, wait)

        records = []
        for entry, fields in found[0][1] if found else []:
            self.position = entry.decode()
            data = {k.decode(errors="backslashreplace"): text(v) for k, v in fields.items()}
            records.append(
                {
                    "specversion": "1.0",
                    "id": self.position,
                    "source": f"/redis/{self.name}",
                    "type": "redis.entry",
                    "datacontenttype": "application/json",
                    "data": data,
                }
            )

        end = not records and not self.follows
        return {"type": "records", "records": records, "position": self.position, "end": end}

    def write(self, events: list[Message]) -> Message:
        """Add an entry for each event. After a failure the runtime sends them again."""
        batch = self.redis.pipeline()
        for event in events:
            fields = {k: v for k, v in event.items() if k in ("id", "type", "data_base64")}
            if "data" in event:
                fields["data"] = encode(event["data"])
            batch.xadd(self.name, fields)
        batch.execute()
        return {"type": "ok"}


def main() -> None:
    """Answer each request with one line, until the runtime closes standard input."""
    stream = None
    for line in sys.stdin.buffer:
        request = json.loads(line, parse_float=Number, parse_int=Number)
        try:
            if request.get("role") == "step":
                raise ValueError("this plug-in is a source or a sink, not a step")
            if stream is None:  # open or check
                stream = Stream(request)
                response: Message = {"type": "ok", "position": stream.position}
            elif request["type"] == "read":
                response = stream.read(int(request["limit"]))
            elif request["type"] == "records":
                response = stream.write(request["records"])
            else:
                raise ValueError(f"unknown request {request['type']}")
        except (ValueError, redis.RedisError) as error:
            response = {"type": "error", "message": str(error)}
        print(encode({"id": request["id"], **response}), flush=True)


if __name__ == "__main__":
    main()
