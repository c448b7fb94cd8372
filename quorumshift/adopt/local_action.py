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
from quorumshift.domain.releases import VERSION

METADATA, MODULES = "action.yml", "quorumshift.zip"
_HEADER = "# Written by quorumshift"
_GIT_RULES = {
    # A folder's own rules override its parents', such as `*.zip`, `* text` or Git LFS.
    ".gitignore": f"!/{METADATA}\n!/{MODULES}\n!/.git*\n".encode(),
    ".gitattributes": f"* text eol=lf !filter\n{MODULES} binary\n".encode(),
}


def name_folder(service: str) -> str:
    """Return the folder for a service's copy, as a path from the repository's root."""
    return f".github/actions/quorumshift-{service}"


def build_files(folder: Path) -> dict[Path, bytes]:
    """Return the files of a copy in this folder. The same release gives the same files."""
    header = f"{_HEADER} {VERSION}. Don't edit this folder: `quorumshift install` replaces it.\n"
    files = {
        METADATA: header.encode() + (bundle.root() / METADATA).read_bytes(),
        MODULES: zip_modules(bundle.get_package_parent()),
        **_GIT_RULES,
    }
    return {folder / name: content for name, content in files.items()}


def is_copy(folder: Path) -> bool:
    """Whether the folder has a copy, or is meant to get one. A team's own action is neither."""
    if os.path.isfile(folder / METADATA):
        return _read(folder / METADATA).startswith(_HEADER.encode())
    return folder.match(name_folder("*")) and not os.path.lexists(folder / "action.yaml")


def find_outdated(folder: Path) -> dict[Path, bytes]:
    """Return the files that the folder lacks, or has from another release."""
    return {
        file: content
        for file, content in build_files(folder).items()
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
def zip_modules(sources: Path) -> bytes:
    """Zip every module in ``sources`` that the action can import, and their ``assets`` folders."""
    # The configuration's reader imports these packages by name.
    packages = (*registry.SERVERS.values(), *registry.ENGINES.values())
    pending = ["quorumshift.cli.action.__main__", *(f"{name}.config" for name in packages)]
    seen, files = set[str](), dict[Path, bytes]()
    while pending:
        if (module := pending.pop()) in seen or not module.startswith("quorumshift"):
            continue
        seen.add(module)
        pending.append(module.rpartition(".")[0])
        path = sources.joinpath(*module.split("."))
        # Windows and macOS would find the file clients.py for the class Clients.
        for file in (path / "__init__.py", path.with_suffix(".py")) if module.islower() else ():
            if file.is_file():
                files[file] = file.read_bytes()
                files |= {asset: asset.read_bytes() for asset in path.glob("assets/[!.]*")}
                # Servers and engines import their clients on demand, which the action never does.
                is_plugin = module.startswith(("quorumshift.servers", "quorumshift.engines"))
                pending += _list_imports(
                    ast.parse(files[file]), is_plugin and path.name != "config"
                )
    by_name = {file.relative_to(sources).as_posix(): content for file, content in files.items()}
    return bundle.zip_files(dict(sorted(by_name.items())))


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
