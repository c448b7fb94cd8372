"""Finds the Python files from which the state machines are rendered."""

import ast
from collections.abc import Iterator
from importlib.util import resolve_name
from pathlib import Path


def find_sources(root: Path, files: list[Path]) -> set[Path]:
    """Return ``files`` and every module under ``root`` that they import, directly or indirectly."""
    sources: set[Path] = set()
    candidates = list(files)
    while candidates:
        file = candidates.pop()
        if file in sources or not file.is_file():
            continue
        sources.add(file)
        for module in _list_imports(file, package=".".join(file.parent.relative_to(root).parts)):
            path = root.joinpath(*module.split("."))
            candidates += [path.with_suffix(".py"), path / "__init__.py"]
    return sources


def _list_imports(file: Path, package: str) -> Iterator[str]:
    """Yield the absolute name of everything that a file imports, including names that turn out not
    to be modules."""
    for node in ast.walk(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            module = resolve_name("." * node.level + (node.module or ""), package)
            yield module
            yield from (f"{module}.{alias.name}" for alias in node.names)
