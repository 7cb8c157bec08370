"""Gives each commit its own version: the one that Go gives the binary, in the form of PEP 440."""

import os
import re
import subprocess
import time
from email.parser import HeaderParser
from pathlib import Path

from setuptools import setup  # type: ignore[import-untyped,import-not-found,unused-ignore]

HERE = Path(__file__).parent
RELEASE = "0.7.0"


def git(*arguments: str) -> str:
    """Return the command's output, or nothing if it fails."""
    command = ["git", "-C", str(HERE), *arguments]
    try:
        return subprocess.run(command, capture_output=True, check=True, text=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def version_of_commit() -> str:
    """Return the tag of HEAD, or else a pseudo-version that sorts after the previous tag."""
    head = git("rev-list", "--max-count=1", "--timestamp", "HEAD")
    if not head:
        return RELEASE
    seconds, commit = head.split()
    suffix = f"{time.strftime('%Y%m%d%H%M%S', time.gmtime(int(seconds)))}-{commit[:12]}"

    described = git("describe", "--tags", "--long", "--match=v[0-9]*.[0-9]*.[0-9]*")
    found = re.fullmatch(r"v(\d+\.\d+)\.(\d+)(-.+|)-(\d+)-g\w+", described)
    if not found:
        return f"{RELEASE}-{suffix}"

    minor, patch, prerelease, distance = found.groups()
    if distance == "0":
        return f"{minor}.{patch}{prerelease}"
    if prerelease:
        return f"{minor}.{patch}{prerelease}.0.{suffix}"
    return f"{minor}.{int(patch) + 1}-0.{suffix}"


def to_pep_440(version: str) -> str:
    """Python knows only some kinds of pre-release. Any other suffix becomes a local label."""
    found = re.fullmatch(r"v?(\d+(?:\.\d+)*)(-(?:alpha|beta|rc)\.?\d+|)(.*)", version)
    if not found:
        raise SystemExit(f"invalid version {version!r}; use a form such as v1.2.3")

    release, prerelease, rest = found.groups()
    if label := ".".join(re.findall("[A-Za-z0-9]+", rest)):
        return f"{release}{prerelease or '.dev0'}+{label}"
    return f"{release}{prerelease}"


def version() -> str:
    if (metadata := HERE / "PKG-INFO").exists():  # in a source distribution
        return str(HeaderParser().parsestr(metadata.read_text("utf-8"))["Version"])
    return to_pep_440(os.environ.get("NEKOQ_SDK_VERSION") or version_of_commit())


setup(version=version())
