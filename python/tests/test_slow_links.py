"""Transfers that take longer than the timeouts and leases, which are shortened here."""

import asyncio
import contextlib
import socket
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from cluster import Cluster, until
from workers import Pool

from phoenix_mesh import AsyncJob, AsyncMesh, Mesh, MeshTimeout, _agent_calls, _call

BYTES_PER_SECOND = 600_000
LARGE = "x" * 1_000_000


class SlowLink:
    """A TCP proxy with a rate limit for each direction of a connection."""

    def __init__(self, url: str) -> None:
        self._port = httpx.URL(url).port
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 32_768)
        self.url = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.uploaded: list[int] = []
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                near, far = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self._port or 0))
                for args in (near, far, self.uploaded), (far, near, []):
                    threading.Thread(target=self._copy, args=args, daemon=True).start()

    def _copy(self, source: socket.socket, target: socket.socket, sizes: list[int]) -> None:
        with source, contextlib.suppress(OSError):
            while chunk := source.recv(16_384):
                time.sleep(len(chunk) / BYTES_PER_SECOND)
                sizes.append(len(chunk))
                target.sendall(chunk)
            target.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def link(cluster: Cluster) -> Iterator[SlowLink]:
    link = SlowLink(cluster.urls[0])
    with link.listener:
        yield link


def test_only_the_callers_timeout_ends_an_upload(link: SlowLink, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_agent_calls, "ANSWER_SECONDS", 1.2)
    monkeypatch.setattr(_call, "GRACE_SECONDS", 0.8)

    async def main() -> None:
        async with AsyncMesh(link.url) as mesh:
            with Mesh(link.url) as blocking:
                calls = asyncio.gather(mesh.publish("a", LARGE), asyncio.to_thread(blocking.publish, "a", LARGE))
                with pytest.raises(MeshTimeout, match=r"\d+ of 1000002 bytes had been sent"):
                    await mesh.publish("a", LARGE, timeout=0.1)
                await calls

    asyncio.run(main())


def test_a_job_and_its_result_travel_once(cluster: Cluster, link: SlowLink, agent: str) -> None:
    attempts: list[int] = []

    async def echo(data: str, job: AsyncJob) -> str:
        attempts.append(job.attempt)
        return data

    with httpx.Client(base_url=link.url) as http, contextlib.closing(Pool(agent, http)) as pool:
        pool.start(echo, lease=1.2)
        with Mesh(cluster.urls[0]) as mesh:
            assert mesh.submit(agent, LARGE, type="run").result(timeout=30) == LARGE
    assert attempts == [1]
    assert sum(link.uploaded) < 1.2 * len(LARGE)


@pytest.mark.parametrize("direction", ["data", "result"])
def test_a_step_overtakes_the_large_values_of_other_jobs(
    cluster: Cluster, link: SlowLink, agent: str, direction: str
) -> None:
    count, value = 60, "x" * 50_000
    is_running, has_backlog = threading.Event(), threading.Event()
    started: list[str] = []

    async def large(_: str | None, job: AsyncJob) -> str | None:
        started.append(job.id)
        return value if direction == "result" else None

    async def small(_: None, job: AsyncJob) -> float:
        is_running.set()
        await asyncio.to_thread(has_backlog.wait)
        await job.step("quick", lambda: None)
        return len(started) if direction == "data" else sum(link.uploaded) / len(value)

    with httpx.Client(base_url=link.url) as http, contextlib.closing(Pool(agent, http)) as pool:
        pool.start(small, large=large, concurrency=count + 1)
        with Mesh(cluster.urls[0]) as mesh, ThreadPoolExecutor(count) as threads:
            job = mesh.submit(agent, None, type="run")
            until("the small job", is_running.is_set)
            data = value if direction == "data" else None
            others = list(threads.map(lambda _: mesh.submit(agent, data, type="large"), range(count)))
            until("a backlog", lambda: len(started) >= (5 if direction == "data" else count))
            has_backlog.set()
            assert job.result() < count - 1
            assert [other.result() for other in others] == [value if direction == "result" else None] * count
    assert len(started) == count
