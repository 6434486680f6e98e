"""A worker's WebSocket: what it carries, how it moves, and how the mesh treats each worker on its own."""

import asyncio
import contextlib
import itertools
import logging
import os
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import AsyncIterator, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx
import pytest
from cluster import NODE, PATIENCE_SECONDS, ROOT, Cluster, Node, Proxy, until
from workers import Pool

from phoenix_mesh import AsyncJob, Mesh, MeshError, Worker, _dialer


@pytest.fixture
def mesh(cluster: Cluster) -> Iterator[Mesh]:
    """A client that does not use the proxy."""
    with Mesh(cluster.urls[0]) as mesh:
        yield mesh


def routed(proxy: Proxy) -> list[str]:
    """The requests of workers, apart from their channels."""
    return [one for one in proxy.requests if one.startswith(("POST /jobs/", "POST /agents/"))]


def serving(caplog: pytest.LogCaptureFixture, count: int) -> None:
    until("the workers", lambda: sum(one.message.startswith("Serving") for one in list(caplog.records)) == count)


@pytest.fixture(autouse=True)
def logs_info(caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "phoenix_mesh")


def test_one_connection_carries_everything(pool: Pool, proxy: Proxy, mesh: Mesh) -> None:
    async def parent(count: int, job: AsyncJob) -> int:
        for index in range(300):
            job.progress(index)
            await asyncio.sleep(0)
        children = (job.child(f"read {index}", pool.agent, index, type="child", returns=int) for index in range(count))
        return sum(await asyncio.gather(*children))

    async def child(number: int, job: AsyncJob) -> int:
        return await job.step("double", lambda: 2 * number)

    async def words(text: str, job: AsyncJob) -> AsyncIterator[str]:
        for word in text.split():
            yield word

    pool.start(parent, child=child, words=words, concurrency=4)
    ids = [pool.submit(10) for _ in range(10)]
    assert [pool.result(id) for id in ids] == [90] * 10
    assert pool.progress(ids[0]) == list(range(300))
    assert list(mesh.stream(pool.agent, "a b c", type="words")) == ["a", "b", "c"]
    assert (routed(proxy), len(proxy.channels)) == ([], 1)


def test_large_values_use_the_routes(pool: Pool, proxy: Proxy, mesh: Mesh) -> None:
    async def run(text: str, job: AsyncJob) -> str:
        doubled = await job.step("double", lambda: text * 2)
        job.progress(text)
        return doubled + await job.step("small", lambda: "!")

    pool.start(run)
    text = "é" * 100_000
    assert mesh.submit(pool.agent, text, type="run").result() == text * 2 + "!"
    assert {one.rpartition("/")[2] for one in routed(proxy)} == {"fetch", "commands"}
    assert mesh.request(pool.agent, text, type="run") == text * 2 + "!"


@pytest.mark.parametrize("fault", ["cut", "silence"])
def test_a_job_follows_its_worker_to_the_next_connection(pool: Pool, proxy: Proxy, fault: str) -> None:
    calls: list[int] = []

    def reconnect() -> None:
        before = set(proxy.channels)
        if fault == "cut":
            proxy.cut_channels()
        else:
            proxy.lost |= before
        until("a new channel", lambda: set(proxy.channels) - before)

    async def run(_: None, job: AsyncJob) -> list[int]:
        async def ask(index: int) -> int:
            calls.append(index)
            for part in range(100):
                job.progress([index, part])
                await asyncio.sleep(0.001)
                if part == 80:
                    await asyncio.to_thread(reconnect)
            return index

        return [*[await job.step("ask", lambda index=index: ask(index)) for index in range(4)], job.attempt]  # type: ignore[misc]

    pool.start(run, lease=6)
    id = pool.submit()
    assert pool.result(id) == [0, 1, 2, 3, 1]
    assert calls == [0, 1, 2, 3]
    assert pool.progress(id) == [list(pair) for pair in itertools.product(range(4), range(100))]


