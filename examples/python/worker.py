"""Hosts the agent "writer". Start several copies to form a pool."""

import asyncio
import time
from dataclasses import dataclass

import in_place  # noqa: F401
from phoenix_mesh import AsyncJob, Job, Worker

worker = Worker("writer")


@dataclass
class Order:
    name: str
    seconds: float = 0


@worker.handler("greet")
def greet(data, job: Job):
    return f"Hello, {data['name']}"


@worker.handler("split")
def split(text: str, job: Job):
    yield from text.split()


@worker.handler("work")
async def work(data, job: AsyncJob):
    await asyncio.sleep(data["seconds"])


@worker.handler("letter")
def letter(order: Order, job: Job):
    """Submit it as a replicated job. Its second attempt finds the step and the child's result stored."""

    def draft():
        print(f"drafting for {order.name}", flush=True)
        time.sleep(order.seconds)
        return "Thank you for your order."

    text = job.step("draft", draft)
    greeting = job.child("greeting", "writer", {"name": order.name}, type="greet")
    if job.attempt == 1:
        # As if the printer were busy.
        job.postpone(0.1)
    return f"{greeting}. {text}"


if __name__ == "__main__":
    worker.run()
