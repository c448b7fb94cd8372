"""Compares the quorumshift version of the stacks with the CLI's."""

from collections.abc import Iterable

from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import rank_release
from quorumshift.install.changes import Obstacle
from quorumshift.install.stacks import Existing


def find_newest_version(stacks: Iterable[Existing]) -> str:
    """Return the newest of the stacks' versions, which differ after an interrupted update. Return
    an empty string if none of the stacks reports a version."""
    return max((stack.version for stack in stacks if stack.version), key=rank_release, default="")


def check_no_downgrade(stack_version: str) -> list[Obstacle]:
    """Return an obstacle if the stacks are newer than the CLI."""
    if not stack_version or rank_release(stack_version) <= rank_release(VERSION):
        return []
    reason = (
        f"The stacks run quorumshift {stack_version}, but this CLI is {VERSION}, so the update "
        "would downgrade them. Upgrade the CLI (see `quorumshift manual upgrading`). To downgrade "
        "the stacks on purpose, add --allow-downgrade."
    )
    return [Obstacle(reason)]
