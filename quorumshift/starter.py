"""Builds the starter files that ``quorumshift init --server`` writes.

They consist of the templates in a server's ``starter`` folder, and its launcher as one executable
file. ``insert_team_tables`` adds ``[environment]`` and ``[notifications]`` to a configuration.
"""

import os
import re
from collections.abc import Mapping
from importlib import metadata
from pathlib import Path

from quorumshift import bundle, registry
from quorumshift.adopt import presets
from quorumshift.adopt.team_tables import insert_team_tables
from quorumshift.domain.errors import InvalidRequest

CONFIGURATION = "quorumshift.toml"
DEFAULT_SERVER = "http"
DOCKERFILE = "Dockerfile"
LAUNCHER = "launcher.pyz"
_MAIN = """\
import sys

from quorumshift.launcher.main import main

sys.exit(main({server!r}, {module!r}, sys.argv[1:]))
"""


def list_servers() -> tuple[str, ...]:
    """Return the names of the built-in servers that have starter files, and of the presets."""
    built_in = (name for name in registry.SERVERS if _get_starter_folder(name).is_dir())
    return tuple(dict.fromkeys((*built_in, *presets.list_names())))


def build_files(server: str, name: str, engine: str = "") -> dict[str, bytes]:
    """Return the starter files' contents by file name, for a service called ``name``.

    A preset gets only a configuration file. ``engine`` defaults to the first engine for which the
    server has a template. Raises ``InvalidRequest`` if the server has none for the requested
    engine.
    """
    if server not in registry.SERVERS:
        # This is a preset, which needs the rolling engine. Only that engine has a reader class.
        if engine and not registry.engine(engine).reader_class():
            raise InvalidRequest(f"{server} supports only rolling deployments; omit --engine")
        return {
            CONFIGURATION: insert_team_tables(presets.render_example_file(server, name)).encode()
        }
    folder = _get_starter_folder(server)
    # The blue/green engines share a template. Only the rolling engine has a reader class.
    file_names = {
        key: f"{key}.toml" if registry.engine(key).reader_class() else CONFIGURATION
        for key in registry.list_engines()
    }
    templates = {
        engine_name: folder / file
        for engine_name, file in file_names.items()
        if (folder / file).exists()
    }
    template = templates.get(engine or next(iter(templates)))
    if template is None:
        raise InvalidRequest(
            f"--server {server} has no template for --engine {engine} (available: "
            f"{' and '.join(templates)}); omit --engine"
        )
    text = re.sub(r"\bNAME\b", name, template.read_text(encoding="utf-8"))
    if template.name == CONFIGURATION and engine not in ("", next(iter(templates))):
        text = text.replace("\n[deployment]\n", f'\n[deployment]\nengine = "{engine}"\n')
    return {
        CONFIGURATION: insert_team_tables(text).encode(),
        **{
            file: build_launcher(server) if file == LAUNCHER else (folder / file).read_bytes()
            for file in list_image_files(server)
        },
    }


def list_image_files(server: str) -> list[str]:
    """Return the names of a built-in server's starter files, apart from the configuration."""
    paths = sorted(_get_starter_folder(server).glob("*"))
    names = [path.name for path in paths if path.is_file() and path.suffix != ".toml"]
    return [*names, LAUNCHER] if registry.server_kind(server).launcher else names


def creates_service(server: str) -> bool:
    """Whether the starter is for a new service, instead of guarding one that is running."""
    return b"\n[adopt]\n" not in build_files(server, "")[CONFIGURATION]


def _get_starter_folder(server: str) -> Path:
    # ``SERVERS`` maps each name to its package, such as ``quorumshift.servers.etcd``.
    return bundle.find_module_path(registry.SERVERS[server]) / "starter"


def build_launcher(server: str) -> bytes:
    """Return a server's launcher as a zip application (PEP 441). The same sources give the same
    bytes."""
    kind = registry.server_kind(server)
    module = kind.launcher
    server_launcher_folder = Path(*module.split(".")).parent
    sources = {"__main__.py": _MAIN.format(server=server, module=module).encode()}
    # Parent packages get an empty __init__.py, because the server's would import quorumshift.
    sources |= {
        f"{package.as_posix()}/__init__.py": b"" for package in server_launcher_folder.parents[:-1]
    }
    for folder in (Path("quorumshift", "launcher"), server_launcher_folder):
        for file in sorted(bundle.find_module_path(".".join(folder.parts)).glob("*.py")):
            sources[(folder / file.name).as_posix()] = file.read_bytes()
    sources |= {"quorumshift/__init__.py": b"", "quorumshift/domain/__init__.py": b""}
    version_modules = ("quorumshift.domain.releases", "quorumshift.domain.version_numbers")
    for shared_module in (*version_modules, *kind.launcher_imports):
        path = f"{shared_module.replace('.', '/')}.py"
        sources[path] = bundle.find_module_path(shared_module).with_suffix(".py").read_bytes()
    sources |= _read_library_files("h11")  # the launcher's HTTP library
    return bundle.zip_files(sources, b"#!/usr/bin/env python3\n")


def _read_library_files(name: str) -> dict[str, bytes]:
    """Return an installed pure-Python library's modules and licence, by their paths in the zip."""
    return {
        f"{name}/{file.name}": Path(file.locate()).read_bytes()
        for file in sorted(metadata.files(name) or ())
        if file.match(f"{name}/*.py") or file.name.startswith("LICENSE")
    }


def refuse_existing(file: Path, advice: str) -> None:
    """Raise ``InvalidRequest`` if the file already exists."""
    if os.path.lexists(file):
        raise InvalidRequest(f"{file} already exists and was not overwritten; {advice}")


def write_new_files(contents: Mapping[Path, bytes]) -> None:
    """Create all the files, or none if one already exists or can't be written. Only the first
    file's folder has to exist. Raises ``InvalidRequest``."""
    for file in contents:
        refuse_existing(file, "move the file, or use an empty directory")
    written: list[Path] = []
    for file, content in contents.items():
        try:
            if written:
                file.parent.mkdir(parents=True, exist_ok=True)
            with file.open("xb") as stream:
                written.append(file)
                stream.write(content)
        except OSError as error:
            for written_file in written:
                written_file.unlink()
            raise InvalidRequest(f"cannot write {file}: {error.strerror}") from None
