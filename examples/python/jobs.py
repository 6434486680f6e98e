"""Submits replicated jobs to the agent that worker.py hosts, and waits for their results."""

import in_place  # noqa: F401
from phoenix_mesh import Mesh

with Mesh() as mesh:
    jobs = [mesh.submit("writer", {"name": name}, type="greet", id=f"greeting/{name}") for name in ("Ada", "Zoë")]
    for job in jobs:
        print(job.result(str))
