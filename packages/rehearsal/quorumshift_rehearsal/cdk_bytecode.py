"""Compiles the CDK's Python modules on another core while the first rehearsal starts.

uv installs packages without bytecode, and compiling the CDK's large modules takes a quarter of the
first synthesis. Nothing waits for this work: Python writes each bytecode file atomically, and
compiles any module that isn't ready when it's imported.
"""

import compileall
import contextlib
import importlib.util
import os
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from awsstage.core.processes import Spawner, die_with_parent
from quorumshift import bundle

_CDK_IMPORT = re.compile(r"from aws_cdk import (aws_\w+)")


@contextlib.contextmanager
def compile_in_background() -> Iterator[None]:
    """Compile the modules in a child process, which is stopped when the context exits."""
    with contextlib.closing(Spawner()) as spawner:
        if sources := find_uncompiled_modules():
            spawner.python(__name__, *map(str, sources), log=Path(os.devnull))
        yield


def find_uncompiled_modules() -> list[Path]:
    """List the CDK modules that ``infra`` imports, whose bytecode is missing and can be saved."""
    cdk = importlib.util.find_spec("aws_cdk")
    if sys.dont_write_bytecode or not (cdk and cdk.origin):
        return []
    names = {
        name
        for file in (bundle.root() / "infra").rglob("*.py")
        for name in _CDK_IMPORT.findall(file.read_text(encoding="utf-8"))
    }
    core = Path(cdk.origin)
    sources = [core, *(core.parent / name / "__init__.py" for name in sorted(names))]
    return [
        source
        for source in sources
        if os.access(source.parent, os.W_OK)
        and not Path(importlib.util.cache_from_source(str(source))).exists()
    ]


if __name__ == "__main__":
    die_with_parent()
    for path in sys.argv[1:]:
        compileall.compile_file(path)
