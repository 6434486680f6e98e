"""Celery's producer and worker: `PORT submit COUNT BYTES`, or `PORT work POOL SLOTS`."""

import sys

from celery import Celery

port, role, *arguments = sys.argv[1:]
app = Celery("bench", broker=f"redis://127.0.0.1:{port}/0", backend=f"redis://127.0.0.1:{port}/1")
# As in the mesh, a job outlives the crash of its worker, and its result is stored.
app.conf.update(task_acks_late=True, task_reject_on_worker_lost=True, worker_enable_remote_control=False)


@app.task(name="empty")
def empty(data: str) -> None:
    pass


if role == "submit":
    count, size = map(int, arguments)
    # Otherwise this process would subscribe to each result.
    app.backend.on_task_call = lambda producer, task_id: None
    with app.producer_or_acquire() as producer:
        for _ in range(count):
            empty.apply_async(["x" * size], producer=producer)
else:
    pool, slots = arguments
    threads = 1 if pool == "solo" else 4
    sizes = [f"--concurrency={threads}", f"--prefetch-multiplier={max(1, int(slots) // threads)}"]
    quiet = ["--loglevel=ERROR", "--without-gossip", "--without-mingle", "--without-heartbeat"]
    app.worker_main(["worker", f"--pool={pool}", *sizes, *quiet])
