"""What a worker writes to its log."""

import logging
import os
import subprocess
import sys
from pathlib import Path

import pytest
from cluster import PATIENCE_SECONDS, Proxy, until
from workers import Pool

from phoenix_mesh import Job, _logs


def test_reports_its_start_and_drain_without_logging_settings(agent: str, proxy: Proxy, tmp_path: Path) -> None:
    program = f"import phoenix_mesh; w = phoenix_mesh.Worker({agent!r}); w.handler('run')(lambda data, job: 1); w.run()"
    env = {**os.environ, "MESH_URL": proxy.url, "PYTHONPATH": str(Path(__file__).parent.parent)}
    path = tmp_path / "stderr"
    with path.open("w") as file, subprocess.Popen([sys.executable, "-c", program], env=env, stderr=file) as worker:
        try:
            until("the first pull", lambda: f"Serving agent {agent!r} with the types 'run'.\n" in path.read_text())
        finally:
            worker.terminate()
        assert worker.wait(PATIENCE_SECONDS) == 0
    assert f"Stopping agent {agent!r}. Running handlers have up to 25 s.\n" in path.read_text()


def test_follows_logging_settings(
    pool: Pool, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    caplog.set_level(logging.INFO, "phoenix_mesh")
    pool.start(lambda data, job: data, concurrency=4)
    assert [pool.result(pool.submit(one)) for one in (1, 2)] == [1, 2]
    pool.close()
    assert [one.message.split()[0] for one in caplog.records if one.levelno == logging.INFO] == ["Serving", "Stopping"]
    assert "Serving" not in capsys.readouterr().err


def test_logs_a_traceback_once_per_interval(
    pool: Pool, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(data: str, job: Job) -> None:
        if job.attempt > 1:
            return
        if data == "elsewhere":
            raise ValueError(data)
        raise ValueError(data)

    def has_traceback(data: str) -> bool:
        pool.finished(id := pool.submit(data))
        [record] = [one for one in caplog.records if id in one.message and one.name == "phoenix_mesh"]
        assert record.message == f"The handler for 'run' has failed on {id!r} in attempt 1: ValueError: {data}"
        return record.exc_info is not None

    pool.start(run)
    assert list(map(has_traceback, ["first", "second", "elsewhere"])) == [True, False, True]
    monkeypatch.setattr(_logs, "_TRACEBACK_INTERVAL_SECONDS", 0)
    assert has_traceback("later")
