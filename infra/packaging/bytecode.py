"""Compiles the Lambda functions' modules, because Lambda would compile them at every cold start.

Bytecode is specific to a minor version of Python, and only that version can write it.
"""

import os
import platform
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from .libraries import PYTHON, CannotBuild, find_uv, run_command

_TASK_ROOT = "/var/task"


def compile_modules(root: Path, sources: Mapping[str, bytes]) -> dict[str, bytes]:
    """Return the ``.pyc`` files for ``sources``, both keyed by their paths in the zip.

    The result is empty if this machine lacks Lambda's version of Python. The functions then work
    the same, but start more slowly.
    """
    if not (python := _find_lambda_python(root)):
        return {}
    with tempfile.TemporaryDirectory(prefix="quorumshift-bytecode-") as name:
        folder = Path(name)
        for path, content in sources.items():
            (folder / path).parent.mkdir(parents=True, exist_ok=True)
            (folder / path).write_bytes(content)
        # A new process gives the same bytes each time, whereas this one's depend on what it has
        # loaded. With checked hashes (PEP 552), an edit in the Lambda console still takes effect.
        options = ("-q", "--invalidation-mode", "checked-hash", "-d", _TASK_ROOT, ".")
        run_command(python, "-I", "-S", "-m", "compileall", *options, folder=folder)
        files = folder.rglob("*.pyc")
        return {file.relative_to(folder).as_posix(): file.read_bytes() for file in files}


def _find_lambda_python(root: Path) -> str:
    """Return the path of an installed CPython with Lambda's version, or ``""``."""
    if platform.python_version().startswith(f"{PYTHON}."):
        return sys.executable
    try:
        search = ("python", "find", "--system", "--no-project", f"cpython@{PYTHON}")
        found = subprocess.run([find_uv(root), *search], capture_output=True)
    except CannotBuild:
        return ""
    return os.fsdecode(found.stdout).strip()
