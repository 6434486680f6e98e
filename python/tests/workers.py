"""Runs workers in threads of the test's process, and controls their jobs with plain HTTP."""

import json
import threading
import uuid
from collections.abc import Callable
from typing import Any

import httpx
from cluster import PATIENCE_SECONDS, until

from phoenix_mesh import Worker


class Pool:
    def __init__(self, agent: str, http: httpx.Client) -> None:
        self.agent = agent
        self.http = http
        self._running: dict[Worker, threading.Thread] = {}

    def start(self, run: Callable[..., Any], **given: Any) -> Worker:
        """`run` handles the type "run". Further functions handle the type of their key, and the rest are options."""
        options: dict[str, Any] = {"agent": self.agent} | {key: one for key, one in given.items() if not callable(one)}
        worker = Worker(url=str(self.http.base_url), **options)
        for type, function in {"run": run, **given}.items():
            if callable(function):
                worker.handler(type)(function)
        self._running[worker] = threading.Thread(target=worker.run, daemon=True)
        self._running[worker].start()
        return worker

    def close(self) -> None:
        for worker in self._running:
            worker.stop()
            worker.stop()
        for thread in self._running.values():
            thread.join(PATIENCE_SECONDS)
            assert not thread.is_alive()

    def submit(self, data: Any = None, **query: Any) -> str:
        id = uuid.uuid4().hex
        self._call("POST", f"/replicated/jobs/{self.agent}", json=data, params={"id": id, "type": "run", **query})
        return id

    def record(self, id: str) -> Any:
        return self._call("GET", self._path(id)).json()

    def finished(self, id: str) -> Any:
        until("the job's end", lambda: self.record(id)["state"] in ("succeeded", "failed", "cancelled"))
        return self.record(id)

    def parked(self, id: str) -> Any:
        until("the job to leave", lambda: (one := self.record(id))["state"] == "scheduled" and one.get("waitingFor"))
        return self.record(id)

    def result(self, id: str) -> Any:
        record = self.finished(id)
        assert record["state"] == "succeeded", record.get("error")
        return self._call("GET", f"{self._path(id)}/result").json()

    def progress(self, id: str) -> list[Any]:
        """What a client shows that discards its output when the attempt changes."""
        self.finished(id)
        lines = self._call("GET", f"{self._path(id)}/events").text.splitlines()
        events = [json.loads(line[5:]) for line in lines if line.startswith("data:")]
        updates = [event for event in events if "sequence" in event and "state" not in event]
        return [update["progress"] for update in updates if update["attempt"] == updates[-1]["attempt"]]

    def notify(self, id: str, name: str, data: Any) -> None:
        self._call("POST", f"{self._path(id)}/notify/{name}", json=data)

    def cancel(self, id: str) -> None:
        self._call("POST", f"{self._path(id)}/cancel")

    def _path(self, id: str) -> str:
        return f"/replicated/jobs/{self.agent}/{id}"

    def _call(self, method: str, path: str, **options: Any) -> httpx.Response:
        def answered() -> httpx.Response | None:
            response = self.http.request(method, path, **options)
            return response if response.status_code not in (502, 503) else None

        return until(path, answered).raise_for_status()
