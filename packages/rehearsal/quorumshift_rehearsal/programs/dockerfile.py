"""Lays out the files of a Dockerfile in a folder, without Docker.

It follows ``COPY``, ``ENV``, ``ENTRYPOINT`` and ``CMD`` of the last stage. This machine's Python
stands for the base image, and its etcd for what is copied from another stage. ``RUN`` is not run.
"""

from __future__ import annotations

import json
import shlex
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from awsstage.core.preflight import CannotStart
from quorumshift.files import BadFile, read_text


@dataclass(slots=True)
class Layout:
    """What a Dockerfile says. ``files``: path in the image → its source, and its mode if given."""

    files: dict[PurePosixPath, tuple[Path, int | None]] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)
    directory: PurePosixPath = field(default_factory=lambda: PurePosixPath("/"))

    def write(self, root: Path) -> None:
        """Put the files below ``root``."""
        for path, (source, mode) in self.files.items():
            target = root / path.relative_to("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.unlink(missing_ok=True)
            if mode is None:
                target.symlink_to(source)
            else:
                shutil.copyfile(source, target)
                target.chmod(mode)

    def below(self, root: Path, word: str) -> str:
        """``word``, or where it is below ``root`` if it is the path of a copied file."""
        return f"{root}{word}" if PurePosixPath(word) in self.files else word


def read_dockerfile(file: Path, of_stages: Mapping[str, Path]) -> Layout:
    """``of_stages``: by name, the files that other stages have. Raises ``CannotStart``."""
    layout = Layout()
    for number, instruction, rest in _instructions(file):
        try:
            match instruction:
                case "FROM":
                    layout = Layout()
                case "COPY":
                    _copy(layout, _words(rest), file.parent, of_stages)
                case "ENV":
                    words = shlex.split(rest)
                    pairs = words if "=" in words[0] else [f"{words[0]}={' '.join(words[1:])}"]
                    layout.environment |= dict(pair.split("=", 1) for pair in pairs)
                case "WORKDIR":
                    layout.directory /= rest
                case "ENTRYPOINT":
                    layout.entrypoint = _command(rest)
                case "CMD":
                    layout.command = _command(rest)
        except (ValueError, IndexError, OSError) as error:
            raise CannotStart(f"{file}:{number}: {instruction}: {error}") from None
    if not layout.entrypoint and not layout.command:
        raise CannotStart(f'{file} has no ENTRYPOINT; add ["quorumshift-launcher", "etcd"]')
    return layout


def _instructions(file: Path) -> Iterator[tuple[int, str, str]]:
    try:
        lines = read_text(file, comment="#").split("\n")
    except BadFile as error:
        raise CannotStart(str(error)) from None
    joined = ""
    for number, line in enumerate(map(str.strip, lines), 1):
        if line.startswith("#"):
            continue
        joined += " " + line.removesuffix("\\")
        if not line.endswith("\\") and joined.strip():
            instruction, *rest = joined.split(None, 1)
            yield number, instruction.upper(), "".join(rest).strip()
            joined = ""


def _words(text: str) -> list[str]:
    flags, bracket, listed = text.partition("[")
    return [*flags.split(), *(json.loads(bracket + listed) if bracket else ())]


def _command(text: str) -> list[str]:
    return list(map(str, json.loads(text))) if text.startswith("[") else ["/bin/sh", "-c", text]


def _copy(layout: Layout, words: list[str], context: Path, of_stages: Mapping[str, Path]) -> None:
    flags = dict(word[2:].partition("=")[::2] for word in words if word.startswith("--"))
    *sources, target = (word for word in words if not word.startswith("--"))
    for source in sources:
        name = PurePosixPath(source).name
        found = of_stages.get(name) if "from" in flags else (context / source).absolute()
        if found is None:
            raise ValueError(f"in a rehearsal, COPY --from can copy only {', '.join(of_stages)}")
        if not found.is_file():
            raise ValueError(
                f"{found} is missing or is not a file; a rehearsal can copy only individual files"
            )
        path = layout.directory / target / (name if target.endswith(("/", ".")) else "")
        layout.files[path] = found, int(flags["chmod"], 8) if "chmod" in flags else None
