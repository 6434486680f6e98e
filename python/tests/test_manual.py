"""Runs the first two programs of the manual."""

import os
import re
import subprocess
import sys

from cluster import PATIENCE_SECONDS, ROOT, Proxy


def test_the_worker_and_its_submitter(proxy: Proxy) -> None:
    page = (ROOT / "docs/python.md").read_text(encoding="utf-8")
    worker, submitter, _ = re.findall(r"```python\n(# \w+\.py\n.*?)```", page, re.DOTALL)
    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(ROOT / "python"), "PYTHONUTF8": "1"}
    with subprocess.Popen([sys.executable, "-c", worker], env=env) as process:
        try:
            output = subprocess.check_output([sys.executable, "-c", submitter], env=env, timeout=PATIENCE_SECONDS)
        finally:
            process.terminate()
    assert output.decode() == submitter.partition("# → ")[2]
    assert process.returncode == 0
