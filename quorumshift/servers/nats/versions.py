"""Judges which versions of nats-server may run, and which may meet in one cluster."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.domain.cluster.policy import Finding

Version = tuple[int, ...]
OLDEST = (2, 9, 10)
"""The oldest version that the tests run."""
_BRIDGES = {(2, 10): (2, 9, 22), (2, 15): (2, 14, 7)}
"""A release that changed formats → the oldest version that knows them (NATS's upgrade guides). A
stream that was moved from 2.9.10 to 2.10.27, or from 2.10.27 to 2.15.1, never arrived."""
COMPARES_CONSUMERS = (2, 10, 17)
"""From here on, all copies of a consumer report what they have stored (``server/consumer.go``)."""
AIMS_LEADERSHIP = (2, 11)
"""From here on, a leader that steps down can be told its successor."""
COPIES_SEALED = (2, 12)
"""Before it, a new replica of a sealed stream refuses the messages in its log, and stays empty."""
MOVES_CONSUMERS = (2, 15)
"""Before it, a consumer with one replica moves by an election that its new, empty copy can win
(``jsClusteredStreamUpdateRequest``). 2.9.10 and 2.10.27 lost acknowledgements that way."""
_UNRELEASED = (2, 13)
_OFFICIAL = re.compile(r"(?:.*/)?nats:([^@]+)")


def version_of(text: str) -> Version:
    """Return the numbers that a version or an image's tag begins with; empty: there are none."""
    found = re.match(r"v?(\d+\.\d+(?:\.\d+)?)", text)
    return tuple(map(int, found[1].split("."))) if found else ()


def dotted(version: Version) -> str:
    """Return a version as it is written."""
    return ".".join(map(str, version))


def bridge(older: Version, newer: Version) -> str:
    """Return the version that must run between these two; empty: none."""
    needed = (one for line, one in _BRIDGES.items() if _before(older, one) and line <= newer)
    return dotted(next(needed, ()))


def too_old(version: Version) -> bool:
    """Whether it is not supported."""
    return _before(version, OLDEST)


def _before(version: Version, other: Version) -> bool:
    """A tag without a patch number stands for the newest of its line."""
    return version < other[: len(version) or None]


def judge_images(container: Mapping[str, Any], serving: Mapping[str, Any]) -> Iterator[Finding]:
    """Judge a change of the official image. The tag of any other image tells no version."""
    tags = (_OFFICIAL.match(one.get("image", "")) for one in (container, serving))
    new, old = (version_of(tag[1]) if tag else () for tag in tags)
    if new and too_old(new):
        yield Finding("version", dotted(new), f"deploy {dotted(OLDEST)} or later")
    elif new and old:
        yield _change(old, new, on_volume=bool(container.get("mountPoints")))


def _change(old: Version, new: Version, *, on_volume: bool) -> Finding:
    seen = dotted(new) if old == new else f"from {dotted(old)} to {dotted(new)}"
    if least := bridge(new, old):
        fix = (
            f"this version cannot read data written by {dotted(old)}. Do not downgrade below "
            f"{least}"
        )
        return Finding("version", seen, fix)
    if least := bridge(old, new):
        why = (
            "this upgrade cannot be rolled back safely"
            if on_volume
            else "streams cannot be moved between these versions"
        )
        fix = f"{why}. Deploy {least} or a later patch release first"
        return Finding("version", seen, fix, unsure=on_volume)
    lines = {(old[0], minor) for minor in range(old[1] + 1, new[1])} - {_UNRELEASED}
    if new[:2] < old[:2] or lines:
        fix = "read the NATS upgrade guides, which only cover upgrades to the next minor version"
        return Finding("version", seen, fix, unsure=True)
    return Finding("version", seen)
