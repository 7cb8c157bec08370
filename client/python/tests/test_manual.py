import os
import re
import subprocess
import sys
from pathlib import Path

from support import PATIENCE

from nekoq.testing import LocalSwitch

MANUAL = Path(__file__).parents[3] / "docs" / "build" / "python.md"


def test_examples_run_in_order(nekoq_server: LocalSwitch, tmp_path: Path) -> None:
    examples = re.findall(r"^```python\n(.*?)^```", MANUAL.read_text("utf-8"), re.M | re.S)
    examples.append("with nekoq.Client() as client:\n    test_greeting(client)\n")
    program = tmp_path / "examples.py"
    program.write_text("\n".join(examples), "utf-8")

    env = os.environ | {"NEKOQ_URL": nekoq_server.url}
    command = [sys.executable, "-W", "error", str(program)]
    subprocess.run(command, cwd=tmp_path, env=env, check=True, timeout=PATIENCE)
