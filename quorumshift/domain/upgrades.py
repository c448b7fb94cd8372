"""Detects the upgrades of a server that can't be rolled back.

The guard treats such an upgrade as irreversible. A blue/green deployment can't become irreversible
once it has started, because the engine already watches its alarms, so the pipeline refuses the
upgrade unless the request marks it.
"""

import re
from collections.abc import Iterable
from typing import NamedTuple

from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.version_numbers import format_version

_IMAGE_WITH_RELEASE = re.compile(r"(?:.*/)?([^/:]+):v?(\d+)\.(\d+)(?:\.(\d+))?")
"""Captures the name and release numbers in a reference such as ``quay.io/coreos/etcd:v3.5.21``."""
MAJOR, MINOR, PATCH = 1, 2, 3
"""How many leading components of a release number to compare."""

Release = tuple[int, ...]
"""A server's major, minor and patch version, or an empty tuple if that's unknown."""


class IrreversibleUpgrades(NamedTuple):
    """Describes the upgrades of a server after which downgrading isn't supported."""

    images: tuple[str, ...]
    """The names, without a registry or path, of images that are tagged with the server's
    release."""
    numbers: int
    """``MAJOR``, ``MINOR`` or ``PATCH``: the smallest kind of upgrade that is irreversible."""
    at_first_start: bool
    """Whether a node converts its volume on startup. If not, a rollback is possible until the last
    old node has left."""
    external_data: bool = False
    """The data is in an external database, so even a node without a volume converts it."""
    may_skip_minor: bool = True
    """If not, an upgrade has to go through each minor version in turn."""

    def covers(self, old: Release, new: Release) -> bool:
        """Whether upgrading from ``old`` to ``new`` is known to be irreversible."""
        return bool(old and new) and new[: self.numbers] > old[: self.numbers]

    def covers_images(self, old: Iterable[str], new: Iterable[str]) -> bool:
        """Whether the image tags of two revisions show an irreversible upgrade."""
        return self.covers(self.parse_release(old), self.parse_release(new))

    def explain_skipped_minor(self, old: Release, new: Release) -> str:
        """Return why ``old`` can't be upgraded directly to ``new``, or an empty string."""
        if self.may_skip_minor or not (old and new) or old[0] != new[0] or new[1] <= old[1] + 1:
            return ""
        return (
            f"upgrading the server from {format_version(old)} to {format_version(new)} would skip "
            "a minor version, which it does not support. Deploy the latest "
            f"{old[0]}.{old[1] + 1} release first"
        )

    def parse_release(self, images: Iterable[str]) -> Release:
        """Parse the release from the tag of the server's image, if that's among ``images``."""
        for image in images:
            if (match := _IMAGE_WITH_RELEASE.match(image)) and match[1] in self.images:
                return tuple(int(number or 0) for number in match.groups()[1:])
        return ()


def explain_upgrade_in_images(
    upgrades: IrreversibleUpgrades, old: Iterable[str], new: Iterable[str]
) -> str:
    """Return why a blue/green deployment must be marked irreversible, judging by the image tags of
    both revisions, or an empty string."""
    return _explain(upgrades, upgrades.parse_release(old), upgrades.parse_release(new))


def explain_refused_upgrade(
    upgrades: IrreversibleUpgrades, old: Release, new: Release, *, is_marked: bool
) -> str:
    """Return why a blue/green deployment from ``old`` to ``new`` must roll back, or an empty
    string. ``is_marked`` says whether the deployment is marked irreversible."""
    skipped = upgrades.explain_skipped_minor(old, new)
    return skipped or ("" if is_marked else _explain(upgrades, old, new))


def compare_releases(
    cluster: ClusterObservation, new_nodes: Iterable[Node] | None = None
) -> tuple[Release, Release]:
    """Return the oldest release that a voter reports, and the newest among ``new_nodes``, which
    default to the green nodes.

    They show no upgrade once the last old voter has left, when it's too late to go back.
    """
    if new_nodes is None:
        new_nodes = (node for node in cluster.nodes if node.colour is Colour.GREEN)
    old, new = _list_releases(cluster.voters), _list_releases(new_nodes)
    return min(old, default=()), max(new, default=())


def _list_releases(nodes: Iterable[Node]) -> list[Release]:
    return [node.report.release for node in nodes if node.report and node.report.release]


def _explain(upgrades: IrreversibleUpgrades, old: Release, new: Release) -> str:
    if not upgrades.covers(old, new):
        return ""
    return (
        f"upgrading the server from {format_version(old)} to {format_version(new)} cannot be "
        "rolled back once the last old voter has left. To upgrade, deploy with --irreversible, or "
        "with irreversible: true in a request or the GitHub action"
    )
