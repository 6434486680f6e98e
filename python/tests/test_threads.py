"""Where a worker runs each function, its hooks, and the event loops that it runs on."""

import asyncio
import contextlib
import functools
import importlib.util
import operator
import os
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from cluster import PATIENCE_SECONDS, Proxy, until
from workers import Pool

from phoenix_mesh import AsyncJob, Job, Mesh, MeshError, MeshTimeout, Worker

LOOPS = [
    importlib.import_module(name).new_event_loop for name in ("asyncio", "uvloop") if importlib.util.find_spec(name)
]


@contextlib.contextmanager
def serving(
    worker: Worker, new_loop: Callable[[], asyncio.AbstractEventLoop] = asyncio.new_event_loop
) -> Iterator[None]:
    loop = new_loop()
    loop.set_debug(True)
    thread = threading.Thread(target=loop.run_until_complete, args=(worker.serve(),), daemon=True)
    thread.start()
    try:
        yield
    finally:
        worker.stop()
        thread.join(PATIENCE_SECONDS)
        assert "call_at" not in vars(loop)
        loop.close()


async def on_loop() -> int:
    return id(asyncio.get_running_loop())


def gathered() -> Any:
    return asyncio.gather(on_loop(), on_loop())


def started() -> Any:
    return asyncio.create_task(on_loop())


class Client:
    def start(self) -> Any:
        return asyncio.get_running_loop().create_task(on_loop())


@pytest.mark.parametrize("new_loop", LOOPS)
def test_a_plain_function_may_start_work_on_the_loop(pool: Pool, proxy: Proxy, new_loop: Any) -> None:
    worker, client = Worker(pool.agent, url=proxy.url), Client()

    @worker.handler
    async def run(_: None, job: AsyncJob) -> list[bool]:
        loop, task = asyncio.get_running_loop(), asyncio.create_task(on_loop())
        functions: list[Callable[[], Any]] = [
            lambda: asyncio.gather(on_loop(), on_loop()),
            lambda: asyncio.gather(task, on_loop()),
            lambda: asyncio.create_task(on_loop()),
            lambda: asyncio.shield(task),
            lambda: loop.run_in_executor(None, id, loop),
            lambda: gathered(),
            lambda: started(),
            lambda: client.start(),
            lambda: asyncio.get_event_loop().run_until_complete(gathered()),
            functools.partial(asyncio.ensure_future, on_loop()),
            gathered,
        ]
        values = [await job.step("ask", function) for function in functions]
        return [value in (id(loop), [id(loop)] * 2) for value in values]

    with serving(worker, new_loop):
        assert pool.result(pool.submit(maxRetries=0)) == [True] * 11


def test_a_function_that_needs_the_loop_unnoticed_gets_advice(pool: Pool) -> None:
    async def handler(_: None, job: AsyncJob) -> None:
        await job.step("ask", lambda: next(map(operator.methodcaller("get_running_loop"), [asyncio])))

    pool.start(handler)
    assert "Make it an `async def`" in pool.finished(pool.submit(maxRetries=0))["error"]["message"]


def test_a_step_with_a_timeout_shares_what_a_hook_has_given_to_a_request(pool: Pool, proxy: Proxy) -> None:
    worker, local = Worker(pool.agent, url=proxy.url), threading.local()

    @worker.around
    def open_session(_: object) -> Iterator[None]:
        local.session = object()
        yield

    @worker.handler
    def run(_: None, job: Job) -> bool:
        return job.step("ask", lambda: id(local.session), timeout=60) == id(local.session)

    with serving(worker), Mesh(proxy.url) as mesh:
        assert pool.result(pool.submit()) is True
        assert mesh.request(pool.agent, type="run") is True


def test_a_plain_function_blocks_nothing_whatever_it_names(pool: Pool) -> None:
    barrier = threading.Barrier(4, timeout=30)

    class Tracker:
        def gather(self) -> int:
            with pytest.raises(RuntimeError):
                asyncio.get_running_loop()
            return barrier.wait()

        create_task = gather

    tracker = Tracker()

    async def wait() -> int:
        return barrier.wait()

    functions = [
        lambda: tracker.gather(),
        lambda: tracker.create_task(),
        lambda: asyncio.run(wait()),
        lambda: asyncio.get_event_loop().run_until_complete(wait()),
    ]

    async def handler(_: None, job: AsyncJob) -> list[int]:
        return sorted(await asyncio.gather(*(job.step("ask", function) for function in functions)))

    pool.start(handler)
    assert pool.result(pool.submit(maxRetries=0)) == [0, 1, 2, 3]


