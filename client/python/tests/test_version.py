"""The version that setup.py derives from git."""

import re
import runpy
import shutil
import subprocess
from pathlib import Path
from unittest import mock


def test_each_commit_has_its_own_version(tmp_path: Path) -> None:
    script = shutil.copy(Path(__file__).parent.parent / "setup.py", tmp_path)
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    commit, suffix = "commit --allow-empty --no-gpg-sign -m change", r"\d{14}\.[0-9a-f]{12}"

    def version() -> str:
        setuptools = mock.Mock()
        with mock.patch.dict("sys.modules", setuptools=setuptools):
            runpy.run_path(str(script))
        return str(setuptools.setup.call_args.kwargs["version"])

    release = re.findall('RELEASE = "(.*)"', Path(script).read_text())[0]
    seen = set()
    for command, pattern in [
        ("init", release),
        (commit, rf"{release}.dev0\+{suffix}"),
        (commit, rf"{release}.dev0\+{suffix}"),
        ("tag v1.2.3-rc.1", "1.2.3-rc.1"),
        (commit, rf"1.2.3-rc.1\+0.{suffix}"),
        ("tag v1.2.3", "1.2.3"),
        (commit, rf"1.2.4.dev0\+0.{suffix}"),
    ]:
        subprocess.run(git + command.split(), cwd=tmp_path, check=True)
        found = version()
        assert re.fullmatch(pattern, found) and found not in seen
        seen.add(found)

    (tmp_path / "PKG-INFO").write_text("Name: nekoq\nVersion: 7.8.9\n")
    assert version() == "7.8.9"
