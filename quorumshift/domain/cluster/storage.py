"""Compares where two task definition revisions store a node's data.

A replacement that looks in another place starts empty. It copies replicated data from its peers and
reports that it's healthy, so nothing shows that the unreplicated data is missing.
"""

import posixpath
from collections.abc import Collection, Iterable, Mapping
from typing import NamedTuple


class Storage(NamedTuple):
    """Where one revision stores the server's data."""

    mounts: Mapping[str, str]
    """For each persistent mount point, a path that identifies the volume's root directory."""
    directories: tuple[str, ...]
    """The data directories that the revision sets. If there are none, the image chooses them."""
    repository: str
    """The image's name, without its registry and tag."""

    def locate(self, directory: str) -> str:
        """Return a directory's place on its volume, or its own path if it isn't on one."""
        mount = _find_mount(directory, self.mounts)
        if mount is None:
            return posixpath.normpath(directory)
        return posixpath.normpath(f"{self.mounts[mount]}/{posixpath.relpath(directory, mount)}")


class StorageChange(NamedTuple):
    """The storage of a running task, and of the revision that will replace it."""

    old: Storage
    new: Storage

    def explain_move(self, reported: tuple[str, ...] = ()) -> str:
        """Return why the replacement may not find the data, or an empty string. ``reported`` are
        the directories that the running server really uses, if it reports them."""
        old, new = self
        old_directories = new_directories = reported or old.directories
        if new.directories != old.directories:
            new_directories = new.directories
            # One side uses the image's default directory, which we can't compare with the other.
            if not (old_directories and new_directories):
                return (
                    f"the next revision {'sets' if new_directories else 'unsets'} the data "
                    "directory"
                )
        elif not (new.directories or _is_same_image(old.repository, new.repository)):
            return f"{new.repository} may have another default data directory than {old.repository}"
        elif not is_on_volume(old_directories, old.mounts):  # any of the volumes may have the data
            old_directories = new_directories = tuple(old.mounts)
        new_locations = set(map(new.locate, new_directories))
        for directory in old_directories:
            if old.locate(directory) in new_locations:
                continue
            if directory in new_directories:
                return f"the next revision changes the volume for {directory}"
            return (
                f"the next revision changes the data directory {directory} to "
                f"{','.join(new_directories)}"
            )
        return ""


class NodeData(NamedTuple):
    """What a running server reports about its files."""

    directories: tuple[str, ...]
    only_copy: str = ""
    """The name of some data that no other node has."""


def is_on_volume(directories: Collection[str], volumes: Collection[str]) -> bool:
    """Whether the directories are known, and each is under one of these mount points."""
    return bool(directories) and all(_find_mount(path.strip(), volumes) for path in directories)


def _find_mount(directory: str, mounts: Iterable[str]) -> str | None:
    """Return the innermost mount point that contains the directory, if any."""
    path = _add_trailing_slash(directory)
    containing_mounts = (mount for mount in mounts if path.startswith(_add_trailing_slash(mount)))
    return max(containing_mounts, key=len, default=None)


def _add_trailing_slash(path: str) -> str:
    return posixpath.join(posixpath.normpath(path), "")


def _is_same_image(first: str, second: str) -> bool:
    """Whether one repository looks like the other's mirror, such as ``docker-hub/apache/kafka``."""
    shorter, longer = sorted((first, second), key=len)
    return f"/{longer}".endswith(f"/{shorter}")
