"""Counts the connections and requests that the package needs."""

import asyncio
import contextlib
import sys
from typing import Any

import httpx
import pytest
from cluster import Cluster, Proxy, until
from workers import Pool

from phoenix_mesh import AsyncJob, AsyncMesh, _connections
from phoenix_mesh._connections import Connections
from phoenix_mesh._http import Gateway

# More than the idle connections that a client of httpx keeps.
HELD = 30
STEPS = 40


@pytest.fixture
def transport() -> str:
    return "routes"


@pytest.fixture
def opened(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Gets an entry for each connection that an event loop opens."""
    entries: list[object] = []
    connect = asyncio.BaseEventLoop.create_connection

    def counted(*args: Any, **options: Any) -> Any:
        entries.append(args)
        return connect(*args, **options)

    monkeypatch.setattr(asyncio.BaseEventLoop, "create_connection", counted)
    return entries


async def run_steps(count: int, job: AsyncJob) -> None:
    async def nothing() -> None:
        pass

    for _ in range(count):
        await job.step("nothing", nothing)


def test_steps_reuse_connections_beside_many_running_jobs(
    cluster: Cluster, agent: str, opened: list[object], monkeypatch: pytest.MonkeyPatch
) -> None:
    # Without this package, the worker uses the routes.
    monkeypatch.setitem(sys.modules, "websockets.asyncio.client", None)
    running: list[AsyncJob] = []

    async def hang(_: None, job: AsyncJob) -> None:
        running.append(job)
        await asyncio.Event().wait()

    with httpx.Client(base_url=cluster.urls[0], trust_env=False) as http, contextlib.closing(Pool(agent, http)) as pool:
        pool.start(run_steps, hang=hang, concurrency=HELD + 1)
        for _ in range(HELD):
            pool.submit(type="hang")
        until("the jobs", lambda: len(running) == HELD)
        pool.result(pool.submit(STEPS))
        assert HELD < len(opened) < HELD + STEPS


def test_calls_reuse_connections_beside_many_waits(cluster: Cluster, agent: str, opened: list[object]) -> None:
    async def main() -> None:
        async with AsyncMesh(cluster.urls[0]) as mesh:
            job = await mesh.submit(agent)
            results = asyncio.gather(*(job.result() for _ in range(HELD)), return_exceptions=True)
            for _ in range(STEPS):
                await job.get()
            await job.cancel()
            await results

    asyncio.run(main())
    assert len(opened) == HELD + 1


def test_a_job_and_each_step_take_two_requests(pool: Pool, proxy: Proxy) -> None:
    pool.start(run_steps)
    pool.result(pool.submit(3))
    assert sum(request.startswith("POST /jobs/") for request in proxy.requests) == 2 + 2 * 3


def test_clients_share_cookies_and_are_closed(monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        connections = Connections(Gateway("http://127.0.0.1/mesh/"))
        assert connections.url_of("/a?b") == "http://127.0.0.1/mesh/a?b"
        async with connections.lend() as first, connections.lend() as second:
            first.cookies["gateway"] = "a"
            assert first is not second and second.cookies["gateway"] == "a"
        monkeypatch.setattr(_connections, "IDLE_SECONDS", -1)
        async with connections.lend() as third:
            assert [one.is_closed for one in (first, second, third)] == [True, True, False]
            await connections.aclose()
            assert third.is_closed

    asyncio.run(main())
