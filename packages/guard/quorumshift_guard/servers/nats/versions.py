"""Checks which versions of nats-server are supported, and which can run in the same cluster.

A ``Finding`` with a fix blocks the deployment, unless it's marked ``unsure``.
"""

import re
from collections.abc import Iterator

from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift.domain.version_numbers import Version, format_version, parse_version

OLDEST = (2, 9, 10)
"""The oldest version that the tests run."""
_BRIDGES = {(2, 10): (2, 9, 22), (2, 15): (2, 14, 7)}
"""Maps each release that changed formats to the oldest version that can read them (NATS's upgrade
guides). A stream that was moved from 2.9.10 to 2.10.27, or from 2.10.27 to 2.15.1, never arrived.
"""
COMPARES_CONSUMERS = (2, 10, 17)
"""The first version in which all of a consumer's copies report their stored state
(``server/consumer.go``)."""
AIMS_LEADERSHIP = (2, 11)
"""The first version in which a leader that steps down can be given a successor."""
COPIES_SEALED = (2, 12)
"""Before this version, a sealed stream's new replica rejects the messages in its log, and stays
empty."""
MOVES_CONSUMERS = (2, 15)
"""Before it, a consumer with one replica moves by an election that its new, empty copy can win
(``jsClusteredStreamUpdateRequest``). 2.9.10 and 2.10.27 lost acknowledgements that way."""
SAVES_MEMORY_STREAMS = (2, 15)
"""The first version whose snapshot API supports memory storage."""
_UNRELEASED = (2, 13)
_OFFICIAL = re.compile(r"(?:.*/)?nats:([^@]+)")


def find_intermediate_version(older: Version, newer: Version) -> str:
    """Return the version that an upgrade must pass through, or an empty string if it needs none."""
    needed = (
        minimum
        for release, minimum in _BRIDGES.items()
        if _is_older(older, minimum) and release <= newer
    )
    return format_version(next(needed, ()))


def is_too_old(version: Version) -> bool:
    return _is_older(version, OLDEST)


def _is_older(version: Version, other: Version) -> bool:
    """Whether ``version`` is older than ``other``. A missing patch number means the newest
    patch."""
    return version < other[: len(version) or None]


def check_image_change(container: Container, serving: Container) -> Iterator[Finding]:
    """Check the version change from the ``serving`` container definition to the new one. Only the
    official image is checked, because other images' tags needn't be NATS versions."""
    tags = (_OFFICIAL.match(definition.image) for definition in (container, serving))
    new, old = (parse_version(tag[1]) if tag else () for tag in tags)
    if new and is_too_old(new):
        yield Finding("version", format_version(new), f"deploy {format_version(OLDEST)} or later")
    elif new and old:
        yield _check_version_change(
            old, new, on_volume=bool(container.described.get("mountPoints"))
        )


def _check_version_change(old: Version, new: Version, *, on_volume: bool) -> Finding:
    """Check for incompatible data formats, a downgrade or a skipped minor release. A finding
    without a fix means that the change is safe."""
    summary = (
        format_version(new)
        if old == new
        else f"from {format_version(old)} to {format_version(new)}"
    )
    if intermediate := find_intermediate_version(older=new, newer=old):  # a downgrade
        fix = (
            f"this version cannot read data written by {format_version(old)}. "
            "Do not downgrade below "
            f"{intermediate}"
        )
        return Finding("version", summary, fix)
    if intermediate := find_intermediate_version(old, new):
        why = (
            "this upgrade cannot be rolled back safely"
            if on_volume
            else "streams cannot be moved between these versions"
        )
        fix = f"{why}. Deploy {intermediate} or a later patch release first"
        return Finding("version", summary, fix, unsure=on_volume)
    skipped_releases = {(old[0], minor) for minor in range(old[1] + 1, new[1])} - {_UNRELEASED}
    if new[:2] < old[:2] or skipped_releases:
        fix = "read the NATS upgrade guides, which only cover upgrades to the next minor version"
        return Finding("version", summary, fix, unsure=True)
    return Finding("version", summary)
