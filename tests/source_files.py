"""Lists the project's own files, in a clone or in a source archive that has no ``.git``."""

import functools
import os
import subprocess
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

ROOT = Path(__file__).parents[1]
GUARD_FOLDER = "packages/guard/quorumshift_guard"
HAS_GUARD = (ROOT / GUARD_FOLDER).is_dir()
PRODUCT_FOLDERS = ("infra", "quorumshift", "tasks", "workflows", *([GUARD_FOLDER] * HAS_GUARD))
"""The product's top-level packages, without the simulated AWS and the rehearsal."""


def list_product_modules(*packages: str) -> dict[str, Path]:
    """Map the name of each of the product's modules to its file.

    ``packages`` selects modules by their dotted prefix. Each must match something, so that a test
    can't silently stop covering code that has moved. The guard's are ignored if it's absent.
    """
    modules = {
        ".".join(file.relative_to(folder.parent).with_suffix("").parts): file
        for folder in (ROOT / name for name in PRODUCT_FOLDERS)
        for file in sorted(folder.rglob("*.py"))
    }
    selected: dict[str, Path] = {}
    for package in packages:
        found = {name: modules[name] for name in modules if f"{name}.".startswith(f"{package}.")}
        is_absent = package.startswith("quorumshift_guard") and not HAS_GUARD
        assert found or is_absent, f"the product has no package named {package}"
        selected |= found
    selected = selected if packages else modules
    return {name.removesuffix(".__init__"): file for name, file in selected.items()}


@functools.cache
def list_source_files(root: Path = ROOT) -> tuple[str, ...]:
    """Return the relative path of every file that isn't ignored, even if it isn't committed yet."""
    # Only git knows a contributor's personal ignore rules, so a clone asks git.
    names = _ask_git(root) if (root / ".git").exists() else _walk(root)
    files = [name for name in names if (root / name).is_file()]
    # A virtual environment can have any name.
    environments = tuple(
        name.removesuffix("pyvenv.cfg") for name in files if name.endswith("/pyvenv.cfg")
    )
    return tuple(sorted(name for name in files if not name.startswith(environments)))


def search_source_files(*words: str) -> Iterator[tuple[str, str]]:
    """Yield (relative path, line) for each line of a text file that contains one of the words."""
    for name in list_source_files():
        content = (ROOT / name).read_bytes()
        if b"\0" not in content and any(word.encode() in content for word in words):
            lines = content.decode(errors="replace").splitlines()
            yield from ((name, line) for line in lines if any(word in line for word in words))


def _ask_git(root: Path) -> list[str]:
    command = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    return subprocess.check_output(command, cwd=root, encoding="utf-8").split("\0")


def _walk(root: Path) -> Iterator[str]:
    """Yield the files that no ``.gitignore`` excludes. Negated patterns aren't supported."""
    patterns: list[str] = []
    for folder, subfolders, files in os.walk(root):
        prefix = f"{folder}/".removeprefix(str(root))
        if ".gitignore" in files:
            patterns += _read_ignore_patterns(Path(folder, ".gitignore"), prefix)
        kept = {
            name
            for name in (*subfolders, *files)
            if not any(fnmatchcase(prefix + name, pattern) for pattern in patterns)
        }
        subfolders[:] = kept.intersection(subfolders)
        yield from (f"{prefix}{name}".removeprefix("/") for name in kept.intersection(files))


def _read_ignore_patterns(file: Path, prefix: str) -> Iterator[str]:
    """Convert a ``.gitignore`` to patterns for whole paths. ``prefix`` is its folder."""
    for line in file.read_text(encoding="utf-8").splitlines():
        pattern = line.strip().removesuffix("/")
        if pattern and not pattern.startswith("#"):
            yield prefix + pattern.removeprefix("/")
            if "/" not in pattern:  # it also applies in every subfolder
                yield f"{prefix}*/{pattern}"