def test_requests_do_not_notice_that_the_workers_gateway_is_deployed(
    pool: Pool, proxy: Proxy, cluster: Cluster, caplog: pytest.LogCaptureFixture
) -> None:
    async def run(number: int, job: AsyncJob) -> int:
        await asyncio.sleep(0.02)
        return number

    pool.start(run, concurrency=4)
    serving(caplog, 1)
    [url] = proxy.channels.values()
    old, other = sorted(cluster.gateways, key=lambda gateway: gateway.url != url)
    with Mesh(other.url) as mesh, ThreadPoolExecutor() as threads:
        until("the agent", lambda: pool.agent in pool.http.get(f"{other.url}/agents").json()["agents"])
        stopped = threads.submit(cluster.stop, old)
        for number in itertools.takewhile(lambda _: not stopped.done(), itertools.count()):
            assert mesh.request(pool.agent, number, type="run") == number
    assert list(proxy.channels.values()) == [other.url]


@pytest.mark.parametrize("kind", ["request", "stream"])
def test_a_draining_gateway_waits_for_a_long_call_of_a_worker_that_has_moved(
    pool: Pool, proxy: Proxy, cluster: Cluster, caplog: pytest.LogCaptureFixture, kind: str
) -> None:
    has_begun = threading.Event()

    async def request(_: None, job: AsyncJob) -> str:
        has_begun.set()
        await asyncio.to_thread(until, "the move", lambda: list(proxy.channels.values()) == [other.url])
        # The gateway keeps the instance of a worker that has left for a second.
        await asyncio.sleep(3)
        return "late"

    async def stream(_: None, job: AsyncJob) -> AsyncIterator[str]:
        yield "early"
        yield await request(None, job)

    def deploy() -> None:
        assert has_begun.wait(PATIENCE_SECONDS)
        cluster.stop(old)

    pool.start(request if kind == "request" else stream)
    serving(caplog, 1)
    [url] = proxy.channels.values()
    old, other = sorted(cluster.gateways, key=lambda gateway: gateway.url != url)
    with Mesh(other.url) as mesh, ThreadPoolExecutor() as threads:
        until("the agent", lambda: pool.agent in pool.http.get(f"{other.url}/agents").json()["agents"])
        stopped = threads.submit(deploy)
        if kind == "request":
            assert mesh.request(pool.agent, type="run") == "late"
        else:
            assert list(mesh.stream(pool.agent, type="run")) == ["early", "late"]
        stopped.result()


