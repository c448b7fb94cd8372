"""Finds the folders that the paths in a configuration file start from."""

from pathlib import Path

from quorumshift.config.deployment import Build
from quorumshift.config.inheritance import find_folder_with


def find_root(folder: Path) -> Path:
    """Return the root of the Git repository that contains the folder, or else the folder itself."""
    return next((path for path in (folder, *folder.parents) if (path / ".git").exists()), folder)


def find_build_root(file: Path, build: Build) -> Path:
    """Return the folder that the paths in ``[build]`` start from, for the configuration ``file``.

    That's the Git repository's root, as in CodeBuild's builds of a commit. If there are no such
    builds, a Dockerfile beside the configuration or its base file comes first.
    """
    folder = find_folder_with(build.dockerfile, file).resolve()
    if not build.repository and (folder / build.dockerfile).is_file():
        return folder
    return find_root(folder)


def find_task_definition(file: Path) -> Path:
    """Return the task definition file that a push deploys with this configuration, if it exists."""
    prefix = "" if file.stem == "quorumshift" else f"{file.stem}."
    return file.with_name(f"{prefix}task-definition.json")
