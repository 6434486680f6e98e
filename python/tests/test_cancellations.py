"""Cancelled calls, and verdicts within task groups."""

import asyncio
import contextlib
import inspect
import sys
import threading
from collections.abc import Callable
from typing import Any
from unittest.mock import create_autospec

import anyio
import pytest
from cluster import Cluster, until
from workers import Pool

from phoenix_mesh import AsyncJob, Job

SECONDS = 0.3


async def by_wait_for(call: Any) -> Any:
    with contextlib.suppress(asyncio.TimeoutError):
        return await asyncio.wait_for(call, SECONDS)


async def by_scope(call: Any) -> Any:
    with anyio.move_on_after(SECONDS):
        return await call


async def by_race(call: Any) -> Any:
    task = asyncio.create_task(call)
    await asyncio.wait([task], timeout=SECONDS)
    return None if task.cancel() else task.result()


async def stored(pool: Pool, job: AsyncJob, count: int) -> None:
    """Waits in plain code until the job has this many outcomes."""

    def has_outcomes() -> bool:
        response = pool.http.get(f"/replicated/jobs/{pool.agent}/{job.id}?steps=true")
        return response.is_success and sum("value" in step for step in response.json()["steps"]) >= count

    await asyncio.to_thread(until, "the late outcomes", has_outcomes)


@pytest.mark.parametrize("kind", ["step", "child", "nested"])
@pytest.mark.parametrize("bounded", [by_wait_for, by_scope, by_race])
def test_a_replay_cancels_the_same_calls(pool: Pool, bounded: Any, kind: str) -> None:
    may_end = threading.Event()
    paid: list[str] = []
    seen: list[Any] = []

    def slow(name: str, _: Any = None) -> str:
        may_end.wait()
        paid.append(name)
        return name

    async def write(job: AsyncJob) -> None:
        def ask(name: str) -> Any:
            return job.child(name, pool.agent, name, type="slow") if kind == "child" else job.step(name, slow, name)

        drafts = [await bounded(ask("first")), await bounded(ask("second"))]
        may_end.set()
        if kind == "child":
            # A record does not list children. The pause only makes it likely that their outcomes come first.
            await asyncio.to_thread(until, "the children", lambda: len(paid) == 2)
            await asyncio.sleep(SECONDS)
        else:
            await stored(pool, job, 2)
        seen.append(await job.step("show", list, drafts) + drafts)
        if len(seen) == 1:
            job.postpone(0)

    async def handler(_: None, job: AsyncJob) -> None:
        await (job.step("write", write, job) if kind == "nested" else write(job))

    pool.start(handler, slow=slow, concurrency=3)
    pool.result(pool.submit())
    assert (seen, sorted(paid)) == ([[None] * 4] * 2, ["first", "second"])


def test_a_cancellation_outlasts_its_gateway(pool: Pool, cluster: Cluster) -> None:
    may_end = threading.Event()
    seen: list[Any] = []

    async def handler(_: None, job: AsyncJob) -> Any:
        seen.append(await by_wait_for(job.step("ask", may_end.wait)))
        await stored(pool, job, 1)
        await job.step("show", list)
        return job.postpone(0) if len(seen) == 1 else seen

    old = list(cluster.gateways)
    pool.start(handler)
    id = pool.submit()
    until("the cancellation", lambda: seen)
    cluster.start(2)
    for gateway in old:
        cluster.kill(gateway)
    may_end.set()
    assert pool.result(id) == [None, None]


def test_a_replay_that_cancels_a_call_only_for_its_timing_starts_again(pool: Pool) -> None:
    runs: list[None] = []

    async def handler(_: None, job: AsyncJob) -> str:
        runs.append(None)
        await asyncio.sleep(0.01)
        asking = asyncio.create_task(job.step("ask", lambda: "tea"))
        await asyncio.sleep(0)
        draft = "late" if len(runs) == 2 and asking.cancel() else await asking
        await asyncio.sleep(SECONDS)
        await job.step("show", list)
        return job.postpone(0) if len(runs) == 1 else draft

    pool.start(handler)
    assert (pool.result(pool.submit()), len(runs)) == ("tea", 3)


def test_a_retry_for_a_cancellation_gets_the_stored_value(pool: Pool) -> None:
    may_end = threading.Event()

    async def handler(_: None, job: AsyncJob) -> bool:
        try:
            return await asyncio.wait_for(job.step("ask", may_end.wait), SECONDS if job.attempt == 1 else 30)
        finally:
            may_end.set()

    pool.start(handler)
    record = pool.finished(pool.submit(maxRetries=1, retryDelay=1))
    assert (record["state"], record["attempts"]) == ("succeeded", 2)


