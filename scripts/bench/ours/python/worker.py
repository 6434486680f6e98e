"""Entry point of a worker on the Python package. It takes the gateway's URL, its slots and its event loop."""

import asyncio
import importlib
import logging
import sys
import time

from phoenix_mesh import AsyncJob, Job, Worker

TOKEN_SECONDS = 0.02

url, slots, loop = sys.argv[1:]
worker = Worker("worker", url=url, concurrency=int(slots))


@worker.handler
async def empty(data: str, job: AsyncJob) -> None:
    pass


@worker.handler
def plain(data: str, job: Job) -> None:
    pass


@worker.handler
async def stream(tokens: int, job: AsyncJob) -> None:
    # A token is the time at which it was due, so a worker that falls behind cannot hide its delay.
    async def ask() -> None:
        start = time.time()
        for index in range(1, tokens + 1):
            due = start + index * TOKEN_SECONDS
            await asyncio.sleep(due - time.time())
            job.progress(f"{due * 1000:.1f}")

    await job.step("ask", ask)


@worker.handler
async def parent(number: int, job: AsyncJob) -> object:
    print(job.id, flush=True)
    return await job.child("ask", "child", number)


@worker.handler
async def waiter(number: int, job: AsyncJob) -> object:
    print(job.id, flush=True)
    notification = await job.wait_for("go", 3600)
    return notification and notification.data


logging.basicConfig(level=logging.WARNING)
importlib.import_module(loop).run(worker.serve())
