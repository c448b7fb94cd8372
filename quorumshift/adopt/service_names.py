"""Chooses a ``service.name`` that no other configuration file in the repository has."""

import contextlib
import itertools
from collections.abc import Collection
from pathlib import Path

from quorumshift.adopt.git_repository import list_files
from quorumshift.adopt.running_service import short_name
from quorumshift.config.folders import find_root
from quorumshift.config.inheritance import read_config_file
from quorumshift.domain.errors import InvalidConfiguration


def find_other_services(folder: Path) -> dict[str, Path]:
    """Return the configuration files in this folder and its repository, by ``service.name``."""
    files = {}
    for file in (*list_files(find_root(folder), "*.toml"), *sorted(folder.glob("*.toml"))):
        with contextlib.suppress(InvalidConfiguration, KeyError, TypeError):  # another kind of file
            files[read_config_file(file).tables["service"]["name"]] = file
    return files


def choose_name(file: Path, suffix: str, taken: Collection[str]) -> str:
    """Name the service after the current folder. If that name is taken, use the configuration
    file's name, its folder's or a number. ``suffix`` is kept if the name is too long."""
    here, folder = Path.cwd(), file.parent.resolve()
    second = f"{folder.parent.name}-{folder.name}" if folder == here else folder.name
    named = ((here.name, suffix), (second if file.stem == "quorumshift" else file.stem, suffix))
    numbered = ((here.name, f"-{number}{suffix}") for number in itertools.count(2))
    names = (short_name(start, end) for start, end in itertools.chain(named, numbered))
    return next(name for name in names if name not in taken)
