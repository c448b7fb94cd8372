"""Finds the Go and Rust packages that quorumshift ships, and a repository's copies of them."""

import os
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

from quorumshift import bundle, registry
from quorumshift.config.configuration import Configuration
from quorumshift.config.folders import find_build_root
from quorumshift.domain.cluster.server_state import Package
from quorumshift.domain.cluster.warnings import ClusterWarning
from quorumshift.domain.text import and_list, quote_argument
from quorumshift.domain.version_numbers import parse_version

FOLDER_NAME = "quorumshift"
_MAX_DEPTH = 5
_FIRST_VERSION = (0, 13)
"""Earlier packages have no version, or a placeholder."""


@dataclass(frozen=True, slots=True)
class Language:
    """How to recognise one language's projects and package.

    ``example``: the folder in ``examples/http`` that has the package's source.
    ``project_file``: a file in the root folder of every project.
    ``marker``: a file that every version of the package has, and a pattern that it matches.
    ``version``: the file that has the version, and a pattern that captures it.
    ``sources``: patterns for the package's files.
    """

    example: str
    project_file: str
    marker: tuple[str, str]
    version: tuple[str, str]
    sources: tuple[str, ...]


LANGUAGES = {
    "go": Language(
        example="hashicorp",
        project_file="go.mod",
        marker=("run.go", r"^package quorumshift\s"),
        version=("version.go", r'^const Version = "(.+)"'),
        sources=("**/*.go",),
    ),
    "rust": Language(
        example="openraft",
        project_file="Cargo.toml",
        marker=("Cargo.toml", r'^name = "quorumshift"'),
        version=("Cargo.toml", r'^version = "(.+)"'),
        sources=("Cargo.toml", "src/**/*.rs"),
    ),
}


@dataclass(frozen=True, slots=True)
class Copy:
    """A folder that holds a package. ``version`` is empty if it's from 0.12.0 or earlier."""

    folder: Path
    language: str
    version: str


def read_copy(folder: Path) -> Copy | None:
    """Return the package that this very folder holds, if any."""
    for name, language in LANGUAGES.items():
        if _search(folder, *language.marker):
            found = _search(folder, *language.version)
            has_version = found and parse_version(found[1]) >= _FIRST_VERSION
            return Copy(folder, name, found[1] if found and has_version else "")
    return None


def _search(folder: Path, file: str, pattern: str) -> re.Match[str] | None:
    try:
        text = (folder / file).read_text(encoding="utf-8", errors="replace")
    except OSError:
        return None
    return re.search(pattern, text, re.MULTILINE)


def find_copies(root: Path) -> list[Copy]:
    """Return the copies in a folder, or up to ``_MAX_DEPTH`` levels below it."""
    markers = {language.marker[0] for language in LANGUAGES.values()}
    copies = []
    for folder, children, files in root.walk():
        is_deepest = len(folder.relative_to(root).parts) == _MAX_DEPTH
        children[:] = [] if is_deepest else sorted(filter(_may_hold_sources, children))
        if markers.intersection(files) and (copy := read_copy(folder)):
            copies.append(copy)
    return copies


def _may_hold_sources(name: str) -> bool:
    return not name.startswith(".") and name not in ("node_modules", "target")


def find_built_copies(file: Path, configuration: Configuration) -> list[Copy]:
    """Return the copies in the build context of the configuration in ``file``."""
    if not registry.server_kind(configuration.raft.dialect).is_own_code:
        return []
    return find_copies(find_build_root(file, configuration.build) / configuration.build.context)


def get_shipped(language: str) -> Copy:
    """Return the package that this quorumshift ships."""
    example = bundle.root() / "examples" / "http" / LANGUAGES[language].example
    shipped = read_copy(example / FOLDER_NAME)
    assert shipped is not None
    return shipped


def read_sources(copy: Copy) -> dict[str, bytes]:
    """Return a package's files by their paths in it. Only the tests inside a crate's ``src`` are
    included, because ``cargo fmt`` fails if a module is missing."""
    return {
        file.relative_to(copy.folder).as_posix(): file.read_bytes()
        for pattern in LANGUAGES[copy.language].sources
        for file in sorted(copy.folder.glob(pattern))
        if not file.name.endswith("_test.go")
    }


def describe_outdated(
    copies: Iterable[Copy], nodes: Mapping[str, Package | None]
) -> ClusterWarning | None:
    """Warn if this quorumshift ships a newer package. ``nodes`` has the package that each node
    reports. A node with 0.12.0's package reports none."""
    for copy in copies:
        if _is_outdated(copy.language, copy.version):
            folder = quote_argument(os.path.relpath(copy.folder))
            fix = f"run `quorumshift raft vendor {folder}`, commit the result, and deploy it"
            return _warn(f"in {folder}", copy.language, fix)
    outdated = {
        node: package.language
        for node, package in nodes.items()
        if package and _is_outdated(package.language, package.version)
    }
    if not outdated:
        return None
    fix = "deploy a commit in which `quorumshift raft vendor` has updated it"
    return _warn(f"on {and_list(sorted(outdated))}", min(outdated.values()), fix)


def _is_outdated(language: str, version: str) -> bool:
    return language in LANGUAGES and (
        parse_version(version) < parse_version(get_shipped(language).version)
    )


def _warn(place: str, language: str, fix: str) -> ClusterWarning:
    cause = f"The Raft package {place} is older than {get_shipped(language).version}"
    return ClusterWarning("outdated-package", "the Raft package is outdated", cause, fix)