@pytest.mark.parametrize("is_stored", [True, False])
def test_a_cancelled_step_that_succeeds_is_undone(pool: Pool, is_stored: bool) -> None:
    may_end = threading.Event()
    undone: list[Any] = []

    async def handler(_: None, job: AsyncJob) -> None:
        seat = await by_wait_for(job.step("reserve", may_end.wait, undo=undone.append))
        if is_stored:
            may_end.set()
            await stored(pool, job, 1)
        try:
            if seat is None:
                await job.step("fallback", lambda: "train", undo=undone.append)
            job.term("declined")
        finally:
            may_end.set()

    pool.start(handler)
    assert pool.finished(pool.submit())["undo"]["state"] == "succeeded"
    assert sorted(undone, key=str) == [True, "train"]


async def in_anyio_group(work: Callable[[], Any]) -> None:
    async with anyio.create_task_group() as group:
        group.start_soon(work)


async def in_gather(work: Callable[[], Any]) -> None:
    await asyncio.gather(work(), return_exceptions=True)


async def in_wait(work: Callable[[], Any]) -> None:
    await asyncio.wait([asyncio.create_task(work())])


GROUPS = [in_anyio_group, in_gather, in_wait]

if sys.version_info >= (3, 11):

    async def in_task_group(work: Callable[[], Any]) -> None:
        async with asyncio.TaskGroup() as group:
            group.create_task(work())

    GROUPS.append(in_task_group)


@pytest.mark.parametrize("group", GROUPS)
def test_a_verdict_in_a_branch_ends_the_handler(pool: Pool, group: Any) -> None:
    log: list[str] = []

    async def handler(data: list[str], job: AsyncJob) -> None:
        verdict, place = data

        def end() -> None:
            job.term("refused") if verdict == "term" else getattr(job, verdict)(0)

        async def in_task() -> None:
            end()

        async def in_thread() -> None:
            await asyncio.to_thread(end)

        async def in_step() -> None:
            await job.step("moderate", end)

        async def in_group_of_step() -> None:
            async def moderate() -> None:
                await group(in_task)
                log.append("moderated")

            await job.step("moderate", moderate)

        if log.count("finally") == 0:
            try:
                await group(locals()[place])
                log.append("published")
            finally:
                log.append("finally")

    pool.start(handler)
    for verdict in ("term", "nak", "postpone"):
        for place in ("in_task", "in_thread", "in_step", "in_group_of_step"):
            record = pool.finished(pool.submit([verdict, place]))
            assert record["state"] == ("failed" if verdict == "term" else "succeeded")
            assert until("the handler's end", lambda: log) == ["finally"], (verdict, place)
            log.clear()


def test_a_verdict_in_a_thread_of_a_plain_handler_stops_its_next_call(pool: Pool) -> None:
    log: list[Any] = []

    def handler(_: None, job: Job) -> None:
        def moderate() -> None:
            with contextlib.suppress(BaseException):
                job.term("refused")

        threading.Thread(target=moderate).start()
        log.append(job.cancelled.wait(30))
        job.step("publish", log.append, "published")

    pool.start(handler)
    assert pool.finished(pool.submit())["error"]["code"] == "ERR_TERMINATED"
    assert until("the handler", lambda: log) == [True]


def test_an_anyio_group_cancels_its_calls_when_one_fails(pool: Pool) -> None:
    async def handler(_: None, job: AsyncJob) -> str:
        step: Any = job.step
        with pytest.raises(Exception) as caught:
            async with anyio.create_task_group() as group:
                group.start_soon(job.wait_for, "never")
                group.start_soon(step, "ask", lambda: 1 / 0)
        async with anyio.create_task_group() as group:
            group.start_soon(job.sleep, "unstarted", 600)
            group.cancel_scope.cancel()
        return "failed" if caught.group_contains(ZeroDivisionError) else "other"

    pool.start(handler)
    assert pool.result(pool.submit(maxRetries=0)) == "failed"


@pytest.mark.parametrize("method", ["step", "child", "sleep", "wait_for"])
def test_a_mock_of_a_job_is_awaitable(method: str) -> None:
    mock = getattr(create_autospec(AsyncJob, instance=True), method)
    mock.return_value = "tea"
    call = mock("name", 1)
    assert inspect.iscoroutine(call)
    assert asyncio.run(call) == "tea"
