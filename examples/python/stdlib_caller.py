"""Does what caller.py does, with only the standard library."""

import mesh

print(mesh.request("writer", {"name": "Zoë"}, type="greet", timeout=30_000))
print(list(mesh.stream("writer", "one word per part", type="split")))
print(mesh.send("writer", {"seconds": 1}, type="work")["status"])
try:
    mesh.request("writer", {}, type="greet", timeout=30_000)
except mesh.MeshError as error:
    print(error)
