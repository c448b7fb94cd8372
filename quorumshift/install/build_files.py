"""Selects and packs the local files from which ``install`` builds a service's first image.

They're the files that a push would build: those that Git tracks, and those that ``init`` wrote.
Docker applies ``.dockerignore`` to them, as it does in the build of a commit.
"""

import hashlib
import io
import os
import shlex
import tarfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from quorumshift.config import Configuration
from quorumshift.config.folders import find_build_root, find_root
from quorumshift.config.inheritance import find_folder_with
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.text import and_list, escape_control_characters
from quorumshift.install import tracked_files
from quorumshift.install.tracked_files import FOLDER, LINK, SUBMODULE, Entry

_LFS_POINTER = b"version https://git-lfs.github.com/spec/"
_NOT_WORTH_NAMING = (".github", ".gitignore", ".gitattributes")
"""``init`` writes these, and no image needs them."""
_MAX_NAMED_FILES = 10


class BuildFiles:
    """The first image's files for the configuration ``file``. Raises ``InvalidRequest``.

    ``starter_names`` are the files that ``init`` writes beside it, which may not be tracked yet.
    ``entries`` are by their path from ``root``, which is where the paths in ``[build]`` start.
    """

    def __init__(
        self, file: Path, configuration: Configuration, starter_names: Iterable[str]
    ) -> None:
        self._build = build = configuration.build
        self._architecture = configuration.service.architecture
        self.root = root = find_build_root(file, build)
        self.entries: dict[str, Entry] = {}
        self._untracked: list[Path] = []
        self._left_out: set[str] = set()
        named = (build.context, build.dockerfile, f"{build.dockerfile}.dockerignore")
        paths = [Path(os.path.normpath(root / name)) for name in named]
        paths.append(paths[0] / ".dockerignore")
        self._wanted = [Path(os.path.realpath(path)) for path in paths]
        self._needs_links = self._wanted != paths
        self._context, dockerfile = self._wanted[:2]
        if not (self._context.is_dir() and self._context.is_relative_to(root)):
            raise InvalidRequest(f"build.context: {build.context} isn't a folder in {root}")

        # A repository of a home folder's settings is no project, and may track credentials.
        repository = find_root(root)
        home = Path(os.path.realpath(os.path.expanduser("~")))
        self._is_in_git = (repository / ".git").exists() and repository != home
        if self._is_in_git:
            self._add_tracked(root)
        else:
            self._untracked = [*self._context.iterdir()]
        has_git_folder = self._is_in_git and self._context == repository
        self._commit = tracked_files.read_head(root) if has_git_folder else ""
        folder = find_folder_with("Dockerfile", file).resolve()
        written = [file.parent.resolve() / file.name, *(folder / name for name in starter_names)]
        for path in filter(self._is_wanted, written):
            if self._name(path) not in self.entries and (
                entry := tracked_files.read_from_disk(root, self._name(path))
            ):
                self.entries[self._name(path)] = entry
        for path in (paths[1], dockerfile):
            self._require(Path(os.path.realpath(path.parent), path.name))
        self.entries.setdefault(self._name(self._context), Entry(FOLDER))

    def _name(self, path: Path) -> str:
        return path.relative_to(self.root).as_posix()

    def _is_wanted(self, path: Path) -> bool:
        """Whether Docker reads this path, or something inside it."""
        return path.is_relative_to(self.root) and any(
            path.is_relative_to(wanted) or wanted.is_relative_to(path) for wanted in self._wanted
        )

    def _add_tracked(self, folder: Path) -> None:
        """Add the tracked files of the repository, or of one of its submodules."""
        self._untracked += (folder / name for name in tracked_files.list_untracked(folder))
        for file in tracked_files.list_tracked(folder):
            path = folder / file.name
            if not (self._is_wanted(path) or (self._needs_links and file.mode == LINK)):
                continue
            if file.mode == SUBMODULE:
                self._add_submodule(path)
            elif entry := file.read(lfs=self._build.lfs):
                self.entries[self._name(path)] = entry
                if file.filter == "lfs" and not self._build.lfs:
                    self._left_out.add("Git LFS files unless you set build.lfs")
                elif file.filter == "lfs" and entry.content.startswith(_LFS_POINTER):
                    raise InvalidRequest(f"{path} isn't downloaded. Run `git lfs pull` in {folder}")

    def _add_submodule(self, path: Path) -> None:
        self.entries[self._name(path)] = Entry(FOLDER)  # a clone has it even if it's empty
        if not self._build.submodules:
            self._left_out.add("submodules unless you set build.submodules")
        elif (path / ".git").exists() and not path.is_symlink():
            self._add_tracked(path)
        else:
            raise InvalidRequest(
                f"the submodule {path} isn't checked out. Run "
                "`git submodule update --init --recursive`"
            )

    def _require(self, dockerfile: Path) -> None:
        if not dockerfile.is_relative_to(self.root):
            raise InvalidRequest(
                f"build.dockerfile leads to {dockerfile}, which is outside {self.root}. Copy the "
                "file there"
            )
        if self._name(dockerfile) not in self.entries:
            add = shlex.join(["git", "add", os.path.relpath(dockerfile)])
            commands = add if self._is_in_git else f"git init && {add}"
            raise InvalidRequest(
                f"the first image is built from the files that Git tracks, and {dockerfile} isn't "
                f"one of them. Run `{commands}`, and add the other files that the image needs"
            )

    def describe_omissions(self) -> Iterator[str]:
        """Yield a sentence for each kind of file in the build's context that isn't uploaded."""
        untracked = [
            name
            for name in (self._name(path) for path in self._untracked if self._is_wanted(path))
            if name not in self.entries and {*name.split("/")}.isdisjoint(_NOT_WORTH_NAMING)
        ]
        if untracked:
            untracked.sort(key=lambda name: (name.count("/"), name))
            if (more := len(untracked) - _MAX_NAMED_FILES) > 0:
                untracked[_MAX_NAMED_FILES:] = [f"{more:,} more"]
            names = os.fsencode(and_list(untracked)).decode(errors="replace")
            commands = "`git add`" if self._is_in_git else "`git init` and `git add`"
            yield (
                f"These files aren't uploaded, because Git doesn't track them: "
                f"{escape_control_characters(names)}. Run {commands} for any that the image needs."
            )
        yield from (f"Builds leave out {files}." for files in sorted(self._left_out))

    def compute_hash(self) -> str:
        """Return a hash of everything that the image is built from."""
        build = self._build
        settings = (build.dockerfile, build.context, build.target, sorted(build.args.items()))
        digest = hashlib.sha256(ascii((settings, self._architecture, self._commit)).encode())
        for name, entry in sorted(self.entries.items()):
            digest.update(ascii((name, entry.mode, len(entry.content))).encode() + entry.content)
        return digest.hexdigest()[:12]

    def pack(self) -> bytes:
        """Return the archive to upload. Docker sees ``.git`` only if its context is the
        repository's root, so no other archive has one."""
        if not self._commit:
            return pack_entries(self.entries)
        git_folder = tracked_files.build_git_folder(self.root, self._commit, self.entries)
        return pack_entries({**self.entries, **git_folder})


def pack_entries(entries: Mapping[str, Entry]) -> bytes:
    """Return a tar.gz archive whose files have the modes of a fresh clone. Unlike a zip, it keeps
    its symbolic links in CodeBuild."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w:gz", compresslevel=1) as archive:
        for name, entry in sorted(entries.items()):
            header = tarfile.TarInfo(name)
            header.mode = entry.mode & 0o777 or 0o755
            if entry.mode == LINK:
                header.type, header.linkname = tarfile.SYMTYPE, os.fsdecode(entry.content)
            elif entry.mode == FOLDER:
                header.type = tarfile.DIRTYPE
            else:
                header.size = len(entry.content)
            archive.addfile(header, io.BytesIO(entry.content))
    return buffer.getvalue()