def test_a_step_with_a_timeout_runs_in_the_thread_of_its_caller(pool: Pool) -> None:
    cancelled: list[str] = []

    async def hang() -> None:
        try:
            await asyncio.sleep(600)
        finally:
            cancelled.append("coroutine")

    def handler(_: None, job: Job) -> bool:
        for function in (hang, lambda: job.cancelled.wait(600)):
            with pytest.raises(MeshTimeout):
                job.step("slow", function, timeout=0.2)
        return job.step("thread", threading.get_ident, timeout=30) == threading.get_ident()

    pool.start(handler)
    assert (pool.result(pool.submit()), cancelled) == (True, ["coroutine"])


@pytest.mark.parametrize("retries", [0, 1])
def test_a_job_goes_on_without_a_thread_that_ignores_its_timeout(pool: Pool, retries: int) -> None:
    may_end = threading.Event()
    calls = Counter[str]()

    def hang() -> None:
        calls["hang"] += 1
        may_end.wait()

    def handler(_: None, job: Job) -> str:
        job.step("before", calls.update, ["before"])
        try:
            job.step("hang", hang, timeout=0.1, retries=retries)
        except MeshTimeout:
            calls["caught"] += 1
        finally:
            calls["finally"] += 1
        return "late"

    pool.start(handler)
    assert pool.result(pool.submit(maxRetries=0)) == "late"
    may_end.set()
    until("the threads", lambda: calls["finally"] == retries + 2)
    assert calls == {"before": 1, "hang": retries + 1, "caught": 1, "finally": retries + 2}


@pytest.mark.parametrize("kind", ["request", "stream", "send"])
def test_a_call_that_is_no_job_is_answered_while_a_step_ignores_its_timeout(
    pool: Pool, proxy: Proxy, kind: str
) -> None:
    may_end = threading.Event()
    calls = Counter[str]()

    def hang() -> None:
        calls["hang"] += 1
        may_end.wait()

    def handler(_: None, job: Job) -> str:
        calls["handler"] += 1
        with pytest.raises(MeshTimeout):
            job.step("hang", hang, timeout=0.1, retries=1)
        calls["caught"] += 1
        return "late"

    def parts(data: None, job: Job) -> Iterator[str]:
        yield handler(data, job)

    pool.start(parts if kind == "stream" else handler, ready=lambda _data, _job: None)
    pool.result(pool.submit(type="ready"))
    with Mesh(proxy.url) as mesh, contextlib.ExitStack() as stack:
        stack.callback(may_end.set)
        # The first call's threads must not keep the only slot.
        for _ in range(2):
            answer = getattr(mesh, kind)(pool.agent, type="run", timeout=PATIENCE_SECONDS)
            assert kind == "send" or (list(answer) == ["late"] if kind == "stream" else answer == "late")
    assert calls == {"handler": 2, "hang": 4, "caught": 2}


@pytest.mark.parametrize("place", ["handler", "step", "step of a thread"])
@pytest.mark.parametrize("verdict", ["term", "nak", "postpone"])
def test_a_verdict_in_a_thread_does_not_wait_for_the_handler(pool: Pool, verdict: str, place: str) -> None:
    may_return, has_returned = threading.Event(), threading.Event()

    def handler(_: None, job: Job) -> str:
        def end() -> None:
            job.term("refused") if verdict == "term" else getattr(job, verdict)(3600)

        def moderate() -> None:
            with ThreadPoolExecutor() as threads:
                threads.submit(job.step, "moderate", end) if place == "step of a thread" else threads.submit(end)
            may_return.wait()

        try:
            job.step("moderate", moderate) if place == "step" else moderate()
            return "published"
        finally:
            has_returned.set()

    pool.start(handler, ready=lambda _data, _job: None)
    id, state = pool.submit(), "failed" if verdict == "term" else "scheduled"
    try:
        until("the verdict", lambda: pool.record(id)["state"] == state)
    finally:
        may_return.set()
    assert has_returned.wait(PATIENCE_SECONDS)
    pool.result(pool.submit(type="ready"))
    assert pool.record(id)["state"] == state


@pytest.mark.parametrize("in_thread", [False, True])
def test_a_return_or_a_second_verdict_does_not_override_the_first(pool: Pool, in_thread: bool) -> None:
    def handler(_: None, job: Job) -> str:
        for end in (functools.partial(job.term, "refused"), functools.partial(job.postpone, 3600)):
            with contextlib.suppress(BaseException), ThreadPoolExecutor() as threads:
                threads.submit(end) if in_thread else end()
        return "published"

    pool.start(handler)
    assert pool.finished(pool.submit())["error"]["code"] == "ERR_TERMINATED"


