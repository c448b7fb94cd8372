"""Lays out an image's files in a folder from its Dockerfile, without Docker.

It applies the last stage's ``COPY``, ``ENV``, ``WORKDIR``, ``ENTRYPOINT`` and ``CMD``, and ignores
``RUN`` except for a ``chmod`` of a copied file. This machine's Python replaces the base image, and
its etcd replaces the files from other stages.
"""

import json
import re
import shlex
import shutil
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path, PurePosixPath

from awsstage.core.preflight import CannotStart
from quorumshift.files import BadFile, read_text


@dataclass(slots=True)
class Layout:
    """The image that a Dockerfile describes. ``files`` maps each path in the image to its source
    and its new mode, if any."""

    files: dict[PurePosixPath, tuple[Path, int | None]] = field(default_factory=dict)
    environment: dict[str, str] = field(default_factory=dict)
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)
    directory: PurePosixPath = field(default_factory=lambda: PurePosixPath("/"))

    def write(self, root: Path) -> None:
        """Create the image's files under ``root``: as symbolic links, or as copies if they need
        their own mode."""
        for path, (source, mode) in self.files.items():
            target = root / path.relative_to("/")
            target.parent.mkdir(parents=True, exist_ok=True)
            target.unlink(missing_ok=True)
            if mode is None:
                target.symlink_to(source)
            else:
                shutil.copyfile(source, target)
                target.chmod(mode)

    def relocate_argument(self, root: Path, word: str) -> str:
        """Prefix a word of the command line with ``root`` if it's the path of one of the image's
        files."""
        return f"{root}{word}" if PurePosixPath(word) in self.files else word


def read_dockerfile(file: Path, stage_files: Mapping[str, Path]) -> Layout:
    """Parse a Dockerfile's last stage. ``stage_files`` has the local files that ``COPY --from`` can
    copy, by name. Raises ``CannotStart``."""
    layout = Layout()
    for number, instruction, rest in _read_instructions(file):
        try:
            match instruction:
                case "FROM":
                    layout = Layout()
                case "COPY":
                    _apply_copy(layout, _split_copy_arguments(rest), file.parent, stage_files)
                case "RUN":
                    _apply_chmod(layout, rest)
                case "ENV":
                    words = shlex.split(rest)
                    pairs = words if "=" in words[0] else [f"{words[0]}={' '.join(words[1:])}"]
                    layout.environment |= dict(pair.split("=", 1) for pair in pairs)
                case "WORKDIR":
                    layout.directory /= rest
                case "ENTRYPOINT":
                    layout.entrypoint = _parse_command(rest)
                case "CMD":
                    layout.command = _parse_command(rest)
        except (ValueError, IndexError, OSError) as error:
            raise CannotStart(f"{file}:{number}: {instruction}: {error}") from None
    if not layout.entrypoint and not layout.command:
        raise CannotStart(f'{file} has no ENTRYPOINT; add ["quorumshift-launcher", "etcd"]')
    return layout


def list_base_images(file: Path) -> list[str]:
    """Return the image that each stage starts from. Raises ``CannotStart``."""
    stages = (rest for _, instruction, rest in _read_instructions(file) if instruction == "FROM")
    return [re.sub(r"--\S+\s+", "", stage).partition(" ")[0] for stage in stages]


def _read_instructions(file: Path) -> Iterator[tuple[int, str, str]]:
    """Yield each instruction's last line number, keyword and arguments. Continuation lines are
    joined, and comments are skipped."""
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


def _split_copy_arguments(text: str) -> list[str]:
    """Split the arguments of ``COPY``, which are plain words, or flags followed by a JSON array."""
    flags, bracket, array_rest = text.partition("[")
    return [*flags.split(), *(json.loads(bracket + array_rest) if bracket else ())]


def _parse_command(text: str) -> list[str]:
    """Parse ``ENTRYPOINT`` or ``CMD``, in either exec form (a JSON array) or shell form."""
    return list(map(str, json.loads(text))) if text.startswith("[") else ["/bin/sh", "-c", text]


def _apply_copy(
    layout: Layout, words: list[str], context: Path, stage_files: Mapping[str, Path]
) -> None:
    """Add the files of a ``COPY`` instruction to ``layout``. ``context`` is the build context's
    folder."""
    flags = dict(word[2:].partition("=")[::2] for word in words if word.startswith("--"))
    *sources, target = (word for word in words if not word.startswith("--"))
    for source in sources:
        name = PurePosixPath(source).name
        local_file = stage_files.get(name) if "from" in flags else (context / source).absolute()
        if local_file is None:
            raise ValueError(f"in a rehearsal, COPY --from can copy only {', '.join(stage_files)}")
        if not local_file.is_file():
            raise ValueError(
                f"{local_file} is missing or is not a file; a rehearsal can copy only individual "
                "files"
            )
        path = layout.directory / target / (name if target.endswith(("/", ".")) else "")
        mode = int(flags["chmod"], 8) if "chmod" in flags else None
        layout.files[path] = local_file, mode


def _apply_chmod(layout: Layout, command: str) -> None:
    for mode, name in re.findall(r"\bchmod ([0-7]+) (\S+)", command):
        if (path := layout.directory / name) in layout.files:
            layout.files[path] = layout.files[path][0], int(mode, 8)
