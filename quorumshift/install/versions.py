"""Compares the quorumshift version of the stacks with the CLI's."""

from __future__ import annotations

import math
from collections.abc import Iterable

from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import parse_version
from quorumshift.install.changes import Obstacle
from quorumshift.install.stacks import Existing

_OUTPUTS = ("NetworkVersion", "ServiceVersion", "DeploymentVersion")


def find_newest_version(stacks: Iterable[Existing]) -> str:
    """Return the newest of the stacks' versions, which differ after an interrupted update. Return
    an empty string if none of the stacks reports a version."""
    versions = (
        stack.outputs[name] for stack in stacks for name in _OUTPUTS if name in stack.outputs
    )
    return max(versions, key=_sort_key, default="")


def check_no_downgrade(stack_version: str) -> list[Obstacle]:
    """Return an obstacle if the stacks are newer than the CLI."""
    if not stack_version or _sort_key(stack_version) <= _sort_key(VERSION):
        return []
    reason = (
        f"The stacks run quorumshift {stack_version}, but this CLI is {VERSION}, so the update "
        "would downgrade them. Upgrade the CLI (see `quorumshift manual upgrading`). To downgrade "
        "the stacks on purpose, add --allow-downgrade."
    )
    return [Obstacle(reason)]


def _sort_key(version: str) -> tuple[float, ...]:
    """Return the version's numbers. A version in another format must come from a later release."""
    return parse_version(version) or (math.inf,)
