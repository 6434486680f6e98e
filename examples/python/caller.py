"""Calls the agent that worker.py hosts."""

import in_place  # noqa: F401
from phoenix_mesh import Mesh, MeshError

with Mesh() as mesh:
    print(mesh.request("writer", {"name": "Zoë"}, type="greet", timeout=30))
    print(list(mesh.stream("writer", "one word per part", type="split")))
    print(mesh.send("writer", {"seconds": 1}, type="work")["status"])
    try:
        mesh.request("writer", {}, type="greet", timeout=30)
    except MeshError as error:
        print(error)
