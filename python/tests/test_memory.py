"""A worker lets go of a step's objects as plain Python does, also without the garbage collector."""

import contextlib
import gc
import weakref
from collections.abc import Iterator
from typing import Any

import pytest
from cluster import until
from workers import Pool

from phoenix_mesh import AsyncJob, Job


class Image:
    def __init__(self, alive: "weakref.WeakSet[Image]") -> None:
        alive.add(self)


class BadImage(Exception):
    pass


@pytest.fixture
def alive() -> Iterator["weakref.WeakSet[Image]"]:
    gc.disable()
    yield weakref.WeakSet()
    gc.enable()


@pytest.mark.parametrize("type", ["run", "plain"])
def test_arguments_end_with_their_step_or_job(pool: Pool, alive: Any, type: str) -> None:
    async def handler(_: None, job: AsyncJob) -> int:
        await job.step("argument", bool, Image(alive))
        count, image = len(alive), Image(alive)
        await job.step("variable", lambda: bool(image), undo=lambda _: image)
        return count

    def plain(_: None, job: Job) -> int:
        job.step("argument", bool, Image(alive))
        count, image = len(alive), Image(alive)
        job.step("variable", lambda: bool(image), undo=lambda _: image)
        return count

    pool.start(handler, plain=plain)
    assert pool.result(pool.submit(type=type)) == 0
    until("the end of the job's objects", lambda: not alive)


@pytest.mark.parametrize("kind", [ValueError, BadImage])
@pytest.mark.parametrize("type", ["run", "plain"])
def test_caught_errors_do_not_keep_their_locals(pool: Pool, alive: Any, type: str, kind: Any) -> None:
    def parse() -> None:
        image = Image(alive)
        raise kind(bool(image))

    async def handler(_: None, job: AsyncJob) -> int:
        for index in range(10):
            with contextlib.suppress(kind):
                await job.step(f"parse {index}", parse)
        await job.step("last", list)
        gc.collect()
        return len(alive)

    def plain(_: None, job: Job) -> int:
        for index in range(10):
            with contextlib.suppress(kind):
                job.step(f"parse {index}", parse)
        job.step("last", list)
        gc.collect()
        return len(alive)

    pool.start(handler, plain=plain)
    assert pool.result(pool.submit(type=type)) == 0
