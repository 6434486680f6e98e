"""A worker that prints each effect as a line of JSON.

A step that is held continues once the working directory has a file with its job's id.
"""

import asyncio
import json
import os
import sys
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

from pydantic import BaseModel

from phoenix_mesh import AsyncJob, Job, Worker

worker = Worker("shop", concurrency=int(os.environ.get("SLOTS", 16)))


@dataclass
class Seat:
    row: int
    price: Decimal


class Ticket(BaseModel):
    seat: Seat
    day: date


class Declined(Exception):
    def __init__(self, reason: str, code: int) -> None:
        super().__init__(reason)
        self.code = code


TICKET = Ticket(seat=Seat(7, Decimal("9.50")), day=date(2030, 1, 2))
PLAIN = {"tags": {"aisle"}, "code": b"\x00\xff", "size": (1, 2.5), "note": None}


def effect(job: Job | AsyncJob, what: str, value: object = None) -> object:
    sys.stdout.write(json.dumps({"job": job.id, "what": what}) + "\n")
    sys.stdout.flush()
    return value


def decline(job: Job | AsyncJob) -> None:
    effect(job, "charge")
    raise Declined("No funds.", 51)


@worker.handler("async")
async def book(_: None, job: AsyncJob) -> list[object]:
    def release(ticket: object) -> None:
        effect(job, f"release {ticket == TICKET}")

    ticket = await job.step("reserve", lambda: effect(job, "reserve", TICKET), undo=release)
    try:
        await job.step("charge", lambda: decline(job))
    except Declined as error:
        refusal = f"{error} {error.code}"
    mails = [job.step("mail", lambda name=name: effect(job, f"mail {name}", name)) for name in "ab"]
    mailed = await asyncio.gather(*mails)
    plain = await job.step("label", lambda: effect(job, "label", PLAIN))
    total = await job.child("total", "shop", 21, type="double", returns=int)
    await job.sleep("nap", 0.01)
    job.progress("reserved")
    answer = await job.wait_for("confirm")
    if answer is None or not answer.data:
        job.term("The customer has declined.")
    job.progress("confirmed")
    await job.step("ship", lambda: effect(job, "ship"))
    return [ticket == TICKET, plain == PLAIN, refusal, mailed, total]


@worker.handler("plain")
def book_in_a_thread(_: None, job: Job) -> list[object]:
    def release(ticket: object) -> None:
        effect(job, f"release {ticket == TICKET}")

    ticket = job.step("reserve", lambda: effect(job, "reserve", TICKET), undo=release)
    try:
        job.step("charge", lambda: decline(job))
    except Declined as error:
        refusal = f"{error} {error.code}"
    mailed = [job.step("mail", lambda: effect(job, f"mail {name}", name)) for name in "ab"]
    plain = job.step("label", lambda: effect(job, "label", PLAIN))
    total = job.child("total", "shop", 21, type="double", returns=int)
    job.sleep("nap", 0.01)
    job.progress("reserved")
    answer = job.wait_for("confirm")
    if answer is None or not answer.data:
        job.term("The customer has declined.")
    job.progress("confirmed")
    job.step("ship", lambda: effect(job, "ship"))
    return [ticket == TICKET, plain == PLAIN, refusal, mailed, total]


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
async def hurry(_: None, job: AsyncJob) -> str:
    has_begun, may_end = asyncio.Event(), asyncio.Event()

    async def slow() -> None:
        has_begun.set()
        await may_end.wait()

    call = asyncio.ensure_future(job.step("slow", slow))
    await has_begun.wait()
    call.cancel()
    await asyncio.wait([call])
    result = await job.step("instead", lambda: "cancelled" if call.cancelled() else "finished")
    may_end.set()
    return result


@worker.handler
def double(number: int, job: Job) -> int:
    return 2 * number


class Patch(BaseModel):
    name: str | None = None
    city: str | None = None


@worker.handler
def patch(data: Patch, job: Job) -> list[str]:
    return sorted(data.model_dump(exclude_unset=True))


@worker.handler
async def words(text: str, job: AsyncJob) -> AsyncIterator[str]:
    for word in text.split():
        yield word


@worker.handler
def letters(text: str, job: Job) -> Iterator[str]:
    yield from text


worker.run()
