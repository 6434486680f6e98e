"""Handlers that use multiprocessing, in a worker whose program handles SIGTERM itself."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from cluster import Proxy
from workers import Pool

EMBEDDED = """
import asyncio, multiprocessing, signal, sys, time
from phoenix_mesh import MeshError, Worker

worker, forking = Worker(sys.argv[1]), multiprocessing.get_context("fork")

def exit_code(child):
    child.join(20)
    code = child.exitcode
    child.kill()
    return code

@worker.handler
async def run(data, job):
    def terminate():
        child = forking.Process(target=time.sleep, args=(60,))
        child.start()
        child.terminate()
        return exit_code(child)

    return await job.step("terminate", terminate)

@worker.handler
def call(data, job):
    def step():
        job.progress(1)
        job.progress(2)
        try:
            job.step("inner", int)
        except MeshError as error:
            sys.exit(7 if "forked process" in str(error) else 1)

    child = forking.Process(target=step)
    child.start()
    return exit_code(child)

async def main():
    if sys.argv[2] == "loop":
        asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
    else:
        signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    await worker.serve()

asyncio.run(main())
"""


@pytest.mark.parametrize("owner", ["loop", "signal"])
def test_a_child_neither_hangs_nor_stops_the_worker(pool: Pool, proxy: Proxy, owner: str) -> None:
    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(Path(__file__).parents[1])}
    with subprocess.Popen(
        [sys.executable, "-c", EMBEDDED, pool.agent, owner], env=env, stderr=subprocess.PIPE
    ) as process:
        try:
            assert pool.result(pool.submit(maxRetries=0)) == -15
            assert pool.result(pool.submit(type="call", maxRetries=0)) == 7
            process.terminate()
            assert process.communicate(timeout=60)[1].count(b"job.progress() has no effect in a forked process") == 1
            assert process.returncode == 0
        finally:
            process.kill()
