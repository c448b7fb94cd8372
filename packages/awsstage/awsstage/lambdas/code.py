"""Unpacks Lambda deployment packages for their execution environments.

Lambda compiles a module in each environment, unless the package has its bytecode. To save CPU time,
we compile each such file only once per simulation.
"""

import base64
import importlib.util
import io
import marshal
import threading
import zipfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

_UNCHECKED_HASH = (1).to_bytes(4, "little")
"""The flags of a ``.pyc`` file that Python loads without reading its source."""


def build_zip_package(files: Mapping[str, str]) -> bytes:
    """Return a deployment package that contains ``files``, which maps paths to source code."""
    package = io.BytesIO()
    with zipfile.ZipFile(package, "w") as archive:
        for path, source in files.items():
            archive.writestr(path, source)
    return package.getvalue()


class PackageCache:
    """Unpacks each deployment package once, under ``folder``. It's thread-safe."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._lock = threading.Lock()
        self._compiled: dict[bytes, bytes] = {}

    def unpack(self, function: Any) -> Path:
        """Return the folder with a function's code, unpacking and compiling it on first use.
        Functions with the same package share a folder."""
        digest = base64.b64decode(function.code_sha_256).hex()[:16]
        folder = self._folder / f"code-{digest}"
        with self._lock:
            if not folder.exists():
                draft = folder.with_suffix(".new")
                with zipfile.ZipFile(io.BytesIO(function.code_bytes)) as package:
                    package.extractall(draft)
                for source in draft.rglob("*.py"):
                    pyc_path = Path(importlib.util.cache_from_source(str(source)))
                    if not pyc_path.exists() and (bytecode := self._compile(source)):
                        pyc_path.parent.mkdir(parents=True, exist_ok=True)
                        pyc_path.write_bytes(bytecode)
                draft.rename(folder)
        return folder

    def _compile(self, source: Path) -> bytes | None:
        """Return the content of a ``.pyc`` file (PEP 552). Returns ``None`` for invalid Python, so
        that the function's import reports the error."""
        content = source.read_bytes()
        if content not in self._compiled:
            try:
                code = compile(content, source, "exec", dont_inherit=True)
            except SyntaxError, ValueError:
                return None
            source_hash = importlib.util.source_hash(content)
            header = importlib.util.MAGIC_NUMBER + _UNCHECKED_HASH + source_hash
            self._compiled[content] = header + marshal.dumps(code)
        return self._compiled[content]
