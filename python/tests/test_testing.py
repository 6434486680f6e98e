"""The fixture `mesh_node`, as a user's project runs it."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest
from cluster import NODE, PATIENCE_SECONDS, ROOT, Proxy, until

APP = """
import asyncio, os, threading
from phoenix_mesh import AsyncMesh, Mesh, MeshError, Worker

REAL = os.environ["MESH_URL"]
worker = Worker("writer", url=REAL, token="real", concurrency=4)
shared, shared_async = Mesh(), AsyncMesh(REAL, "real")
began, released, errors = threading.Event(), threading.Event(), []

@worker.handler
def greet(name: str, job):
    return job.step("greet", lambda: f"Dear {name}")

@worker.handler
def relay(name, job):
    with Mesh(REAL) as own:
        return [mesh.request("writer", name, type="greet") for mesh in (shared, own)]

@worker.handler
async def on_loop(name, job):
    return [id(asyncio.get_running_loop()) % 2**40, await shared_async.request("writer", name, type="greet")]

@worker.subscribe("orders")
def order(data, job):
    shared.publish("confirmed", data)

@worker.handler
def outlive(data, job):
    def late():
        began.set()
        released.wait()
        try:
            errors.append(shared.submit("late", timeout=0.1))
        except (MeshError, RuntimeError) as error:
            errors.append(error)
    job.step("late", late)
"""

TESTS = """
import asyncio, time, pytest
from app import *

@pytest.mark.parametrize("name", ["Ada", "Zoë"])
def test_each_test_has_an_empty_mesh(mesh_node, name):
    mesh = mesh_node.serve(worker)
    with mesh.subscribe("confirmed", timeout=60) as confirmed:
        mesh.publish("orders", name)
        assert next(confirmed).data == name
    assert mesh.request("writer", name, type="greet") == f"Dear {name}"
    assert mesh.submit("writer", name, type="relay", id="same").result(timeout=60) == [f"Dear {name}"] * 2
    assert mesh.jobs.limit(resource="tokens", rate=5)

@pytest.mark.xfail(strict=True, raises=ZeroDivisionError)
def test_fails_while_a_step_runs(mesh_node):
    mesh_node.serve(worker).submit("writer", type="outlive")
    assert began.wait(60)
    1 / 0

def test_on_an_event_loop(mesh_node):
    async def main():
        async with mesh_node.serve_async(worker) as mesh:
            job = await mesh.submit("writer", "Ada", type="on_loop")
            assert await job.result(timeout=60) == [id(asyncio.get_running_loop()) % 2**40, "Dear Ada"]
        await shared_async.close()

    asyncio.run(main())
    released.set()
    while not errors:
        time.sleep(0.01)
    assert isinstance(errors[0], Exception)
    assert [one.agent for one in mesh_node.mesh.jobs.counts()] == ["writer"]
    with pytest.raises(MeshError, match="needs a handler"):
        mesh_node.serve(Worker("empty"))
"""


@pytest.fixture
def project(tmp_path: Path) -> Path:
    script(
        tmp_path / "node_modules/.bin/phoenix",
        f'#!/bin/sh\nexec "{shutil.which(NODE)}" "{ROOT}/src/cli/main.ts" "$@"\n',
    )
    (tmp_path / "temp").mkdir()
    return tmp_path


def script(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def run(project: Path, tests: str, **env: str) -> "subprocess.CompletedProcess[str]":
    (project / "test_app.py").write_text(tests, encoding="utf-8")
    env = {**os.environ, "PYTHONPATH": str(ROOT / "python"), "TMPDIR": str(project / "temp"), **env}
    env["PYTEST_DISABLE_PLUGIN_AUTOLOAD"] = "1"
    command = [sys.executable, "-B", "-m", "pytest", "-q", "-p", "phoenix_mesh.testing", "-W", "error"]
    return subprocess.run(command, cwd=project, env=env, capture_output=True, text=True, timeout=4 * PATIENCE_SECONDS)


def test_serves_a_worker_and_never_reaches_the_real_mesh(project: Path) -> None:
    (project / "app.py").write_text(APP)
    # The node would refuse these settings.
    (project / "phoenix.yaml").write_text("nonsense: 1")
    real = Proxy([])
    try:
        done = run(project, TESTS, MESH_URL=real.url, MESH_TOKEN="real", PHOENIX_BOOTSTRAP="nonsense")
    finally:
        real.close()
    assert "3 passed, 1 xfailed" in done.stdout and done.returncode == 0, done.stdout
    assert (real.requests, list(project.glob("temp/phoenix-*"))) == ([], [])


def test_a_killed_run_leaves_nothing_behind(project: Path) -> None:
    test = "import os, pathlib\ndef test(mesh_node):\n"
    test += "    pathlib.Path('url').write_text(mesh_node.url)\n    os.kill(os.getpid(), 9)"
    assert run(project, test).returncode == -signal.SIGKILL

    def is_closed() -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", int((project / "url").read_text().rpartition(":")[2]))) != 0

    until("the folder's removal", lambda: not list(project.glob("temp/phoenix-*")))
    until("the node's exit", is_closed)


def test_says_what_is_missing(project: Path) -> None:
    command, test, path = project / "node_modules/.bin/phoenix", "def test(mesh_node): ...", str(project / "bin")
    script(project / "bin/phoenix", f"#!{sys.executable}\n")
    script(command, "#!/usr/bin/env node\n")
    assert "which needs Node.js 22.15 or later. Its output was:" in run(project, test, PATH=path).stdout
    command.unlink()
    assert "ERR_CONFIG: `mesh_node` finds no `phoenix` command" in run(project, test, PATH=path).stdout
    assert list(project.glob("temp/phoenix-*")) == []


def test_the_package_does_not_import_pytest() -> None:
    program = "import sys, phoenix_mesh; sys.exit('pytest' in sys.modules)"
    subprocess.run([sys.executable, "-B", "-c", program], cwd=ROOT / "python", check=True)
