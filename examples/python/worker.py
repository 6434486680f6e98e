"""Hosts the agent "writer". Start several copies to form a pool."""

import http.client
import inspect
import signal
import sys
import threading
import time
import traceback

import mesh

GONE = 410
NETWORK_ERRORS = (OSError, http.client.HTTPException)


def greet(data, cancelled):
    return f"Hello, {data['name']}"


def split(data, cancelled):
    yield from data.split()


def work(data, cancelled):
    cancelled.wait(data["seconds"])


HANDLERS = {"greet": greet, "split": split, "work": work}


def keep_lease(path, over):
    """Extends the lease until the job is over. The node holds each call, and answers at once on cancellation."""
    while not over.is_set():
        try:
            mesh.post(f"{path}/extend", headers={"prefer": "wait=10"})
        except (mesh.MeshError, *NETWORK_ERRORS) as error:
            if getattr(error, "status", None) == GONE:
                over.set()
            over.wait(1)


def run(job):
    path = f"/jobs/{job['id']}"
    over = threading.Event()
    threading.Thread(target=keep_lease, args=(path, over), daemon=True).start()
    try:
        result = HANDLERS[job["event"]["type"]](job["event"].get("data"), over)
        if inspect.isgenerator(result):
            for part in result:
                mesh.post(f"{path}/parts", part)
            result = None
        mesh.post(f"{path}/reply", result)
    except Exception as error:
        if not over.is_set():
            traceback.print_exc()
            mesh.post(f"{path}/fail", {"name": type(error).__name__, "message": str(error)})
    finally:
        over.set()


def main():
    stopping = threading.Event()
    for name in (signal.SIGTERM, signal.SIGINT):
        signal.signal(name, lambda *_: stopping.set())
    while not stopping.is_set():
        try:
            # The short wait bounds the time to stop. Breaking off a pull could drop a job that is on its way.
            job = mesh.post(mesh.agent_path("writer", "jobs"), headers={"prefer": "wait=2"})
            if job is not None:
                run(job)
        except (mesh.MeshError, *NETWORK_ERRORS) as error:
            if getattr(error, "status", None) in (400, 401, 403):
                sys.exit(str(error))
            print(f"{error}; pulling again in 1 s", file=sys.stderr)
            time.sleep(1)


if __name__ == "__main__":
    main()
