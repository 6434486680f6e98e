"""Does what jobs.py does, with only the standard library."""

import mesh

jobs = [mesh.submit("writer", {"name": name}, type="greet", id=f"greeting/{name}") for name in ("Ada", "Zoë")]
for job in jobs:
    print(mesh.result(job))
