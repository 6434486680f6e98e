"""The worker of the scenario in python.ts. It uses only what 0.4.0 has, and prints each effect as a line of JSON."""

import asyncio
import json
import os
import re
import sys
import traceback
from dataclasses import dataclass
from datetime import date
from decimal import Decimal

from pydantic import BaseModel

from phoenix_mesh import AsyncJob, Job, Worker

if "RECORDING" in os.environ:
    # Stored tracebacks would contain the directories of this machine.
    format_tb = traceback.format_tb
    traceback.format_tb = lambda *args: [re.sub(r'File "[^"]*/', 'File "', frame) for frame in format_tb(*args)]

worker = Worker("shop", concurrency=16)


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


def release(job: Job | AsyncJob, ticket: object) -> None:
    if "RECORDING" in os.environ:
        effect(job, "interrupted")
        raise ConnectionError("The airline is down.")
    effect(job, f"release {ticket == TICKET}")


@worker.handler("async")
async def book(_: None, job: AsyncJob) -> list[object]:
    ticket = await job.step("reserve", lambda: effect(job, "reserve", TICKET), undo=lambda ticket: release(job, ticket))
    try:
        await job.step("charge", lambda: decline(job))
    except Declined as error:
        refusal = f"{error} {error.code}"
    mails = [job.step("mail", lambda name=name: effect(job, f"mail {name}", name)) for name in "ab"]
    mailed = await asyncio.gather(*mails)
    plain = await job.step("label", lambda: effect(job, "label", PLAIN), undo=lambda _: effect(job, "shred"))
    total = await job.child("total", "shop", 21, type="double", returns=int)
    await job.sleep("nap", 0.01)
    job.progress("reserved")
    answer = await job.wait_for("confirm")
    if answer is None or not answer.data:
        job.term("The customer has declined.")
    await job.step("ship", lambda: effect(job, "ship"))
    return [ticket == TICKET, plain == PLAIN, refusal, mailed, total]


@worker.handler("plain")
def book_in_a_thread(_: None, job: Job) -> list[object]:
    ticket = job.step("reserve", lambda: effect(job, "reserve", TICKET), undo=lambda ticket: release(job, ticket))
    try:
        job.step("charge", lambda: decline(job))
    except Declined as error:
        refusal = f"{error} {error.code}"
    mailed = [job.step("mail", lambda: effect(job, f"mail {name}", name)) for name in "ab"]
    plain = job.step("label", lambda: effect(job, "label", PLAIN), undo=lambda _: effect(job, "shred"))
    total = job.child("total", "shop", 21, type="double", returns=int)
    job.sleep("nap", 0.01)
    job.progress("reserved")
    answer = job.wait_for("confirm")
    if answer is None or not answer.data:
        job.term("The customer has declined.")
    job.step("ship", lambda: effect(job, "ship"))
    return [ticket == TICKET, plain == PLAIN, refusal, mailed, total]


@worker.handler
def double(number: int, job: Job) -> int:
    return 2 * number


worker.run()
