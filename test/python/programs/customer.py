"""Calls shop.py with the clients of 0.4.0, and prints what it has got as JSON."""

import asyncio
import json

from pydantic import BaseModel

from phoenix_mesh import AsyncMesh, JobFailed, Mesh, MeshError


class Patch(BaseModel):
    name: str | None = None
    city: str | None = None


async def with_asyncio() -> list[object]:
    async with AsyncMesh() as mesh:
        job = await mesh.submit("shop", 4, type="double")
        return [await job.result(int), [part async for part in mesh.stream("shop", "ab", type="letters")]]


got: dict[str, object] = {}
with Mesh() as mesh:
    job = mesh.submit("shop", type="async", id="confirmed")
    progress = []
    for update in job.watch():
        if update.kind == "progress":
            progress.append(update.progress)
            if update.progress == "reserved":
                job.notify("confirm", True, id="once")
    got["job"] = [progress[-2:], job.result(), job.get(steps=True).state]
    got["duplicate"] = mesh.submit("shop", type="async", id="confirmed").is_duplicate
    got["hurry"] = mesh.submit("shop", type="hurry", max_retries=0).result()
    got["patch"] = mesh.submit("shop", Patch(name="Ada"), type="patch").result()

    absent = mesh.submit("absent")
    try:
        got["cancel"] = absent.cancel()
        absent.result()
    except JobFailed as error:
        got["cancelled"] = error.code

    got["request"] = mesh.request("shop", 2, type="double", returns=int)
    got["stream"] = list(mesh.stream("shop", "one two", type="words"))
    got["send"] = mesh.send("shop", 1, type="double")["status"]
    try:
        mesh.request("shop", "two", type="double")
    except MeshError as error:
        got["invalid"] = "two" in error.message or "int" in error.message

got["asyncio"] = asyncio.run(with_asyncio())
print(json.dumps(got))
