"""Runs the programs of the manual."""

import os
import re
import subprocess
import sys
from pathlib import Path

from cluster import PATIENCE_SECONDS, ROOT, Proxy
from test_testing import project as project
from test_testing import run

PAGE = (ROOT / "docs/python.md").read_text(encoding="utf-8")
PROGRAMS = {name: text for text, name in re.findall(r"```python\n(# (\w+\.py)\n.*?)```", PAGE, re.DOTALL)}


def test_the_worker_and_its_submitter(proxy: Proxy) -> None:
    worker, submitter = PROGRAMS["writer.py"], PROGRAMS["submit.py"]
    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(ROOT / "python"), "PYTHONUTF8": "1"}
    with subprocess.Popen([sys.executable, "-c", worker], env=env) as process:
        try:
            output = subprocess.check_output([sys.executable, "-c", submitter], env=env, timeout=PATIENCE_SECONDS)
        finally:
            process.terminate()
    assert output.decode() == submitter.partition("# → ")[2]
    assert process.returncode == 0


def test_the_test_of_the_worker(project: Path) -> None:
    (project / "writer.py").write_text(PROGRAMS["writer.py"], encoding="utf-8")
    done = run(project, PROGRAMS["test_writer.py"])
    assert "1 passed" in done.stdout and done.returncode == 0, done.stdout
