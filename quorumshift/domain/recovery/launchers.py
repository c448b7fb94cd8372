"""Tells whether the launchers in a service's image are too old.

An upgrade of the stacks doesn't change the image, so a team gets a launcher's fixes only by
rebuilding it.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.domain.text import and_list

OLDEST_SUPPORTED = (0, 10, 0)
"""A launcher is too old if it reports an earlier version, or none. Raise this in a release that
fixes the launcher."""
REBUILD_ADVICE = (
    "run `quorumshift init --server {server}` in an empty directory, copy its launcher.pyz to your "
    "project, and deploy a new image"
)


@dataclass(frozen=True, slots=True)
class Launcher:
    """What a task's launcher reports about itself. Old launchers report neither version."""

    version: tuple[int, ...] = ()
    """The version of quorumshift that built it."""
    server_version: tuple[int, ...] = ()
    """The version of the server in its image."""

    @property
    def is_outdated(self) -> bool:
        """Whether the launcher lacks fixes that a later release has."""
        return self.version < OLDEST_SUPPORTED


Launchers = Mapping[str, Launcher | None]
"""Each task's launcher by address, or ``None`` if it didn't respond."""


def describe_outdated(launchers: Launchers) -> str:
    """Return a clause that names the tasks whose launcher is too old, or an empty string."""
    outdated = [address for address, found in launchers.items() if found and found.is_outdated]
    return f"the launcher on {and_list(outdated)} is too old" if outdated else ""
