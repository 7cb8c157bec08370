"""The frames of an exception, as a message keeps them."""

from __future__ import annotations

import os
import traceback

from .encoding import clip

_MAX_STACK_BYTES = 1024
_MAX_FUNCTION_BYTES = 256
_SDK_DIRECTORY = os.path.dirname(__file__) + os.sep


def format_stack(error: BaseException) -> str | None:
    """Return the innermost frames that fit, each as "function (file:line)", the innermost first."""
    lines: list[str] = []
    room = _MAX_STACK_BYTES
    for function, file, number in reversed(_frames(error)):
        line = _format_frame(function, file, number)
        size = len(line.encode())
        if size > room:
            break
        lines.append(line)
        room -= size + len("\n")
    return "\n".join(lines) or None


def _frames(error: BaseException) -> list[tuple[str, str, int]]:
    """Return the frames from the handler inwards, without those of the SDK."""
    try:
        # An error that only wraps the handler's own, such as SystemExit, has none of its frames.
        return _own_frames(error) or _own_frames(error.__cause__ or error)
    except Exception:  # an exception's class can override any attribute
        return []


def _own_frames(error: BaseException) -> list[tuple[str, str, int]]:
    frames: list[tuple[str, str, int]] = []
    for frame, number in traceback.walk_tb(error.__traceback__):
        code = frame.f_code
        if not code.co_filename.startswith(_SDK_DIRECTORY):
            frames.append((code.co_name, code.co_filename, number or 0))
    return frames


def _format_frame(function: str, file: str, number: int) -> str:
    """Return one line within the limit. A path that is too long loses its start."""
    function = clip(_one_line(function), _MAX_FUNCTION_BYTES)
    room = _MAX_STACK_BYTES - len(f"{function} (:{number})".encode())
    path = _one_line(file).encode(errors="replace")[-room:].decode(errors="ignore")
    return f"{function} ({path}:{number})"


def _one_line(text: str) -> str:
    return " ".join(text.splitlines())
