"""Lets an example run before the package is installed. Your own program does not need this module.

It uses the package's source beside the examples. Without httpx or Python 3.10, it runs the example's stdlib_ version.
"""

import importlib.util
import runpy
import sys
from pathlib import Path

if importlib.util.find_spec("phoenix_mesh") is None:
    folder = Path(__file__).resolve().parent
    package = folder.parent.parent / "python"
    if sys.version_info >= (3, 10) and importlib.util.find_spec("httpx") and (package / "phoenix_mesh").is_dir():
        sys.path.append(str(package))
    elif (program := folder / f"stdlib_{Path(sys.argv[0]).name}").is_file():
        print(f"Running {program.name}. To use the package, run: pip install {package}", file=sys.stderr)
        runpy.run_path(str(program), run_name="__main__")
        sys.exit()