def test_falls_back_to_the_routes_and_returns(
    pool: Pool, proxy: Proxy, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    may_end = threading.Event()

    async def run(waits: bool, job: AsyncJob) -> int:
        if waits:
            await job.step("wait", may_end.wait)
        return job.attempt

    monkeypatch.setattr(_dialer, "_REFUSAL_PAUSE_SECONDS", 0.2)
    proxy.passes_channels = False
    caplog.set_level(logging.INFO)
    pool.start(run, concurrency=2)
    id = pool.submit(True)
    assert pool.result(pool.submit(False)) == 1
    proxy.passes_channels = True
    until("the channel", lambda: proxy.channels)
    may_end.set()
    assert [pool.result(id), pool.result(pool.submit(False))] == [1, 1]
    [warning] = [one.message for one in caplog.records if one.levelno > logging.INFO]
    assert "slower HTTP requests" in warning and "Upgrade and Connection" in warning
    assert not [one for one in caplog.records if "/commands" in one.message or "/jobs?" in one.message]


def test_falls_back_if_a_proxy_fails_only_websockets(pool: Pool, proxy: Proxy) -> None:
    proxy.fault = lambda request: "refuse" if request.endswith("/channel") else None
    pool.start(lambda data, job: data)
    assert pool.result(pool.submit(7)) == 7


def test_waiting_jobs_share_a_few_connections_without_a_channel(
    pool: Pool, proxy: Proxy, mesh: Mesh, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[int] = []

    async def run(number: int, job: AsyncJob) -> Any:
        started.append(number)
        return await job.child("read", f"{pool.agent}-child", number, type="run")

    monkeypatch.setattr(_dialer, "_MAX_IDLE_REQUESTS", 4)
    proxy.passes_channels = False
    pool.start(run, concurrency=2)
    jobs = [mesh.submit(pool.agent, number, type="run") for number in range(24)]
    until("all parents", lambda: len(started) == 24)
    assert proxy.most_open <= 12
    pool.start(lambda data, job: data, agent=f"{pool.agent}-child")
    assert [job.result() for job in jobs] == sorted(started)


def test_a_broken_worker_is_ejected_for_its_broken_type_alone(
    cluster: Cluster, agent: str, mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    def broken(data: None, job: Any) -> None:
        raise RuntimeError("broken")

    def ask(type: str) -> Any:
        with contextlib.suppress(MeshError):
            return mesh.request(agent, type=type)

    with httpx.Client(base_url=cluster.urls[0]) as http, contextlib.closing(Pool(agent, http)) as pool:
        pool.start(broken, name=lambda data, job: "broken")
        pool.start(lambda data, job: "healthy", name=lambda data, job: "healthy")
        serving(caplog, 2)
        assert Counter(ask("run") for _ in range(30)) == {None: 5, "healthy": 25}
        assert {ask("name") for _ in range(10)} == {"broken", "healthy"}


def test_invalid_requests_cost_a_worker_nothing(pool: Pool, mesh: Mesh, caplog: pytest.LogCaptureFixture) -> None:
    async def run(number: int, job: AsyncJob) -> int:
        return 2 * number

    pool.start(run)
    until("the agent", lambda: pool.agent in pool.http.get("/agents").json()["agents"])
    for _ in range(20):
        with pytest.raises(MeshError, match="ERR_VALIDATION"):
            mesh.request(pool.agent, "x", type="run")
    assert mesh.request(pool.agent, 2, type="run") == 4


def test_a_stopping_worker_takes_no_more_work_and_gives_up_its_keys(
    pool: Pool, mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    began, may_end = threading.Event(), threading.Event()

    def old(waits: bool, job: Any) -> str:
        began.set()
        return "old" if may_end.wait(PATIENCE_SECONDS) else "late"

    worker = pool.start(old, concurrency=8)
    running = pool.submit(True)
    assert began.wait(PATIENCE_SECONDS)
    pool.start(lambda data, job: "new", added=lambda data, job: None)
    serving(caplog, 2)
    worker.stop()
    until("the goodbye", lambda: [one.instances for one in mesh.discover(name=pool.agent)] == [1])
    assert {mesh.request(pool.agent, type="run", key=f"user-{number}") for number in range(20)} == {"new"}
    assert {pool.result(pool.submit()) for _ in range(8)} == {"new"}
    may_end.set()
    assert pool.result(running) == "old"


CRASHING = """
import asyncio, sys
from phoenix_mesh import Worker

worker = Worker(sys.argv[1], concurrency=8, lease=1.5)

@worker.handler
async def run(data, job):
    print("started", flush=True)
    await asyncio.sleep(600)

worker.run()
"""


def test_jobs_that_have_crashed_workers_run_alone_in_a_worker_and_not_in_the_pool(
    cluster: Cluster, agent: str, caplog: pytest.LogCaptureFixture
) -> None:
    env = {**os.environ, "MESH_URL": cluster.urls[0], "PYTHONPATH": str(Path(__file__).parents[1])}
    running: list[int] = []

    def handler_of(number: int) -> Any:
        async def run(is_old: bool, job: AsyncJob) -> None:
            if is_old:
                running.append(number)
                await asyncio.sleep(600)

        return run

    with httpx.Client(base_url=cluster.urls[0]) as http, contextlib.closing(Pool(agent, http)) as pool:
        ids = [pool.submit(True) for _ in range(3)]
        for _ in range(2):
            with subprocess.Popen([sys.executable, "-c", CRASHING, agent], env=env, stdout=subprocess.PIPE) as worker:
                assert worker.stdout is not None
                assert [worker.stdout.readline() for _ in ids] == [b"started\n"] * 3
                worker.kill()
        for number in range(4):
            pool.start(handler_of(number), concurrency=8)
        until("the old jobs", lambda: len(running) == 3)
        assert len(set(running)) == 3
        assert [pool.result(pool.submit(False)) for _ in range(4)] == [None] * 4


@dataclass
class Letter:
    recipient: str


def test_a_handlers_annotations_are_its_schemas(pool: Pool, mesh: Mesh) -> None:
    def run(letter: Letter, job: Any) -> int:
        """Counts letters."""
        return len(letter.recipient)

    pool.start(run)
    [agent] = until("the agent", lambda: mesh.discover(name=pool.agent))
    [operation] = agent.operations
    assert operation.description == "Counts letters."
    assert operation.input is not None and operation.input["required"] == ["recipient"]
    assert operation.output is not None and operation.output["type"] == "integer"


@contextlib.contextmanager
def running(worker: Worker) -> Iterator[None]:
    thread = threading.Thread(target=worker.run, daemon=True)
    thread.start()
    try:
        yield
    finally:
        worker.stop()
        thread.join(PATIENCE_SECONDS)


def member(proxy: Proxy, agent: str, handled: list[Any], name: str = "a", **options: Any) -> Worker:
    worker = Worker(agent, url=proxy.url, concurrency=2)

    @worker.subscribe(f"{agent}.*", **options)
    async def take(letter: Letter, job: AsyncJob) -> None:
        if letter.recipient == "3" and job.attempt == 1:
            raise RuntimeError("once")
        await asyncio.sleep(0.01)
        handled.append((int(letter.recipient), name))

    return worker


def test_a_queue_group_shares_publications_and_retries_them(
    proxy: Proxy, agent: str, mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    handled: list[Any] = []
    audited: list[Any] = []
    with (
        running(member(proxy, agent, handled, "a")),
        running(member(proxy, agent, handled, "b")),
        running(member(proxy, agent, audited, queue="audit")),
    ):
        serving(caplog, 3)
        for number in range(40):
            mesh.publish(f"{agent}.sent", Letter(str(number)))
        until("the publications", lambda: len(handled) >= 40 and len(audited) >= 40)
    assert sorted(number for number, _ in handled) == sorted(number for number, _ in audited) == list(range(40))
    assert {name for _, name in handled} == {"a", "b"}


@pytest.mark.parametrize("fault", ["stop", "kill"])
def test_a_queue_group_loses_nothing_when_its_only_members_gateway_is_replaced(
    proxy: Proxy, cluster: Cluster, agent: str, caplog: pytest.LogCaptureFixture, fault: str
) -> None:
    handled: list[Any] = []
    with running(member(proxy, agent, handled)), ThreadPoolExecutor() as threads:
        serving(caplog, 1)
        [url] = proxy.channels.values()
        old, other = sorted(cluster.gateways, key=lambda gateway: gateway.url != url)
        with Mesh(other.url) as mesh:
            for number in range(100):
                mesh.publish(f"{agent}.sent", Letter(str(number)))
                time.sleep(0.02)
                if number == 10:
                    threads.submit(getattr(cluster, fault), old)
        until("the publications", lambda: {number for number, _ in handled} == set(range(100)))


def test_a_durable_queue_group_gets_what_it_has_missed(
    proxy: Proxy, agent: str, mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    handled: list[Any] = []
    with running(member(proxy, agent, handled, durable=True)):
        serving(caplog, 1)
    mesh.publish(f"{agent}.sent", Letter("7"), durable="replicated")
    with running(member(proxy, agent, handled, durable=True)):
        until("the publication", lambda: handled)
    assert handled == [(7, "a")]


@pytest.mark.parametrize("durable", [False, True])
@pytest.mark.parametrize("middle", ["users", "u" * 130])
def test_each_of_two_overlapping_subscriptions_gets_every_publication(
    proxy: Proxy, agent: str, mesh: Mesh, caplog: pytest.LogCaptureFixture, durable: bool, middle: str
) -> None:
    audited: list[int] = []
    welcomed: list[int] = []
    worker = Worker(agent, url=proxy.url)
    worker.subscribe(f"{agent}.{middle}.*", durable=durable)(lambda number, job: audited.append(number))
    worker.subscribe(f"{agent}.{middle}.new", durable=durable)(lambda number, job: welcomed.append(number))
    with running(worker):
        serving(caplog, 1)
        for number in range(10):
            mesh.publish(f"{agent}.{middle}.new", number, durable="replicated" if durable else None)
        until("the publications", lambda: set(audited) == set(welcomed) == set(range(10)))


def test_the_failure_of_a_subscriber_is_logged_with_its_topic(
    proxy: Proxy, agent: str, mesh: Mesh, caplog: pytest.LogCaptureFixture
) -> None:
    handled: list[Any] = []
    with running(member(proxy, agent, handled)):
        serving(caplog, 1)
        mesh.publish(f"{agent}.sent", Letter("3"), id="m3", subject="order-7")
        until("the retry", lambda: handled)
    expected = f"The subscriber to the topic '{agent}.sent' has failed on 'm3' in attempt 1: RuntimeError: once"
    assert expected in caplog.messages


def test_the_decorator_for_handlers_may_have_empty_parentheses(proxy: Proxy, agent: str, mesh: Mesh) -> None:
    worker = Worker(agent, url=proxy.url)

    @worker.handler()
    def echo(data: int, job: Any) -> int:
        return data

    with running(worker):
        assert mesh.submit(agent, 1, type="echo").result(timeout=PATIENCE_SECONDS) == 1


def test_an_invalid_pattern_stops_the_worker(proxy: Proxy, agent: str) -> None:
    worker = Worker(agent, url=proxy.url)
    worker.subscribe("a..b")(lambda data, job: None)
    with pytest.raises(MeshError, match="ERR_INVALID_TOPIC"):
        worker.run()


def test_many_waiting_jobs_move_when_their_gateway_is_killed(pool: Pool, proxy: Proxy, cluster: Cluster) -> None:
    started: list[int] = []

    async def run(number: int, job: AsyncJob) -> Any:
        await job.step("start", started.append, number)
        return [await job.child("read", f"{pool.agent}-child", number, type="run"), job.attempt]

    pool.start(run, concurrency=8)
    ids = [pool.submit(number) for number in range(100)]
    until(
        "the children",
        lambda: len(pool.http.get(f"/replicated/jobs?agent={pool.agent}-child&limit=100").json()["jobs"]) == 100,
    )
    [url] = proxy.channels.values()
    cluster.kill(next(gateway for gateway in cluster.gateways if gateway.url == url))
    pool.start(lambda data, job: data, agent=f"{pool.agent}-child")
    assert [pool.result(id) for id in ids] == [[number, 1] for number in range(100)]
    assert sorted(started) == list(range(100))


def test_a_channel_and_its_routes_use_tls_with_a_private_authority(
    cluster: Cluster, mesh: Mesh, agent: str, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for args in ["create"], ["issue", "gateway", "127.0.0.1"]:
        subprocess.run([NODE, ROOT / "src/cli/main.ts", "certificates", *args], cwd=tmp_path, check=True)
    folder, token = tmp_path / "certificates", "sixteen-letters-or-more"
    files = {"cert": str(folder / "gateway.crt"), "key": str(folder / "gateway.key")}
    http2 = {"listen": "127.0.0.1:0", "tokens": {"ada": token}, "workers": {"ada": [agent]}, **files}
    gateway = Node({"bootstrap": cluster.voter.addresses, "transports": {"http2": http2}})
    try:
        worker = Worker(agent, url=gateway.listening().url, token=token, verify=folder / "ca.crt")
        worker.handler("echo")(lambda data, _: data)
        thread = threading.Thread(target=worker.run)
        thread.start()
        try:
            for data in "short", "x" * 200_000:
                assert mesh.submit(agent, data, type="echo").result(timeout=PATIENCE_SECONDS) == data
        finally:
            worker.stop()
            thread.join()
    finally:
        gateway.kill()
    assert gateway.url.startswith("https://")
    assert [one.message for one in caplog.records if one.levelno >= logging.WARNING] == []
