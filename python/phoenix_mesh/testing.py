"""A pytest plugin. Its fixture `mesh_node` runs handlers against a real temporary node."""

import asyncio
import contextlib
import contextvars
import copy
import functools
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import httpx
import pytest

from ._http import Gateway
from .async_client import AsyncMesh
from .client import Mesh
from .errors import MeshError, MeshTimeout
from .worker import Worker

_PATIENCE_SECONDS = 60
_POLL_SECONDS = 0.02
# A gateway's callers can set limits only under access rules.
_SETTINGS = {"authority": [{"effect": "allow", "action": "*", "from": "*", "to": "*"}]}
# The node's input closes when pytest dies, so even a killed run leaves neither a process nor a folder.
_WATCHDOG = """import { rmSync } from 'node:fs'
process.on('exit', () => {
  process.chdir('..')
  rmSync(import.meta.dirname, { recursive: true, force: true, maxRetries: 5 })
})
process.stdin.on('data', () => process.exit()).on('end', () => process.exit())
export default () => {}
"""


@pytest.fixture
def mesh_node(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator["TemporaryNode"]:
    """An empty mesh for this test. Every `Mesh` and `Worker` of the process uses it, whatever its URL and token."""
    with _started(_find_command([*request.path.parents, Path.cwd(), *Path.cwd().parents])) as url:
        monkeypatch.setenv("MESH_URL", url)
        monkeypatch.delenv("MESH_TOKEN", raising=False)
        with contextlib.ExitStack() as cleanups:
            yield TemporaryNode(url, cleanups)


class TemporaryNode:
    """A voter with a gateway at `url`, and a `mesh` that calls it."""

    def __init__(self, url: str, cleanups: contextlib.ExitStack) -> None:
        self.url = url
        self._cleanups = cleanups
        self._gateway = cleanups.enter_context(_TestGateway.replacing_all(url))
        self.mesh = cleanups.enter_context(Mesh(url))
        self.mesh.jobs.counts(timeout=_PATIENCE_SECONDS)

    def serve(self, worker: Worker) -> Mesh:
        """Runs the worker in a thread until the test ends. Returns a client once the worker is serving."""
        worker = copy.copy(worker)
        ended: Future[None] = Future()

        def run() -> None:
            try:
                worker.run()
                ended.set_result(None)
            except BaseException as error:
                ended.set_exception(error)

        threading.Thread(target=self._context().run, args=(run,), daemon=True).start()
        try:
            for _ in _until_serving(worker, ended):
                time.sleep(_POLL_SECONDS)
        finally:
            if not ended.done():
                self._cleanups.callback(ended.result, _PATIENCE_SECONDS)
                self._cleanups.callback(_stop_at_once, worker)
        return self.mesh

    @contextlib.asynccontextmanager
    async def serve_async(self, worker: Worker) -> AsyncIterator[AsyncMesh]:
        """Runs the worker on the test's event loop, so that handlers can use the connections of async fixtures."""
        worker = copy.copy(worker)
        ended = self._context().run(asyncio.create_task, worker.serve())
        try:
            for _ in _until_serving(worker, ended):
                await asyncio.sleep(_POLL_SECONDS)
            async with AsyncMesh(self.url) as mesh:
                yield mesh
        finally:
            _stop_at_once(worker)
            await ended

    def _context(self) -> contextvars.Context:
        context = contextvars.copy_context()
        context.run(_TestGateway.of_handler.set, self._gateway)
        return context


def _until_serving(worker: Worker, ended: "Future[None] | asyncio.Task[None]") -> Iterator[None]:
    """Yields whenever the caller should pause. Raises the error of a worker that cannot start."""
    deadline = time.monotonic() + _PATIENCE_SECONDS
    while (serving := worker._serving) is None or not serving._pulls.has_served:
        if ended.done():
            return ended.result()
        if time.monotonic() > deadline:
            raise MeshTimeout("ERR_TIMEOUT", f'Agent "{worker._settings.agent}" has not started to serve.')
        yield


def _stop_at_once(worker: Worker) -> None:
    worker.stop()
    worker.stop()


class _TestGateway(Gateway):
    """Stands in for every other `Gateway`, including those that modules have created on import."""

    of_test: "_TestGateway | None" = None
    # A handler's thread may outlive its test. It must reach neither the real mesh nor the next test's node.
    of_handler: contextvars.ContextVar["_TestGateway"] = contextvars.ContextVar("phoenix_mesh.test_gateway")

    def __init__(self, url: str) -> None:
        super().__init__(url, "")
        self._opened: list[httpx.Client] = []

    def client(self) -> httpx.Client:
        self._opened.append(client := super().client())
        return client

    @classmethod
    @contextlib.contextmanager
    def replacing_all(cls, url: str) -> Iterator["_TestGateway"]:
        _intercept_gateways()
        gateway = cls.of_test = cls(url)
        try:
            yield gateway
        finally:
            cls.of_test = None
            for client in gateway._opened:
                client.close()


@functools.cache
def _intercept_gateways() -> None:
    """This stays in place for the sake of handlers that outlive their test, and has no effect on other code."""

    def attribute(self: Gateway, name: str) -> Any:
        stand_in = None if type(self) is _TestGateway else _TestGateway.of_handler.get(_TestGateway.of_test)
        return object.__getattribute__(stand_in or self, name)

    Gateway.__getattribute__ = attribute  # type: ignore[method-assign, assignment]


def _find_command(folders: Sequence[Path]) -> Path:
    """The Python package Arize Phoenix has a command of the same name."""
    local = [str(folder / "node_modules" / ".bin") for folder in folders]
    for folder in [*local, *os.get_exec_path()]:
        if (found := shutil.which("phoenix", path=folder)) and not _is_python(Path(found)):
            return Path(found).absolute()
    advice = "Install Node.js, and run `npm install phoenix-mesh` in your project."
    raise MeshError("ERR_CONFIG", f"`mesh_node` finds no `phoenix` command in node_modules/.bin or PATH. {advice}")


def _is_python(command: Path) -> bool:
    with command.open("rb") as file:
        return command.suffix.lower() == ".exe" or b"python" in file.readline(1000)


@contextlib.contextmanager
def _started(command: Path) -> Iterator[str]:
    """Yields the gateway's URL. The node reads none of the project's settings, which could make it join a real mesh."""
    folder = Path(tempfile.mkdtemp(prefix="phoenix-"))
    with contextlib.ExitStack() as cleanups:
        cleanups.callback(shutil.rmtree, folder, ignore_errors=True)
        (folder / "phoenix.yaml").write_text(json.dumps(_SETTINGS))
        (folder / "watchdog.mjs").write_text(_WATCHDOG)
        env = {name: value for name, value in os.environ.items() if not name.startswith("PHOENIX_")}
        env["PATH"] = os.pathsep.join([str(command.parent), *os.get_exec_path()])
        flags = "--json --listen 127.0.0.1:0 --http 127.0.0.1:0 --expect-voters 1 --agents ./watchdog.mjs"
        # Unlike a pipe, a file never fills up.
        with (folder / "log").open("wb") as output:
            log = cleanups.enter_context((folder / "log").open(errors="replace"))
            streams: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": output, "stderr": output}
            arguments = [str(command), "start", *flags.split()]
            process = subprocess.Popen(arguments, cwd=folder, env=env, start_new_session=True, **streams)
        cleanups.callback(_end, process)
        deadline, text = time.monotonic() + _PATIENCE_SECONDS, ""
        while not (found := re.search(r'"endpoints":\s*\[\s*"(.+?)"', text := text + log.read())):
            if process.poll() is not None or time.monotonic() > deadline:
                problem = f"`mesh_node` could not start {command}, which needs Node.js 22.15 or later"
                raise MeshError("ERR_CONFIG", f"{problem}. Its output was:\n{text}{log.read()}")
            time.sleep(_POLL_SECONDS)
        yield found[1]


def _end(process: "subprocess.Popen[bytes]") -> None:
    """`command` may be a wrapper, so killing it may not end the node. A forked process may hold the input open."""
    with process, contextlib.suppress(subprocess.TimeoutExpired):
        try:
            process.communicate(b"\n", timeout=5)
        finally:
            process.kill()
