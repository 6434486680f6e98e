"""Entry point of a worker on the Python package."""

import base64
import sys

from phoenix_mesh import AsyncJob, Worker

worker = Worker("worker", url=sys.argv[1], concurrency=int(sys.argv[2]))


@worker.handler("*")
async def count(data: bytes, job: AsyncJob) -> None:
    print(base64.b64encode(data).decode(), flush=True)


worker.run()
