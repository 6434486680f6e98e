"""A job while its worker or its gateway is deployed or killed."""

import asyncio
import os
import signal
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest
from cluster import Cluster, Proxy, until
from workers import Pool

from phoenix_mesh import AsyncJob, Job


@pytest.mark.parametrize("fault", ["stop", "kill"])
def test_a_handler_does_not_notice_that_all_gateways_are_replaced(pool: Pool, cluster: Cluster, fault: str) -> None:
    log: list[str] = []
    may_end = threading.Event()

    async def handler(_: None, job: AsyncJob) -> list[Any]:
        async def ask(name: str) -> str:
            log.append(name)
            job.progress(f"{name} 1")
            if name == "slow":
                await asyncio.to_thread(may_end.wait)
            job.progress(f"{name} 2")
            return name

        async def outer() -> list[str]:
            return [await job.step("ask", lambda: ask("nested")), await job.step("ask", lambda: ask("slow"))]

        log.append("handler")
        with pytest.raises(ZeroDivisionError):
            await job.step("ask", lambda: 1 / 0)
        values = [await job.step("ask", lambda: ask("first")), await job.step("outer", outer)]
        return [*values, await job.step("ask", lambda: ask("last")), job.attempt]

    old = list(cluster.gateways)
    pool.start(handler)
    id = pool.submit()
    until("the slow step", lambda: "slow" in log)
    cluster.start(2)
    for gateway in old:
        getattr(cluster, fault)(gateway)
    may_end.set()
    assert pool.result(id) == ["first", ["nested", "slow"], "last", 1]
    assert log == ["handler", "first", "nested", "slow", "last"]
    assert pool.progress(id) == [f"{name} {part}" for name in log[1:] for part in (1, 2)]


PROGRAM = """
import sys
from phoenix_mesh import Worker

worker = Worker(sys.argv[1], drain_timeout=float(sys.argv[2]))

@worker.handler
def run(data, job):
    def ask():
        print("asked", flush=True)
        return sys.stdin.readline().strip()

    try:
        return [job.step("ask", ask), job.step("next", lambda: "old")]
    except Exception:
        print("caught", flush=True)

worker.run()
"""


@pytest.mark.parametrize(("drain", "expected"), [(60, ["old", "new"]), (0.2, ["new", "new"])])
def test_sigterm_hands_a_job_over_at_no_charge(pool: Pool, proxy: Proxy, drain: float, expected: list[str]) -> None:
    def handler(_: None, job: Job) -> list[str]:
        return [job.step("ask", lambda: "new"), job.step("next", lambda: "new")]

    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(Path(__file__).parents[1])}
    command = [sys.executable, "-c", PROGRAM, pool.agent, str(drain)]
    with subprocess.Popen(command, env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as old:
        try:
            assert old.stdin is not None and old.stdout is not None
            id = pool.submit(maxRetries=0)
            assert old.stdout.readline() == "asked\n"
            requests, carried = sum("/commands" in request for request in proxy.requests), len(proxy.uploads)

            def is_draining() -> bool:
                if proxy.passes_channels:
                    return any(len(chunk) > 50 for chunk in proxy.uploads[carried:])
                return sum("/commands" in request for request in proxy.requests) > requests

            old.send_signal(signal.SIGTERM)
            if expected[0] == "old":
                until("the drain", is_draining)
                print("old", file=old.stdin, flush=True)
            assert old.wait(60) == 0
            assert old.stdout.read() == ""
        finally:
            old.kill()
    pool.start(handler)
    assert pool.result(id) == expected


FORKING = """
import multiprocessing, sys, time
from phoenix_mesh import Worker

worker = Worker(sys.argv[1])

@worker.handler
def run(data, job):
    child = multiprocessing.get_context("fork").Process(target=time.sleep, args=(30,))
    child.start()
    child.terminate()
    child.join()
    return child.exitcode

worker.run()
"""


def test_a_forked_child_does_not_inherit_the_drain(pool: Pool, proxy: Proxy) -> None:
    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(Path(__file__).parents[1])}
    with subprocess.Popen([sys.executable, "-c", FORKING, pool.agent], env=env) as process:
        try:
            assert pool.result(pool.submit()) == -signal.SIGTERM
        finally:
            process.kill()
