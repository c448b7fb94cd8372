"""A bytecode cache for the methods that ``dataclasses`` generates.

Python compiles these methods from text on every import, which can take a third of the import
time. With this cache, each execution environment still runs all of its own imports.
"""

import contextlib
import dataclasses
import hashlib
import marshal
import os
import tempfile
from pathlib import Path
from types import CodeType
from typing import Any


def cache_dataclass_methods(folder: Path) -> None:
    """Share the compiled methods with the other processes that use ``folder``."""

    def execute(source: str, *namespaces: Any) -> None:
        exec(_compile_cached(source, folder), *namespaces)

    folder.mkdir(exist_ok=True)
    vars(dataclasses)["exec"] = execute  # shadows the built-in in that module only


def _compile_cached(source: str, folder: Path) -> CodeType:
    file = folder / hashlib.sha256(source.encode()).hexdigest()
    with contextlib.suppress(OSError):
        cached: CodeType = marshal.loads(file.read_bytes())
        return cached
    code = compile(source, "<string>", "exec", dont_inherit=True)
    with contextlib.suppress(OSError):  # an import must not fail because of the cache
        with tempfile.NamedTemporaryFile(dir=folder, delete=False) as draft:
            draft.write(marshal.dumps(code))
        os.replace(draft.name, file)
    return code
