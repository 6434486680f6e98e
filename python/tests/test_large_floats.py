"""JavaScript writes a float from 2^53 to 1e21 with the digits of another integer."""

from typing import Any

import pydantic
from cluster import Proxy
from workers import Pool

from phoenix_mesh import Job, Mesh
from phoenix_mesh._data import from_plain

FLOATS = [2.0**53, 2.0**60, -(2.0**63), 1.2345678901234567e18, 9.999999999999999e20, 1e21]


class Reading(pydantic.BaseModel):
    values: dict[str, Any]


def test_a_large_float_arrives_equal(pool: Pool, proxy: Proxy) -> None:
    def run(data: Any, job: Job) -> Any:
        notification = job.wait_for("more")
        assert notification is not None
        job.progress(data)
        child = job.child("echo", pool.agent, {"values": {"a": data}}, type="echo")
        return [data, job.step("copy", lambda: data), notification.data, child]

    def echo(data: Reading, job: Job) -> Any:
        return data.values["a"]

    pool.start(run, echo=echo)
    with Mesh(proxy.url) as mesh:
        handle = mesh.submit(pool.agent, FLOATS, type="run", max_retries=0)
        handle.notify("more", FLOATS)
        assert handle.result(timeout=60) == [FLOATS] * 4
        assert handle.get().progress == FLOATS
        assert [one.progress for one in handle.watch() if one.kind == "progress"] == [FLOATS]
        assert mesh.request(pool.agent, {"values": {"a": FLOATS}}, type="echo") == FLOATS


def test_an_annotation_still_takes_a_large_integer() -> None:
    assert from_plain(1152921504606847000, int) == 2**60
    assert from_plain([10**20], list[int]) == [10**20]
    assert from_plain(10**18, pydantic.StrictInt) == 10**18
