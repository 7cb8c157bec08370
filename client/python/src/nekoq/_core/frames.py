"""The content type that carries the bodies of messages as they are, without escaping them.

Each frame is a length of four bytes, followed by that many bytes. The first one is the operation's
JSON document. Then comes one with the body of each message.
"""

from __future__ import annotations

import json
import struct
from typing import Any

CONTENT_TYPE = "application/vnd.nekoq.frames"

_LENGTH = struct.Struct(">I")


def frame(content: bytes) -> bytes:
    if len(content) >> 32:
        raise ValueError(f"a message has {len(content)} bytes; the limit is below 4 GiB")
    return _LENGTH.pack(len(content)) + content


def decode_frames(data: bytes) -> Any:
    """Return the document. Each of its messages gets the field "body", with a copy of its bytes."""
    frames, end = [], 0
    while end + _LENGTH.size <= len(data):
        start = end + _LENGTH.size
        end = start + _LENGTH.unpack_from(data, end)[0]
        frames.append(data[start:end])
    if end != len(data) or not frames:
        raise ValueError("a frame is incomplete")

    document = json.loads(frames[0].decode())
    for message, body in zip(document.get("messages") or (), frames[1:], strict=True):
        message["body"] = body
    return document
