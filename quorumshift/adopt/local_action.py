"""Builds the copy of the GitHub action that a team keeps in its own repository.

GitHub runs ``uses: ./FOLDER`` from the job's checkout, so it never has to fetch quorumshift. The
folder has our ``action.yml``, and a zip file of the modules that the action imports.
"""

import ast
import functools
import io
import os
import zipfile
from collections.abc import Iterator
from pathlib import Path

from quorumshift import bundle, registry
from quorumshift.config.choices import GUARD
from quorumshift.domain.releases import VERSION

METADATA, MODULES = "action.yml", "quorumshift.zip"
_HEADER = "# Written by quorumshift"
_GUARD_MODULES = (f"{GUARD}.cli.action", f"{GUARD}.report.execution")
"""The action loads these through the registry."""
_PLUGINS = ("quorumshift.servers", "quorumshift.engines", f"{GUARD}.servers", f"{GUARD}.engine")
_GIT_RULES = {
    # A folder's own rules override its parents', such as `*.zip`, `* text` or Git LFS.
    ".gitignore": f"!/{METADATA}\n!/{MODULES}\n!/.git*\n".encode(),
    ".gitattributes": f"* text eol=lf !filter\n{MODULES} binary\n".encode(),
}


def name_folder(service: str) -> str:
    """Return the folder for a service's copy, as a path from the repository's root."""
    return f".github/actions/quorumshift-{service}"


def build_files(folder: Path, *, with_guard: bool) -> dict[Path, bytes]:
    """Return the files of a copy in this folder. The same release gives the same files."""
    header = f"{_HEADER} {VERSION}. Don't edit this folder: `quorumshift install` replaces it.\n"
    files = {
        METADATA: header.encode() + (bundle.root() / METADATA).read_bytes(),
        MODULES: zip_modules(bundle.get_package_parent(), with_guard=with_guard),
        **_GIT_RULES,
    }
    return {folder / name: content for name, content in files.items()}


def is_copy(folder: Path) -> bool:
    """Whether the folder has a copy, or is meant to get one. A team's own action is neither."""
    if os.path.isfile(folder / METADATA):
        return _read(folder / METADATA).startswith(_HEADER.encode())
    return folder.match(name_folder("*")) and not os.path.lexists(folder / "action.yaml")


def find_outdated(folder: Path, *, with_guard: bool) -> dict[Path, bytes]:
    """Return the files that the folder lacks, or has from another release.

    A copy that has the guard keeps it, because a guarded service may share the folder.
    """
    with_guard = with_guard or f"{GUARD}/__init__.py".encode() in _read(folder / MODULES)
    return {
        file: content
        for file, content in build_files(folder, with_guard=with_guard).items()
        if _unpack(_read(file)) != _unpack(content)
    }


def _read(file: Path) -> bytes:
    try:
        return file.read_bytes()
    except OSError:
        return b""


def _unpack(content: bytes) -> object:
    """Return what to compare, because each zlib compresses the same files in its own way."""
    try:
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            is_intact = archive.testzip() is None
            return is_intact, [(entry.filename, entry.CRC) for entry in archive.infolist()]
    except Exception:  # noqa: BLE001 # another kind of file, or one of the many forms of damage
        return content


@functools.cache
def zip_modules(sources: Path, *, with_guard: bool = False) -> bytes:
    """Zip every module in ``sources`` that the action can import, and their ``assets`` folders."""
    # The configuration's reader imports these packages by name.
    packages = (*registry.SERVERS.values(), *registry.ENGINES.values())
    pending = ["quorumshift.cli.action.__main__", *(f"{name}.config" for name in packages)]
    pending += _GUARD_MODULES
    included = ("quorumshift", GUARD) if with_guard else ("quorumshift",)
    seen, files = set[str](), dict[str, bytes]()
    while pending:
        if (module := pending.pop()) in seen or module.partition(".")[0] not in included:
            continue
        seen.add(module)
        pending.append(module.rpartition(".")[0])
        root = bundle.find_module_path(GUARD).parent if module.startswith(GUARD) else sources
        path = root.joinpath(*module.split("."))
        # Windows and macOS would find the file clients.py for the class Clients.
        for file in (path / "__init__.py", path.with_suffix(".py")) if module.islower() else ():
            if file.is_file():
                for member in (file, *path.glob("assets/[!.]*")):
                    files[member.relative_to(root).as_posix()] = member.read_bytes()
                # Servers and engines import their clients on demand, which the action never does.
                skip_functions = module.startswith(_PLUGINS) and path.name != "config"
                pending += _list_imports(ast.parse(file.read_bytes()), skip_functions)
    return bundle.zip_files(dict(sorted(files.items())))


def _list_imports(node: ast.AST, skip_functions: bool) -> Iterator[str]:
    """Yield the names that may be modules, except those that only annotations need."""
    match node:
        case ast.Import(names):
            yield from (alias.name for alias in names)
        case ast.ImportFrom(module, names):
            yield from (str(module), *(f"{module}.{alias.name}" for alias in names))
        case ast.If(ast.Name("TYPE_CHECKING")) | ast.expr():
            pass
        case ast.FunctionDef() if skip_functions:
            pass
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _list_imports(child, skip_functions)
