"""Writes or updates a repository's copy of the Go or Rust package.

A file is replaced or deleted only if quorumshift wrote its content. A copy's ``vendored.json`` has
the checksums of what ``raft vendor`` wrote. A folder that was copied by hand has no such record, so
``released_packages.json`` has the checksums of every release.
"""

import hashlib
import json
import re
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumshift.doctor.package_copies import (
    FOLDER_NAME,
    LANGUAGES,
    Copy,
    find_copies,
    get_shipped,
    read_sources,
)
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list
from quorumshift.domain.version_numbers import parse_version
from quorumshift.files import read_json

RECORD = "vendored.json"
RELEASED = Path(__file__).with_name("released_packages.json")
_GO_REQUIREMENT = re.compile(
    r"^[ \t]*(?:require )?(\S+) (v?\d+\.\S+)[ \t]*(// indirect)?(?!.*=>)", re.MULTILINE
)


@dataclass(frozen=True, slots=True)
class Update:
    """The changes to one folder. ``kept`` lists the team's own files in it."""

    copy: Copy
    is_new: bool
    write: Mapping[str, bytes]
    delete: tuple[str, ...]
    kept: tuple[str, ...]


def compute_checksum(content: bytes) -> str:
    """Ignores line endings, which Git may convert."""
    return hashlib.sha256(content.replace(b"\r\n", b"\n")).hexdigest()


def vendor(project: Path, language: str | None) -> Update:
    """Update the copy in or below ``project``, or else create one. Raises ``InvalidRequest``."""
    try:
        update = _plan(project, language)
        _apply(update)
    except OSError as error:
        raise InvalidRequest(
            f"cannot update {error.filename or project}: {error.strerror}. Fix that, and run this "
            "command again"
        ) from None
    return update


def list_outdated_go_requirements(folder: Path) -> list[str]:
    """Return the arguments for ``go get`` that a copy in ``folder`` needs to compile. ``go mod
    tidy`` never raises a module's Go version, or that of a library that it already uses."""
    files = (parent / "go.mod" for parent in folder.resolve().parents)
    own = next((file for file in files if file.is_file()), None)
    if own is None:
        return []
    used = _read_go_requirements(own, with_indirect=True)
    needed = _read_go_requirements(get_shipped("go").folder.with_name("go.mod"))
    return [
        f"{name}@{version}"
        for name, version in needed.items()
        if _parse_go_version(used.get(name, "0")) < _parse_go_version(version)
    ]


def _read_go_requirements(file: Path, *, with_indirect: bool = False) -> dict[str, str]:
    found = _GO_REQUIREMENT.findall(file.read_text(encoding="utf-8", errors="replace"))
    return {name: version for name, version, indirect in found if with_indirect or not indirect}


def _parse_go_version(version: str) -> list[int]:
    return [*map(int, re.findall(r"\d+", version)), 0, 0][:3]


def _plan(project: Path, language: str | None) -> Update:
    existing = _find_copy(project, language)
    language = existing.language if existing else language or _detect_language(project)
    shipped = get_shipped(language)
    if existing and parse_version(existing.version) > parse_version(shipped.version):
        raise InvalidRequest(
            f"{existing.folder} has version {existing.version}, but this quorumshift has only "
            f"{shipped.version}. Nothing was changed. Upgrade quorumshift first"
        )
    default = project if project.name == FOLDER_NAME else project / FOLDER_NAME
    folder = existing.folder if existing else default
    sources = read_sources(shipped)
    checksums = {name: compute_checksum(content) for name, content in sources.items()}
    ours = _list_our_checksums(folder, language, checksums)
    present = {
        file.relative_to(folder).as_posix(): file
        for file in sorted(folder.rglob("*"))
        if file.is_symlink() or file.is_file()
    }
    _refuse_losses(folder, present, ours)
    record = {"writtenBy": "quorumshift raft vendor", "files": checksums}
    wanted = sources | {RECORD: f"{json.dumps(record, indent=2)}\n".encode()}
    return Update(
        Copy(folder, language, shipped.version),
        is_new=not existing,
        write={
            name: content
            for name, content in wanted.items()
            if name not in present
            or compute_checksum(present[name].read_bytes()) != compute_checksum(content)
        },
        delete=tuple(name for name in present if name in ours and name not in wanted),
        kept=tuple(name for name in present if name not in ours and name not in wanted),
    )


def _find_copy(project: Path, language: str | None) -> Copy | None:
    copies = [copy for copy in find_copies(project) if language in (None, copy.language)]
    if len(copies) > 1:
        raise InvalidRequest(
            f"there are copies in {and_list([str(copy.folder) for copy in copies])}. Pass the "
            "folder that you want to update"
        )
    return copies[0] if copies else None


def _detect_language(project: Path) -> str:
    for folder in (project.resolve(), *project.resolve().parents):
        found = [name for name, one in LANGUAGES.items() if (folder / one.project_file).is_file()]
        if len(found) == 1:
            return found[0]
        if found or (folder / ".git").exists():
            break
    raise InvalidRequest(
        f"cannot tell whether {project.resolve()} is a Go or a Rust project. Pass the folder that "
        "has your go.mod or Cargo.toml, or add --language"
    )


def _list_our_checksums(
    folder: Path, language: str, shipped: Mapping[str, str]
) -> dict[str, set[str]]:
    """Return the checksums of every content that quorumshift has given each file."""
    tables = [shipped, *(release[language] for release in read_json(RELEASED).values())]
    if (folder / RECORD).exists():
        match read_json(folder / RECORD):
            case {"files": dict(files)}:
                tables.append(files)
            case _:
                raise InvalidRequest(
                    f"{folder / RECORD} isn't a list of the package's files. Nothing was changed. "
                    "Restore it from Git, or move it out of that folder"
                )
    ours = defaultdict(set)
    for table in tables:
        for name, checksum in table.items():
            ours[name].add(str(checksum))
    return dict(ours)


def _refuse_losses(folder: Path, present: Mapping[str, Path], ours: Mapping[str, set[str]]) -> None:
    """Refuse to replace or delete a team's content, or to write through a symbolic link."""
    used_paths = {RECORD, *ours, *(path.as_posix() for name in ours for path in Path(name).parents)}
    foreign = [
        name
        for name, file in present.items()
        if (file.is_symlink() and name in used_paths)
        or (name in ours and compute_checksum(file.read_bytes()) not in ours[name])
    ]
    if foreign:
        raise InvalidRequest(
            f"updating {folder} would replace or delete what quorumshift didn't write: "
            f"{and_list(foreign)}. Nothing was changed. Move each of them out of that folder, and "
            "run this command again"
        )


def _apply(update: Update) -> None:
    """The record is written last, so that an interrupted update can be repeated."""
    for name in update.delete:
        (update.copy.folder / name).unlink()
    for name, content in update.write.items():
        file = update.copy.folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content)
