"""A message keeps the innermost frames of its latest exception."""

import re
from collections.abc import Callable
from typing import Any

import pytest
from support import eventually, make_queue

import nekoq
from nekoq._core.stack import format_stack

FRAME = re.compile(r"\S+ \(.+:\d+\)")


def fail(error: BaseException, depth: int = 0) -> None:
    if depth:
        fail(error, depth - 1)
    raise error


def stack_of(function: Callable[[], object]) -> str:
    with pytest.raises(ValueError) as raised:
        function()
    return format_stack(raised.value) or ""


@pytest.mark.parametrize(
    ("error", "state"),
    [
        (ValueError("secret"), "retrying"),
        (SystemExit("secret"), "retrying"),
        (StopIteration("secret"), "retrying"),
        (nekoq.Retry("secret"), "retrying"),
        (nekoq.Reject("secret"), "dead"),
    ],
)
def test_peek_shows_them(client: nekoq.Client, name: str, error: BaseException, state: Any) -> None:
    def handle(_: nekoq.Message) -> None:
        fail(error.with_traceback(None))

    make_queue(client, name, back_off=["10m"])
    client.mq.enqueue(name, "x")
    with client.mq.consume(name, handler=handle):
        (message,) = eventually(lambda: client.mq.peek(name, state=state))

    raised_at, called_at = fail.__code__.co_firstlineno + 3, handle.__code__.co_firstlineno + 1
    assert message.stack == f"fail ({__file__}:{raised_at})\nhandle ({__file__}:{called_at})"


def test_body_that_cannot_be_decoded(nekoq_client: nekoq.Client, name: str) -> None:
    make_queue(nekoq_client, name)
    nekoq_client.mq.enqueue(name, "[]")
    with nekoq_client.mq.consume(name, lambda message: message.json(int)):
        (message,) = eventually(lambda: nekoq_client.mq.peek(name, state="dead"))
    assert str(message.stack).startswith(f"<lambda> ({__file__}:")


def test_a_timeout_has_none(nekoq_client: nekoq.Client, name: str) -> None:
    def handle(message: nekoq.Message) -> None:
        eventually(lambda: message.lost)
        raise ValueError

    make_queue(nekoq_client, name, max_deliveries=1)
    nekoq_client.mq.enqueue(name, "x")
    with nekoq_client.mq.consume(name, handle, timeout=0.05):
        (message,) = eventually(lambda: nekoq_client.mq.peek(name, state="dead"))
    assert message.stack is None


def test_deep_stack_keeps_whole_innermost_lines() -> None:
    stack = stack_of(lambda: fail(ValueError(), depth=100))
    lines = stack.split("\n")
    assert 1024 - len(lines[-1]) <= len(stack.encode()) <= 1024
    assert all(FRAME.fullmatch(line) and line.startswith("fail ") for line in lines)


@pytest.mark.parametrize("path", ["é" * 2000, "\udc80" * 2000, "two\nlines" * 200])
def test_long_path_loses_its_start(path: str) -> None:
    stack = stack_of(lambda: exec(compile("raise ValueError", path + "/app.py", "exec")))
    assert FRAME.fullmatch(stack) and stack.endswith("/app.py:1)")
    assert 1020 <= len(stack.encode()) <= 1024


def test_exception_that_hides_its_frames() -> None:
    class HostileError(Exception):
        def __getattribute__(self, name: str) -> Any:
            raise RuntimeError

    assert format_stack(HostileError()) is None
