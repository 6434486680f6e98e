"""A worker that prints each effect as a line of JSON.

A step that is held continues once the working directory has a file with its job's id.
"""

import asyncio
import json
import os
import sys

from phoenix_mesh import AsyncJob, Job, Worker

worker = Worker("shop", concurrency=16)


def effect(job: AsyncJob, what: str) -> None:
    sys.stdout.write(json.dumps({"job": job.id, "what": what}) + "\n")
    sys.stdout.flush()


@worker.handler
async def hold(_: None, job: AsyncJob) -> str:
    async def held() -> str:
        job.progress("held")
        effect(job, "held")
        while not os.path.exists(job.id):
            await asyncio.sleep(0.02)
        job.progress("released")
        return "done"

    effect(job, "handler")
    await job.step("first", lambda: effect(job, "first"))
    result = await job.step("held", held)
    await job.step("last", lambda: effect(job, "last"))
    return result


@worker.handler
def double(number: int, job: Job) -> int:
    return 2 * number


worker.run()
