"""A plain handler that waits for a child keeps its thread's connection, which a small pool cannot afford."""

import sys
import types

import pytest
from workers import Pool

from phoenix_mesh import Job


def test_a_held_connection_of_a_pool_is_reported_once(
    pool: Pool, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    sized = types.SimpleNamespace(max_size=4)
    databases = [
        types.SimpleNamespace(alias="held", connection=object(), pool=sized),
        types.SimpleNamespace(alias="returned", connection=None, pool=sized),
        types.SimpleNamespace(alias="unpooled", connection=object(), pool=None),
    ]
    connections = types.SimpleNamespace(all=lambda initialized_only: databases)
    monkeypatch.setitem(sys.modules, "django.db", types.SimpleNamespace(connections=connections))

    def run(_: None, job: Job) -> list[int]:
        return [job.child(name, pool.agent, type="one") for name in "ab"]

    pool.start(run, one=lambda _data, _job: 1)
    assert pool.result(pool.submit()) == [1, 1]
    [warning] = [one for one in caplog.messages if "pooled connection" in one]
    assert "'held'" in warning
    assert "With 4 such jobs" in warning
