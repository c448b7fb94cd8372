"""Tells whether the launchers in a service's image are too old.

An upgrade of the stacks doesn't change the image, so a team gets a launcher's fixes only by
rebuilding it.
"""

from collections.abc import Mapping
from dataclasses import dataclass

from quorumshift.domain.releases import OLDEST_SUPPORTED
from quorumshift.domain.text import and_list
from quorumshift.domain.version_numbers import parse_version

REBUILD_ADVICE = (
    "run `quorumshift init --server {server}` in an empty directory outside your repository, copy "
    "its launcher.pyz to your project, and deploy a new image"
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
        """Whether the launcher is from a release that this one doesn't work with."""
        return self.version < parse_version(OLDEST_SUPPORTED)


Launchers = Mapping[str, Launcher | None]
"""Each task's launcher by address, or ``None`` if it didn't respond."""


def describe_outdated(launchers: Launchers) -> str:
    """Return a clause that names the tasks whose launcher is too old, or an empty string."""
    outdated = [address for address, found in launchers.items() if found and found.is_outdated]
    if not outdated:
        return ""
    return f"the launcher on {and_list(outdated)} is older than quorumshift {OLDEST_SUPPORTED}"


def why_cannot_overwrite(launchers: Launchers, leader: str) -> str:
    """Return why the launchers can't replace a working cluster's data, or an empty string.

    The leader's launcher has to report its version. Other tasks may be silent, because they run the
    same image, and the restore stops a task that doesn't respond.
    """
    if outdated := describe_outdated(launchers):
        advice = REBUILD_ADVICE.format(server="etcd")
        return f"It can't replace a working cluster's data while {outdated}. First {advice}."
    if launchers.get(leader) is None:
        return f"The launcher on {leader} didn't report its version. Run `quorumshift doctor`."
    return ""