def test_hooks_run_in_the_threads_that_run_the_code(pool: Pool, proxy: Proxy) -> None:
    worker = Worker(pool.agent, url=proxy.url)
    log: list[tuple[str, threading.Thread]] = []

    def note(text: str) -> None:
        log.append((text, threading.current_thread()))

    @worker.around
    def outer(job: Job | AsyncJob) -> Iterator[None]:
        note(f"begin {job.type}")
        try:
            yield
        except LookupError:
            note("error")
        finally:
            note("end")

    @worker.handler
    def plain(fails: bool, job: Job) -> None:
        job.step("note", note, "step")
        if fails:
            raise LookupError

    @worker.handler
    async def run(_: None, job: AsyncJob) -> None:
        await job.step("note", note, "step")

    with serving(worker):
        pool.result(pool.submit(False, type="plain"))
        assert pool.finished(pool.submit(True, type="plain", maxRetries=0))["error"]["name"] == "LookupError"
        pool.result(pool.submit())
    thread, loop = log[0][1], log[-1][1]
    plain_jobs = ["begin plain", "step", "end", "begin plain", "step", "error", "end"]
    assert log[:7] == [(text, thread) for text in plain_jobs]
    assert log[7:] == [("begin run", loop), ("begin run", thread), ("step", thread), ("end", thread), ("end", loop)]
    until("the thread's end", lambda: not thread.is_alive())


@pytest.mark.parametrize("hook", [on_loop, lambda: None, None])
def test_a_bad_hook_is_refused_at_once(hook: Any) -> None:
    with pytest.raises(MeshError, match="ERR_CONFIG"):
        Worker("a").around(hook)


DJANGO = """
import asyncio, sys, threading
import django
from django.conf import settings
from django.db import connection, connections
from phoenix_mesh import Worker

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[2]}})
django.setup()
worker, taken, barrier = Worker(sys.argv[1]), set(), threading.Barrier(6, timeout=30)

def read():
    connection.cursor().execute("select 1")
    taken.add(connections["default"])
    barrier.wait()

@worker.handler
async def run(data, job):
    await asyncio.gather(*(job.step("read", read) for _ in range(6)))
    return len(taken), sum(one.connection is not None for one in taken)

worker.run()
"""


if importlib.util.find_spec("django"):

    def test_threads_release_the_connections_of_django(pool: Pool, proxy: Proxy, tmp_path: Path) -> None:
        env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(Path(__file__).parents[1])}
        with subprocess.Popen([sys.executable, "-c", DJANGO, pool.agent, tmp_path / "app.db"], env=env) as process:
            try:
                assert [pool.result(pool.submit(maxRetries=0)) for _ in range(2)] == [[6, 0]] * 2
            finally:
                process.kill()


@pytest.mark.parametrize("new_loop", LOOPS)
def test_a_waiting_job_leaves_once_it_has_no_timer(pool: Pool, proxy: Proxy, new_loop: Any) -> None:
    worker = Worker(pool.agent, url=proxy.url)
    log: list[str] = []

    @worker.handler
    async def run(_: None, job: AsyncJob) -> None:
        async def poll() -> None:
            for _ in range(25):
                await asyncio.sleep(0.1)
            log.append("polled")

        polling = asyncio.create_task(poll())
        try:
            await job.wait_for("approve")
        finally:
            log.append("left")
            polling.cancel()

    with serving(worker, new_loop):
        pool.parked(pool.submit())
        until("the handler's end", lambda: "left" in log)
    assert log == ["polled", "left"]


if importlib.util.find_spec("opentelemetry"):

    def test_a_child_continues_the_span_of_its_parent(pool: Pool) -> None:
        trace = importlib.import_module("opentelemetry.trace")
        tracer = importlib.import_module("opentelemetry.sdk.trace").TracerProvider().get_tracer("test")

        def current(_: None, job: Job) -> str:
            return f"{trace.get_current_span().get_span_context().trace_id:032x}"

        async def handler(_: None, job: AsyncJob) -> list[str]:
            with tracer.start_as_current_span("own") as span:
                own = f"{span.get_span_context().trace_id:032x}"
                return [own, await job.child("inner", pool.agent, type="current")]

        pool.start(handler, current=current)
        own, inner = pool.result(pool.submit())
        assert own == inner
